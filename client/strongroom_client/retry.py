"""The retry policies of the async client and the CLI, without I/O. The async client never applies a write twice."""

import enum
from typing import Final

from strongroom_client.response import Response, extract_errors

OUTCOME_HEADER: Final = "X-Strongroom-Outcome"
"""Sent by Strongroom with a 5xx status: `rejected` if the request had no effect, otherwise `unknown`."""

DELAY_SECONDS_MIN: Final = 1.0
DELAY_SECONDS_MAX: Final = 1.5
RETRY_AFTER_SECONDS_MAX: Final = 3600.0
"""Upper bound on a Retry-After delay; with a longer one, the client would seem to hang."""
RETRY_AFTER_JITTER_SECONDS_MAX: Final = 30.0
"""The most that jitter adds to a Retry-After delay; the cap of REQUEST_BACKOFF."""

NOT_INITIALIZED: Final = 501


class Outcome(enum.Enum):
    """What a response says about the effect of its request."""

    SUCCESS = enum.auto()
    REJECTED = enum.auto()
    """The request had no effect, and a retry would fail too."""
    RETRYABLE = enum.auto()
    """The request had no effect, and a retry may succeed."""
    UNKNOWN = enum.auto()
    """The request may have had an effect."""


def classify_response(response: Response) -> Outcome:
    """Classify a response. A 5xx status proves nothing by itself, because a load balancer may have sent it."""
    if response.status < 300:
        return Outcome.SUCCESS
    if response.status in {408, 412, 429}:
        return Outcome.RETRYABLE
    if response.status < 500 or response.status == NOT_INITIALIZED:
        return Outcome.REJECTED
    if outcome := response.get_header(OUTCOME_HEADER):
        return Outcome.RETRYABLE if outcome == "rejected" else Outcome.UNKNOWN
    is_sealed = response.status == 503 and extract_errors(response) == (["Vault is sealed"], False)
    return Outcome.RETRYABLE if is_sealed else Outcome.UNKNOWN


def is_retryable(response: Response) -> bool:
    """Apply the rule of Vault's CLI: retry on 412 (a standby is behind), 429 and every 5xx except 501."""
    return response.status in {412, 429} or (response.status >= 500 and response.status != NOT_INITIALIZED)


def add_jitter(seconds: float, random: float) -> float:
    """Lengthen a delay to at most its double, so that clients that were rejected together do not return together."""
    return seconds + min(seconds, RETRY_AFTER_JITTER_SECONDS_MAX) * random


def compute_retry_delay(attempt: int, response: Response | None = None, random: float = 0.0) -> float:
    """Return the CLI's delay in seconds before attempt `attempt + 1`.

    Like Vault's client, honor the Retry-After header of a 429 or 503. Otherwise back off exponentially from 1 second,
    capped at 1.5 seconds. `random` is in [0, 1), and adds jitter to Retry-After.
    """
    if response is not None and (seconds := parse_retry_after(response)) is not None:
        return add_jitter(seconds, random)
    return min(DELAY_SECONDS_MIN * (1 << attempt), DELAY_SECONDS_MAX)


def parse_retry_after(response: Response) -> float | None:
    """Return the Retry-After of a 429 or 503 (RFC 9110, section 10.2.3) in seconds, or None."""
    value = response.get_header("Retry-After").strip()
    if response.status not in {429, 503} or not value:
        return None
    if value.isascii() and value.isdigit():
        return min(float(value[:9]), RETRY_AFTER_SECONDS_MAX)
    from email.utils import parsedate_to_datetime  # noqa: PLC0415  -- slow to import; dates are rare

    try:  # relative to the server's Date header, because the two clocks may differ
        seconds = (parsedate_to_datetime(value) - parsedate_to_datetime(response.get_header("Date"))).total_seconds()
    except TypeError, ValueError:
        return None
    return min(max(seconds, 0.0), RETRY_AFTER_SECONDS_MAX)
