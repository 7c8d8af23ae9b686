"""The destinations, associations and queue of one namespace.

| Key below `sync/` | Value |
|---|---|
| `config` | `SyncConfig`, in the root namespace only |
| `destinations/<type>/<name>` | `Destination` |
| `associations/<type>/<name>/<secret ID>` | `Association` |
| `queue/<type>/<name>/<due time>/<secret ID>` | Empty; at most one for each association |
| `secrets/<secret ID>` | `SyncedSecret` |
| `remote/<type>/<name>/<hash of the remote name>` | `RemoteSecret` |

A secret's ID is its mount's accessor and a hash of its path. The hash keeps storage keys short even for long paths.
A remote name is the name that a secret has at a destination. Only one secret can claim each remote name.
In the methods, `key` is a destination's `<type>/<name>`, and `tx` may be a transaction of any storage view.
"""

import hashlib
import math
from collections.abc import Callable, Iterator
from typing import Final

from msgspec import msgpack
from msgspec.structs import replace

from strongroom_node.expiration.tasks import TaskStore, build_task_key
from strongroom_node.lease_index.index import build_due_key, parse_due_key
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.tasks import Task
from strongroom_node.sync.records import Association, Destination, RemoteSecret, SyncConfig, SyncedSecret, SyncStatus
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_PAGE_SECRETS: Final = 256

PREFIX: Final = "sync/"
TASK_KIND: Final = "sync"
BATCH_SIZE: Final = 32
"""How many associations one transaction queues, which takes about 3 ms."""
RECOVERABLE_SUFFIX: Final = " (deleted)"
"""Ends the claimed name of a remote secret that is in its recovery window. No destination allows a space in a name.

The name itself is then free for another secret. Release 0.10.0 takes such a claim for an obsolete name, and erases its
remote secret, so a rollback blocks no name either.
"""

_encode: Final = msgpack.Encoder().encode
_decode_config: Final = msgpack.Decoder(SyncConfig).decode
_decode_destination: Final = msgpack.Decoder(Destination).decode
_decode_association: Final = msgpack.Decoder(Association).decode
_decode_secret: Final = msgpack.Decoder(SyncedSecret).decode
_decode_remote: Final = msgpack.Decoder(RemoteSecret).decode


def compute_digest(text: str) -> str:
    """Return 128 bits of a text's SHA-256, in hexadecimal."""
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def build_secret_id(accessor: str, path: str) -> str:
    """Return the ID of a KV secret."""
    return f"{accessor}/{compute_digest(path)}"


class SyncStore:
    """The sync records of one namespace. `root_view` is the root namespace's view, which holds the configuration."""

    def __init__(
        self,
        view: StorageView,
        root_view: StorageView,
        tasks: TaskStore,
        get_system_accessor: Callable[[], str],
        now: Callable[[], float],
    ) -> None:
        self.view = view
        self._root_view = root_view
        self._tasks = tasks
        self._get_system_accessor = get_system_accessor
        self._now = now

    def _select_reader(self, tx: Transaction | None) -> StorageView | Transaction:
        return self.view if tx is None else tx.for_view(self.view)

    def get_config(self, tx: Transaction | None = None) -> SyncConfig:
        """Return the cluster's settings."""
        source = self._root_view if tx is None else tx.for_view(self._root_view)
        return source.get_cached("config", _decode_config) or SyncConfig()

    def put_config(self, tx: Transaction, config: SyncConfig) -> None:
        """Write the cluster's settings. Only the root namespace may call this."""
        tx.for_view(self.view).put("config", _encode(config))

    # --- destinations

    def list_destinations(self, tx: Transaction | None = None) -> list[str]:
        """Return the sorted keys of all destinations."""
        return self._select_reader(tx).walk("destinations")

    def get_destination(self, key: str, tx: Transaction | None = None) -> Destination | None:
        """Return a destination, or None."""
        return self._select_reader(tx).get_cached(f"destinations/{key}", _decode_destination)

    def put_destination(self, tx: Transaction, destination: Destination) -> None:
        """Write a destination."""
        tx.for_view(self.view).put(f"destinations/{destination.key}", _encode(destination))

    def delete_destination(self, tx: Transaction, key: str) -> None:
        """Delete a destination that has no associations."""
        tx.for_view(self.view).delete(f"destinations/{key}")

    def start_resync(self, tx: Transaction, destination: Destination, *, is_forced: bool = False) -> None:
        """Write a destination, and start a resync, which queues all of its associations in the background."""
        is_forced = is_forced or destination.is_resync_forced
        self.put_destination(tx, replace(destination, resync_cursor="", is_resync_forced=is_forced))
        self.schedule_task(tx, destination.key)

    def continue_resync(self, tx: Transaction, key: str) -> None:
        """Queue the next batch of a resync's associations."""
        destination = self.get_destination(key, tx)
        if destination is None or destination.resync_cursor is None:
            return
        secret_ids = self.list_associations(key, destination.resync_cursor, BATCH_SIZE, tx)
        for secret_id in secret_ids:
            self.enqueue(tx, key, secret_id, is_forced=destination.is_resync_forced)
        if len(secret_ids) == BATCH_SIZE:
            self.put_destination(tx, replace(destination, resync_cursor=secret_ids[-1]))
        else:
            self.put_destination(tx, replace(destination, resync_cursor=None, is_resync_forced=False))

    # --- associations

    def list_associations(self, key: str, after: str = "", limit: int = -1, tx: Transaction | None = None) -> list[str]:
        """Return the sorted IDs of a destination's secrets."""
        return self._select_reader(tx).walk(f"associations/{key}", after, limit)

    def get_association(self, key: str, secret_id: str, tx: Transaction | None = None) -> Association | None:
        """Return an association, or None."""
        value = self._select_reader(tx).get(f"associations/{key}/{secret_id}")
        return None if value is None else _decode_association(value)

    def put_association(self, tx: Transaction, key: str, secret_id: str, association: Association | None) -> None:
        """Write an association with its index entries. None deletes it, and releases its remote names."""
        tx, before = tx.for_view(self.view), self.get_association(key, secret_id, tx)
        if before is not None and before.due_at:
            tx.delete(f"queue/{key}/{build_due_key(before.due_at, secret_id)}")
        if association is not None:
            tx.put(f"associations/{key}/{secret_id}", _encode(association))
            if association.due_at:
                tx.put(f"queue/{key}/{build_due_key(association.due_at, secret_id)}", b"")
            if before is None:
                self._index_secret(tx, secret_id, association.path, key, is_associated=True)
        elif before is not None:
            tx.delete(f"associations/{key}/{secret_id}")
            self._index_secret(tx, secret_id, before.path, key, is_associated=False)
            for name in before.remote_names:
                self.put_remote_secret(tx, key, name, None)

    def get_secret(self, secret_id: str, tx: Transaction | None = None) -> SyncedSecret | None:
        """Return the destinations of a KV secret, or None if it has none."""
        value = self._select_reader(tx).get(f"secrets/{secret_id}")
        return None if value is None else _decode_secret(value)

    def iter_secret_paths(self, accessor: str) -> Iterator[str]:
        """Yield the path of each secret of a mount that has a destination, in no particular order."""
        after = ""
        while digests := self.view.walk(f"secrets/{accessor}", after, _PAGE_SECRETS):
            yield from (secret.path for digest in digests if (secret := self.get_secret(f"{accessor}/{digest}")))
            after = digests[-1]

    def _index_secret(self, tx: Transaction, secret_id: str, path: str, key: str, *, is_associated: bool) -> None:
        secret = self.get_secret(secret_id, tx)
        keys = set(secret.destinations if secret else ())
        keys = keys | {key} if is_associated else keys - {key}
        if keys:
            tx.put(f"secrets/{secret_id}", _encode(SyncedSecret(path=path, destinations=tuple(sorted(keys)))))
        else:
            tx.delete(f"secrets/{secret_id}")

    # --- remote names

    def get_remote_secret(self, key: str, name: str, tx: Transaction | None = None) -> RemoteSecret | None:
        """Return the claim to a remote name, or None."""
        value = self._select_reader(tx).get(f"remote/{key}/{compute_digest(name)}")
        return None if value is None else _decode_remote(value)

    def put_remote_secret(self, tx: Transaction, key: str, name: str, remote: RemoteSecret | None) -> None:
        """Write the claim to a remote name. None releases it."""
        path = f"remote/{key}/{compute_digest(name)}"
        if remote is None:
            tx.for_view(self.view).delete(path)
        else:
            tx.for_view(self.view).put(path, _encode(remote))

    def claim_name(self, tx: Transaction, key: str, name: str, secret_id: str) -> RemoteSecret:
        """Claim a remote name for a secret, idempotently. Raises BadRequest if another secret has claimed it."""
        remote = self.get_remote_secret(key, name, tx)
        if remote is None:
            self.put_remote_secret(tx, key, name, remote := RemoteSecret(secret_id=secret_id))
        elif remote.secret_id != secret_id:
            raise BadRequest(f'another secret is already synced as "{name}"; change secret_name_template')
        return remote

    def release_name(self, tx: Transaction, key: str, name: str, *, renamed_to: str = "") -> None:
        """Take a claimed name from its association, if it is claimed. With `renamed_to`, the claim gets that name."""
        remote = self.get_remote_secret(key, name, tx)
        if remote is None or (association := self.get_association(key, remote.secret_id, tx)) is None:
            return
        remote_names = dict(association.remote_names)
        secret_key = remote_names.pop(name, "")
        self.put_remote_secret(tx, key, name, None)
        if renamed_to:
            remote_names[renamed_to] = secret_key
            self.put_remote_secret(tx, key, renamed_to, remote)
        self.put_association(tx, key, remote.secret_id, replace(association, remote_names=remote_names))

    # --- the queue

    def enqueue(
        self,
        tx: Transaction,
        key: str,
        secret_id: str,
        *,
        is_forced: bool = False,
        recoverable_until: float | None = None,
    ) -> None:
        """Make an association due now, if it exists. None keeps its `recoverable_until`."""
        association, now = self.get_association(key, secret_id, tx), self._now()
        if association is None:
            return
        is_waiting = association.status is SyncStatus.PENDING and association.due_at
        association = replace(
            association,
            status=SyncStatus.PENDING,
            updated_at=association.updated_at if is_waiting else now,
            # A secret that changes constantly keeps its position in the queue.
            due_at=min(association.due_at or now, now),
            change_count=association.change_count + 1,
            is_forced=association.is_forced or is_forced,
            recoverable_until=association.recoverable_until if recoverable_until is None else recoverable_until,
        )
        self.put_association(tx, key, secret_id, association)
        self.schedule_task(tx, key)

    def enqueue_secret(self, tx: Transaction, secret_id: str, *, recoverable_until: float | None = None) -> None:
        """Make all associations of a KV secret due now."""
        secret = self.get_secret(secret_id, tx)
        for key in secret.destinations if secret else ():
            self.enqueue(tx, key, secret_id, recoverable_until=recoverable_until)

    async def enqueue_mount(self, accessor: str) -> None:
        """Make all associations of a mount due now, in several transactions."""
        after = ""
        while hashes := self.view.walk(f"secrets/{accessor}", after, BATCH_SIZE):
            with self.view.transaction() as tx:
                for path_hash in hashes:
                    self.enqueue_secret(tx, f"{accessor}/{path_hash}")
            await tx.commit()
            after = hashes[-1]

    def list_queue(self, key: str, limit: int, tx: Transaction | None = None) -> list[tuple[float, str]]:
        """Return the due time and secret ID of a destination's first queue entries."""
        return [parse_due_key(entry) for entry in self._select_reader(tx).walk(f"queue/{key}", limit=limit)]

    def schedule_task(self, tx: Transaction, key: str) -> None:
        """Make a destination's task due now."""
        task_key = build_task_key(self._get_system_accessor(), TASK_KIND, key)
        due_at = self._now()
        if (stored := self._tasks.get(task_key)) is not None:
            # Always change the due time. Otherwise a task that is running now would find its record unchanged when
            # it completes and overwrite it, so that this wake-up would be lost.
            due_at = min(due_at, math.nextafter(stored.at, 0))
        # `system` is the external system that the task changes, for which concurrent tasks are limited.
        self._tasks.put(tx, task_key, Task(at=due_at, system=key))
