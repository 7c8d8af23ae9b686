"""Find the members that the load balancer has stopped using. No I/O; times are monotonic seconds.

A *contact* is a connection that the balancer sends to all its nodes in turn, with a PROXY header from an authorized
address: a health check, or for a balancer without checks, a client's connection. Other callers cannot make or withhold
one, so polling `sys/health` has no effect. Each node reports its contacts in its echo.

A node is lost if a peer has had a whole series of contacts since the node's last one. That assumes no check interval
or request rate, and does not hold while the balancer is stopped or idle. Only a node with `NodeRecord.is_balanced` can
be lost, so a new one is not. The flag is stored, because a node usually loses its balancer in a restart.
"""

from collections import deque
from collections.abc import Mapping
from math import inf
from typing import Final

from msgspec import Struct

SERIES_CONTACTS: Final = 12
"""More than the hosts that check a node in one interval. The supplied HAProxy file makes one contact a second."""

MARGIN_SECONDS: Final = 8.0
"""How long after a node's last contact a series must start: more than the ages of two echoes can differ."""

STANDBY_SECONDS_MIN: Final = 20.0
"""How long a balancer that follows the active node may still contact the former one."""

SILENCE_SECONDS_MAX: Final = 7 * 86_400.0
"""After a week without a contact, a node counts as taken out of the balancer on purpose."""

_SERIES_SECONDS_MAX: Final = 3600.0  # by how much a series may start before its last contact


class BalancerStatus(Struct, frozen=True, array_like=True):
    """A node's contacts, as part of its echo."""

    silence_seconds: float
    """How long the node has been in service without a contact."""
    series_seconds: float | None = None
    """The age of the first contact of the latest series, or None if the node has had too few."""
    is_used_as_standby: bool = False


class BalancerContacts:
    """This node's latest contacts."""

    def __init__(self, now: float) -> None:
        self._times: deque[float] = deque(maxlen=SERIES_CONTACTS)
        self._out_of_service_at = now
        self._standby_since = now

    def record_contact(self, now: float) -> None:
        """Record a connection of the balancer."""
        self._times.append(now)

    def record_state(self, now: float, *, is_healthy: bool, is_active: bool) -> None:
        """Record the node's state, once per echo interval. A balancer is right to avoid an unhealthy node."""
        if not is_healthy:
            self._out_of_service_at = now
        if is_active or not is_healthy:
            self._standby_since = now

    def build_status(self, now: float) -> BalancerStatus:
        """Return the status for an echo."""
        latest = self._times[-1] if self._times else -inf
        return BalancerStatus(
            silence_seconds=now - max(latest, self._out_of_service_at),
            series_seconds=now - self._times[0] if len(self._times) == SERIES_CONTACTS else None,
            is_used_as_standby=latest >= max(self._standby_since + STANDBY_SECONDS_MIN, now - STANDBY_SECONDS_MIN),
        )


def select_balanced_nodes(statuses: Mapping[str, BalancerStatus | None], balanced: set[str]) -> set[str]:
    """Return the members that the balancer is expected to use. `balanced` is the previous result.

    `statuses` has every member, with None for one that is silent or unhealthy. None is selected
    until the balancer uses two standbys at once, or the only one, because it may follow the active node.
    """
    known = {node_id: status for node_id, status in statuses.items() if status is not None}
    standby_count = sum(status.is_used_as_standby for status in known.values())
    if not balanced and standby_count < (2 if len(statuses) > 2 else 1):
        return set()
    used = {node_id for node_id, status in known.items() if status.series_seconds is not None}
    # Any moment out of service resets the silence, but not the age of the series.
    retired = {
        node_id
        for node_id, status in known.items()
        if max(status.silence_seconds, (status.series_seconds or 0.0) - _SERIES_SECONDS_MAX) > SILENCE_SECONDS_MAX
    }
    return (used | balanced) - retired


def find_lost_nodes(statuses: Mapping[str, BalancerStatus | None], balanced: set[str]) -> dict[str, float]:
    """Return the silence of each node in `balanced` that the balancer has skipped while it used another."""
    known = {node_id: status for node_id, status in statuses.items() if status is not None}
    series_seconds = min(
        (each.series_seconds for each in known.values() if each.series_seconds is not None), default=inf
    )
    return {
        node_id: status.silence_seconds
        for node_id, status in known.items()
        if node_id in balanced and status.silence_seconds > series_seconds + MARGIN_SECONDS
    }
