"""The client's retry policy and backoff."""

from collections.abc import Mapping
from email.utils import parsedate_to_datetime

from strongroom_node.client.request import Reply

DELAY_SECONDS_MIN = 1.0
DELAY_SECONDS_MAX = 1.5
TOLD_SECONDS_MAX = 3600.0
"""Upper bound on a Retry-After delay; with a longer one, the command would seem to hang."""

NOT_RETRYABLE = 501


def is_retryable(reply: Reply) -> bool:
    """Return whether to retry: on 412 (a standby has not applied a write yet), 429 and every 5xx except 501."""
    return reply.status in {412, 429} or (reply.status >= 500 and reply.status != NOT_RETRYABLE)


def delay_seconds(attempt: int, reply: Reply | None = None) -> float:
    """Return the delay in seconds before attempt `attempt + 1`.

    Like Vault's client, honor the Retry-After header of a 429 or 503. Otherwise back off exponentially from 1 second,
    capped at 1.5 seconds.
    """
    if reply is not None and reply.status in {429, 503}:
        seconds = _parse_retry_after({name.lower(): value for name, value in reply.headers.items()})
        if seconds is not None:
            return min(max(seconds, 0.0), TOLD_SECONDS_MAX)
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
