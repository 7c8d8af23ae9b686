"""Exponential backoff for MFA attempts. No I/O.

An attacker who gets this far knows the password. Three of a million passcodes are valid at any time, so attempts must
be throttled (RFC 4226, section 7.3). A user who receives push notifications repeatedly also tends to approve one.
"""

from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_node.identity.mfa.records import MFAAttempts

BACKOFF_SECONDS_MAX: Final = 900.0
"""Same as the default user lockout. It allows about 100 attempts a day: one correct 6-digit guess in ten years."""


def compute_remaining_backoff(tries: MFAAttempts, allowed: int, pause: float, now: float) -> float:
    """Return the seconds until the next attempt is allowed, or 0.

    The delay is `pause` after `allowed` failures, and doubles with each further failure.
    """
    over = tries.failures - allowed
    if over < 0:
        return 0.0
    backoff = Backoff(pause, BACKOFF_SECONDS_MAX).compute_delay(over + 1)
    return max(0.0, tries.last + backoff - now)
