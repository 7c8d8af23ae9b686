"""Decide which time a node uses, from its own clock and those of the other members. No I/O.

Every time here is an *offset*: Unix time minus this node's steady clock, which cannot be set. The offset of a correct
clock is constant, so a reading stays valid while time passes.
"""

from collections.abc import Collection, Sequence
from statistics import median_high
from typing import Final, NamedTuple

SKEW_SECONDS_MAX: Final = 30.0
"""The largest difference between clocks that agree. NTP keeps hosts far closer, and a reading errs by at most 1 s."""

DISPUTE_SECONDS_MIN: Final = 300.0
"""The unresolved difference above which scheduled work pauses. Below it, running that much early is the lesser harm."""

STEP_SETTLE_SECONDS: Final = 120.0
"""How long a step that no other node can confirm must last to be accepted: about two polls of an NTP client."""

_JITTER_SECONDS: Final = 2.0
"""The error of readings that is ignored, so that a time taken from other nodes does not jump with each query."""


class ClockReading(NamedTuple):
    """A peer's system clock, its confirmed time if it has one, and whether it passes its health check."""

    system_offset: float
    confirmed_offset: float | None = None
    is_healthy: bool = True


class ClockVerdict(NamedTuple):
    """The time to use."""

    offset: float
    reference_offset: float
    """The time against which skew is reported: the median, if a majority agrees."""
    is_disputed: bool = False
    """Whether the known times differ widely, and nothing shows which one is right."""
    is_outvoted: bool = False
    """Whether a confirmed time shows that the system clock is wrong."""


def do_clocks_agree(first_offset: float, second_offset: float) -> bool:
    """Return whether two clocks are within the tolerated skew."""
    return abs(first_offset - second_offset) <= SKEW_SECONDS_MAX


class ClockVote:
    """Remembers what earlier comparisons have shown.

    A time is *confirmed* once a majority's system clocks have agreed on it. It then advances with the steady clock,
    and stays confirmed while the majority is unreachable. Confirmed times diverge if a steady clock drifts or jumps.
    """

    def __init__(self) -> None:
        self.confirmed_offset: float | None = None
        self.was_trusted = False
        """Whether this node has served by its own clock. A newcomer's clock can then dispute it, but not replace it."""
        self._is_outvoted = False
        self._settled_offset: float | None = None  # the system clock before a step that has not settled yet
        self._stepped_at: float | None = None

    def decide(
        self, system_offset: float, peers: Collection[ClockReading], member_count: int, now: float, *, has_quorum: bool
    ) -> ClockVerdict:
        """Return the majority's time, or else the confirmed time, or else the median of the known times.

        The median of two is the later one, which accepts no credential that has expired by the other. `now` is the
        steady clock. `has_quorum` means that the cluster was serving when the peers were queried, so the silent ones
        are not waited for if all others agree.
        """
        settled_offset = self._settle_step(system_offset, now)
        if member_count == 1:
            self.confirmed_offset = None  # no majority could ever correct it
        peer_clocks = [peer.system_offset for peer in peers]
        clocks = [system_offset, *peer_clocks]
        candidates = (self.confirmed_offset, *(peer.confirmed_offset for peer in peers))
        confirmed = [offset for offset in candidates if offset is not None]
        is_unanimous = has_quorum and not confirmed and do_clocks_agree(min(clocks), max(clocks))
        if (median := _find_majority_time(clocks, len(clocks) if is_unanimous else member_count)) is not None:
            return self._confirm(system_offset, median, _JITTER_SECONDS)
        if confirmed and do_clocks_agree(min(confirmed), max(confirmed)):
            return self._confirm(system_offset, max(confirmed), SKEW_SECONDS_MAX)
        known = confirmed or [settled_offset, *clocks]
        is_disputed = max(known) - min(known) > DISPUTE_SECONDS_MIN
        own_offset = max(system_offset, settled_offset)
        median = median_high(confirmed or [own_offset, *peer_clocks])
        offset = own_offset if is_disputed and self.was_trusted and not confirmed else median
        return ClockVerdict(system_offset if do_clocks_agree(system_offset, offset) else offset, median, is_disputed)

    def _confirm(self, system_offset: float, reference_offset: float, ignored_seconds: float) -> ClockVerdict:
        """Use the system clock if it agrees with the reference. One that drifts along the limit does not flap."""
        self._is_outvoted = abs(system_offset - reference_offset) > SKEW_SECONDS_MAX / (2 if self._is_outvoted else 1)
        if not self._is_outvoted:
            self.confirmed_offset = system_offset
        elif self.confirmed_offset is None or abs(self.confirmed_offset - reference_offset) > ignored_seconds:
            self.confirmed_offset = reference_offset
        return ClockVerdict(self.confirmed_offset, reference_offset, is_outvoted=self._is_outvoted)

    def _settle_step(self, system_offset: float, now: float) -> float:
        """Return the system clock as it was before a recent step."""
        if self._settled_offset is not None and not do_clocks_agree(system_offset, self._settled_offset):
            if self._stepped_at is None:
                self._stepped_at = now
            if now - self._stepped_at < STEP_SETTLE_SECONDS:
                return self._settled_offset
        self._settled_offset = system_offset
        self._stepped_at = None
        return system_offset


def _find_majority_time(clocks: Sequence[float], voter_count: int) -> float | None:
    """Return the median of the clocks, if a majority of at least two agrees with it."""
    median = median_high(clocks)
    agreeing_count = sum(do_clocks_agree(clock, median) for clock in clocks)
    return median if agreeing_count >= max(2, voter_count // 2 + 1) else None
