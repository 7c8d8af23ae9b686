"""JSON calls to a cloud's REST APIs, with retries, paging and waiting for eventual consistency.

| Outcome of a call | Effect in the cloud | Handling |
|---|---|---|
| 429 | none | Retried after `Retry-After`, or after 1, 2 and 4 s with jitter; then CloudThrottled |
| A rate limit, reported in the body | none | Retried like a 429, with twice the delays |
| A concurrent change, reported in the body | none | Retried like a 429, whatever the status; then CloudError |
| An exhausted quota, reported in the body | none | CloudError, whatever the status |
| 5xx or 408 | unknown | Retried like a 429 if idempotent, then SystemUnreachable; otherwise CloudOutcomeUnknown |
| Lost connection | unknown | Retried once if idempotent, then SystemUnreachable; otherwise CloudOutcomeUnknown |
| Timeout | unknown | SystemUnreachable, without a retry |
| 401 with a cached token | none | Retried once with a new token |
| Any other error | none | CloudError |

An idempotent call may have taken effect in an earlier attempt, whatever its last error says.
Error messages name the host, the operation and the cloud's reason, never the URL or the request.
"""

import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from enum import Enum, auto
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.clock import Clock, SystemClock
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.tokens import TokenCache
from strongroom_node.sdk.errors import RequestError, SystemThrottled, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.response import WebDisconnected
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status, parse_retry_after

RETRY_DELAYS_SECONDS: Final = (1.0, 2.0, 4.0)
RETRY_AFTER_SECONDS_MAX: Final = 20.0
"""The longest `Retry-After` that is honored; a longer one fails the call. Three delays must fit into a 90 s request."""
RATE_LIMIT_DELAY_FACTOR: Final = 2
"""Multiplies the retry delays after a rate limit error, so that their sum exceeds BigQuery's 10 s rate limit window
for a dataset."""

CONSISTENCY_TIMEOUT_SECONDS: Final = 80.0
"""How long to wait for a new object to replicate. Azure and GCP may take over 60 s; a request lasts at most 90 s."""
CONSISTENCY_BACKOFF: Final = Backoff(0.5, 5.0)

PAGES_MAX: Final = 1000
"""The maximum number of pages of a list. A page holds at least 20 items, and the clouds' quotas allow at most 10,000
of any object that we list."""
RESPONSE_BYTES_MAX: Final = 32 << 20
"""The maximum size of a response. Azure limits a page to 8 MB, but measures that after compression."""
REASON_CHARACTERS_MAX: Final = 512
CODE_CHARACTERS_MAX: Final = 80

default_clock: Clock = SystemClock()
"""The clock of clients that are created without one. Tests of a whole node replace it."""


class ErrorCause(Enum):
    """A cause that is reported in the body of an error response, not by its status. The call had no effect."""

    RATE_LIMIT = auto()
    CONFLICT = auto()
    QUOTA = auto()


class ErrorDetails(NamedTuple):
    """The code and the message of an error response."""

    code: str = ""
    reason: str = ""
    cause: ErrorCause | None = None


ErrorParser = Callable[[web.WebResponse], ErrorDetails]
"""Parses the body of an error response. It may raise WebRequestFailed."""


class CloudError(UpstreamFailed):
    """The cloud rejected a call, which had no effect. `reason` is the cloud's message, which may name resources."""

    def __init__(self, provider: str, operation: str, status: int, code: str = "", reason: str = "") -> None:
        cause = ": ".join(part for part in (code or f"status {status}", reason) if part)
        super().__init__(f"{provider} rejected the call to {operation}: {cause}")
        self.is_access_denied = status in {401, 403}
        self.status = status
        self.code = code
        self.reason = reason


class CloudThrottled(SystemThrottled):
    """The cloud throttled every attempt of a call, which had no effect."""


class CloudOutcomeUnknown(SystemUnreachable):
    """A call that is not idempotent got a server error or lost its connection. See `retry_unknown_outcomes`."""


def build_url(url: str, query: Mapping[str, str] | None) -> str:
    """Append a query to a URL. Spaces become `%20`, because OData does not read `+` as a space."""
    if not query:
        return url
    return url + ("&" if "?" in url else "?") + urlencode(query, quote_via=quote, safe="$")


class RESTClient:
    """Calls the APIs of one cloud over pooled connections. Its owner must close it."""

    def __init__(
        self, provider: str, parse_error: ErrorParser, *, clock: Clock | None = None, is_pooled: bool = True
    ) -> None:
        """Create the client. `provider` is the cloud's name in messages. Only a pooled client must be closed."""
        self.clock = clock or default_clock
        self.retry_delays: Sequence[float] = RETRY_DELAYS_SECONDS
        self.retry_timeout_seconds = math.inf
        """No retry of a call starts later than this after its first attempt."""
        self._web = web.WebClient(is_pooled=is_pooled)
        self._provider = provider
        self._parse_error = parse_error

    async def call(
        self,
        method: str,
        url: str,
        *,
        operation: str,
        tokens: TokenCache | None = None,
        query: Mapping[str, str] | None = None,
        json: Any = None,
        form: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        is_idempotent: bool = False,
    ) -> dict[str, Any]:
        """Send one call and return its JSON object, which is empty for a response without a body.

        `operation` completes "the call to ...", for example "create a key". GET and DELETE are always idempotent.
        Raises CloudError, CloudThrottled or SystemUnreachable, and the errors of `tokens`.
        """
        url = build_url(url, query)
        request_headers, body = {"Accept": "application/json", **(headers or {})}, None
        if form is not None:
            request_headers["Content-Type"], body = "application/x-www-form-urlencoded", urlencode(form).encode()
        elif json is not None:
            request_headers["Content-Type"], body = "application/json", msgspec.json.encode(json)
        is_idempotent = is_idempotent or method in {"GET", "DELETE"}
        delays = iter(self.retry_delays)
        deadline = self.compute_deadline(self.retry_timeout_seconds)
        has_reconnected = False
        while True:
            try:
                response = await self._send_authorized(method, url, operation, tokens, request_headers, body)
            except CloudOutcomeUnknown as unknown_outcome:
                if not is_idempotent:
                    raise
                if has_reconnected:
                    raise SystemUnreachable(*unknown_outcome.messages) from None
                has_reconnected = True
                continue
            if response.status < 300:
                return self._decode_response(response, url, operation)
            details = self._read_error(response)
            error = self._build_error(response, details, url, operation, is_idempotent=is_idempotent)
            is_transient = isinstance(error, SystemUnreachable) and not isinstance(error, CloudOutcomeUnknown)
            may_retry = is_transient or details.cause is ErrorCause.CONFLICT
            delay = self._compute_retry_delay(next(delays, None), response, details) if may_retry else None
            if delay is None or self.clock.monotonic() + delay > deadline:
                raise error
            await self.clock.sleep(delay)

    async def retry_unknown_outcomes[T](self, attempt: Callable[[bool], Awaitable[T]]) -> T:
        """Retry a write whose outcome is unknown. `attempt` receives whether an earlier attempt may have taken effect.

        `attempt` must then find or remove the earlier result. If a retry is rejected, the outcome remains unknown.
        """
        delays = iter(self.retry_delays)
        unknown_outcome: CloudOutcomeUnknown | None = None
        while True:
            try:
                return await attempt(unknown_outcome is not None)
            except CloudOutcomeUnknown as error:
                if (delay := next(delays, None)) is None:
                    raise
                unknown_outcome = error
            except (CloudError, CloudThrottled) as error:
                if unknown_outcome is None:
                    raise
                raise SystemUnreachable(f"{unknown_outcome}; the retry failed: {error}") from None
            await self.clock.sleep(self._add_jitter(delay))

    async def list_items(
        self,
        url: str,
        field: str,
        *,
        operation: str,
        tokens: TokenCache | None = None,
        query: Mapping[str, str] | None = None,
        json: Any = None,
    ) -> list[dict[str, Any]]:
        """Return the objects in `field` of every page. With `json`, each page is a POST of that body.

        Follows `nextPageToken`, `nextLink` and `@odata.nextLink`. A link to another origin raises UpstreamFailed,
        because the request would carry the access token there.
        """
        items: list[dict[str, Any]] = []
        first_url = page_url = build_url(url, query)
        for _ in range(PAGES_MAX):
            method = "GET" if json is None else "POST"
            page = await self.call(method, page_url, operation=operation, tokens=tokens, json=json, is_idempotent=True)
            page_items = page.get(field) or []
            if not isinstance(page_items, list) or not all(isinstance(item, dict) for item in page_items):
                raise UpstreamFailed(f"{self._provider} responded to the call to {operation} with an invalid list")
            items += page_items
            if page_token := page.get("nextPageToken"):
                page_url = build_url(first_url, {"pageToken": str(page_token)})
            elif link := page.get("@odata.nextLink") or page.get("nextLink"):
                page_url = str(link)
                if _parse_origin(page_url) != _parse_origin(url):
                    raise UpstreamFailed(
                        f"{self._provider} returned a next-page link to a different host in the call to {operation}"
                    )
            else:
                return items
        raise UpstreamFailed(f"{self._provider} returned more than {PAGES_MAX} pages for the call to {operation}")

    async def retry_until_consistent[T](
        self,
        call: Callable[[], Awaitable[T]],
        *,
        is_pending: Callable[[CloudError], bool],
        deadline: float | None = None,
    ) -> T:
        """Retry a call while it fails because a new object has not replicated yet, then raise its last error.

        Steps that depend on each other share one `deadline` from `compute_deadline`.
        """
        deadline = self.compute_deadline() if deadline is None else deadline
        delay = CONSISTENCY_BACKOFF.initial_seconds
        while True:
            try:
                return await call()
            except CloudError as error:
                remaining = deadline - self.clock.monotonic()
                if remaining <= 0 or not is_pending(error):
                    raise
            await self.clock.sleep(min(delay, remaining))
            delay = CONSISTENCY_BACKOFF.increase_delay(delay)

    def compute_deadline(self, timeout_seconds: float = CONSISTENCY_TIMEOUT_SECONDS) -> float:
        """Return a deadline for `retry_until_consistent`."""
        return self.clock.monotonic() + timeout_seconds

    async def close(self) -> None:
        """Close the pooled connections. Calls in flight finish."""
        await self._web.close()

    async def _send_authorized(
        self,
        method: str,
        url: str,
        operation: str,
        tokens: TokenCache | None,
        headers: Mapping[str, str],
        body: bytes | None,
    ) -> web.WebResponse:
        if tokens is None:
            return await self._send(method, url, operation, headers, body)
        for _ in range(2):
            token = await tokens.get()
            response = await self._send(method, url, operation, {**headers, "Authorization": f"Bearer {token}"}, body)
            if response.status != 401:
                break
            tokens.invalidate(token)
        return response

    async def _send(
        self, method: str, url: str, operation: str, headers: Mapping[str, str], body: bytes | None
    ) -> web.WebResponse:
        try:
            return await self._web.send_request(method, url, headers=headers, body=body, bytes_max=RESPONSE_BYTES_MAX)
        except web.WebRequestFailed as error:
            error_type = CloudOutcomeUnknown if isinstance(error, WebDisconnected) else SystemUnreachable
            raise error_type(
                f"{self._describe_service(url)} is unreachable for the call to {operation}: {error}"
            ) from error

    def _compute_retry_delay(
        self, backoff_seconds: float | None, response: web.WebResponse, details: ErrorDetails
    ) -> float | None:
        """Return the delay before a retry, or None if the retries are used up or `Retry-After` is too long."""
        if backoff_seconds is None:
            return None
        if (retry_after := parse_retry_after(response.headers)) is not None:
            return retry_after if retry_after <= RETRY_AFTER_SECONDS_MAX else None
        factor = RATE_LIMIT_DELAY_FACTOR if details.cause is ErrorCause.RATE_LIMIT else 1
        return self._add_jitter(backoff_seconds * factor)

    def _add_jitter(self, delay: float) -> float:
        return delay * (1 + self.clock.random() / 2)

    def _read_error(self, response: web.WebResponse) -> ErrorDetails:
        try:
            code, reason, cause = self._parse_error(response)
        except web.WebRequestFailed:
            return ErrorDetails()
        return ErrorDetails(code[:CODE_CHARACTERS_MAX], " ".join(reason[:REASON_CHARACTERS_MAX].split()), cause)

    def _build_error(
        self, response: web.WebResponse, details: ErrorDetails, url: str, operation: str, *, is_idempotent: bool
    ) -> RequestError:
        status, service = response.status, self._describe_service(url)
        if details.cause is ErrorCause.RATE_LIMIT or (is_throttling_status(status) and details.cause is None):
            retry_after = parse_retry_after(response.headers)
            retry_hint = "later" if retry_after is None else f"in {retry_after:.0f} s"
            reason = f" ({details.reason})" if details.reason else ""
            message = f"{service} throttled the call to {operation}; retry {retry_hint}{reason}"
            return CloudThrottled(message, retry_after_seconds=retry_after)
        if details.cause is None and is_outage_status(status):
            error_type = SystemUnreachable if is_idempotent else CloudOutcomeUnknown
            return error_type(f"{service} responded to the call to {operation} with status {status}")
        return CloudError(self._provider, operation, status, details.code, details.reason)

    def _decode_response(self, response: web.WebResponse, url: str, operation: str) -> dict[str, Any]:
        service = self._describe_service(url)
        try:
            return msgspec.json.decode(response.body or b"{}", type=dict[str, Any])
        except JSON_ERRORS:
            # Not a CloudError: the call may have taken effect.
            raise SystemUnreachable(f"{service} responded to the call to {operation} without a JSON object") from None

    def _describe_service(self, url: str) -> str:
        return f"{self._provider} ({_parse_origin(url)[1]})"


def _parse_origin(url: str) -> tuple[str, str, int | None]:
    try:
        parts = urlsplit(url)
        return parts.scheme, parts.hostname or "", parts.port or {"https": 443, "http": 80}.get(parts.scheme)
    except ValueError:
        return "", "", None
