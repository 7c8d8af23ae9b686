"""Requests to a server or cluster, with redirects, failover between addresses, and retries that are safe."""

import asyncio
import contextlib
import copy
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final, Protocol, Self

from strongroom_client import approval
from strongroom_client.common.clock import Clock, SystemClock
from strongroom_client.errors import (
    ApprovalRequired,
    ClientError,
    ConnectionFailed,
    ContentInvalid,
    NotFound,
    OutcomeUnknown,
    RequestFailed,
    RequestRejected,
)
from strongroom_client.mounts import MountCache
from strongroom_client.request import APPROVAL_HEADER, Query, Request, encode_json
from strongroom_client.response import REDIRECTS, Response, extract_errors
from strongroom_client.retry import Outcome, classify_response, parse_retry_after
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.settings import Settings, is_header_value
from strongroom_client.transports.async_transport import HeaderPairs, ResponseStream, Transport
from strongroom_client.transports.endpoint import Endpoint, check_token, follow_redirect, is_same_api_request

CONNECTIONS_DEFAULT: Final = 10
"""Concurrent requests of one session; the default of `max_connections_per_host` in Vault's agent."""

STALE_RETRY_SECONDS: Final = 0.05
"""The delay before a request is retried after a 412 from a stale standby."""
STALE_RETRIES_MAX: Final = 40
"""The retries after a 412, which means that a standby has not applied a write yet. That rarely takes over 2 s."""

MESSAGE_LENGTH_MAX: Final = 1000

_READ_METHODS: Final = frozenset({"GET", "HEAD", "LIST"})


class TokenSource(Protocol):
    """Supplies a session's token. TokenRenewer implements it."""

    async def get_token(self) -> str:
        """Return the current token, waiting for a login if there is none. Raises ClientError if that login fails."""

    async def check_token(self, token: str) -> bool:
        """Return whether a token that got a 403 is still valid. If not, log in again."""

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` after each login. Return a function that unsubscribes."""


class Session:
    """The connections to a server, and the token to use. `addresses` lists several nodes of one cluster.

    `settings.retries_max` is the default number of retries. `settings.wrap_ttl` does not apply, because a wrapped
    response cannot be renewed or watched; pass `wrap_ttl` to `request` instead.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        tokens: TokenSource | None = None,
        clock: Clock | None = None,
        addresses: Sequence[str] = (),
        connections_max: int = CONNECTIONS_DEFAULT,
    ) -> None:
        self.settings = settings
        self.tokens = tokens
        self.build_inline_headers: Callable[[str], Mapping[str, str]] | None = None
        """Returns the headers that authenticate a request to a namespace, in place of a token."""
        self.clock: Clock = clock or SystemClock()
        self.mounts = MountCache(self)
        self.transport = Transport(settings)
        self._addresses = addresses or [settings.address]
        self._endpoints = self._create_endpoints()
        self._extra_headers: dict[str, str] = {}
        self._on_pending: Callable[[str], None] | None = None
        """Called with the accessor of a request that needs approval. If None, the request raises ApprovalRequired."""
        self._connection_semaphore = asyncio.Semaphore(connections_max)
        if any(endpoint.address.scheme == "https" for endpoint in self._endpoints):
            self.transport.load_tls()  # report a bad file now, not at the first request

    def _create_endpoints(self) -> list[Endpoint]:
        return [Endpoint(self.settings._replace(address=address)) for address in self._addresses]

    def with_namespace(self, namespace: str) -> Session:
        """Return a session for another namespace that shares this one's connections and token. Do not close it."""
        session = copy.copy(self)
        session.settings = self.settings._replace(namespace=namespace)
        session.mounts = MountCache(session)
        session._endpoints = session._create_endpoints()  # noqa: SLF001 -- a copy
        return session

    def with_approval(self, reason: str = "", *, on_pending: Callable[[str], None] = lambda _: None) -> Self:
        """Return a copy of this session whose requests wait for approval, and then continue. Do not close the copy.

        Approvers see `reason`. `on_pending` is called with the accessor of each request that starts to wait. A request
        that is denied or expires raises RequestRejected, and one whose task is cancelled is withdrawn.
        """
        session = self._with_header(approval.REASON_HEADER, approval.encode_reason(reason))
        session._on_pending = on_pending  # noqa: SLF001 -- a copy
        return session

    def with_mfa(self, *credentials: str) -> Self:
        """Return a copy of this session that sends MFA credentials (`METHOD[:PASSCODE]`). Do not close the copy."""
        if not all(map(is_header_value, credentials)):
            raise ContentInvalid("the MFA credentials contain characters that are invalid in an HTTP header")
        return self._with_header("X-Vault-MFA", ",".join(credentials))

    def _with_header(self, name: str, value: str) -> Self:
        session = copy.copy(self)
        headers = {**self._extra_headers, name: value}
        session._extra_headers = {key: text for key, text in headers.items() if text}  # noqa: SLF001 -- a copy
        return session

    async def close(self) -> None:
        """Close the idle connections."""
        self.transport.close()
        await asyncio.sleep(0)  # the event loop closes the sockets in its next iteration

    async def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Query | None = None,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
        wrap_ttl: str = "",
        idempotent: bool | None = None,
        retries: int | None = None,
    ) -> Response:
        """Send a request to a path below `/v1/`, with `body` as JSON, and return the successful response.

        `token` replaces the session's token; an empty string sends none. An `idempotent` request, by default a read,
        is retried after any transient failure. Other requests are retried only if they certainly had no effect. If
        the session's token has become invalid, the request is repeated once after a new login.

        Raises RequestRejected or a subclass if nothing changed, and OutcomeUnknown if something may have.
        """
        content = None if body is None else encode_json(body)
        is_idempotent = method in _READ_METHODS if idempotent is None else idempotent
        retries = self.settings.retries_max if retries is None else retries
        if token is None and self.build_inline_headers is not None:
            headers = {**self.build_inline_headers(self.settings.namespace), **(headers or {})}

        async def send(token: str) -> Response:
            check_token(token)

            def build(endpoint: Endpoint) -> Request:
                request = endpoint.build_request(method, path, content, query, token, wrap_ttl)
                request.headers.update({**self._extra_headers, **(headers or {})})
                return request

            response = await self._send_with_retries(build, retries, is_idempotent=is_idempotent)
            if response.get_header(APPROVAL_HEADER):
                return await self._run_after_approval(
                    f"{method} {path}", approval.parse_pending_request(path, response), token
                )
            return response

        if token is not None or self.tokens is None:
            return await send(token or "")
        token = await self.tokens.get_token()
        try:
            return await send(token)
        except RequestRejected as error:
            if error.status != 403 or await self.tokens.check_token(token):
                raise
        return await send(await self.tokens.get_token())

    async def _run_after_approval(self, description: str, pending: approval.PendingRequest, token: str) -> Response:
        """Wait for the approvers' decision, then run the request by unwrapping it, which fails if it was denied."""
        if self._on_pending is None:
            message = f"{description}: the request needs approval; its accessor is {pending.accessor}"
            raise ApprovalRequired(message, accessor=pending.accessor, wrapping_token=pending.token)
        self._on_pending(pending.accessor)
        try:
            await self._wait_for_decision(pending, token)
        except asyncio.CancelledError, ClientError:
            # Withdraw the request. Only this call has the wrapping token, so the request could never run if approved.
            with contextlib.suppress(ClientError, TimeoutError):
                async with asyncio.timeout(approval.WITHDRAW_TIMEOUT_SECONDS):
                    await self.request("PUT", pending.deny_path, {"accessor": pending.accessor}, token=token, retries=0)
            raise
        return await self.request("PUT", pending.unwrap_path, {"token": pending.token}, token=token)

    async def _wait_for_decision(self, pending: approval.PendingRequest, token: str) -> None:
        """Poll until a request is approved or denied, or has expired. Transient errors do not stop the polling."""
        deadline, body = self.clock.monotonic() + pending.ttl_seconds, {"accessor": pending.accessor}
        while self.clock.monotonic() < deadline:
            try:
                response = await self.request("PUT", pending.status_path, body, token=token, idempotent=True)
            except RequestRejected as error:
                if not error.is_transient:
                    raise
                delay = max(approval.POLL_INTERVAL_SECONDS, compute_backoff_delay(1, error, self.clock.random()))
            else:
                if response.data().get("status") != "pending":
                    break
                delay = approval.POLL_INTERVAL_SECONDS
            await self.clock.sleep(delay)

    async def forward(self, method: str, target: str, headers: HeaderPairs, body: bytes = b"") -> Response:
        """Send a request once, as it is, and return the response whatever its status. Raises ConnectionFailed.

        `target` is the encoded path and query, such as `/v1/secret/a?version=1`. No token or namespace is added. Only
        the connection-specific headers are replaced. A redirect is followed only to the same API request, such as on
        the active node. Any other is returned, so that the caller's checks of `target` hold for the response.
        """
        async with self.forward_stream(method, target, headers, body) as stream:
            return await stream.read()

    def forward_stream(
        self, method: str, target: str, headers: HeaderPairs, body: bytes = b""
    ) -> contextlib.AbstractAsyncContextManager[ResponseStream]:
        """Send a request like `forward`, and yield the response as soon as its head has arrived."""
        if not target.startswith("/"):  # the target is appended to the address, so it could change the host
            raise ContentInvalid("the request's target must start with a slash; nothing was sent")
        endpoint = self._endpoints[0]
        request = Request(method, endpoint.base_url + target, target.partition("?")[0], {}, body)
        return self._open(endpoint, request, headers, self.settings.timeout_seconds, is_target_fixed=True)

    def open_long_poll(
        self, path: str, body: Any, token: str, idle_seconds: float
    ) -> contextlib.AbstractAsyncContextManager[ResponseStream]:
        """Send a POST once and yield its response, which has no timeout except `idle_seconds` between chunks."""
        check_token(token)
        endpoint = self._endpoints[0]
        request = endpoint.build_request("POST", path, encode_json(body), None, token, "")
        return self._open(endpoint, request, list(request.headers.items()), idle_seconds)

    async def _send_with_retries(
        self, build: Callable[[Endpoint], Request], retries: int, *, is_idempotent: bool
    ) -> Response:
        failures = stale_retries = 0
        error: RequestFailed
        while True:
            endpoint = self._endpoints[0]
            request = build(endpoint)
            try:
                response = await self._send(endpoint, request)
            except ConnectionFailed as failure:
                is_outcome_unknown = failure.was_sent and not is_idempotent
                error = (OutcomeUnknown if is_outcome_unknown else RequestRejected)(str(failure))
                may_retry = failure.is_retryable
            else:
                outcome = classify_response(response)
                if outcome is Outcome.SUCCESS:
                    return response
                if response.status == 412 and stale_retries < STALE_RETRIES_MAX:
                    stale_retries += 1
                    await self.clock.sleep(STALE_RETRY_SECONDS)
                    continue
                is_outcome_unknown = outcome is Outcome.UNKNOWN and not is_idempotent
                error = build_error(request.method, request.path, response, is_unknown=is_outcome_unknown)
                may_retry = outcome is not Outcome.REJECTED
            failures += 1
            if is_outcome_unknown or not may_retry or failures > retries:
                raise error
            await self.clock.sleep(compute_backoff_delay(failures, error, self.clock.random()))

    async def _send(self, endpoint: Endpoint, request: Request) -> Response:
        headers = list(request.headers.items())
        async with (
            self._connection_semaphore,
            self._open(endpoint, request, headers, self.settings.timeout_seconds) as stream,
        ):
            return await stream.read()

    @contextlib.asynccontextmanager
    async def _open(
        self,
        endpoint: Endpoint,
        request: Request,
        headers: HeaderPairs,
        timeout_seconds: float,
        *,
        is_target_fixed: bool = False,
    ) -> AsyncIterator[ResponseStream]:
        """Send a request and follow one redirect. After a failure of the node, later requests use the next address."""
        may_follow = not self.settings.disable_redirects
        has_authorization = any(name.lower() == "authorization" for name, _ in headers)
        try:
            while True:
                target = endpoint.resolve_target(request)
                pairs = headers if has_authorization else [*headers, *endpoint.build_auth_headers(target).items()]
                async with self.transport.open(request, target, pairs, timeout_seconds) as stream:
                    location = next((value for name, value in stream.header_pairs if name.lower() == "location"), "")
                    is_redirect = may_follow and stream.status in REDIRECTS
                    redirected = follow_redirect(request, location) if is_redirect else None
                    if redirected is None or (is_target_fixed and not is_same_api_request(request.url, redirected.url)):
                        if stream.status in {502, 503, 504}:
                            self._fail_over(endpoint)
                        yield stream
                        return
                    await stream.read()
                request, may_follow = redirected, False
        except ConnectionFailed:
            self._fail_over(endpoint)
            raise

    def _fail_over(self, endpoint: Endpoint) -> None:
        if self._endpoints[0] is endpoint:  # advance only once if several concurrent requests to one node fail
            self._endpoints.append(self._endpoints.pop(0))


def build_error(method: str, path: str, response: Response, *, is_unknown: bool = False) -> RequestFailed:
    """Create the error for a response, with a message of one line.

    A body that is not Vault's JSON is left out, because an intermediary may have copied the request into it.
    """
    errors, is_raw = extract_errors(response)
    errors = [] if is_raw else errors
    reason = " ".join("; ".join(errors).split())[:MESSAGE_LENGTH_MAX]
    error_type = OutcomeUnknown if is_unknown else NotFound if response.status == 404 else RequestRejected
    return error_type(
        f"{method} {path}: status {response.status}" + (f": {reason}" if reason else ""),
        status=response.status,
        errors=errors,
        retry_after_seconds=parse_retry_after(response),
        is_raw=is_raw,
    )
