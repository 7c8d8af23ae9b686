"""The client's retry policy and backoff."""

from collections.abc import Mapping
from email.utils import parsedate_to_datetime

from strongroom_client.response import Response

DELAY_SECONDS_MIN = 1.0
DELAY_SECONDS_MAX = 1.5
RETRY_AFTER_SECONDS_MAX = 3600.0
"""Upper bound on a Retry-After delay; with a longer one, the command would seem to hang."""

NOT_RETRYABLE = 501


def is_retryable(response: Response) -> bool:
    """Return whether to retry: on 412 (a standby has not applied a write yet), 429 and every 5xx except 501."""
    return response.status in {412, 429} or (response.status >= 500 and response.status != NOT_RETRYABLE)


def compute_retry_delay(attempt: int, response: Response | None = None) -> float:
    """Return the delay in seconds before attempt `attempt + 1`.

    Like Vault's client, honor the Retry-After header of a 429 or 503. Otherwise back off exponentially from 1 second,
    capped at 1.5 seconds.
    """
    if response is not None and response.status in {429, 503}:
        seconds = _parse_retry_after({name.lower(): value for name, value in response.headers.items()})
        if seconds is not None:
            return min(max(seconds, 0.0), RETRY_AFTER_SECONDS_MAX)
    return min(DELAY_SECONDS_MIN * (1 << attempt), DELAY_SECONDS_MAX)


def _parse_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return Retry-After (RFC 9110, section 10.2.3) in seconds, or None. A date is relative to the Date header."""
    given = headers.get("retry-after", "").strip()
    if given.isascii() and given.isdigit():
        return float(given[:9])
    try:
        return (parsedate_to_datetime(given) - parsedate_to_datetime(headers.get("date", ""))).total_seconds()
    except (TypeError, ValueError):
        return None
