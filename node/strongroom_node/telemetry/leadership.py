"""The metric `core.leadership_lost`."""

from collections.abc import Callable

from strongroom_cluster.port import LeadershipState
from strongroom_node.telemetry.metrics import Metrics


class LeadershipTimer:
    """Records for how long this node had been active whenever it stops being so."""

    def __init__(self, metrics: Metrics, monotonic: Callable[[], float]) -> None:
        """Start as a standby. `monotonic` returns seconds."""
        self._metrics = metrics
        self._monotonic = monotonic
        self._active_since: float | None = None
        self.ignores_next_loss = False
        """Set during an initialization that ends by sealing the node, which Vault does not count either."""

    def record_state(self, state: LeadershipState) -> None:
        """Handle a change of this node's leadership."""
        if state is LeadershipState.ACTIVE:
            self._active_since = self._monotonic()
        elif self._active_since is not None:
            if not self.ignores_next_loss:
                self._metrics.record_duration("core.leadership_lost", self._monotonic() - self._active_since)
            self._active_since = None
            self.ignores_next_loss = False
