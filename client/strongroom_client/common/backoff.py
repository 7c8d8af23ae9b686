"""Exponential backoff with jitter. Does no I/O."""

import math
from typing import Final, NamedTuple

_DOUBLINGS_MAX: Final = 40
"""The limit on the exponent, which prevents an overflow. A millisecond doubled this often exceeds any cap."""


class Backoff(NamedTuple):
    """A delay that doubles up to a cap, reduced by a random fraction of at most `jitter`."""

    initial_seconds: float
    max_seconds: float = math.inf
    jitter: float = 0.0

    def compute_delay(self, failures: int, random: float = 0.0) -> float:
        """Return the delay in seconds after one or more consecutive `failures`. `random` is in [0, 1)."""
        factor = 1 << min(max(failures - 1, 0), _DOUBLINGS_MAX)
        return min(self.initial_seconds * factor, self.max_seconds) * (1 - self.jitter * random)

    def increase_delay(self, seconds: float) -> float:
        """Return the next delay, without jitter. `seconds` is the previous delay, or 0 before the first retry."""
        return min(seconds * 2 or self.initial_seconds, self.max_seconds)


REQUEST_BACKOFF: Final = Backoff(0.25, 30.0, 0.5)
"""The backoff for failed requests. In a long outage, 10,000 clients retry every 15 to 30 s: under 700 per second."""

LOGIN_BACKOFF: Final = Backoff(1.0, 300.0, 0.25)
"""The defaults of `min_backoff` and `max_backoff` in Vault's auto-auth."""
