"""The two states of a restore, and the copy from one to the other.

The *restored* state starts as the snapshot's, and is the only one that is written. The *current* state is the one that
it will replace. Equal ciphertexts are equal records, so a comparison decrypts only what differs.

Where a method takes a `location`, that is a prefix if it is empty or ends with a slash, and otherwise a single key.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from typing import Final, NamedTuple

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import FLAGS_OFFSET, INDEX
from strongroom_storage.view import StorageView

_PAGE_KEYS: Final = 500
"""Keys that are compared between two yields to the event loop, in about a millisecond."""

_PAGE_BYTES_MAX: Final = 4 << 20
"""The size of the differing records that are held in memory at once. A single one has up to 1 MiB."""


class Outcome(StrEnum):
    """The lists of a restore's report."""

    RETURNED = "returned_with_credentials"
    SOFT_DELETED = "returned_soft_deleted"
    STILL_DELETED = "still_deleted"
    KEPT = "kept"
    CHANGED = "changed"
    RENAMED = "renamed"
    UNCHANGED = "unchanged"


class _Difference(NamedTuple):
    key: str
    is_in_restored: bool
    current_record: bytes | None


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
        return await self._list_names(
            location,
            lambda each: (
                each.is_in_restored
                and each.current_record is not None
                and self.restored.get(each.key) != self.current.get(each.key)
            ),
        )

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
        get_restored = self.restored_barrier.backend.get
        get_current = self.current_barrier.backend.get
        async for keys in self._iter_keys(location):
            page: list[_Difference] = []
            size = 0
            for key in keys:
                restored = get_restored(key) or b""
                current = get_current(key) or b""
                if restored[FLAGS_OFFSET:] != current[FLAGS_OFFSET:]:
                    page.append(_Difference(key.decode().removeprefix(self.prefix), bool(restored), current or None))
                    size += len(current)
                    if size > _PAGE_BYTES_MAX:
                        yield page
                        page = []
                        size = 0
            yield page

    async def _iter_keys(self, location: str) -> AsyncIterator[list[bytes]]:
        prefix = cursor = (self.prefix + location).encode()
        if not is_directory(location):
            yield [prefix]
            return
        backends = (self.restored_barrier.backend, self.current_barrier.backend)
        while True:
            # The first keys of both states together are among the first keys of each.
            keys = sorted({key for backend in backends for key in backend.scan_keys(cursor)(_PAGE_KEYS)})[:_PAGE_KEYS]
            if len(keys) < _PAGE_KEYS or not keys[-1].startswith(prefix):
                yield [key for key in keys if key.startswith(prefix)]
                return
            yield keys
            cursor = keys[-1] + b"\x00"
            await asyncio.sleep(0)


def is_directory(location: str) -> bool:
    """Return whether a location is a prefix, and not a single key."""
    return not location or location.endswith("/")
