"""The leader's replication progress and flow control for one follower. No I/O.

A round is one numbered set of AppendEntries messages that the leader sends to its followers.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final, Protocol

from strongroom_cluster.health.conditions import HEALTHY, NodeConditions
from strongroom_cluster.raft.disk.space import DISK_CONDITIONS, DiskStatus
from strongroom_cluster.snapshots.stream import SNAPSHOT_WINDOW_BYTES

# In-flight limit per follower: enough for a fast network, and no more than a slow one should queue.
WINDOW_BYTES: Final = 8 << 20
WINDOW_MESSAGES: Final = 128

# Limit for one AppendEntries message, so that a heartbeat does not wait long behind a large message.
BATCH_BYTES: Final = 1 << 20
BATCH_ENTRIES: Final = 1024

SNAPSHOT_CHUNK_BYTES: Final = 256 << 10

# The time that a follower gets to store chunks that must have reached it. It doubles with each resend, so that a slow
# disk causes only a few.
_RESEND_DELAY_SECONDS_MIN: Final = 0.3
_RESEND_DELAY_SECONDS_MAX: Final = 5.0


class SnapshotReader(Protocol):
    """A point-in-time snapshot of the state, as bytes."""

    index: int
    term: int

    def read(self, offset: int, size: int) -> tuple[bytes, bool]:
        """Return up to `size` bytes at `offset`, and whether they are the last. Reads are mostly sequential."""
        ...

    def close(self) -> None:
        """Release the snapshot."""
        ...


@dataclass(slots=True)
class OutgoingSnapshot:
    """A snapshot that is being sent to a follower."""

    reader: SnapshotReader
    store_generation: int = 0  # of the live store that the reader has pinned
    sent_bytes: int = 0
    acked_bytes: int = 0
    requested_offset: int = 0
    is_all_sent: bool = False
    _last_chunk_round: int | None = None  # later rounds follow all chunks in flight; None until the next round
    _resend_at: float = 0.0
    _resend_delay_seconds: float = _RESEND_DELAY_SECONDS_MIN

    def acknowledge(self, offset: int) -> bool:
        """Record the follower's next expected offset and return whether it advanced.

        If it did not, either data was lost or the response is stale; `rewind_if_lost` decides which.
        Nothing is resent immediately, because each late response would then trigger a full window of duplicate chunks,
        and each duplicate would trigger another response.
        """
        self.requested_offset = offset
        if not self.acked_bytes < offset <= self.sent_bytes:
            return False
        self.acked_bytes = offset
        self._last_chunk_round = None
        return True

    def rewind_if_lost(self, current_round: int, acked_round: int, current_time: float) -> None:
        """Rewind to the last requested offset if the chunks in flight are lost. Call before sending in each round.

        A connection delivers in order, so chunks may still be queued until the follower has responded to a later round.
        No timeout runs until then, and even the slowest link holds at most one window.
        """
        if self._last_chunk_round is None:
            self._last_chunk_round = current_round
        if acked_round <= self._last_chunk_round:
            self._resend_at = current_time + self._resend_delay_seconds
        elif current_time >= self._resend_at:
            self._last_chunk_round = None
            self._resend_delay_seconds = min(2 * self._resend_delay_seconds, _RESEND_DELAY_SECONDS_MAX)
            self.sent_bytes = self.acked_bytes = min(self.requested_offset, self.sent_bytes)
            self.is_all_sent = False

    @property
    def may_send(self) -> bool:
        """Return whether the window allows another chunk."""
        return not self.is_all_sent and self.sent_bytes - self.acked_bytes < SNAPSHOT_WINDOW_BYTES


@dataclass(slots=True)
class FollowerProgress:
    """One follower's progress. `match_index` is the last entry that it has durably stored, as reported in this term."""

    next_index: int
    match_index: int = 0
    round: int = 0  # latest round that the follower responded to
    accepted_round: int = 0  # latest round that passed its consistency check
    probe_round: int = 0  # rejections from earlier rounds are already handled
    disk_status: DiskStatus = DiskStatus.SUFFICIENT  # its reported disk status
    reported_conditions: NodeConditions = HEALTHY
    latency_seconds: float | None = None  # of its disk; None until it reports its health
    reported_at: float = 0.0
    snapshot: OutgoingSnapshot | None = None
    catchup_index: int = 0  # the index of its snapshot, until it has acknowledged all applied entries; otherwise 0
    _in_flight: deque[tuple[int, int]] = field(default_factory=deque)  # last index and size of each message
    _in_flight_bytes: int = 0

    @property
    def may_send(self) -> bool:
        """Return whether entries may be sent now."""
        return self._in_flight_bytes < WINDOW_BYTES and len(self._in_flight) < WINDOW_MESSAGES and not self.is_disk_full

    @property
    def is_disk_full(self) -> bool:
        """Return whether the follower's disk is full, so that it accepts no entries."""
        return self.disk_status is DiskStatus.FULL

    @property
    def conditions(self) -> NodeConditions:
        """Return the follower's conditions. Every version reports its disk status, in each response."""
        reported = self.reported_conditions
        return NodeConditions({*reported, DISK_CONDITIONS[self.disk_status]}) if self.disk_status else reported

    def record_sent(self, last_index: int, size: int) -> None:
        """Record an in-flight AppendEntries message."""
        self._in_flight.append((last_index, size))
        self._in_flight_bytes += size
        self.next_index = last_index + 1

    def on_accepted(self, next_index: int, acked_round: int) -> None:
        """Record that the follower has all entries below `next_index`. Later entries stay in flight."""
        self.accepted_round = max(self.accepted_round, acked_round)
        self.match_index = max(self.match_index, next_index - 1)
        self.next_index = max(self.next_index, next_index)
        while self._in_flight and self._in_flight[0][0] <= self.match_index:
            self._in_flight_bytes -= self._in_flight.popleft()[1]

    def on_rejected(self, next_index: int, rejected_round: int, current_round: int) -> bool:
        """Handle a failed consistency check. Return True if it is not stale and replication restarts.

        A rejection is stale if its message was sent before the last restart. A rejection that requests acknowledged
        entries is also stale, unless its message is newer than the last accepted one. In that case the follower has
        lost entries, and `match_index` is lowered.
        """
        if rejected_round < self.probe_round or next_index >= self.next_index:
            return False
        if next_index <= self.match_index and rejected_round > self.accepted_round:
            self.match_index = next_index - 1
        elif self.next_index <= self.match_index + 1:
            return False
        self.restart(max(next_index, self.match_index + 1))
        self.probe_round = current_round + 1
        return True

    def restart(self, next_index: int) -> None:
        """Treat all in-flight messages as lost and resume from `next_index`."""
        self.next_index = next_index
        self._in_flight.clear()
        self._in_flight_bytes = 0

    def close_snapshot(self) -> None:
        """Release the outgoing snapshot, if any."""
        if self.snapshot is not None:
            self.snapshot.reader.close()
            self.snapshot = None
