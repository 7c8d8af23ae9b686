"""Compare the restored and the current state below a prefix. Equal ciphertexts are equal records, and are skipped."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final, NamedTuple

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.expiration.tasks import TaskStore, build_task_key
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.restore.discards import DiscardedRecords
from strongroom_node.sdk.concurrency.pacing import Pacer
from strongroom_node.sdk.mount import Mount
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import FLAGS_OFFSET
from strongroom_storage.scope import Scope
from strongroom_storage.view import StorageView

_PAGE_KEYS: Final = 500
"""Keys that are compared between two yields to the event loop, in about a millisecond."""


class Difference(NamedTuple):
    """A key below a comparison's prefix, and its encrypted value in each state, or None where it is absent."""

    key: str
    restored: bytes | None
    current: bytes | None


@dataclass(frozen=True)
class Comparison:
    """The two states below `prefix`. Only the restored one is written, and its transactions apply at once.

    `counts` has the number of kept decisions by a description of their kind.
    """

    restored_barrier: Barrier
    current_barrier: Barrier
    discarded: DiscardedRecords = field(default_factory=DiscardedRecords)
    counts: Counter[str] = field(default_factory=Counter)
    prefix: str = ""

    @cached_property
    def restored(self) -> StorageView:
        """Return the view of the restored state."""
        return self.restored_barrier.view(self.prefix)

    @cached_property
    def current(self) -> StorageView:
        """Return the view of the current state."""
        return self.current_barrier.view(self.prefix)

    def narrow(self, directory: str) -> Comparison:
        """Return the comparison of a directory, which ends with a slash."""
        return replace(self, prefix=self.prefix + directory)

    async def iter_differences(self, start: str = "") -> AsyncIterator[Difference]:
        """Yield the records that differ, among those whose key begins with `start`. The caller may write meanwhile."""
        backends = self.restored_barrier.backend, self.current_barrier.backend
        key_prefix = cursor = (self.prefix + start).encode()
        pacer = Pacer()
        # The first keys of both states together are among the first keys of each.
        while keys := sorted(
            {key for backend in backends for key in backend.scan_keys(cursor)(_PAGE_KEYS) if key.startswith(key_prefix)}
        )[:_PAGE_KEYS]:
            for key in keys:
                restored, current = (_strip_index(backend.get(key)) for backend in backends)
                if restored != current:
                    yield Difference(key.decode().removeprefix(self.prefix), restored, current)
                    await pacer.add_work()
            if len(keys) < _PAGE_KEYS:
                return
            cursor = keys[-1] + b"\x00"
            await asyncio.sleep(0)

    async def iter_changed[T](self, decode: Callable[[bytes], T]) -> AsyncIterator[tuple[str, T, T]]:
        """Yield the key, the restored and the current value of each record that both states have, if these differ."""
        async for key, restored_payload, current_payload in self.iter_differences():
            if restored_payload and current_payload:
                restored = decode(self.restored.get(key) or b"")
                current = decode(self.current.get(key) or b"")
                if restored != current:
                    yield key, restored, current

    async def iter_deleted(self) -> AsyncIterator[str]:
        """Yield the keys that were deleted since the snapshot, and record those that this restore discards."""
        async for key, restored, current in self.iter_differences():
            full_key = (self.prefix + key).encode()
            if current and not restored:
                self.discarded.add(full_key, current)
            elif restored and not current and not self.discarded.remove(full_key, restored):
                yield key

    def copy(self, key: str) -> None:
        """Give a record of the restored state its current value, or delete it if it has none."""
        value = self.current.get(key)
        with self.restored.transaction() as tx:
            if value is None:
                tx.delete(key)
            else:
                tx.put(key, value)

    async def copy_all(self, start: str, *, with_deletions: bool) -> None:
        """Copy each record that differs, among those whose key begins with `start`."""
        async for difference in self.iter_differences(start):
            if difference.current or with_deletions:
                self.copy(difference.key)


def _strip_index(record: bytes | None) -> bytes | None:
    return None if record is None else record[FLAGS_OFFSET:]


@dataclass(frozen=True)
class NamespaceComparison:
    """One namespace of the restored state, and what the current state still has of it, which may be nothing."""

    records: Comparison
    restored: Components
    current_scope: Scope

    @cached_property
    def current_mounts(self) -> MountTable:
        """Return the current mount table."""
        return MountTable(self.current_scope, self.restored.mounts.default_limits)

    @property
    def has_current_data(self) -> bool:
        """Return whether the namespace has not been erased. Otherwise, the absence of a record means nothing."""
        return self.current_mounts.get("sys/") is not None

    def is_enabled(self, accessor: str) -> bool:
        """Return whether a mount is currently enabled, and not being disabled."""
        mount = self.current_mounts.get_by_accessor(accessor)
        return mount is not None and not mount.tainted

    def iter_mounts(self) -> Iterator[MountComparison]:
        """Yield the restored mounts of built-in types. The records of an external plugin are opaque."""
        trashed = {entry.mount.accessor for entry in self.current_mounts.trash.list_entries() if entry.expires_at}
        restored_trash = (entry.mount for entry in self.restored.mounts.trash.list_entries())
        for mount in (*self.restored.mounts.all().values(), *restored_trash):
            if not mount.is_external:
                has_current_data = mount.accessor in trashed or self.is_enabled(mount.accessor)
                yield MountComparison(self, mount, self.records.narrow(mount.storage_prefix), has_current_data)


@dataclass(frozen=True)
class MountComparison:
    """One mount of the restored state. Without `has_current_data`, its current records may have been erased."""

    namespace: NamespaceComparison
    mount: Mount
    records: Comparison
    has_current_data: bool

    async def iter_deleted(self, directory: str) -> AsyncIterator[str]:
        """Yield the names in a directory that were deleted on their own, and not together with the mount."""
        async for name in self.records.narrow(directory).iter_deleted():
            if self.has_current_data:
                yield name

    def copy_task(self, kind: str, name: str) -> None:
        """Schedule a task of the mount as it is scheduled now, or not at all."""
        namespace = self.namespace
        key = build_task_key(self.mount.accessor, kind, name)
        task = TaskStore(LeaseIndex(namespace.current_scope), namespace.restored.now).get(key)
        tasks = TaskStore(LeaseIndex(namespace.restored.scope), namespace.restored.now)
        with tasks.view.transaction() as tx:
            tasks.put(tx, key, task)
