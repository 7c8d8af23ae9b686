"""The delays that keep the engine's and the listeners' orders within a CA's rate limits. No I/O.

Source: https://letsencrypt.org/docs/rate-limits/
"""

from typing import Annotated, Final

import msgspec

from strongroom_client.common.backoff import Backoff

DAY_SECONDS: Final = 86400.0
ORDER_BACKOFF: Final = Backoff(300.0, DAY_SECONDS)
"""Allows four orders in the first hour. Let's Encrypt allows five failed validations, and asks for daily retries."""
ISSUANCE_INTERVAL_SECONDS: Final = 34 * 3600.0
"""Let's Encrypt restores one of its five certificates for a set of names in this time."""
ISSUANCE_INTERVAL_SECONDS_MIN: Final = 5.0
"""Bounds the work that a CA with very short lifetimes can cause."""
CLOCK_TOLERANCE_SECONDS: Final = 60.0
"""A smaller difference between two clocks may be the delay of a response."""
TIME_MAX: Final = 1e11

Time = Annotated[float, msgspec.Meta(ge=0, le=TIME_MAX)]


class Delay(msgspec.Struct, frozen=True):
    """A period of waiting."""

    start: Time = 0.0
    seconds: Time = 0.0

    @property
    def end(self) -> float:
        """Return the time at which the wait is over."""
        return self.start + self.seconds

    def contains(self, now: float) -> bool:
        """Return whether the wait has begun and is not over."""
        return self.start - CLOCK_TOLERANCE_SECONDS <= now < self.end

    def rebase(self, now: float) -> Delay:
        """Restart a delay that began while the clock was ahead. It could otherwise last for years."""
        return Delay(now, self.seconds) if self.start > now + CLOCK_TOLERANCE_SECONDS else self


def compute_issuance_delay(lifetime_seconds: float, now: float) -> Delay:
    """Return the delay after a new certificate. It matters if that is lost, or a wrong clock makes it due at once."""
    return Delay(now, max(min(lifetime_seconds / 3, ISSUANCE_INTERVAL_SECONDS), ISSUANCE_INTERVAL_SECONDS_MIN))
