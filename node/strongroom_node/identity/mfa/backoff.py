"""Exponential backoff for MFA attempts. No I/O.

An attacker who reaches the MFA step already knows the password. Three of the million possible passcodes are valid at
any time, so attempts must be throttled (RFC 4226, section 7.3). Throttling also limits MFA fatigue attacks, in which
the attacker triggers push notifications until the user approves one.
"""

from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_node.identity.mfa.records import MFAAttempts

BACKOFF_SECONDS_MAX: Final = 900.0
"""Maximum delay between attempts, equal to the default duration of a user lockout.

It allows about 100 attempts a day, or one correct guess of a 6-digit passcode in ten years.
"""


def compute_remaining_backoff(attempts: MFAAttempts, attempts_max: int, first_delay: float, now: float) -> float:
    """Return the seconds until the next attempt is allowed, or 0.

    The delay is `first_delay` after `attempts_max` failures, and doubles with each further failure.
    """
    excess_failures = attempts.failures - attempts_max
    if excess_failures < 0:
        return 0.0
    backoff = Backoff(first_delay, BACKOFF_SECONDS_MAX).compute_delay(excess_failures + 1)
    return max(0.0, attempts.last_failure_at + backoff - now)
