"""Consensus log events: fixed messages, listed in the order in which they occur, and rate-limited.

`EVENTS` is the authoritative list; `make docs` generates a page from it. An event that can recur during a fault is
logged once and then periodically, with the number of suppressed occurrences. A new leader resets the limits, so that
the next failover is logged in full.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

import structlog

_log = structlog.get_logger("strongroom.raft")


class RaftEvent(StrEnum):
    """The consensus events. Each value is the log message."""

    NO_LEADER = "no contact with a leader"
    PRE_VOTE_REQUESTED = "pre-vote requested"
    PRE_VOTE_GRANTED = "pre-vote granted"
    PRE_VOTE_REJECTED = "pre-vote rejected"
    ELECTION_STARTED = "election started"
    VOTE_GRANTED = "vote granted"
    VOTE_NOT_SAVED = "term and vote not saved"
    ELECTED = "elected leader"
    FOLLOWING_LEADER = "following leader"
    TRANSFER_STARTED = "leadership transfer started"
    TRANSFER_FAILED = "leadership transfer failed"
    STEPPED_DOWN = "stepped down"
    CONNECTED = "peer connected"
    DISCONNECTED = "peer disconnected"
    UNREACHABLE = "peer unreachable"
    CONFLICT = "log conflict truncated"
    MEMBERS_CHANGED = "members changed"
    SNAPSHOT_STARTED = "snapshot transfer started"
    SNAPSHOT_SENDING = "sending snapshot"
    SNAPSHOT_SENT = "snapshot sent"
    SNAPSHOT_RECEIVING = "receiving snapshot"
    SNAPSHOT_INSTALLED = "snapshot installed"
    SNAPSHOT_UNUSABLE = "snapshot not usable"
    DISK_SLOW = "disk slow"
    DISK_LOW = "disk nearly full"
    DISK_FULL = "disk full"
    DISK_RECOVERED = "disk has space again"
    PEER_DISK_STATUS = "peer disk space changed"
    REMOVAL_REPORTED = "peers report that this node was removed"
    MEMBER_AGAIN = "peer reports that this node is a member again"
    FENCED = "node fenced after a quorum recovery"
    STOPPED = "consensus stopped"


class EventSpec(NamedTuple):
    """An event's description, its minimum interval per peer, and its log level."""

    description: str
    interval_seconds: float = 0.0
    level: str = "info"


# Minimum interval while there is no leader.
_LEADERLESS_INTERVAL_SECONDS: Final = 10.0
# Minimum interval per peer for a flapping connection.
_FLAPPING_INTERVAL_SECONDS: Final = 5.0
# Minimum interval per unreachable peer. It is long because a machine may be down for days.
_UNREACHABLE_INTERVAL_SECONDS: Final = 60.0

EVENTS: Final[Mapping[RaftEvent, EventSpec]] = {
    RaftEvent.NO_LEADER: EventSpec(
        "This node has had no contact with a leader for the given number of seconds", _LEADERLESS_INTERVAL_SECONDS
    ),
    RaftEvent.PRE_VOTE_REQUESTED: EventSpec(
        "This node requested pre-votes for the given term", _LEADERLESS_INTERVAL_SECONDS
    ),
    RaftEvent.PRE_VOTE_GRANTED: EventSpec("This node would vote for the peer", _LEADERLESS_INTERVAL_SECONDS),
    RaftEvent.PRE_VOTE_REJECTED: EventSpec(
        "This node would not vote for the peer, for the given reason", _LEADERLESS_INTERVAL_SECONDS
    ),
    RaftEvent.ELECTION_STARTED: EventSpec(
        "This node is a candidate, after a successful pre-vote or a leadership transfer", 1.0
    ),
    RaftEvent.VOTE_GRANTED: EventSpec("This node voted for the peer in the given term"),
    RaftEvent.VOTE_NOT_SAVED: EventSpec(
        "The disk is full or not responding, so the term is not stored and no vote is cast", 0.0, "warning"
    ),
    RaftEvent.ELECTED: EventSpec(
        "This node won the election; the event gives the milliseconds since its last contact with a leader"
    ),
    RaftEvent.FOLLOWING_LEADER: EventSpec("This node follows the given leader in the given term"),
    RaftEvent.TRANSFER_STARTED: EventSpec("This node is transferring leadership to the peer, for the given reason"),
    RaftEvent.TRANSFER_FAILED: EventSpec("The leadership transfer failed or timed out", 0.0, "warning"),
    RaftEvent.STEPPED_DOWN: EventSpec("This node is no longer the leader, for the given reason"),
    RaftEvent.CONNECTED: EventSpec("This node can send messages to the peer", _FLAPPING_INTERVAL_SECONDS),
    RaftEvent.DISCONNECTED: EventSpec("This node can no longer send messages to the peer", _FLAPPING_INTERVAL_SECONDS),
    RaftEvent.UNREACHABLE: EventSpec(
        "The peer has been unreachable for five seconds", _UNREACHABLE_INTERVAL_SECONDS, "warning"
    ),
    RaftEvent.CONFLICT: EventSpec("The leader's entries replaced uncommitted local entries"),
    RaftEvent.MEMBERS_CHANGED: EventSpec("The cluster now has the given voters and learners"),
    RaftEvent.SNAPSHOT_STARTED: EventSpec(
        "The peer needs a snapshot, because the log no longer has its missing entries"
    ),
    RaftEvent.SNAPSHOT_SENDING: EventSpec("Progress of an outgoing snapshot, every five seconds"),
    RaftEvent.SNAPSHOT_SENT: EventSpec("The peer has received the snapshot"),
    RaftEvent.SNAPSHOT_RECEIVING: EventSpec("Progress of an incoming snapshot"),
    RaftEvent.SNAPSHOT_INSTALLED: EventSpec("The store now matches the leader's at the given index"),
    RaftEvent.SNAPSHOT_UNUSABLE: EventSpec(
        "The snapshot was corrupt or did not fit on the disk, and will be resent", 0.0, "warning"
    ),
    RaftEvent.DISK_SLOW: EventSpec("A sync took the given number of seconds", 10.0, "warning"),
    RaftEvent.DISK_LOW: EventSpec(
        "Free disk space is below the reserved minimum, so this node rejects new writes", 0.0, "warning"
    ),
    RaftEvent.DISK_FULL: EventSpec(
        "The journal or the store cannot grow, so this node waits for space", 0.0, "warning"
    ),
    RaftEvent.DISK_RECOVERED: EventSpec("This node can write again"),
    RaftEvent.PEER_DISK_STATUS: EventSpec(
        "The peer's free space changed: plenty, low or none", _FLAPPING_INTERVAL_SECONDS
    ),
    RaftEvent.REMOVAL_REPORTED: EventSpec("This node was removed while it was down", 0.0, "warning"),
    RaftEvent.MEMBER_AGAIN: EventSpec("This node is a member again"),
    RaftEvent.FENCED: EventSpec(
        "This node has data from before a quorum recovery, and serves nothing unless the recovered cluster lists it",
        _UNREACHABLE_INTERVAL_SECONDS,
        "error",
    ),
    RaftEvent.STOPPED: EventSpec("Raft stopped after a failure that left this node's state unreliable", 0.0, "error"),
}

# A new leader resets the rate limit of these events, ready for the next failover.
_FAILOVER_EVENTS: Final = frozenset({
    RaftEvent.NO_LEADER, RaftEvent.PRE_VOTE_REQUESTED, RaftEvent.PRE_VOTE_GRANTED, RaftEvent.PRE_VOTE_REJECTED,
    RaftEvent.ELECTION_STARTED })  # fmt: skip


class RaftEventLogger:
    """The event logger of one node. `now` returns monotonic seconds."""

    def __init__(self, node: str, now: Callable[[], float]) -> None:
        self._node = node
        self._now = now
        self._last_logged_at: dict[tuple[RaftEvent, str], float] = {}
        self._suppressed_counts: dict[tuple[RaftEvent, str], int] = {}

    def log(self, event: RaftEvent, **fields: Any) -> None:
        """Log an event, unless it was recently logged for the same peer."""
        spec = EVENTS[event]
        if spec.interval_seconds and not self._is_due(
            event, str(fields.get("peer", "")), spec.interval_seconds, fields
        ):
            return
        if event in {RaftEvent.ELECTED, RaftEvent.FOLLOWING_LEADER}:
            for key in [key for key in self._last_logged_at if key[0] in _FAILOVER_EVENTS]:
                del self._last_logged_at[key]
                self._suppressed_counts.pop(key, None)
        getattr(_log, spec.level)(event.value, node=self._node, **fields)

    def _is_due(self, event: RaftEvent, peer: str, interval_seconds: float, fields: dict[str, Any]) -> bool:
        """Return whether the rate limit allows an event. If so, add the count of suppressed ones to `fields`."""
        key, current_time = (event, peer), self._now()
        last_logged_at = self._last_logged_at.get(key)
        if last_logged_at is not None and current_time - last_logged_at < interval_seconds:
            self._suppressed_counts[key] = self._suppressed_counts.get(key, 0) + 1
            return False
        self._last_logged_at[key] = current_time
        suppressed_count = self._suppressed_counts.pop(key, 0)
        if suppressed_count:
            fields["suppressed"] = suppressed_count
        return True
