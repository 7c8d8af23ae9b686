"""Consensus log events: fixed messages, listed in the order in which they occur, and rate-limited.

`EVENTS` is the authoritative list; docs/reference/log-events.md repeats it. An event that can recur during a fault is
logged once and then periodically, with the number of suppressed occurrences. A new leader resets the limits, so that
the next failover is logged in full.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

import structlog

_log = structlog.get_logger("strongroom.raft")


class Event(StrEnum):
    """The consensus events. Each value is the log message."""

    NO_LEADER = "no leader heard"
    PRE_VOTE_ASKED = "pre-vote asked"
    PRE_VOTE_GRANTED = "pre-vote granted"
    PRE_VOTE_REFUSED = "pre-vote refused"
    ELECTION = "election begun"
    VOTE = "vote granted"
    UNSAVED = "term and vote not saved"
    ELECTED = "elected"
    FOLLOWS = "follows"
    HANDS_OVER = "hands over"
    NOT_HANDED_OVER = "not handed over"
    STEPPED_DOWN = "stepped down"
    CONNECTED = "peer connected"
    DISCONNECTED = "peer disconnected"
    UNREACHED = "peer not reached"
    CONFLICT = "log conflict truncated"
    MEMBERS = "members changed"
    SNAPSHOT_BEGUN = "snapshot begun"
    SNAPSHOT_SENDING = "snapshot being sent"
    SNAPSHOT_SENT = "snapshot sent"
    SNAPSHOT_RECEIVING = "snapshot being received"
    SNAPSHOT_INSTALLED = "snapshot installed"
    SNAPSHOT_UNUSABLE = "snapshot not usable"
    DISK_SLOW = "disk slow"
    DISK_LOW = "disk nearly full"
    DISK_FULL = "disk full"
    DISK_SPACE = "disk has space again"
    PEER_ROOM = "disk of a peer"
    EXCLUDED = "no member any more, say the others"
    INCLUDED = "a member after all"
    STOPPED = "consensus stopped"


class Entry(NamedTuple):
    """An event's description, its minimum interval per peer, and its log level."""

    meaning: str
    seconds: float = 0.0
    level: str = "info"


# Minimum interval while there is no leader.
_LEADERLESS_SECONDS: Final = 10.0
# Minimum interval per peer for a flapping connection.
_FLAPPING_SECONDS: Final = 5.0
# A machine may be down for days.
_UNREACHED_SECONDS: Final = 60.0

EVENTS: Final[Mapping[Event, Entry]] = {
    Event.NO_LEADER: Entry("this node has heard no leader for so many seconds", _LEADERLESS_SECONDS),
    Event.PRE_VOTE_ASKED: Entry("it asks the voters whether they would elect it in that term", _LEADERLESS_SECONDS),
    Event.PRE_VOTE_GRANTED: Entry("this node would elect the peer", _LEADERLESS_SECONDS),
    Event.PRE_VOTE_REFUSED: Entry("it would not, and why", _LEADERLESS_SECONDS),
    Event.ELECTION: Entry("a majority would elect it, so it stands for that term; or leadership is handed to it", 1.0),
    Event.VOTE: Entry("this node votes for the peer in that term"),
    Event.UNSAVED: Entry("no space to save term and vote: they are not given", 0.0, "warning"),
    Event.ELECTED: Entry("this node leads that term, so many milliseconds after it last heard a leader"),
    Event.FOLLOWS: Entry("this node follows that leader in that term"),
    Event.HANDS_OVER: Entry("this node lets the peer take over, and why"),
    Event.NOT_HANDED_OVER: Entry("the peer did not take over in time, or cannot", 0.0, "warning"),
    Event.STEPPED_DOWN: Entry("this node leads no more, and why"),
    Event.CONNECTED: Entry("messages can be sent to the peer", _FLAPPING_SECONDS),
    Event.DISCONNECTED: Entry("they cannot", _FLAPPING_SECONDS),
    Event.UNREACHED: Entry("no connection to it or from it for five seconds, and why", _UNREACHED_SECONDS, "warning"),
    Event.CONFLICT: Entry("entries that were never committed gave way to those of the leader"),
    Event.MEMBERS: Entry("these are the voters and learners from now on"),
    Event.SNAPSHOT_BEGUN: Entry("the peer gets the whole store: what it lacks is not in the log any more"),
    Event.SNAPSHOT_SENDING: Entry("how far that is, every five seconds"),
    Event.SNAPSHOT_SENT: Entry("the peer has it"),
    Event.SNAPSHOT_RECEIVING: Entry("the same at the other end"),
    Event.SNAPSHOT_INSTALLED: Entry("the store is the leader's as of that index"),
    Event.SNAPSHOT_UNUSABLE: Entry("it was damaged, or there is no space for it; it is sent again", 0.0, "warning"),
    Event.DISK_SLOW: Entry("a sync took so many seconds", 10.0, "warning"),
    Event.DISK_LOW: Entry("less than the reserve is free: this node takes no new writes", 0.0, "warning"),
    Event.DISK_FULL: Entry("the journal or the store cannot grow: this node waits for space", 0.0, "warning"),
    Event.DISK_SPACE: Entry("it can again"),
    Event.PEER_ROOM: Entry("how the disk of the peer stands: plenty, low, none", _FLAPPING_SECONDS),
    Event.EXCLUDED: Entry("this node was removed while it was down", 0.0, "warning"),
    Event.INCLUDED: Entry("it is a member again"),
    Event.STOPPED: Entry("a failure after which nothing that this node does could be trusted", 0.0, "error"),
}

# A new leader resets the rate limit of these events, ready for the next failover.
_OF_A_FAILOVER: Final = frozenset({
    Event.NO_LEADER, Event.PRE_VOTE_ASKED, Event.PRE_VOTE_GRANTED, Event.PRE_VOTE_REFUSED, Event.ELECTION,
})  # fmt: skip


class RaftEvents:
    """The event logger of one node. `now` returns monotonic seconds."""

    def __init__(self, node: str, now: Callable[[], float]) -> None:
        self._node = node
        self._now = now
        self._last: dict[tuple[Event, str], float] = {}
        self._left_out: dict[tuple[Event, str], int] = {}

    def log(self, event: Event, **fields: Any) -> None:
        """Log an event, unless it was recently logged for the same peer."""
        entry = EVENTS[event]
        if entry.seconds and not self._is_due(event, str(fields.get("peer", "")), entry.seconds, fields):
            return
        if event in {Event.ELECTED, Event.FOLLOWS}:
            for key in [key for key in self._last if key[0] in _OF_A_FAILOVER]:
                del self._last[key]
                self._left_out.pop(key, None)
        getattr(_log, entry.level)(event.value, node=self._node, **fields)

    def _is_due(self, event: Event, peer: str, seconds: float, fields: dict[str, Any]) -> bool:
        key, moment = (event, peer), self._now()
        last = self._last.get(key)
        if last is not None and moment - last < seconds:
            self._left_out[key] = self._left_out.get(key, 0) + 1
            return False
        self._last[key] = moment
        left_out = self._left_out.pop(key, 0)
        if left_out:
            fields["unsaid"] = left_out
        return True
