"""The errors of the ACME client, and their translation from a CA's responses. No I/O."""

from collections.abc import Mapping
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Final

import msgspec

from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.response import WebResponse
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status, parse_retry_after

DETAIL_CHARACTERS_MAX: Final = 600
"""Limit on a CA's text in an error. Let's Encrypt's longest details, with a link, have about 400."""
RETRY_AFTER_SECONDS_MAX: Final = 7 * 86400.0
"""Limit on a CA's `Retry-After`: the longest window of Let's Encrypt's rate limits."""

_TYPE_PREFIX: Final = "urn:ietf:params:acme:error:"


class ACMEError(UpstreamFailed):
    """A step of the protocol failed."""


class ACMEUnavailable(ACMEError):
    """The CA is unreachable, failed, or limits our rate, so the same request may succeed later.

    The request may have taken effect. `retry_after_seconds` is the delay that the CA demands, or 0.
    """

    def __init__(self, message: str, retry_after_seconds: float = 0.0) -> None:
        super().__init__(message)
        self.retry_after_seconds = retry_after_seconds


class ACMERejected(ACMEError):
    """The CA rejected a request, which had no effect. `code` is the error's type, such as `badCSR`."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class ProblemDocument(msgspec.Struct, frozen=True):
    """A CA's description of an error (RFC 8555, section 6.7)."""

    type: str = ""
    detail: str = ""
    subproblems: tuple[ProblemDocument, ...] | None = None

    @property
    def code(self) -> str:
        """Return the type without ACME's prefix."""
        return self.type.removeprefix(_TYPE_PREFIX)

    def describe(self) -> str:
        """Return the type and the details as one line of printable text."""
        parts = (self.code, self.detail, *(problem.detail for problem in self.subproblems or ()))
        text = ": ".join(filter(None, parts))[:DETAIL_CHARACTERS_MAX]
        return "".join(character if character.isprintable() else " " for character in text)


def read_retry_after(headers: Mapping[str, str]) -> float:
    """Return the seconds of `Retry-After`, or 0. A date is compared with the CA's own clock, in `Date`."""
    seconds = parse_retry_after(headers)
    if seconds is None:
        try:
            seconds = (
                parsedate_to_datetime(headers["retry-after"]) - parsedate_to_datetime(headers["date"])
            ).total_seconds()
        except KeyError, ValueError, TypeError, OverflowError:
            return 0.0
    return min(max(seconds, 0.0), RETRY_AFTER_SECONDS_MAX)


def read_date(headers: Mapping[str, str]) -> float | None:
    """Return the CA's clock from `Date` in Unix seconds, or None."""
    try:
        return parsedate_to_datetime(headers["date"]).timestamp()
    except KeyError, ValueError, TypeError, OverflowError:
        return None


def build_error(response: WebResponse, action: str) -> ACMEError:
    """Translate an unsuccessful response. `action` completes "the CA failed to", such as "create the order"."""
    try:
        problem = msgspec.json.decode(response.body, type=ProblemDocument)
    except JSON_ERRORS:
        problem = ProblemDocument()
    reason = problem.describe() or f"status {response.status}"
    if is_throttling_status(response.status) or problem.code == "rateLimited":
        return ACMEUnavailable(
            f"the CA's rate limit forbids us to {action}: {reason}", read_retry_after(response.headers)
        )
    # Only ACME's own errors are definite. Any other may be a proxy's, or a maintenance page.
    is_definite = problem.type.startswith(_TYPE_PREFIX) and problem.code != "badNonce"
    # Let's Encrypt reads from replicas, which may lack an order or a certificate that it has just created.
    may_lag = response.status == HTTPStatus.NOT_FOUND and problem.code != "accountDoesNotExist"
    if is_outage_status(response.status) or may_lag or not is_definite:
        return ACMEUnavailable(f"the CA failed to {action}: {reason}", read_retry_after(response.headers))
    return ACMERejected(f"the CA rejected the request to {action}: {reason}", problem.code)
