"""Read committed log entries, starting at a given index, with any storage backend.

The latest entries are cached in memory, and older ones are read from the stored log.
"""

import asyncio
from array import array
from bisect import bisect_left
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_cluster import record
from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.segment import HEADER_BYTES

TAIL_BYTES_MAX: Final = 16 << 20
"""The limit on the latest entries cached in memory: half a minute at a thousand writes per second."""

ENTRY_OVERHEAD_BYTES: Final = 64
"""Added to the size of each entry, so that a limit in bytes also limits the number of empty entries."""

APPLY_TIMES_MAX: Final = 1 << 18
"""The apply times kept in memory, in 4 MiB. At least the latest half is exact: 20 minutes at 100 commands a second."""

_CACHED_OFFSETS_MAX: Final = 64


class CommittedEntry(NamedTuple):
    """The entry with the index `log_index`.

    `command` is empty if the entry changes no record. It is None if the whole state was replaced at this index, as by a
    snapshot restore, or if only the term is known. A read can start just after an entry whose `command` is None, but
    cannot include it.
    """

    log_index: int
    term: int
    command: bytes | None

    @property
    def size_bytes(self) -> int:
        """Return the size that counts against a reader's limit."""
        return ENTRY_OVERHEAD_BYTES + len(self.command or b"")


StoredEntryReader = Callable[[int, int, int], Awaitable[list[CommittedEntry]]]
"""Takes the first index, the last index and a size limit.

Returns consecutive entries, or none if the first was compacted.
"""


def decode_typed_entry(index: int, term: int, data: bytes) -> CommittedEntry:
    """Decode an entry of a clustered log, whose first byte is its kind."""
    if data[0] == record.KIND_COMMAND:
        return CommittedEntry(index, term, data[1:])
    return CommittedEntry(index, term, None if data[0] == record.KIND_RESTORE else b"")


async def _read_nothing(_first: int, _last: int, _bytes_max: int) -> list[CommittedEntry]:
    return []


class ApplyTimes:
    """When this node applied its commands, which the log does not record. `now` returns Unix seconds."""

    def __init__(self, now: Callable[[], float], applied_index: int) -> None:
        self._now = now
        self._indexes = array("Q")
        self._times = array("d")
        self._start_index = applied_index
        self.record(applied_index)

    def record(self, index: int) -> None:
        """Record that an entry was applied now. At the limit, drop every other time of the older half."""
        if len(self._indexes) >= APPLY_TIMES_MAX:
            del self._indexes[: APPLY_TIMES_MAX // 2 : 2]
            del self._times[: APPLY_TIMES_MAX // 2 : 2]
        self._indexes.append(index)
        self._times.append(self._now())

    def is_exact(self, index: int) -> bool:
        """Return whether `find_time` has an entry's own time."""
        position = bisect_left(self._indexes, index)
        return index > self._start_index and position < len(self._indexes) and self._indexes[position] == index

    def find_time(self, index: int) -> float:
        """Return when an entry was applied, or the next known time after that."""
        position = bisect_left(self._indexes, index)
        return self._times[position] if position < len(self._times) else self._now()


class LogHistory:
    """The applied entries of a node's log. Nothing is cached or retained until `retain` is called."""

    def __init__(self, machine: StateMachine, read_stored: StoredEntryReader = _read_nothing) -> None:
        self.keep_bytes = 0
        """The number of log bytes that compaction must retain, beyond what recovery needs."""
        self.is_archived: Callable[[int], bool] = lambda _index: True
        """Returns whether every log archive has the entries up to an index. The node layer sets this."""
        self.last_write: CommittedEntry | None = None
        """The last applied entry with a command. Reset to None if retention is toggled or the state is replaced."""
        self._machine = machine
        self._read_stored = read_stored
        self._keep_bytes_by_reader: dict[str, int] = {}
        self._apply_times: ApplyTimes | None = None
        self._tail: dict[int, CommittedEntry] = {}
        self._tail_bytes = 0
        self._tail_first = 0
        self._entry_appended = asyncio.Event()

    @property
    def last_entry(self) -> CommittedEntry:
        """Return the last applied entry."""
        index = self._machine.applied_index
        return self._tail.get(index) or CommittedEntry(index, self._machine.applied_term, None)

    def retain(self, keep_bytes: int, reader: str = "replication") -> None:
        """Keep the last `keep_bytes` of the log readable from now on. Retention is off while all readers set 0."""
        was_retaining = self.keep_bytes > 0
        self._keep_bytes_by_reader[reader] = keep_bytes
        self.keep_bytes = max(self._keep_bytes_by_reader.values())
        if not self.keep_bytes:
            self._machine.on_entry = None
            self._tail.clear()
            self.last_write = self._apply_times = None
        elif not was_retaining:
            self._machine.on_entry = self._append_to_tail
            self._append_to_tail(self._machine.applied_index, self._machine.applied_term, None)

    def track_apply_times(self, now: Callable[[], float]) -> ApplyTimes:
        """Record when each command is applied, until retention is turned off. Idempotent. Requires `retain`."""
        if self._apply_times is None:
            self._apply_times = ApplyTimes(now, self._machine.applied_index)
        return self._apply_times

    async def wait_for_entry(self, after: int, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` for an entry above index `after`. Requires `retain`."""
        if self._machine.applied_index <= after:
            self._entry_appended.clear()
            try:
                async with asyncio.timeout(timeout_seconds):
                    await self._entry_appended.wait()
            except TimeoutError:
                return

    async def read_entry(self, index: int) -> CommittedEntry:
        """Return an applied entry. Raises LogTruncated."""
        if index == self._machine.applied_index:
            return self.last_entry
        entry = self._tail.get(index)
        if entry is not None:
            return entry
        entries = await self._read_stored(index, index, 0) if index < self._machine.applied_index else []
        if not entries:
            raise LogTruncated(f"the log does not have entry {index}")
        return entries[0]

    async def read_after(self, after: int, bytes_max: int) -> list[CommittedEntry]:
        """Return the next applied entries above index `after`, up to `bytes_max` but at least one if there is any.

        Raises LogTruncated if the next entry was compacted, or if the state was replaced there.
        """
        last = self._machine.applied_index
        if after >= last:
            return []
        first = self._tail.get(after + 1)
        if first is not None and first.command is not None:
            candidates = map(self._tail.__getitem__, range(after + 1, last + 1))
        else:
            candidates = iter(await self._read_stored(after + 1, last, bytes_max))  # type: ignore[assignment]  # any iterator
        entries: list[CommittedEntry] = []
        for entry in candidates:
            bytes_max -= entry.size_bytes
            if entry.command is None or (entries and bytes_max < 0):
                break
            entries.append(entry)
        if not entries:
            raise LogTruncated(f"the log does not continue after entry {after}")
        return entries

    def _append_to_tail(self, index: int, term: int, command: bytes | None) -> None:
        if command is None:
            self._tail.clear()
            self._tail_bytes, self._tail_first, self.last_write = 0, index, None
        entry = self._tail[index] = CommittedEntry(index, term, command)
        if command:
            self.last_write = entry
        if self._apply_times is not None:
            self._apply_times.record(index)
        self._tail_bytes += entry.size_bytes
        while self._tail_bytes > TAIL_BYTES_MAX and self._tail_first < index:
            self._tail_bytes -= self._tail.pop(self._tail_first).size_bytes
            self._tail_first += 1
        self._entry_appended.set()


class JournalReader:
    """A `StoredEntryReader` for a journal. It reads on a thread, concurrently with appends and compaction."""

    def __init__(
        self, journal: FileJournal, decode: Callable[[int, int, bytes], CommittedEntry] = CommittedEntry
    ) -> None:
        self._journal = journal
        self._decode = decode
        # Where recent reads ended. Without this, each read would scan its segment from the start.
        self._offsets: dict[tuple[Path, int], int] = {}

    async def __call__(self, first: int, last: int, bytes_max: int) -> list[CommittedEntry]:
        """Read entries from the one segment that holds index `first`."""
        path = self._journal.find_segment(first)
        if path is None:
            return []
        start = self._offsets.get((path, first), HEADER_BYTES)
        entries, offsets = await asyncio.to_thread(self._read_segment, path, start, range(first, last + 1), bytes_max)
        if len(self._offsets) > _CACHED_OFFSETS_MAX:
            self._offsets.clear()
        self._offsets |= {(path, index): offset for index, offset in offsets.items()}
        return entries

    def _read_segment(
        self, path: Path, start: int, indexes: range, bytes_max: int
    ) -> tuple[list[CommittedEntry], dict[int, int]]:
        """Return the entries, and the offsets of the last one and of its successor."""
        try:
            buffer = memoryview(path.read_bytes())
        except FileNotFoundError:  # compacted meanwhile
            return [], {}
        entries: list[CommittedEntry] = []
        offsets: dict[int, int] = {}
        while bytes_max >= 0 and (header := record.decode_header(buffer, start)) and header.index < indexes.stop:
            if header.index >= indexes.start:
                data = record.read_data(buffer, start, header)
                if data is None or header.index != indexes.start + len(entries):
                    break
                entries.append(self._decode(header.index, header.term, data))
                bytes_max -= entries[-1].size_bytes
                if bytes_max >= 0 or not offsets:  # the caller drops an entry beyond the limit
                    offsets = {header.index: start, header.index + 1: start + header.record_bytes}
            start += header.record_bytes
        return entries, offsets
