"""Judge nodes by their response times (docs/design/consensus.md#slow-nodes). No I/O: the time is passed in.

Each node samples every peer's *delay* once a second, and votes against the peers that are much slower than the others.
"""

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from statistics import median_low
from typing import Final

from msgspec import Struct

SLOW_SECONDS: Final = 0.15
"""The delay at which a sample is slow. One retransmission takes longer: TCP waits at least 200 ms."""

RECOVERED_SECONDS: Final = 0.05
"""The same for a node that is already slow. It has no clients then, so it looks better than it would serve."""

RETRY_SECONDS: Final = 300.0
"""How long only that lower threshold keeps a node slow. Its normal delay may lie between the two."""

SLOW_RATIO: Final = 4.0
"""How many times slower than the other peers a slow one is."""

SAMPLE_COUNT: Final = 15
LASTING_COUNT: Final = 10
"""How many samples must be slow: twice as many as the longest tolerated stall causes."""

RECENT_COUNT: Final = 5
"""How many slow samples of the other peers excuse a node, and how many of its own keep it slow.

It is lower than `LASTING_COUNT`, because a cause that all nodes share does not reach them in the same second.
"""

DISTANCE_SECONDS_MAX: Final = 0.3
"""The part of the shortest round trip that distance can explain. A node may have been slow from the start."""

DISTANCE_GROWTH_SECONDS: Final = 0.001
"""How much the distance may grow with each sample, so that a longer route is accepted within five minutes."""

SUCCESSOR_SECONDS: Final = 30.0
"""If a slow leader's successor has the same bottleneck within this time, the cause is its work, and it stays."""

REPEATED_SECONDS: Final = 3600.0
"""The same after two leaders in a row had one bottleneck within this time. Work can take minutes to use up credits."""

RELAPSE_SECONDS: Final = 30.0
"""A node that is slow again this soon stays out of service at least as long, and twice as long each further time."""

BACKOFF_SECONDS_MAX: Final = 600.0

_CAUSES: Final = {
    "CPU": "it waits {wait:.0f} ms for a CPU",
    "disk": "its disk takes {sync:.0f} ms for a sync",
    "link": "its link delays or loses packets",
}


class Pace(Struct, frozen=True):
    """What a node measures about its own speed."""

    sync_seconds: float = 0.0
    cpu_wait_seconds: float = 0.0
    is_busy: bool = False
    """Whether the node responds late because it works, and not because it gets no CPU time."""

    @property
    def bottleneck(self) -> str:
        """Return what probably limits a node that is slow. A lack of CPU time also delays the end of a sync."""
        if not self.is_busy and self.cpu_wait_seconds >= max(RECOVERED_SECONDS, self.sync_seconds / SLOW_RATIO):
            return "CPU"
        return "disk" if self.sync_seconds >= RECOVERED_SECONDS else "link"

    @property
    def cause(self) -> str:
        """Describe the bottleneck for an operator."""
        return _CAUSES[self.bottleneck].format(wait=self.cpu_wait_seconds * 1000, sync=self.sync_seconds * 1000)


def _create_window() -> deque[float]:
    return deque([0.0] * SAMPLE_COUNT, SAMPLE_COUNT)


@dataclass(slots=True)
class _Samples:
    distance_seconds: float = DISTANCE_SECONDS_MAX
    confirmed_at: float = -inf  # when the samples last sufficed for a new vote
    pace: Pace = field(default_factory=Pace)
    delays: deque[float] = field(default_factory=_create_window)
    unexcused_delays: deque[float] = field(default_factory=_create_window)
    """The same, without the waits that the node's own work explains."""

    @property
    def usual_seconds(self) -> float:
        """Return the delay with which others are compared. Jitter counts half, or 50 ms would hide a retransmission."""
        delays = sorted(self.delays)
        peak_seconds = delays[-RECENT_COUNT]
        return peak_seconds if peak_seconds >= SLOW_SECONDS else max(delays[-LASTING_COUNT], peak_seconds / 2)

    def add(self, wait_seconds: float, pace: Pace) -> None:
        self.pace = pace
        delay_seconds = max(wait_seconds, pace.cpu_wait_seconds) + pace.sync_seconds
        self.delays.append(delay_seconds)
        self.unexcused_delays.append(pace.sync_seconds if pace.is_busy else delay_seconds)


class SlownessJudge:
    """One node's samples of its peers, and its votes against them."""

    def __init__(self) -> None:
        self.slow_peers: frozenset[str] = frozenset()
        self.has_suspect = False
        """Whether a peer has recently been late, so that each sample should have several round trips."""
        self._samples: dict[str, _Samples] = {}
        self._own_samples = _Samples()
        self._slow_leader: str | None = None
        self._excused_until = dict.fromkeys(_CAUSES, -inf)  # for a successor, by its bottleneck

    def record_sample(self, peer: str, round_trips: Sequence[float], pace: Pace) -> None:
        """Record the durations of consecutive round trips in seconds, of which the longest counts."""
        samples = self._samples.get(peer) or self._samples.setdefault(peer, _Samples())
        distance_seconds_max = min(samples.distance_seconds + DISTANCE_GROWTH_SECONDS, DISTANCE_SECONDS_MAX)
        samples.distance_seconds = min(distance_seconds_max, *round_trips)
        # With a single peer, a slow round trip may be either node's fault.
        samples.add(max(round_trips) - samples.distance_seconds if len(self._samples) > 1 else 0.0, pace)

    def record_slow_leader(self, leader: str, now: float) -> None:
        """Record that the cluster considers its leader slow."""
        bottleneck = self._samples.get(leader, self._own_samples).pace.bottleneck
        is_repeated = leader != self._slow_leader and now < self._excused_until[bottleneck] + REPEATED_SECONDS
        self._excuse_successor(bottleneck, now + (REPEATED_SECONDS if is_repeated else SUCCESSOR_SECONDS))
        self._slow_leader = leader

    def _excuse_successor(self, bottleneck: str, until: float) -> None:
        self._excused_until[bottleneck] = max(self._excused_until[bottleneck], until)

    def vote(self, peers: Collection[str], own_pace: Pace, leader: str | None, now: float) -> None:
        """Update `slow_peers`, once a second. The samples of nodes other than `peers` are dropped."""
        self._samples = {peer: samples for peer, samples in self._samples.items() if peer in peers}
        self._own_samples.add(0.0, own_pace)
        self.has_suspect = bool(self.slow_peers) or any(
            max(samples.unexcused_delays) >= SLOW_SECONDS for samples in self._samples.values()
        )
        slow_peers = {peer for peer in self._samples if self._judge(peer, now)} if self.has_suspect else set()
        is_new_suspect = leader in slow_peers - self.slow_peers - {self._slow_leader}
        if leader and is_new_suspect and now < self._excused_until[self._samples[leader].pace.bottleneck]:
            for bottleneck in _CAUSES:  # one odd sample must not end the excuse
                self._excuse_successor(bottleneck, now + SUCCESSOR_SECONDS)
            slow_peers -= {leader}
        self.slow_peers = frozenset(slow_peers)

    def _judge(self, peer: str, now: float) -> bool:
        """Return whether a peer is slow, compared with the median peer, so that this node's slowness cancels out."""
        references = self._samples.values() if len(self._samples) > 1 else [self._own_samples]
        usual_seconds = median_low(samples.usual_seconds for samples in references)
        delays = sorted(self._samples[peer].unexcused_delays)
        if delays[-LASTING_COUNT] >= max(SLOW_SECONDS, SLOW_RATIO * usual_seconds):
            self._samples[peer].confirmed_at = now
            return True
        if peer not in self.slow_peers or now >= self._samples[peer].confirmed_at + RETRY_SECONDS:
            return False
        # A brief stall of the others must not return a node that is still slow to service.
        lasting_seconds = median_low(sorted(samples.delays)[-LASTING_COUNT] for samples in references)
        is_still_slower = delays[-LASTING_COUNT] >= max(RECOVERED_SECONDS, SLOW_RATIO / 2 * lasting_seconds)
        return is_still_slower or delays[-RECENT_COUNT] >= max(RECOVERED_SECONDS, SLOW_RATIO * usual_seconds)


def count_votes(votes: Mapping[str, Collection[str]], quorum: int) -> frozenset[str]:
    """Return the nodes that most other responding voters call slow, if those form a quorum without the node."""
    return frozenset(
        node_id
        for node_id in set().union(*votes.values())
        if sum(node_id in names for voter, names in votes.items() if voter != node_id)
        >= max(quorum, len(votes.keys() - {node_id}) // 2 + 1)
    )


class SlowCondition:
    """A node's own condition. It outlasts the votes if the node is fast only while it has no clients."""

    def __init__(self) -> None:
        self.is_present = False
        self._changed_at = -inf
        self._backoff_seconds = 0.0

    def update(self, now: float, *, is_outvoted: bool) -> bool:
        """Follow the votes, and return whether `is_present` has changed."""
        elapsed_seconds = now - self._changed_at
        if is_outvoted == self.is_present or (self.is_present and elapsed_seconds < self._backoff_seconds):
            return False
        if is_outvoted:
            doubled_seconds = min(max(2 * self._backoff_seconds, RELAPSE_SECONDS), BACKOFF_SECONDS_MAX)
            self._backoff_seconds = doubled_seconds if elapsed_seconds < RELAPSE_SECONDS else 0.0
        self.is_present = is_outvoted
        self._changed_at = now
        return True
