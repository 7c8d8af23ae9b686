"""The in-memory store for tests and dev mode: a sorted dictionary."""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from sortedcontainers import SortedDict

from strongroom_storage.backend import Change, Get, Seek


class InmemBackend:
    """A backend that holds all records on the heap and discards them on `close`."""

    def __init__(self) -> None:
        self._records: SortedDict[bytes, bytes] = SortedDict()
        self.get: Get = self._records.get
        self.epoch = 0
        """A change counter, which `apply` and `close` increment."""
        self._size_bytes = 0

    def create_seeker(self) -> Seek:
        """Return a function that finds the first key at or after a given key."""
        records = self._records
        keys = records.keys()

        def seek(key: bytes) -> bytes | None:
            position = records.bisect_left(key)
            return keys[position] if position < len(keys) else None

        return seek

    def scan_keys(self, key: bytes, /) -> Callable[[int], list[bytes]]:
        """Return a function that reads keys in batches from `key` on."""
        keys = self._records.irange(key)
        return lambda count: list(islice(keys, count))

    def scan_records(self, key: bytes, /) -> Callable[[int], list[tuple[bytes, bytes]]]:
        """Scan like `scan_keys`, but return (key, record) pairs."""
        records, keys = self._records, self._records.irange(key)
        return lambda count: [(key, records[key]) for key in islice(keys, count)]

    def apply(self, changes: Sequence[Change]) -> None:
        """Apply the changes in order."""
        records = self._records
        for key, record in changes:
            previous = records.get(key)
            if previous is not None:
                self._size_bytes -= len(key) + len(previous)
            if record is not None:
                records[key] = record
                self._size_bytes += len(key) + len(record)
            elif previous is not None:
                del records[key]
        self.epoch += 1

    def open_read_view(self) -> InmemReadView:
        """Return a point-in-time copy of all keys and records."""
        return InmemReadView(list(self._records.items()))

    def size_bytes(self) -> int:
        """Return the total size of keys and records."""
        return self._size_bytes

    def close(self) -> None:
        """Discard all records."""
        self._records.clear()
        self.epoch += 1


class InmemReadView:
    """A copy of a store's content."""

    def __init__(self, records: list[tuple[bytes, bytes]]) -> None:
        self._records = records

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over all (key, record) pairs in key order."""
        return iter(self._records)

    def close(self) -> None:
        """Discard the copy."""
        self._records = []
