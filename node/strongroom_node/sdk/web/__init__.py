"""The HTTP client for external servers: identity providers, cloud APIs, MFA providers and audit collectors.

It limits the duration, the response size and the number of in-flight requests. URLs from external documents cannot make
this node send requests to its internal network (SSRF).
"""

import asyncio
import os
import ssl
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_client.common.urls import is_https
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.connections import IS_PROBING
from strongroom_node.sdk.crypto.certificates import trust_certificates
from strongroom_node.sdk.namespace import CURRENT_NAMESPACE_ID
from strongroom_node.sdk.web.response import INTERNAL_ADDRESS_MESSAGE, WebRequestFailed, WebResponse

if TYPE_CHECKING:
    from aiohttp import ClientSession

__all__ = [
    "INTERNAL_ADDRESS_MESSAGE",
    "WebClient",
    "WebRequestFailed",
    "WebResponse",
    "create_tls_context",
    "parse_base_url",
    "send_request",
]

RESPONSE_TIMEOUT_SECONDS: Final = 10.0
"""The response timeout. It is short because a client is waiting, and a healthy service responds much sooner."""

RESPONSE_BYTES_MAX: Final = 1 << 20
"""The largest response that is read: far above any key set, group list or token review."""

CONCURRENT_REQUESTS_MAX: Final = 128
"""Maximum in-flight requests of one namespace to one server, so that a flood of logins cannot take all connections.

The limit is not process-wide, because one tenant could then exhaust it and block requests to the seal, an audit
collector or another tenant's cloud API.
"""

_in_flight_by_server: Final[Counter[tuple[str, bool, str]]] = Counter()
_system_tls_contexts: Final[dict[tuple[str | None, str | None], ssl.SSLContext]] = {}


def create_tls_context(pem: str) -> ssl.SSLContext:
    """Create a client TLS context that trusts these CAs, or the system's if `pem` is empty. Raises ValueError."""
    context = create_client_context(Verification.FULL, has_own_cas=bool(pem))
    if pem:
        trust_certificates(context, pem)
    return context


async def _load_system_tls_context() -> ssl.SSLContext:
    """Return the cached context that trusts the system's CAs. Reading them takes 20 ms, so a thread does that."""
    ca_locations = os.environ.get("SSL_CERT_FILE"), os.environ.get("SSL_CERT_DIR")
    if ca_locations not in _system_tls_contexts:
        _system_tls_contexts[ca_locations] = await asyncio.to_thread(create_tls_context, "")
    return _system_tls_contexts[ca_locations]


def parse_base_url(url: str) -> str:
    """Validate a configured base URL and return it without a trailing slash. Raises ValueError."""
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:  # its message quotes a part of the URL, which may be a password
        raise ValueError("not a valid HTTP(S) base URL (invalid host or port)") from None
    has_extra_parts = parts.username is not None or parts.query or parts.fragment
    if parts.scheme not in {"http", "https"} or not parts.hostname or port == 0 or has_extra_parts:
        raise ValueError("not a valid HTTP(S) base URL (user info, query and fragment are not allowed)")
    return url.rstrip("/")


def _has_idle_connections(pool: ClientSession) -> bool:
    return pool.connector is not None and any(pool.connector._conns.values())  # noqa: SLF001  -- no public count


class WebClient:
    """Sends requests over a pool of connections. A mount creates one, and closes it in `Engine.close`.

    A connection is reused only for the same server, proxy, `server_name` and `tls` object. Cache the TLS context, and
    create a new one when a CA or a client certificate changes. The pool stores no cookies or headers.
    """

    def __init__(self, *, is_pooled: bool = True) -> None:
        """Create a client without connections. Unless `is_pooled`, each request has a connection of its own."""
        self._is_pooled = is_pooled
        self._pool: ClientSession | None = None
        self._in_flight = 0

    async def send_request(
        self,
        method: str,
        url: str,
        *,
        named_by: str = "",
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
        timeout_seconds: float = RESPONSE_TIMEOUT_SECONDS,
        bytes_max: int = RESPONSE_BYTES_MAX,
        unix_socket: str = "",
        is_idempotent: bool | None = None,
        is_body_ignored: bool = False,
    ) -> WebResponse:
        """Send one request through the environment's proxy. Redirects are not followed.

        If the URL came from a document, pass that document's URL as `named_by`. The URL must then have the same origin,
        or be `https` and public, so that an outsider cannot reach the internal network through this node. With
        `unix_socket`, the request goes to that socket instead of the URL's host.

        If the server disconnects without a response, as it may on an idle connection, an idempotent request is retried
        once. `is_idempotent` defaults to the method's meaning. With `is_body_ignored`, a faulty body is no error.
        Raises WebRequestFailed if there is no response, or if it exceeds `timeout_seconds` or `bytes_max`.
        """
        server = CURRENT_NAMESPACE_ID.get(), IS_PROBING.get(), url.split("/")[2] if "://" in url else ""
        if _in_flight_by_server[server] >= CONCURRENT_REQUESTS_MAX:
            raise WebRequestFailed("too many requests to this server are in flight")
        _in_flight_by_server[server] += 1
        self._in_flight += 1
        try:
            await import_in_thread("strongroom_node.sdk.web.transport")
            from strongroom_node.sdk.web import transport  # noqa: PLC0415  -- loaded by now

            if tls is None and is_https(url):
                tls = await _load_system_tls_context()
            if self._is_pooled and self._pool is None:
                self._pool = transport.open_pooled_session()
            return await transport.exchange(
                method,
                url,
                named_by,
                {"Accept-Encoding": "identity", **(headers or {})},
                body,
                tls,
                server_name=server_name,
                timeout_seconds=timeout_seconds,
                bytes_max=bytes_max,
                unix_socket=unix_socket,
                pool=self._pool,
                is_idempotent=is_idempotent,
                is_body_ignored=is_body_ignored,
            )
        finally:
            _in_flight_by_server[server] -= 1
            if not _in_flight_by_server[server]:
                del _in_flight_by_server[server]
            self._in_flight -= 1
            await self._close_unused_pool()

    async def close(self) -> None:
        """Close the pool once no request is in flight. Later requests still work, and leave no connection open."""
        self._is_pooled = False
        await self._close_unused_pool()

    async def _close_unused_pool(self) -> None:
        if self._pool is None or self._in_flight:
            return
        if not (self._is_pooled and _has_idle_connections(self._pool)):
            pool, self._pool = self._pool, None
            await pool.close()


send_request: Final = WebClient(is_pooled=False).send_request
"""Send one request over a new connection, for callers that rarely send any; see `WebClient.send_request`."""
