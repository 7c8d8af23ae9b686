"""Classify an HTTP status as throttling or as an outage, for every client; see `sdk/connections.py`.

What the other statuses mean depends on the API, so each client decides that itself.
"""

from collections.abc import Mapping
from http import HTTPStatus

from strongroom_node.sdk.errors import SystemThrottled, SystemUnreachable
from strongroom_node.sdk.web.response import WebResponse


def is_throttling_status(status: int) -> bool:
    """Return whether a status means that the server's rate limit rejected the request."""
    return status == HTTPStatus.TOO_MANY_REQUESTS


def is_outage_status(status: int) -> bool:
    """Return whether a status means that the server, or a proxy in front of it, failed."""
    return status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.REQUEST_TIMEOUT


def parse_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return the seconds of a `Retry-After` header, or None. No supported API sends the HTTP-date form."""
    text = headers.get("retry-after", "").strip()
    return float(text) if text.isascii() and text.isdigit() and len(text) < 10 else None


def require_available(response: WebResponse, *, system: str = "", reason: str = "", is_throttled: bool = False) -> None:
    """Raise SystemThrottled or SystemUnreachable if a response shows throttling or an outage.

    A login passes the name of the `system`. Inside `track_call`, which adds that name, pass a `reason` without secrets
    instead. `is_throttled` is for an API that also reports its rate limit with another status.
    """
    status = response.status
    if is_throttled or is_throttling_status(status):
        message = f"{system} is throttling requests (rate limit exceeded); retry later" if system else reason
        raise SystemThrottled(message or f"status {status}", retry_after_seconds=parse_retry_after(response.headers))
    if is_outage_status(status):
        raise SystemUnreachable(f"{system} returned status {status}" if system else reason or f"status {status}")
