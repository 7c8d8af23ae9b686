"""The part of `sdk.web` that needs aiohttp. It is imported on first use, which shortens a node's startup by a third."""

import asyncio
import os
import socket
import ssl
from collections import Counter
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from functools import lru_cache
from typing import Final
from urllib.request import getproxies_environment

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from strongroom_client.common.proxies import select_proxy
from strongroom_cluster.write_tracker import record_external_call
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error, unwrap_connection_error
from strongroom_node.sdk.web.response import (
    INTERNAL_ADDRESS_MESSAGE,
    WebDisconnected,
    WebRequestFailed,
    WebResponse,
    WebResponseTooLarge,
    is_public,
)
from strongroom_storage.library_internals import require_internals

IDLE_CONNECTION_SECONDS: Final = 4.0
"""How long a pool keeps an idle connection: less than 5 seconds, the shortest common keep-alive timeout."""

_DRAIN_TIMEOUT_SECONDS: Final = 0.25
"""How long an ignored body is read so that its connection can be reused: about the cost of a new TLS connection."""

_IDEMPOTENT_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS", "PUT", "DELETE"})
_PROXY_VARIABLES: Final = ("http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")

HEADER_BYTES_MAX: Final = 64 << 10
"""For one header of a response; gateways set cookies above aiohttp's 8,190 bytes. Its 128 headers then take 8 MiB."""

require_internals(aiohttp.ClientSession, "_retry_connection")


@lru_cache(maxsize=1)
def _read_proxies(*_values: str | None) -> dict[str, str]:
    """Return the environment's proxies, cached by the variables' values: the scan took a quarter of a pooled call."""
    return getproxies_environment()


_lookups_in_flight: Final[Counter[str]] = Counter()


class _TrackedResolver(aiohttp.ThreadedResolver):
    """Counts the lookups in flight by host, so that a timeout can be attributed to the name server."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        _lookups_in_flight[host] += 1
        try:
            return await super().resolve(host, port, family)
        finally:
            _lookups_in_flight[host] -= 1
            if not _lookups_in_flight[host]:
                del _lookups_in_flight[host]


class _LookupWatch:
    """Records whether a request ended during its lookup. Enter it inside the session, whose end cancels the lookup."""

    def __init__(self, url: str) -> None:
        self._url = url
        self.was_interrupted = False

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self.was_interrupted = error_type is asyncio.CancelledError and URL(self._url).raw_host in _lookups_in_flight


class _PublicAddressResolver(AbstractResolver):
    """Resolves host names to public addresses only.

    aiohttp connects to the returned addresses without a second lookup, so DNS rebinding cannot bypass the check.
    """

    def __init__(self) -> None:
        self._resolver = _TrackedResolver()

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        resolved_entries = [
            entry for entry in await self._resolver.resolve(host, port, family) if is_public(entry["host"])
        ]
        if not resolved_entries:
            raise WebRequestFailed(INTERNAL_ADDRESS_MESSAGE)
        return resolved_entries

    async def close(self) -> None:
        await self._resolver.close()


async def _create_connector(url: str, referrer_url: str, proxy: str | None) -> aiohttp.TCPConnector | None:
    """Return a connector that reaches only public addresses, or None if the default connector should be used.

    `referrer_url` is the URL of the remote document that supplied `url`, if any. If the origins differ, `url` must use
    HTTPS and have a public address, to prevent SSRF. Raises WebRequestFailed or ValueError.
    """
    target_url = URL(url)
    if not referrer_url or target_url.origin() == URL(referrer_url).origin():
        return None
    try:
        is_allowed = is_public(target_url.host or "")
    except ValueError:
        is_allowed = True  # a host name: the resolver checks its addresses
    if target_url.scheme != "https" or not is_allowed:
        raise WebRequestFailed(INTERNAL_ADDRESS_MESSAGE)
    if proxy is None:
        return aiohttp.TCPConnector(resolver=_PublicAddressResolver())
    # The proxy resolves the name itself. Still reject names that resolve to internal addresses here. A name that does
    # not resolve here, which is common behind a proxy, is allowed.
    with suppress(OSError):
        await _PublicAddressResolver().resolve(target_url.host or "", target_url.port or 443)
    return None


def open_session(connector: aiohttp.BaseConnector | None = None) -> aiohttp.ClientSession:
    """Open a session that stores no cookies, decompresses nothing and repeats no request."""
    session = aiohttp.ClientSession(
        connector=connector or aiohttp.TCPConnector(resolver=_TrackedResolver()),
        cookie_jar=aiohttp.DummyCookieJar(),
        auto_decompress=False,
        max_field_size=HEADER_BYTES_MAX,
    )
    # aiohttp would repeat every PUT, even one that creates a token, and possibly on another stale connection.
    session._retry_connection = False  # noqa: SLF001  -- it has no public switch
    return session


def open_pooled_session() -> aiohttp.ClientSession:
    """Open a session for many requests. The pool is unlimited, because `sdk.web` limits in-flight requests."""
    connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=IDLE_CONNECTION_SECONDS, resolver=_TrackedResolver())
    return open_session(connector)


async def exchange(
    method: str,
    url: str,
    named_by: str,
    headers: Mapping[str, str],
    body: bytes | None,
    tls: ssl.SSLContext | None,
    *,
    server_name: str | None,
    timeout_seconds: float,
    bytes_max: int,
    unix_socket: str = "",
    pool: aiohttp.ClientSession | None = None,
    is_idempotent: bool | None = None,
    is_body_ignored: bool = False,
) -> WebResponse:
    """Send one request and return its response; see `web.send_request`. Raises WebRequestFailed.

    `named_by` is the URL of the remote document that supplied `url`, if any. A request that needs its own connector,
    for a Unix socket or to reject private addresses, does not use `pool`.
    """
    record_external_call()
    may_retry = method in _IDEMPOTENT_METHODS if is_idempotent is None else is_idempotent
    lookup_watch = _LookupWatch(url)

    async def send(shared_session: aiohttp.ClientSession | None) -> WebResponse:
        proxy = None if unix_socket else select_proxy(url, _read_proxies(*map(os.environ.get, _PROXY_VARIABLES)))
        connector = aiohttp.UnixConnector(unix_socket) if unix_socket else await _create_connector(url, named_by, proxy)
        async with (
            nullcontext(shared_session) if shared_session and connector is None else open_session(connector) as session,
            lookup_watch,
            session.request(
                method,
                url,
                data=body,
                headers=headers,
                allow_redirects=False,
                proxy=proxy,
                ssl=True if tls is None else tls,
                server_hostname=server_name or None,
            ) as response,
        ):
            return await _read_response(response, bytes_max, is_body_ignored=is_body_ignored)

    try:
        async with asyncio.timeout(timeout_seconds):
            try:
                return await send(pool)
            except aiohttp.ClientError as error:
                if not (may_retry and _describe_error(error) == _CONNECTION_CLOSED_REASON):
                    raise
            return await send(None)  # the pool's other idle connections are probably closed too
    except TimeoutError:
        subject = "the server's name cannot be resolved: " if lookup_watch.was_interrupted else ""
        raise WebRequestFailed(f"{subject}no response within {timeout_seconds:.0f} seconds") from None
    except (aiohttp.ClientError, ValueError, OSError) as error:
        reason = _describe_error(error)
        raise (WebDisconnected if reason.startswith(_CONNECTION_CLOSED_REASON) else WebRequestFailed)(reason) from None


async def _read_body(response: aiohttp.ClientResponse, bytes_max: int) -> bytes:
    body = bytearray()
    async for chunk in response.content.iter_chunked(1 << 16):
        body += chunk
        if len(body) > bytes_max:
            raise WebResponseTooLarge("the response is too large")
    return bytes(body)


async def _read_response(response: aiohttp.ClientResponse, bytes_max: int, *, is_body_ignored: bool) -> WebResponse:
    body = b""
    if is_body_ignored:
        with suppress(WebResponseTooLarge, aiohttp.ClientError, OSError):  # includes TimeoutError
            async with asyncio.timeout(_DRAIN_TIMEOUT_SECONDS):
                await _read_body(response, bytes_max)
    else:
        body = await _read_body(response, bytes_max)
    headers = {name.lower(): value for name, value in response.headers.items()}
    if "link" in headers:  # servers may send each link in a line of its own (RFC 8288, section 3.5)
        headers["link"] = ", ".join(response.headers.getall("link"))
    return WebResponse(response.status, headers, body)


_CONNECTION_CLOSED_REASON: Final = "the server closed the connection"
_REASONS_BY_ERROR_TYPE: Final[tuple[tuple[type[Exception], str], ...]] = (
    (aiohttp.InvalidURL, "the address is not a URL"),
    (aiohttp.NonHttpUrlClientError, "the address does not begin with http:// or https://"),
    (aiohttp.ServerDisconnectedError, _CONNECTION_CLOSED_REASON),
    (aiohttp.ClientConnectionResetError, _CONNECTION_CLOSED_REASON),
    (aiohttp.ClientPayloadError, "the response's body is truncated or malformed"),
    (aiohttp.ClientResponseError, "the response is not HTTP, or its headers are too large"),
    (ValueError, "the request's address or one of its headers is invalid"),
)


def _describe_error(error: Exception) -> str:
    """Describe a failure without the exception's own message, which contains the address."""
    if isinstance(error, aiohttp.ClientConnectorError):
        return _describe_connector_error(error)
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"the proxy in HTTPS_PROXY rejected the connection with status {error.status}"
    for error_type, reason in _REASONS_BY_ERROR_TYPE:
        if isinstance(error, error_type):
            return reason
    # In TLS 1.3, a server rejects the client's certificate only after the client has completed its handshake.
    if isinstance(error.__cause__, ssl.SSLError) and "ALERT" in (getattr(error.__cause__, "reason", "") or ""):
        return f"{_CONNECTION_CLOSED_REASON}: {describe_connection_error(error.__cause__)}"
    if isinstance(error, aiohttp.ClientOSError):
        return _CONNECTION_CLOSED_REASON
    return f"the request failed: {type(error).__name__}"


def _describe_connector_error(error: aiohttp.ClientConnectorError) -> str:
    cause = unwrap_connection_error(error)
    # An error without a number lists the addresses, which failed in different ways.
    has_addresses = type(cause) is OSError and not cause.errno
    reason = "none of the server's addresses is reachable" if has_addresses else describe_connection_error(cause)
    if isinstance(error, aiohttp.ClientProxyConnectionError):
        return f"the proxy in HTTP_PROXY or HTTPS_PROXY cannot be reached: {reason}"
    return reason if isinstance(cause, ssl.SSLError | socket.gaierror) else f"cannot connect: {reason}"
