"""When to renew or replace a token or lease. Does no I/O."""

import math
from typing import Final, NamedTuple

RENEW_FRACTION: Final = 2 / 3
REPLACE_FRACTION_DEFAULT: Final = 0.9
"""The fraction of the TTL after which a non-renewable secret is replaced: Vault Agent's `lease_renewal_threshold`."""

_REPLACE_JITTER: Final = 0.05
_RENEW_JITTER: Final = 0.05
"""The largest fraction of the TTL by which a renewal is early, so that clients do not all renew at once."""

_ROUNDING_SECONDS: Final = 1
"""How much shorter a renewed TTL may be without counting as capped. Servers round a TTL down to whole seconds."""


class Lifetime(NamedTuple):
    """A TTL and when it was granted, on the monotonic clock. A TTL of 0 never expires."""

    granted_at: float
    ttl_seconds: float
    is_renewable: bool

    @property
    def expires_at(self) -> float:
        """The time of expiry, or infinity."""
        return self.granted_at + self.ttl_seconds if self.ttl_seconds > 0 else math.inf

    def compute_due_time(self, random: float, threshold: float = REPLACE_FRACTION_DEFAULT) -> float:
        """Return when to renew the token or lease, or when to replace it if it is not renewable.

        Renewal is due after at most 2/3 of the TTL. Replacement is due after the fraction `threshold` ± 0.05 of the
        TTL. `random` is a number between 0 and 1 that determines the jitter.
        """
        if self.ttl_seconds <= 0:
            return math.inf
        if self.is_renewable:
            fraction = RENEW_FRACTION - _RENEW_JITTER * random
        else:
            fraction = min(max(threshold + _REPLACE_JITTER * (2 * random - 1), _REPLACE_JITTER), 0.99)
        return self.granted_at + self.ttl_seconds * fraction

    def is_capped(self, renewed_lifetime: Lifetime) -> bool:
        """Return whether a renewal granted a shorter TTL, which means that the maximum TTL is near."""
        if renewed_lifetime.ttl_seconds <= 0 or renewed_lifetime.ttl_seconds < self.ttl_seconds - _ROUNDING_SECONDS:
            return True
        return renewed_lifetime.ttl_seconds < self.ttl_seconds and renewed_lifetime.ttl_seconds <= 2 * _ROUNDING_SECONDS
