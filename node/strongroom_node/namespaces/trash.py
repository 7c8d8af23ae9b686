"""The trash of namespaces, which keeps a deleted namespace restorable until its `undo_window` has passed.

Below `namespaces/`, `trash/<parent id>/<name>/<id>` holds the record, and `trash-due/<time>/<that key>` indexes it by
expiry. The data stays below `ns/<id>/`. Without a record at `id/<id>`, no request or background work reaches it, and
the ledger rejects every write there.

A deletion ends in the trash only if the namespace has the key `.undo-window`. That key sorts before all of its data,
so a node that erases the namespace instead, as release 0.9.0 does, deletes it first. A half-erased namespace therefore
never gets into the trash.
"""

from collections.abc import AsyncIterator
from typing import Final

import msgspec
import structlog
from msgspec.structs import replace

from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.lease_index.index import build_due_key, parse_due_key
from strongroom_node.lease_index.time_slices import CommitPipeline, TimeSliceRateLimiter
from strongroom_node.namespaces.ledger import Ledger
from strongroom_node.namespaces.names import is_valid_name
from strongroom_node.namespaces.store import PREFIX, NamespaceRecord, NamespaceStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import Transaction

ENTRY_PREFIX: Final = PREFIX + "trash/"
EXPIRY_PREFIX: Final = PREFIX + "trash-due/"

DELETE_BATCH_SIZE: Final = 256
"""The number of keys that one transaction deletes. A batch takes about 3 ms."""

_WINDOW_KEY: Final = ".undo-window"

_log = structlog.get_logger("core")


class TrashedNamespace(msgspec.Struct, frozen=True, kw_only=True):
    """A deleted namespace. Times are Unix seconds; `expires_at` is 0 once erasing has started."""

    record: NamespaceRecord
    deleted_at: float
    expires_at: float

    @property
    def key(self) -> str:
        """Return the entry's storage key."""
        return f"{self.record.parent_id}/{self.record.name}/{self.record.id}"


decode_entry: Final = msgspec.msgpack.Decoder(TrashedNamespace).decode


class NamespaceTrash:
    """The deleted namespaces of the whole tree."""

    def __init__(
        self, barrier: Barrier, store: NamespaceStore, ledger: Ledger, rate_limiter: TimeSliceRateLimiter
    ) -> None:
        self._entries = barrier.view(ENTRY_PREFIX)
        self._expiry_index = barrier.view(EXPIRY_PREFIX)
        self._store = store
        self._ledger = ledger
        self._rate_limiter = rate_limiter

    # --- the window of a deletion in progress

    def get_window(self, tx: Transaction, record: NamespaceRecord) -> float:
        """Return for how many seconds a tainted namespace will stay in the trash; 0 if it will be erased."""
        return float(self._open_data(tx, record).get(_WINDOW_KEY) or 0)

    def has_window(self, record: NamespaceRecord) -> bool:
        """Return whether a tainted namespace will go to the trash, by the applied state."""
        return self._store.create_tenant_scope(record.id).view("").get_modify_index(_WINDOW_KEY) > 0

    def set_window(self, tx: Transaction, record: NamespaceRecord, seconds: float) -> None:
        """Set the result of `get_window`."""
        if seconds > 0:
            self._open_data(tx, record).put(_WINDOW_KEY, str(seconds).encode())
        else:
            self._open_data(tx, record).delete(_WINDOW_KEY)

    def _open_data(self, tx: Transaction, record: NamespaceRecord) -> Transaction:
        return tx.for_view(self._store.create_tenant_scope(record.id).view(""))

    # --- entries

    def iter_children(self, parent_id: str) -> AsyncIterator[TrashedNamespace]:
        """Yield the deleted children of a namespace by name, including expired ones."""
        return self.iter_entries(parent_id + "/")

    async def iter_entries(self, directory: str = "") -> AsyncIterator[TrashedNamespace]:
        """Yield the entries whose keys are in a directory, including expired ones. The default is the whole trash."""
        entries = self._entries.sub_view(directory)
        async for keys in iter_key_pages(entries, "", FOREGROUND_DELAY_FACTOR):
            async for key in iter_time_sliced(keys):
                if (packed := entries.get(key)) is not None:
                    yield decode_entry(packed)

    def list_namesakes(self, tx: Transaction, parent_id: str, name: str) -> list[TrashedNamespace]:
        """Return the deleted children of a namespace that had one name, including expired ones."""
        entries = tx.for_view(self._entries)
        prefix = f"{parent_id}/{name}/"
        namespace_ids = entries.walk(prefix) if is_valid_name(name) else []
        return [decode_entry(entries.get(prefix + namespace_id) or b"") for namespace_id in namespace_ids]

    def add(self, tx: Transaction, record: NamespaceRecord, now: float) -> None:
        """Move a tainted namespace without tokens and leases to the trash, which frees its name."""
        untainted_record = replace(record, tainted=False, is_forced=False)
        expires_at = now + self.get_window(tx, record)
        self.move(tx, record, TrashedNamespace(record=untainted_record, deleted_at=now, expires_at=expires_at))

    def move(self, tx: Transaction, record: NamespaceRecord, entry: TrashedNamespace) -> None:
        """Replace the record of a namespace without tokens and leases with an entry of the trash."""
        self._put(tx, entry)
        self._ledger.suspend_entry(tx, record)
        self._store.delete(tx, record)

    def restore(self, tx: Transaction, entry: TrashedNamespace, path: str) -> None:
        """Serve a namespace again, at a free path in its parent. Raises BadRequest or TooManyRequests."""
        record = replace(entry.record, path=path, deleted_by="")
        self._delete_if_unchanged(tx, entry)
        self._store.put(tx, record)
        self._ledger.resume_entry(tx, record)
        self.set_window(tx, record, 0)

    def _put(self, tx: Transaction, entry: TrashedNamespace) -> None:
        tx.for_view(self._entries).put(entry.key, msgspec.msgpack.encode(entry))
        tx.for_view(self._expiry_index).put(build_due_key(entry.expires_at, entry.key), b"")

    def _get(self, tx: Transaction, key: str) -> TrashedNamespace | None:
        packed = tx.for_view(self._entries).get(key)
        return None if packed is None else decode_entry(packed)

    def _delete_if_unchanged(self, tx: Transaction, entry: TrashedNamespace) -> None:
        if self._get(tx, entry.key) != entry:
            raise BadRequest(f'the deleted namespace "{entry.record.path}" was restored or erased concurrently')
        tx.for_view(self._entries).delete(entry.key)
        tx.for_view(self._expiry_index).delete(build_due_key(entry.expires_at, entry.key))

    # --- erasing

    async def erase(self, entry: TrashedNamespace) -> None:
        """Erase a namespace with its deleted descendants. Raises BadRequest if it was restored in the meantime.

        The entry expires first, so that a half-erased namespace is never restored, and `erase_expired` continues.
        """
        record = entry.record
        expired_entry = replace(entry, expires_at=0.0)
        if entry != expired_entry:
            with self._entries.transaction() as tx:
                self._delete_if_unchanged(tx, entry)
                self._put(tx, expired_entry)
            await tx.commit()
        await self.erase_children(record.id)
        commits = CommitPipeline(self._rate_limiter)
        is_empty = False
        while not is_empty:
            await commits.wait_for_slot()
            with self._entries.transaction() as tx:
                is_empty = not self._open_data(tx, record).delete_tree("", DELETE_BATCH_SIZE)
                if is_empty and self._get(tx, entry.key) is not None:  # a request and the expiry may both erase it
                    self._delete_if_unchanged(tx, expired_entry)
                    self._ledger.delete_suspended_entry(tx, record)
            commits.add(tx)
        await commits.finish()
        _log.info("deleted namespace erased", path=record.path, id=record.id)

    async def erase_children(self, parent_id: str) -> None:
        """Erase the deleted children of a namespace that is being erased."""
        async for child in self.iter_children(parent_id):
            await self.erase(child)

    async def erase_expired(self, now: float) -> None:
        """Erase the namespaces whose window has passed."""
        while (entry := self._find_first_to_expire()) is not None and entry.expires_at <= now:
            await self.erase(entry)

    def _find_first_to_expire(self) -> TrashedNamespace | None:
        with self._expiry_index.transaction() as tx:  # sees a restore or an erasure whose commit is in flight
            keys = tx.walk(limit=1)
            return self._get(tx, parse_due_key(keys[0])[1]) if keys else None
