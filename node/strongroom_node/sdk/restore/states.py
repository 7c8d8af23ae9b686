"""The two states of a restore, and the copy from one to the other.

The *restored* state starts as the snapshot's, and is the only one that is written. The *current* state is the one that
it will replace. Equal ciphertexts are equal records, so a comparison decrypts only what differs.

Where a method takes a `location`, that is a prefix if it is empty or ends with a slash, and otherwise a single key.
"""

import asyncio
from bisect import bisect_right
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.backend import Backend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import FLAGS_OFFSET, INDEX
from strongroom_storage.view import StorageView

_PAGE_KEYS: Final = 500
"""Keys that are compared between two yields to the event loop, in about a millisecond."""

_PAGE_BYTES_MAX: Final = 4 << 20
_BATCH_RECORDS: Final = 32
"""A page ends at the first batch that brings it to that size. A single record has up to 1 MiB."""


class Outcome(StrEnum):
    """The lists of a restore's report."""

    RETURNED = "returned_with_credentials"
    SOFT_DELETED = "returned_soft_deleted"
    STILL_DELETED = "still_deleted"
    KEPT = "kept"
    CHANGED = "changed"
    RENAMED = "renamed"
    UNCHANGED = "unchanged"


class _Difference(msgspec.Struct, gc=False):
    key: str
    is_in_restored: bool
    current_record: bytes | None


class ComparedNames(NamedTuple):
    """The results of `list_later`, `list_changed` and `list_deleted` for one location."""

    later: list[str]
    changed: list[str]
    deleted: list[str]


@dataclass(frozen=True)
class RestoreStates:
    """Both states below the storage prefix `prefix`, which serves the API path `path`.

    Transactions on `restored` apply at once, and need no commit. `copy_index` is the log index of copied records.
    """

    restored_barrier: Barrier
    current_barrier: Barrier
    copy_index: int
    prefix: str = ""
    path: str = ""
    outcomes: defaultdict[Outcome, set[str]] = field(default_factory=lambda: defaultdict(set))

    @cached_property
    def restored(self) -> StorageView:
        """Return the view of the restored state."""
        return self.restored_barrier.view(self.prefix)

    @cached_property
    def current(self) -> StorageView:
        """Return the view of the current state. It may change during a dry run."""
        return self.current_barrier.view(self.prefix)

    def narrow(self, directory: str, path: str = "") -> RestoreStates:
        """Return the states below a directory, whose API path is `path` relative to this one's."""
        return replace(self, prefix=self.prefix + directory, path=self.path + path)

    def report(self, outcome: Outcome, path: str = "") -> None:
        """Name an object in the report, by its API path relative to this one's."""
        self.outcomes[outcome].add(self.path + path)

    def report_rename(self, old_path: str, new_path: str) -> None:
        """Name an object that does not get the path which it has in one of the states."""
        self.report(Outcome.RENAMED, f"{old_path} -> {self.path}{new_path}")

    async def list_deleted(self, location: str) -> list[str]:
        """Return the names below a location that only the restored state has."""
        return await self._list_names(location, lambda each: each.current_record is None)

    async def list_later(self, location: str) -> list[str]:
        """Return the names below a location that only the current state has."""
        return await self._list_names(location, lambda each: not each.is_in_restored)

    async def list_changed(self, location: str) -> list[str]:
        """Return the names below a location that have different values in the two states."""
        return (await self.compare_names(location)).changed

    async def compare_names(self, location: str) -> ComparedNames:
        """Return the later, changed and deleted names below a location, from one pass over both states."""
        names = ComparedNames([], [], [])
        async for page in self._iter_differences(location):
            async for each in iter_time_sliced(page):
                name = each.key.removeprefix(location)
                if not each.is_in_restored:
                    names.later.append(name)
                elif each.current_record is None:
                    names.deleted.append(name)
                elif self.restored.get(each.key) != self.current.get(each.key):
                    names.changed.append(name)
        return names

    async def list_differences(self, location: str) -> list[str]:
        """Return the names below a location that were written or deleted since the snapshot."""
        return await self._list_names(location, lambda _each: True)

    async def _list_names(self, location: str, is_selected: Callable[[_Difference], bool]) -> list[str]:
        return [
            each.key.removeprefix(location)
            async for page in self._iter_differences(location)
            async for each in iter_time_sliced(page)
            if is_selected(each)
        ]

    async def copy(self, *locations: str, is_excluded: Callable[[str], bool] = lambda _key: False) -> None:
        """Make the restored records equal to the current ones, with deletions. Raises FrameInvalid."""
        for location in locations:
            async for page in self._iter_differences(location):
                self._write([each for each in page if not is_excluded(each.key)])

    async def copy_existing(self, *locations: str) -> None:
        """Copy the current records, and leave those that only the restored state has."""
        for location in locations:
            async for page in self._iter_differences(location):
                self._write([each for each in page if each.current_record is not None])

    async def copy_later(self, location: str) -> list[str]:
        """Copy the records that only the current state has, and return their names below the location."""
        names = []
        async for page in self._iter_differences(location):
            later = [each for each in page if not each.is_in_restored]
            self._write(later)
            names += [each.key.removeprefix(location) for each in later]
        return names

    async def delete(self, *directories: str) -> None:
        """Delete directories of the restored state."""
        for directory in directories:
            while keys := self.restored.walk(directory, limit=_PAGE_KEYS):
                self._write([_Difference(directory + key, is_in_restored=True, current_record=None) for key in keys])
                await asyncio.sleep(0)

    def _write(self, differences: list[_Difference]) -> None:
        """Store current records. Each is decrypted, so that a corrupt one never replaces the snapshot's."""
        if not differences:
            return
        restored = self.restored_barrier
        current = self.current_barrier
        records = {(self.prefix + each.key).encode(): each.current_record for each in differences}
        values = {key: record and current.open(key, record) for key, record in records.items()}
        if not restored.keys.require_keyring().extends(current.keys.require_keyring()):
            restored.submit(values)
            return
        header = INDEX.pack(self.copy_index)
        restored.backend.apply([(key, record and header + record[FLAGS_OFFSET:]) for key, record in records.items()])
        restored.record_cache.clear()  # it tells a record's versions apart by their indexes

    async def _iter_differences(self, location: str) -> AsyncIterator[list[_Difference]]:
        """Yield pages of the records whose ciphertexts differ. The caller may write those records meanwhile."""
        prefix = cursor = (self.prefix + location).encode()
        backends = (self.restored_barrier.backend, self.current_barrier.backend)
        if not is_directory(location):
            yield self._compare(*({prefix: record} if (record := each.get(prefix)) else {} for each in backends))
            return
        while True:
            pages = [_read_page(backend, prefix, cursor) for backend in backends]
            end = min((page[-1][0] for page, has_more in pages if has_more), default=None)
            yield self._compare(*(dict(page[: _count_up_to(page, end)]) for page, _ in pages))
            if end is None:
                return
            cursor = end + b"\x00"
            await asyncio.sleep(0)

    def _compare(self, restored: dict[bytes, bytes], current: dict[bytes, bytes]) -> list[_Difference]:
        """Return the records that differ in more than their index."""
        if restored == current:
            return []
        start = len(self.prefix.encode())
        return [
            _Difference(key[start:].decode(), key in restored, current.get(key))
            for key in sorted(restored | current)
            if restored.get(key, b"")[FLAGS_OFFSET:] != current.get(key, b"")[FLAGS_OFFSET:]
        ]


def _read_page(backend: Backend, prefix: bytes, cursor: bytes) -> tuple[list[tuple[bytes, bytes]], bool]:
    """Return the next records with a prefix, and whether more may follow."""
    read_batch = backend.scan_records(cursor)
    page: list[tuple[bytes, bytes]] = []
    size = 0
    while len(page) < _PAGE_KEYS and size < _PAGE_BYTES_MAX:
        batch = read_batch(_BATCH_RECORDS if page else 1)
        if not batch or not batch[-1][0].startswith(prefix):
            return page + [each for each in batch if each[0].startswith(prefix)], False
        page += batch
        size += sum(map(len, map(itemgetter(1), batch)))
    return page, True


def _count_up_to(page: list[tuple[bytes, bytes]], last_key: bytes | None) -> int:
    return len(page) if last_key is None else bisect_right(page, last_key, key=itemgetter(0))


def is_directory(location: str) -> bool:
    """Return whether a location is a prefix, and not a single key."""
    return not location or location.endswith("/")
