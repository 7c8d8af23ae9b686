"""The reachability of an external system, and the backoff between probes while it is unreachable."""

from dataclasses import dataclass
from typing import Final

from strongroom_client.common.backoff import Backoff

PROBE_BACKOFF: Final = Backoff(1.0, 60.0)
"""The backoff between probes of an unreachable system: 1, 2, 4 seconds and so on, up to a minute."""


@dataclass(slots=True)
class Reachability:
    """Tracks whether an external system is reachable, and when to probe it next. Times are in Unix seconds."""

    retry_delay_seconds: float = 0.0
    """The current retry delay; 0 while the system is reachable."""
    probe_at: float = 0.0
    unreachable_since: float = 0.0

    @property
    def is_unreachable(self) -> bool:
        """Return whether the system was unreachable at the last call."""
        return self.retry_delay_seconds > 0

    def is_probe_due(self, now: float) -> bool:
        """Return whether the retry delay has passed. A probe is also due after the clock has stepped back."""
        return not now < self.probe_at <= now + PROBE_BACKOFF.max_seconds

    def record_reachable(self) -> None:
        """Record that the system responded, even if with an error."""
        self.retry_delay_seconds = 0.0

    def record_unreachable(self, now: float) -> None:
        """Record that the system was unreachable, and double the retry delay."""
        if not self.is_unreachable:
            self.unreachable_since = now
        self.retry_delay_seconds = PROBE_BACKOFF.increase_delay(self.retry_delay_seconds)
        self.probe_at = now + self.retry_delay_seconds
