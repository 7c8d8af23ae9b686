"""The latest entries that a node has applied, which it appends again if the database loses them. No I/O."""

from collections import deque
from itertools import islice
from typing import Final

from strongroom_cluster.database.decision import LeaderRow
from strongroom_cluster.database.divergence import LogExtent
from strongroom_cluster.database.port import LogEntry

ROLLBACK_SECONDS_MAX: Final = 30.0
"""How far a database may go back and still be repaired. A replica lags less, and a deliberate restore is older."""

RETAINED_BYTES_MAX: Final = 16 << 20
"""The limit on the entries in memory: that period at a thousand small writes per second."""

ENTRY_OVERHEAD_BYTES: Final = 256
"""The memory of an entry's Python objects, apart from its data."""

_BATCH_ENTRIES_MAX: Final = 256  # in MySQL, each entry is one branch of a UNION


def _may_be_replica(row: LeaderRow, last_row: LeaderRow) -> bool:
    return row.table_id == last_row.table_id and last_row.renewed_at - row.renewed_at <= ROLLBACK_SECONDS_MAX


class RetainedEntries:
    """Consecutive entries that end at the local copy's position. Times are in monotonic seconds.

    They exist only in memory, so a restore under stopped nodes is never undone.
    """

    def __init__(self, index: int, term: int) -> None:
        self._entries: deque[tuple[LogEntry, float]] = deque()
        self.clear(index, term)

    def clear(self, index: int, term: int) -> None:
        """Discard all entries. The next one follows the entry with this index and term."""
        self._entries.clear()
        self._predecessor = LogEntry(index, term, b"")
        self.size_bytes = 0

    def add(self, entry: LogEntry, now: float) -> None:
        """Retain the next entry."""
        self._entries.append((entry, now))
        self.size_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
        while self.size_bytes > RETAINED_BYTES_MAX:
            self._evict_oldest()

    def expire(self, now: float) -> None:
        """Evict the old entries. Call this only while the database has them, so that they outlast its outage."""
        while self._entries and self._entries[0][1] < now - ROLLBACK_SECONDS_MAX:
            self._evict_oldest()

    def _evict_oldest(self) -> None:
        entry, _ = self._entries.popleft()
        self._predecessor = LogEntry(entry.log_index, entry.term, b"")
        self.size_bytes -= len(entry.data) + ENTRY_OVERHEAD_BYTES

    def can_follow_peer(self, row: LeaderRow, last_row: LeaderRow) -> bool:
        """Return whether a replica also lacks earlier entries, which a peer that has run for longer may append."""
        return _may_be_replica(row, last_row) and 0 < row.last_index < self._predecessor.log_index

    def select_missing(self, extent: LogExtent, last_row: LeaderRow, bytes_max: int) -> list[LogEntry]:
        """Return the next entries of one term that the log lacks, or none if they must not be appended again.

        `last_row` is the latest leader row from before the loss.
        """
        row = extent.row
        offset = row.last_index - self._predecessor.log_index
        if not _may_be_replica(row, last_row) or not 0 <= offset < len(self._entries):
            return []
        previous = self._entries[offset - 1][0] if offset else self._predecessor
        term = self._entries[offset][0].term
        # The leader of a later term may have told a client that this entry was never written.
        if previous.term != extent.last_term or row.term > term:
            return []
        batch: list[LogEntry] = []
        for entry, _ in islice(self._entries, offset, offset + _BATCH_ENTRIES_MAX):
            bytes_max -= len(entry.data)
            if entry.term != term or (batch and bytes_max < 0):
                break
            batch.append(entry)
        return batch
