"""The latest entries that a node has applied, which it appends again if the database loses them. No I/O."""

from collections import deque
from itertools import islice
from typing import Final

from strongroom_cluster.database.decision import LEASE_SECONDS, LeaderRow
from strongroom_cluster.database.divergence import LogExtent
from strongroom_cluster.database.port import LogEntry

ROLLBACK_SECONDS_MAX: Final = 30.0
"""How far a database may go back and still be repaired. A replica lags less, and a deliberate restore is older."""

RETAINED_BYTES_MAX: Final = 16 << 20
"""The limit on the entries in memory: that period at a thousand small writes per second."""

ENTRY_OVERHEAD_BYTES: Final = 256
"""The memory of an entry's Python objects, apart from its data."""

_RETENTION_SECONDS: Final = ROLLBACK_SECONDS_MAX + LEASE_SECONDS  # an entry may be that much later than its renewal
_BATCH_ENTRIES_MAX: Final = 256  # in MySQL, each entry is one branch of a UNION


class RetainedEntries:
    """Consecutive entries that end at the local copy's position.

    They exist only in memory, so a restore under stopped nodes is never undone. Their age is measured by the renewals
    of the leader's lease, without the outages between those: a replica falls no further behind while nothing commits.
    """

    def __init__(self, index: int, term: int) -> None:
        self._entries: deque[tuple[LogEntry, float]] = deque()  # each with the latest renewal before it
        self._last_row: LeaderRow | None = None
        self._outages: deque[tuple[float, float]] = deque()  # the renewal before each, and its length in seconds
        self._leaderless_seconds = 0.0  # for which this node has kept reading the latest renewal
        self.clear(index, term)

    def clear(self, index: int, term: int) -> None:
        """Discard all entries. The next one follows the entry with this index and term."""
        self._entries.clear()
        self._predecessor = LogEntry(index, term, b"")
        self.size_bytes = 0

    def add(self, entry: LogEntry) -> None:
        """Retain the next entry."""
        self._entries.append((entry, 0.0 if self._last_row is None else self._last_row.renewed_at))
        self.size_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
        while self.size_bytes > RETAINED_BYTES_MAX:
            self._evict_oldest()

    def record_row(self, row: LeaderRow, *, is_new_server: bool = False) -> None:
        """Record a leader row of a log that has all entries, and evict the old ones.

        On the same server, only a lease that this node has seen to be that old proves an outage. The node itself may
        have been disconnected instead. A server that responds but has no leader, as under sealed nodes, has no outage:
        an operator may be preparing a restore.
        """
        last_row, self._last_row = self._last_row, row
        if last_row is not None and row.renewed_at == last_row.renewed_at:
            if 0 < (poll_seconds := row.seconds_since_renewal - last_row.seconds_since_renewal) <= LEASE_SECONDS:
                self._leaderless_seconds += poll_seconds
        elif last_row is not None:
            gap_seconds = row.renewed_at - last_row.renewed_at
            idle_seconds = gap_seconds if is_new_server else min(gap_seconds, last_row.seconds_since_renewal)
            if (outage_seconds := idle_seconds - self._leaderless_seconds - LEASE_SECONDS) > 0:
                self._outages.append((last_row.renewed_at, outage_seconds))
            self._leaderless_seconds = 0.0
        while self._entries and self._measure_age(self._entries[0][1], row) > _RETENTION_SECONDS:
            self._evict_oldest()
        while self._outages and self._measure_age(self._outages[0][0], row) > _RETENTION_SECONDS:
            self._outages.popleft()

    def _measure_age(self, renewed_at: float, last_row: LeaderRow) -> float:
        outage_seconds = sum(seconds for start, seconds in self._outages if start >= renewed_at) if self._outages else 0
        return last_row.renewed_at + self._leaderless_seconds - renewed_at - outage_seconds

    def _may_be_replica(self, row: LeaderRow) -> bool:
        last_row = self._last_row
        if last_row is None or row.table_id != last_row.table_id:
            return False
        return self._measure_age(row.renewed_at, last_row) <= ROLLBACK_SECONDS_MAX

    def _evict_oldest(self) -> None:
        entry, _ = self._entries.popleft()
        self._predecessor = LogEntry(entry.log_index, entry.term, b"")
        self.size_bytes -= len(entry.data) + ENTRY_OVERHEAD_BYTES

    def can_follow_peer(self, row: LeaderRow) -> bool:
        """Return whether a replica also lacks earlier entries, which a peer that has run for longer may append."""
        return self._may_be_replica(row) and 0 < row.last_index < self._predecessor.log_index

    def select_missing(self, extent: LogExtent, bytes_max: int) -> list[LogEntry]:
        """Return the next entries of one term that the log lacks, or none if they must not be appended again."""
        row = extent.row
        offset = row.last_index - self._predecessor.log_index
        if not self._may_be_replica(row) or not 0 <= offset < len(self._entries):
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
