"""The problems that show as the recent growth of one of a node's counters."""

import time
from collections.abc import Iterator
from typing import Final

from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.raft.log import RaftLog
from strongroom_node.problems.declared import load, nodes, security
from strongroom_node.problems.problem import Problem, format_period
from strongroom_node.problems.trends import HOUR_SECONDS, RecentGrowth
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.gauges import count_repairs
from strongroom_node.telemetry.watchdog import STALL_METRIC

CURRENT_SECONDS: Final = 25.0
"""The window of a fault that is reported only while it lasts. It spans at least two checks."""

EVENTS_MIN: Final = 3
"""The rejections in that window that are reported: the rate of 0.1 a second at which their alerts fire."""

_STALL_WINDOW_SECONDS: Final = 600.0
_STALL_RECURRENCE_SECONDS: Final = 60.0
_ELECTION_RECURRENCE_SECONDS: Final = 600.0
_MILLISECONDS_PER_SECOND: Final = 1000.0


class RateChecks:
    """Stalls and elections are summed over their alerts' windows, but reported only while they recur."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._current = {
            name: RecentGrowth(CURRENT_SECONDS)
            for name in ("overload.rejected", "ha.duplicate_node", "raft.connections.refused")
        }
        self._audit_failures = RecentGrowth(CURRENT_SECONDS)
        self._stalls = RecentGrowth(_STALL_WINDOW_SECONDS)
        self._elections = RecentGrowth(HOUR_SECONDS)
        self._repairs = RecentGrowth(HOUR_SECONDS)

    @property
    def is_overloaded(self) -> bool:
        """Return whether the node has recently rejected requests for overload."""
        return self._current["overload.rejected"].growth >= EVENTS_MIN

    def check(self) -> Iterator[Problem]:
        """Read the counters, and report those that grow too fast."""
        core = self._core
        now = time.monotonic()
        for name, growth in self._current.items():
            growth.observe(core.host.metrics.read_total(name), now)
        if self.is_overloaded:
            yield load.OVERLOADED.report()
        if self._current["ha.duplicate_node"].growth >= EVENTS_MIN:
            yield nodes.DUPLICATE_NODE.report()
        if self._current["raft.connections.refused"].growth >= EVENTS_MIN:
            yield nodes.CONNECTIONS_REJECTED.report()
        if (milliseconds := core.host.metrics.measure_slow_request_ms()) > load.SLOW_REQUESTS.threshold:
            yield load.SLOW_REQUESTS.report(milliseconds=round(milliseconds))
        self._stalls.observe(core.host.metrics.read_total(STALL_METRIC) / _MILLISECONDS_PER_SECOND, now)
        is_stalling = self._stalls.has_grown_since(now - _STALL_RECURRENCE_SECONDS)
        if is_stalling and self._stalls.growth > load.LOOP_STALLS.threshold:
            yield load.LOOP_STALLS.report(period=format_period(self._stalls.growth))
        self._repairs.observe(count_repairs(core), now)
        if self._repairs.growth:
            yield nodes.STORE_REPAIRED.report()
        yield from self._check_audit_failures(now)
        yield from self._check_elections(now)

    def _check_audit_failures(self, now: float) -> Iterator[Problem]:
        """Report the failures that cause no condition, such as those of a worker."""
        broker = self._core.audit_manager.broker
        has_condition = bool(self._core.store.conditions.read() & {Condition.AUDIT_FAILING, Condition.DISK_HUNG})
        self._audit_failures.observe(broker.request_failures + broker.response_failures, now, is_ignored=has_condition)
        if self._audit_failures.growth and not has_condition:
            yield security.AUDIT_FAILING.report(f"requests recently rejected: {self._audit_failures.growth:.0f}")

    def _check_elections(self, now: float) -> Iterator[Problem]:
        """Count on every node, because any may become active. Only the active node reports."""
        core = self._core
        if not isinstance(log := core.store.log, RaftLog) or core.drills is None:
            return
        drill = core.drills.read_latest()
        is_drill = drill is not None and not drill.is_expired(core.now())
        self._elections.observe(log.stats.unplanned_elections, now, is_ignored=is_drill)
        is_recurring = self._elections.has_grown_since(now - _ELECTION_RECURRENCE_SECONDS)
        if core.is_active and is_recurring and self._elections.growth > nodes.FREQUENT_ELECTIONS.threshold:
            yield nodes.FREQUENT_ELECTIONS.report(count=round(self._elections.growth))
