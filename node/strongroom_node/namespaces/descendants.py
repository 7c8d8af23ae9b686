"""The operations of one namespace on its descendants: create, read, lock, delete, restore and limit them.

To "open" a namespace is to build its components, such as its mount table and token store, in memory.
"""

import asyncio
import hashlib
import hmac
import math
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import TYPE_CHECKING, Final

import structlog
from msgspec.structs import replace

from strongroom_node.core.mounts.table import MountTable, build_default_mounts
from strongroom_node.lease_index.index import DUE_IMMEDIATELY
from strongroom_node.namespaces.deletion import require_deletable
from strongroom_node.namespaces.ledger import WorkKind, write_as_server
from strongroom_node.namespaces.limits import ZERO_USAGE, Usage
from strongroom_node.namespaces.names import DEPTH_MAX, ID_CHARACTERS, parse_namespace_suffix, validate_name
from strongroom_node.namespaces.store import (
    NamespaceLineage,
    NamespaceLock,
    NamespaceRecord,
    build_locked_error,
    build_not_found_error,
)
from strongroom_node.namespaces.tokens import revoke_batch_tokens
from strongroom_node.namespaces.trash import TrashedNamespace
from strongroom_node.policy.builtin import DEFAULT_TEXT
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound, TooManyRequests
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sync import store as sync_store
from strongroom_node.tokens.ids import generate_salt
from strongroom_storage.crypto.entropy import random_base62, random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.core.components import Components
    from strongroom_node.namespaces.tree import NamespaceRuntime, NamespaceTree


PAGE_SIZE: Final = 64
"""Records read between yields to the event loop."""

UNLOCK_KEY_CHARACTERS: Final = 24

DELETION_WAIT_SECONDS: Final = 2.0
"""How long a delete request waits for the deletion to complete, because Terraform deletes the parent next."""

_DELETION_POLL_SECONDS: Final = 0.01

_log = structlog.get_logger("core")


class Descendants:
    """The namespaces below one namespace. Names and paths are relative, and cannot refer outside its subtree."""

    def __init__(self, tree: NamespaceTree, lineage: NamespaceLineage) -> None:
        self._tree, self._store = tree, tree.store
        self._namespace = lineage.namespace
        self._header = lineage.header
        self._ancestor_ids = tuple(namespace.id for namespace in lineage.chain[1:])

    # --- reading

    def get_child(self, name: str) -> NamespaceRecord | None:
        """Return a child's record, even if it is being deleted."""
        return self._store.get_child(self._namespace.id, name)

    def get_own_record(self) -> NamespaceRecord | None:
        """Return the record of the namespace itself; None for root."""
        return None if self._namespace.is_root else self._store.get(self._namespace.id)

    def require_unlocked(self) -> None:
        """Raise NamespaceLocked if this namespace or an ancestor is locked.

        Use this for work that does not pass through this namespace's request pipeline.
        """
        lineage = self._store.find_by_id(self._namespace.id)
        if lineage is not None and lineage.locked_path:
            raise build_locked_error(lineage)

    def has_rate_limit(self) -> bool:
        """Return whether this namespace or an ancestor has a `rate`."""
        lineage = self._store.find_by_id(self._namespace.id)
        return lineage is not None and bool(lineage.rate_limited)

    def charge_writes(self, count: int) -> None:
        """Charge a request's writes to the `rate` of this namespace and its ancestors. Raises TooManyRequests.

        A request of any size is accepted unless earlier ones have left a debt. The debt does not delay ordinary
        requests, because one large move would otherwise be an outage for the namespace's applications.
        """
        node = self._tree.root.components.node
        lineage = self._store.find_by_id(self._namespace.id)
        rates = [(each, each.limits.rate) for each in (lineage.rate_limited if lineage else ()) if each.limits]
        for record, rate in rates:
            if delay_seconds := node.buckets.get_write_delay(record.id, node.now()):
                raise TooManyRequests(
                    f'namespace quota exceeded: rate of "{record.path}" is {rate} requests per second, and each write'
                    f" of a move or an undo counts; retry in {math.ceil(delay_seconds)}s",
                    {"Retry-After": str(math.ceil(delay_seconds))},
                )
        for record, rate in rates:
            node.buckets.count_writes(record.id, rate, count, node.now())

    def get_usage(self, record: NamespaceRecord) -> Usage:
        """Return the usage of a namespace together with its descendants."""
        return self._tree.ledger.get(record.id).usage

    def get_pending_usage(self, record: NamespaceRecord) -> Usage:
        """Return the result of `get_usage` with the writes in flight, which the limits count too."""
        with self._store.transaction() as tx:
            return self._tree.ledger.get(record.id, tx).usage

    def is_serving(self, namespace_id: str) -> bool:
        """Return whether a descendant exists, is not being deleted, and is under no lock."""
        lineage = self._store.find_by_id(namespace_id)
        return lineage is not None and not lineage.is_tainted and not lineage.locked_path

    async def sum_usage(self) -> Usage:
        """Return the usage of this namespace's subtree. The root namespace's own data is not counted."""
        if (own_record := self.get_own_record()) is not None:
            return self.get_usage(own_record)
        total = ZERO_USAGE
        async for child in self.iter_children():
            total = total.add(self.get_usage(child)).add(Usage(namespaces=1))
        return total

    async def iter_children(
        self, after: str = "", parent: NamespaceRecord | None = None
    ) -> AsyncIterator[NamespaceRecord]:
        """Yield the children of `parent`, or of this namespace, sorted by name and without opening them."""
        parent_id = self._namespace.id if parent is None else parent.id
        names = self._store.get_child_names_view(parent_id)
        while page := names.list_page(after=after, limit=PAGE_SIZE):
            async for name in iter_time_sliced(page):  # the caller may open each child, which takes a millisecond
                if (record := self._store.get_child(parent_id, name)) is not None:
                    yield record
            after = page[-1]
            await asyncio.sleep(0)

    async def iter_descendants(self, parent: NamespaceRecord | None = None) -> AsyncIterator[NamespaceRecord]:
        """Yield all descendants, each before its own children, without opening them."""
        async for child in self.iter_children(parent=parent):
            yield child
            async for descendant in self.iter_descendants(child):
                yield descendant

    async def iter_subtree_ids(self) -> AsyncIterator[str]:
        """Yield the IDs of this namespace and all its descendants, each before its own children."""
        yield self._namespace.id
        async for record in self.iter_descendants():
            yield record.id

    def locate(self, path: str) -> tuple[str, str]:
        """Return the ID of the namespace that contains a path, possibly this one, and the rest of the path."""
        try:
            lineage, relative_path = self._store.resolve(self._header, path)
        except NotFound:
            return self._namespace.id, path
        return lineage.namespace.id, relative_path

    def open(self, namespace_id: str) -> Components:
        """Return the components of this namespace or a descendant. They are valid only until the next `await`."""
        return self._tree.open(self._require_within(namespace_id).id).components

    @contextmanager
    def keep_open(self, namespace_id: str) -> Iterator[Components]:
        """Yield the components of this namespace or a descendant. Raises NotFound for any other namespace."""
        with self.keep_runtime_open(namespace_id) as runtime:
            yield runtime.components

    def keep_runtime_open(self, namespace_id: str) -> AbstractContextManager[NamespaceRuntime]:
        """Open a namespace like `keep_open`, for a caller that also needs its mount manager."""
        return self._tree.keep_open(self._require_within(namespace_id).id)

    def find_within(self, namespace_id: str) -> Namespace | None:
        """Return this namespace or a descendant by its ID; None for any other, or one that is being deleted."""
        lineage = self._store.find_by_id(namespace_id)
        is_within = lineage is not None and not lineage.is_tainted and self._namespace in lineage.chain
        return lineage.namespace if lineage is not None and is_within else None

    def _require_within(self, namespace_id: str) -> Namespace:
        if (namespace := self.find_within(namespace_id)) is None:
            raise build_not_found_error()
        return namespace

    def create_view(self, record: NamespaceRecord, prefix: str) -> StorageView:
        """Return a view of a descendant's data, without opening the namespace."""
        return self._store.create_scope(self._require_within(record.id).id).view(prefix)

    def lookup_token(self, token: str) -> TokenEntry | None:
        """Return the entry of a token that this namespace or a descendant issued, or None."""
        issuing_namespace = self.find_within(parse_namespace_suffix(token) or self._namespace.id)
        return (
            None if issuing_namespace is None else self._tree.open(issuing_namespace.id).components.tokens.lookup(token)
        )

    # --- creating and changing

    async def create_or_update(self, name: str, custom_metadata: dict[str, str]) -> NamespaceRecord:
        """Create a child, or replace the metadata of an existing one. Raises BadRequest or TooManyRequests."""
        validate_name(name)
        with self._store.transaction() as tx:
            record = self._store.get_child(self._namespace.id, name, tx)
            is_new = record is None
            record = replace(
                self._build_child_record(tx, name) if record is None else _require_untainted(record),
                custom_metadata=custom_metadata,
            )
            self._store.put(tx, record)
            if is_new:
                self._write_initial_records(tx, record)
        await tx.commit()
        if is_new:
            _log.info("namespace created", path=record.path, id=record.id)
        return record

    def _build_child_record(self, tx: Transaction, name: str) -> NamespaceRecord:
        if len(self._ancestor_ids) >= DEPTH_MAX:
            raise BadRequest(f"namespaces can be nested at most {DEPTH_MAX} levels deep")
        self._require_room_for_child(tx, name)
        namespace_id = random_base62(ID_CHARACTERS)
        while self._tree.ledger.has_entry(tx, namespace_id):
            namespace_id = random_base62(ID_CHARACTERS)
        path = f"{self._namespace.path}{name}/"
        return NamespaceRecord(id=namespace_id, uuid=random_uuid(), path=path, ancestors=self._ancestor_ids)

    def _require_room_for_child(self, tx: Transaction, name: str) -> None:
        """Raise NotFound if this namespace is being deleted, and BadRequest if one of its mounts has the name."""
        if not self._namespace.is_root:
            own_record = self._store.get(self._namespace.id, tx)
            if own_record is None or own_record.tainted:
                raise build_not_found_error()
        self._tree.open(self._namespace.id).components.mounts.require_path_available_in_transaction(tx, name + "/")

    def _write_initial_records(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Write the built-in mounts, the default policy and the token salt, without opening the namespace."""
        scope = self._store.create_scope(record.id)
        now = self._tree.node.now
        mounts = MountTable(scope, self._tree.root.components.mounts.default_limits)
        for mount in build_default_mounts(now()):
            mounts.put_in_transaction(tx, mount)
        PolicyStore(scope, now).put_in_transaction(tx, "default", DEFAULT_TEXT)
        tx.for_view(scope.view("token/")).put("salt", generate_salt())

    async def update_record(self, path: str, apply: Callable[[NamespaceRecord], NamespaceRecord]) -> NamespaceRecord:
        """Update a descendant's record, or this namespace's own if `path` is empty. Raises BadRequest."""
        with self._store.transaction() as tx:
            record = apply(_require_untainted(self._require_record(tx, path)))
            self._store.put(tx, record)
        await tx.commit()
        return record

    def _require_record(self, tx: Transaction, path: str) -> NamespaceRecord:
        if not path and self._namespace.is_root:
            raise BadRequest("the root namespace cannot be locked or unlocked")
        record = None if path else self._store.get(self._namespace.id, tx)
        parent_id = self._namespace.id
        for name in path.split("/") if path else ():
            if (record := self._store.get_child(parent_id, name, tx)) is None:
                break
            parent_id = record.id
        if record is None:
            raise BadRequest("requested namespace does not exist")
        return record

    # --- locking

    async def lock(self, path: str, depth: int) -> str:
        """Lock a namespace's API, and return the unlock key.

        `depth` is the depth of the namespace whose policy allows the request; 0 for root. A lock with a smaller depth
        replaces an existing one, so that a tenant cannot prevent an ancestor's lock by locking first.
        """
        key = random_base62(UNLOCK_KEY_CHARACTERS)

        def set_lock(record: NamespaceRecord) -> NamespaceRecord:
            if record.lock is not None and record.lock.depth <= depth:
                raise BadRequest(f'cannot lock namespace "{record.path}": is already locked')
            return replace(record, lock=NamespaceLock(hash_unlock_key(key), depth))

        _log.info("namespace locked", path=(await self.update_record(path, set_lock)).path)
        return key

    async def unlock(self, path: str, key: str, sudo_depth: int | None) -> None:
        """Unlock a namespace with its key, or with `sudo` from the namespace that set the lock or an ancestor."""

        def remove_lock(record: NamespaceRecord) -> NamespaceRecord:
            if record.lock is None:
                raise BadRequest(f'namespace "{record.path}" is not locked')
            if key and not hmac.compare_digest(hash_unlock_key(key), record.lock.key_hash):
                raise BadRequest("incorrect unlock key")
            if not key and (sudo_depth is None or sudo_depth > record.lock.depth):
                raise BadRequest("provide unlock_key, or use sudo from the namespace that set the lock or an ancestor")
            return replace(record, lock=None)

        _log.info("namespace unlocked", path=(await self.update_record(path, remove_lock)).path)

    # --- deleting

    async def delete(self, name: str, depth: int, *, force: bool, deleted_by: str = "") -> float | None:
        """Start deleting a child, and wait briefly. Return its undo window in seconds, or None if it does not exist.

        `depth` is the depth of the namespace whose policy allows the request. Raises BadRequest or ClusterOnHold.
        """
        with write_as_server(), self._store.transaction() as tx:
            record = self._store.get_child(self._namespace.id, name, tx)
            if record is None:
                return None
            if tx.for_view(self._store.get_child_names_view(record.id)).list_page(limit=1):
                raise BadRequest("unable to delete namespace containing child namespaces")
            _require_no_ancestor_lock(record, depth)
            sync_view = self._store.create_scope(record.id).view(sync_store.PREFIX)
            if not (force or record.tainted) and tx.for_view(sync_view).walk("associations", limit=1):
                raise BadRequest(
                    f'the namespace "{record.path}" syncs secrets to a cloud: delete its sync destinations with '
                    "purge=true first, or use force to leave the remote secrets in place"
                )
            if self._tree.node.takeover_hold.is_on_hold():
                require_deletable(self._tree.open(record.id).components)
            if not record.tainted:  # otherwise it may be half erased already
                self._tree.trash.set_window(tx, record, self._tree.node.config.undo_window)
                revoke_batch_tokens(tx, self._store.create_scope(record.id))
                record = replace(record, deleted_by=deleted_by)
            window_seconds = self._tree.trash.get_window(tx, record)
            self._store.put(tx, replace(record, tainted=True, is_forced=record.is_forced or force))
            self._tree.ledger.set_due(tx, record.id, WorkKind.LEASES, DUE_IMMEDIATELY)
        await tx.commit()
        with suppress(TimeoutError):
            async with asyncio.timeout(DELETION_WAIT_SECONDS):
                while not self._tree.node.barrier.is_sealed and self._store.get(record.id) is not None:  # noqa: ASYNC110
                    await asyncio.sleep(_DELETION_POLL_SECONDS)
        return window_seconds

    # --- the trash

    async def iter_trashed(self, parent: NamespaceRecord | None = None) -> AsyncIterator[TrashedNamespace]:
        """Yield the children of `parent`, or of this namespace, that can be restored."""
        async for entry in self._tree.trash.iter_children(self._namespace.id if parent is None else parent.id):
            if entry.expires_at > self._tree.node.now():
                yield entry

    def iter_trashed_mounts(self, entry: TrashedNamespace) -> Iterator[tuple[Mount, StorageView]]:
        """Yield the enabled and the disabled mounts of a deleted descendant, each with its storage."""
        scope = self._store.create_scope(entry.record.id)
        table = MountTable(scope, self._tree.root.components.mounts.default_limits)
        for mount in (*table.all().values(), *(each.mount for each in table.trash.list_entries())):
            yield mount, scope.view(mount.storage_prefix)

    def list_trashed_namesakes(self, name: str) -> list[TrashedNamespace]:
        """Return the restorable children that had a name, the latest first. A tainted one is on its way there."""
        now = self._tree.node.now()
        with self._store.transaction() as tx:
            entries = self._tree.trash.list_namesakes(tx, self._namespace.id, name)
            record = self._store.get_child(self._namespace.id, name, tx)
            if record is not None and record.tainted:
                expires_at = now + self._tree.trash.get_window(tx, record)
                entries.append(TrashedNamespace(record=record, deleted_at=now, expires_at=expires_at))
        return sorted((entry for entry in entries if entry.expires_at > now), key=lambda entry: -entry.deleted_at)

    async def restore(self, entry: TrashedNamespace, name: str, *, dry_run: bool) -> None:
        """Serve a deleted child again under a free name. Raises BadRequest or TooManyRequests."""
        validate_name(name)
        path = f"{self._namespace.path}{name}/"
        if entry.record.tainted:
            raise BadRequest(f'the namespace "{entry.record.path}" can be restored once its leases are revoked')
        with self._store.transaction() as tx:
            if self._store.get_child(self._namespace.id, name, tx) is not None:
                raise BadRequest(
                    f'the namespace "{path}" exists; restore the deleted one under another name with -to (API: "to")'
                )
            self._require_room_for_child(tx, name)
            if dry_run:
                return
            self._tree.trash.restore(tx, entry, path)
        await tx.commit()
        with write_as_server(), self._tree.keep_open(entry.record.id) as runtime:
            await runtime.mount_manager.cancel_interrupted_changes()
        _log.info("namespace restored", path=path, id=entry.record.id)

    async def require_erasable(self, record: NamespaceRecord, depth: int) -> None:
        """Raise BadRequest if a deleted namespace, or one that is erased with it, was locked from above `depth`."""
        _require_no_ancestor_lock(record, depth)
        async for child in self.iter_trashed(record):
            await self.require_erasable(child.record, depth)

    async def erase(self, entry: TrashedNamespace) -> None:
        """Erase a child that `list_trashed_namesakes` has just returned. A tainted one is erased by its deletion."""
        if entry.record.tainted:
            with write_as_server(), self._store.transaction() as tx:
                self._tree.trash.set_window(tx, entry.record, 0)
            await tx.commit()
        else:
            await self._tree.trash.erase(entry)


def _require_no_ancestor_lock(record: NamespaceRecord, depth: int) -> None:
    if record.lock is not None and record.lock.depth < depth:
        raise BadRequest(f'cannot delete namespace "{record.path}": an ancestor\'s administrator has locked it')


def _require_untainted(record: NamespaceRecord) -> NamespaceRecord:
    if record.tainted:
        raise BadRequest(f'the namespace "{record.path}" is being deleted')
    return record


def hash_unlock_key(key: str) -> bytes:
    """Return the stored form of an API lock's key."""
    return hashlib.sha256(key.encode(errors="surrogatepass")).digest()
