"""What a node wants its peers to remember if it falls silent, and what they remember of its restarts. No I/O.

Times are in monotonic seconds.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from strongroom_node.ha.peers.report import PeerReport, Quote, Restarts
from strongroom_node.problems.declared import nodes
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem, make_printable

QUOTE_SECONDS_MAX: Final = 60
"""An older problem or error is unlikely to be the cause of a silence."""

QUOTE_CHARACTERS_MAX: Final = 240

RESTART_WINDOW_SECONDS: Final = 600.0
_RESTARTS_MAX: Final = 100  # above what a node can do in that window


def select_cause(problems: Sequence[Problem]) -> str:
    """Return the summary of the first problem that can stop the node or its next start, or else of its restarts."""
    causes = [each for each in problems if (each.severity == "critical" or each.blocks_restart) and not each.is_tenant]
    causes = causes or [each for each in problems if each.code == nodes.NODE_RESTARTING.code]
    return order_problems(causes)[0].summary if causes else ""


def build_quote(text: str, age_seconds: float) -> Quote | None:
    """Return a quote for a report, unless there is no text or it is too old."""
    is_recent = text and age_seconds <= QUOTE_SECONDS_MAX
    return Quote(text[:QUOTE_CHARACTERS_MAX], round(age_seconds)) if is_recent else None


def clean_quote(text: str) -> str:
    """Limit a peer's text, and keep it from controlling a terminal."""
    return make_printable(text[:QUOTE_CHARACTERS_MAX])


@dataclass(frozen=True, slots=True)
class RecentRestarts:
    """What this node has seen of a peer's restarts within `RESTART_WINDOW_SECONDS`."""

    count: int = 0
    last_error: str = ""
    had_unclean_exit: bool = False
    """Whether the run before the latest restart ended without announcing its shutdown."""


NO_RESTARTS: Final = RecentRestarts()


class RestartHistory:
    """The restarts of one peer. The peer itself forgets them."""

    def __init__(self) -> None:
        self._run_id = ""
        self._times: deque[float] = deque(maxlen=_RESTARTS_MAX)
        self._last_error = ""
        self._last_error_at = 0.0
        self._had_unclean_exit = False

    def record(self, report: PeerReport, previous: PeerReport | None, now: float) -> None:
        """Count a restart if the report is the first of a run, and the `previous` one came from another."""
        if report.run_id in {"", self._run_id}:
            return
        self._run_id = report.run_id
        if previous is None:
            return
        if previous.last_error or previous.is_stopping or not self.find_last_error(now):
            self._last_error = clean_quote(previous.last_error.text) if previous.last_error else ""
            self._last_error_at = now
        self._had_unclean_exit = not previous.is_stopping
        self._times.append(now)

    def find_last_error(self, now: float) -> str:
        """Return the last error of a recent run. A run that crashes without a report leaves that of an earlier one."""
        return self._last_error if now <= self._last_error_at + RESTART_WINDOW_SECONDS else ""

    def summarize(self, now: float) -> RecentRestarts:
        """Return the recent restarts, however few."""
        while self._times and self._times[0] < now - RESTART_WINDOW_SECONDS:
            self._times.popleft()
        if not self._times:
            return NO_RESTARTS
        return RecentRestarts(len(self._times), self.find_last_error(now), self._had_unclean_exit)

    def describe(self, now: float) -> Restarts | None:
        """Return the recent restarts for the peer itself, if they are enough for a problem."""
        restarts = self.summarize(now)
        is_frequent = restarts.count >= nodes.NODE_RESTARTING.threshold
        return Restarts(restarts.count, restarts.last_error) if is_frequent else None
