"""Delays that combine exponential backoff with the server's Retry-After. No I/O."""

import math

from strongroom_client.common.backoff import REQUEST_BACKOFF, Backoff
from strongroom_client.errors import RequestFailed
from strongroom_client.response import Response
from strongroom_client.retry import Outcome, add_jitter, classify_response, parse_retry_after


def compute_backoff_delay(
    failures: int, error: Exception | None, random: float, backoff: Backoff = REQUEST_BACKOFF
) -> float:
    """Return the delay in seconds after consecutive `failures`: the backoff, or the last error's longer Retry-After."""
    retry_after = error.retry_after_seconds if isinstance(error, RequestFailed) else None
    return max(backoff.compute_delay(failures, random), add_jitter(retry_after or 0.0, random))


def compute_overload_delay(
    failures: int, response: Response, random: float, remaining_seconds: float = math.inf
) -> float | None:
    """Return the delay in seconds after a 503 that has Retry-After and certainly had no effect, or else None.

    Retry-After must fit into `remaining_seconds`. Backoff and jitter are cut to fit, so they never prevent a retry.
    """
    retry_after = parse_retry_after(response)
    if response.status != 503 or retry_after is None or classify_response(response) is not Outcome.RETRYABLE:
        return None
    if retry_after > remaining_seconds:
        return None
    return min(max(REQUEST_BACKOFF.compute_delay(failures, random), add_jitter(retry_after, random)), remaining_seconds)
