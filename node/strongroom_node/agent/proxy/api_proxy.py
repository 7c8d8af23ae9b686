"""The API proxy: chooses a request's token, consults the caches, and forwards the request to the server."""

import asyncio
from contextlib import AsyncExitStack, suppress
from typing import Final

import structlog

from strongroom_client.common import inline_auth
from strongroom_client.errors import ClientError, ConnectionFailed, ContentInvalid
from strongroom_client.request import TOKEN_HEADER
from strongroom_client.response import Response
from strongroom_client.retry import OUTCOME_HEADER
from strongroom_client.session import Session
from strongroom_client.token_renewer import TokenRenewer
from strongroom_client.transports.async_transport import WEBSOCKET_UPGRADE, ResponseStream
from strongroom_node.agent.config.schema import APIProxyConfig
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.proxy.cache import ResponseCache
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.messages import (
    NAMESPACE_HEADER,
    ProxyRequest,
    build_error_response,
    is_stale,
    set_headers,
)
from strongroom_node.agent.proxy.redaction import echoes_token, redact_tokens
from strongroom_node.agent.proxy.upstream import Upstream
from strongroom_node.agent.runtime import Runtime

LOGIN_WAIT_SECONDS: Final = 10.0
"""How long a request waits for a login in flight before it is forwarded without a token."""

_STREAMED_ROUTES: Final = frozenset(
    {
        ("POST", "/v1/sys/watch"),
        ("PUT", "/v1/sys/watch"),
        ("GET", "/v1/sys/monitor"),
        ("GET", "/v1/sys/storage/raft/snapshot"),
    }
)
"""Routes whose responses are streamed, because they are unbounded or large and contain no token.

Other responses are buffered, so that the auto-auth token can be redacted.
"""

_SUBSCRIBE_INFIX: Final = "/sys/events/subscribe/"

_log: Final = structlog.get_logger("agent.proxy")


class APIProxy:
    """Handles the requests that are meant for the server. `renewer` holds the auto-auth token, if there is one."""

    def __init__(
        self, runtime: Runtime, session: Session, renewer: TokenRenewer | None, cache: ResponseCache | None
    ) -> None:
        self._config = runtime.config.api_proxy or APIProxyConfig()
        self._metrics, self._cache = runtime.metrics, cache
        self._namespace = session.settings.namespace.strip("/")
        self._renewer = None if self._config.use_auto_auth_token == "never" else renewer
        self._upstream = Upstream(session, self._config, runtime.config.vault.retries_max)

    async def handle(self, request: ProxyRequest, cleanup: AsyncExitStack) -> Response | ResponseStream:
        """Return the server's response or a cached one. A failure to reach the server becomes a 500, as in Vault."""
        if self._config.prepend_configured_namespace and self._namespace:
            request = request.with_header(NAMESPACE_HEADER, f"{self._namespace}/{request.namespace}")
            if request.has_header(inline_auth.NAMESPACE_HEADER):
                login_namespace = request.get_header(inline_auth.NAMESPACE_HEADER)
                request = request.with_header(inline_auth.NAMESPACE_HEADER, f"{self._namespace}/{login_namespace}")
        try:
            response = await self._authenticate_and_send(request, cleanup)
        except ContentInvalid as error:
            response = build_error_response(400, str(error))
        except ClientError as error:
            return self._report_failure(request, error)
        if response.status >= 400:
            self._metrics.increment("proxy.client_error")
            return response
        self._metrics.increment("proxy.success")
        if not isinstance(response, Response):
            return response
        if is_stale(response):
            self._metrics.increment("cache.stale")
            return response
        is_hit = self._cache is not None and response.get_header("X-Cache") == "HIT"
        self._metrics.increment("cache.hit" if is_hit else "cache.miss")
        return response if is_hit else set_headers(response, {"X-Cache": "MISS"})

    def evict(self, eviction: Eviction) -> None:
        """Evict entries, if there is a cache."""
        if self._cache is not None:
            self._cache.evict(eviction)

    async def _authenticate_and_send(self, request: ProxyRequest, cleanup: AsyncExitStack) -> Response | ResponseStream:
        renewer = self._renewer
        has_credentials = request.token or request.has_inline_auth
        if renewer is None or (has_credentials and self._config.use_auto_auth_token != "force"):
            return await self._send(request, cleanup, "")
        if request.is_wrapped and echoes_token(request):  # the client could unwrap the token at the server
            return build_error_response(400, "a response that describes the auto-auth token cannot be wrapped")
        if request.bearer_token:
            request = request.with_header("Authorization", "")
        token = await _wait_for_token(renewer)
        response = await self._send(request.with_header(TOKEN_HEADER, token), cleanup, token)
        if response.status == 403 and token and not await renewer.check_token(token):
            token = await _wait_for_token(renewer)
            return await self._send(request.with_header(TOKEN_HEADER, token), cleanup, token)
        return response

    async def _send(
        self, request: ProxyRequest, cleanup: AsyncExitStack, auto_auth_token: str
    ) -> Response | ResponseStream:
        if (request.method, request.path) in _STREAMED_ROUTES:
            return await cleanup.enter_async_context(self._upstream.open_stream(request))
        is_websocket = request.get_header("Upgrade").lower() == "websocket" and _SUBSCRIBE_INFIX in request.path
        request = request.with_header("Upgrade", "")
        if is_websocket:
            stream = await cleanup.enter_async_context(
                self._upstream.open_stream(request.with_header(*WEBSOCKET_UPGRADE))
            )
            if stream.status == 101:
                return stream
            response = await stream.read()
        elif self._cache is None:
            response = await self._upstream.send(request)
        else:
            response = await self._cache.send(request, self._upstream.send)
        if self._renewer is None:
            return response
        return redact_tokens(request, response, {auto_auth_token, self._renewer.token} - {""})

    def _report_failure(self, request: ProxyRequest, error: ClientError) -> Response:
        self._metrics.increment("proxy.error")
        # The message starts with the URL, and some paths hold a token or a lease ID.
        reason = describe_error(error).rpartition('": ')[2]
        _log.error("cannot forward a request", method=request.method, error=reason)
        was_sent = isinstance(error, ConnectionFailed) and error.was_sent
        response = build_error_response(500, f"failed to get the response: {reason}")
        return set_headers(response, {OUTCOME_HEADER: "unknown" if was_sent else "rejected"})


async def _wait_for_token(renewer: TokenRenewer) -> str:
    """Return the auto-auth token, or "" if auto-auth cannot log in.

    The request is then forwarded without a token, so that health checks and clients' own logins still work.
    """
    if renewer.token:
        return renewer.token
    with suppress(ClientError, TimeoutError):
        async with asyncio.timeout(LOGIN_WAIT_SECONDS):
            return await renewer.get_token()
    return ""
