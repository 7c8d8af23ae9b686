"""When a short-lived credential may be used, and when its source is read again. No I/O.

Times are seconds on the session's monotonic clock. A lifetime counts from the start of the read, so it is never
overestimated, and a failed read changes nothing but the time of the next one.
"""

import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Final

from strongroom_client.response import Response, parse_envelope

REFRESH_FRACTION: Final = 2 / 3
"""The part of its lifetime after which a credential is replaced, as in Vault's agent."""
READ_INTERVAL_SECONDS_MIN: Final = 1.0
"""The plugin `oauthapp` returns the same token until shortly before its expiry, with an ever shorter lifetime."""
REJECTED_READ_INTERVAL_SECONDS_MIN: Final = 10.0
"""An API also responds with 403 to a valid credential, so a caller could otherwise create a lease per request."""
LIFETIME_SECONDS_MAX: Final = 100 * 365 * 86400
"""A longer lifetime counts as this one, whose end can still be formatted as a date."""


@dataclass(slots=True, eq=False, repr=False)
class IssuedSecret:
    """The string fields that `token` has read at `path`. `request_count` counts the requests that are using them."""

    path: str
    values: Mapping[str, str]
    token: str | None
    lease_id: str
    expires_at: float
    request_count: int = 0


def parse_lifetime(response: Response) -> float:
    """Return the shortest lifetime in seconds that a response states, or 0 if it states none in the future."""
    envelope = parse_envelope(response.json())
    data = envelope.data or {}
    lifetimes = [envelope.lease_duration if envelope.lease_id else 0, data.get("ttl"), data.get("token_ttl")]
    with suppress(TypeError, ValueError):  # also for a time without a zone
        # This machine's clock may differ from the server's, whose `Date` is up to a second behind.
        server_time = parsedate_to_datetime(response.get_header("Date"))
        lifetimes.append((datetime.fromisoformat(data.get("expire_time", "")) - server_time).total_seconds() - 1)
    numbers = [seconds for seconds in lifetimes if isinstance(seconds, int | float) and seconds is not True]
    return min((min(seconds, LIFETIME_SECONDS_MAX) for seconds in numbers if seconds > 0), default=0)


class CredentialCache:
    """The latest credential of one source. `previous_values` are those of the one before it, for masking."""

    def __init__(self) -> None:
        self.current: IssuedSecret | None = None
        self.previous_values: Mapping[str, str] = {}
        self.read_at = -math.inf
        self._refresh_at = -math.inf

    def get_valid(self, now: float) -> IssuedSecret | None:
        """Return the current credential unless it has expired."""
        return self.current if self.current is not None and now < self.current.expires_at else None

    def is_read_due(self, now: float) -> bool:
        """Return whether a request should start a read. The caller then sets `read_at`."""
        return now >= max(self._refresh_at, self.read_at + READ_INTERVAL_SECONDS_MIN)

    def store(self, secret: IssuedSecret) -> None:
        """Make the result of the latest read the current credential."""
        if self.current is not None and self.current.values != secret.values:
            self.previous_values = self.current.values
        self.current = secret
        self._refresh_at = self.read_at + (secret.expires_at - self.read_at) * REFRESH_FRACTION

    def report_rejection(self, secret: IssuedSecret) -> None:
        """Replace a credential early because an API has rejected it: its lease may have been revoked."""
        if secret is self.current:
            self._refresh_at = min(self._refresh_at, self.read_at + REJECTED_READ_INTERVAL_SECONDS_MIN)

    def invalidate(self) -> None:
        """Replace the credential at the next request."""
        self._refresh_at = -math.inf
