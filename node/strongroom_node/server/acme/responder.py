"""The responder for HTTP-01 challenges (RFC 8555, section 8.3).

A response is the token plus the account key's thumbprint, so a node can respond to the challenges of any node that has
the same key. The port is public and is no API listener: it reads one request head, and never reaches the core.
"""

import asyncio
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final, cast

from strongroom_node.http.server.sockets import bind_tcp
from strongroom_node.sdk.acme.keys import AccountKey

HEAD_BYTES_MAX: Final = 8 << 10
CONNECTIONS_MAX: Final = 128
"""Beyond this, the oldest connection is closed, so that idle ones cannot keep the CA out or use up descriptors."""
CONNECTION_TIMEOUT_SECONDS: Final = 10.0

_REQUEST_LINE: Final = re.compile(r"GET /\.well-known/acme-challenge/([A-Za-z0-9_-]{1,256}) HTTP/1\.[01]")
_HOST: Final = re.compile(r"([a-z0-9.-]+?)\.?(?::\d{1,5})?")


def build_response(head: bytes, keys_by_name: Mapping[str, AccountKey]) -> bytes:
    """Return the response to a request head: a key authorization, or else 404."""
    request_line, *headers = head.decode("latin-1").split("\r\n")
    hosts = [line[len("host:") :].strip() for line in map(str.lower, headers) if line.startswith("host:")]
    request = _REQUEST_LINE.fullmatch(request_line)
    host = _HOST.fullmatch(hosts[0]) if len(hosts) == 1 else None
    if request is None or host is None or host[1] not in keys_by_name:
        return _encode_response("404 Not Found", "")
    return _encode_response("200 OK", keys_by_name[host[1]].build_key_authorization(request[1]))


def _encode_response(status: str, body: str) -> bytes:
    return (
        f"HTTP/1.1 {status}\r\nContent-Type: application/octet-stream\r\nContent-Length: {len(body)}\r\n"
        f"Cache-Control: no-store\r\nConnection: close\r\n\r\n{body}"
    ).encode()


class ChallengeResponder:
    """The responder at one address. It listens only while a certificate needs it."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._keys_by_owner: dict[object, dict[str, AccountKey]] = {}
        self._keys_by_name: dict[str, AccountKey] = {}
        self._servers: list[asyncio.Server] = []
        self._connections: list[asyncio.Transport] = []

    async def open(self, owner: object, names: Collection[str], key: AccountKey) -> None:
        """Respond for these names until `release(owner)`. Raises OSError."""
        self._keys_by_owner[owner] = dict.fromkeys(names, key)
        self._index_keys()
        if self._servers:
            return
        loop = asyncio.get_running_loop()
        for bound_socket in bind_tcp(self._host, self._port):
            self._servers.append(await loop.create_server(self._create_protocol, sock=bound_socket))

    def release(self, owner: object) -> None:
        """Stop responding for an owner's names, and close the port after the last owner."""
        self._keys_by_owner.pop(owner, None)
        self._index_keys()
        if self._keys_by_owner:
            return
        while self._servers:
            self._servers.pop().close()
        while self._connections:
            self._connections.pop().abort()

    def _index_keys(self) -> None:
        self._keys_by_name.clear()  # in place, because open connections refer to it
        for keys_by_name in self._keys_by_owner.values():
            self._keys_by_name.update(keys_by_name)

    def _create_protocol(self) -> asyncio.Protocol:
        return _ChallengeProtocol(self._keys_by_name, self._connections)


class _ChallengeProtocol(asyncio.Protocol):
    """One connection, which gets one response."""

    _transport: asyncio.Transport
    _timeout: asyncio.TimerHandle

    def __init__(self, keys_by_name: Mapping[str, AccountKey], connections: list[asyncio.Transport]) -> None:
        self._keys_by_name = keys_by_name
        self._connections = connections
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._timeout = asyncio.get_running_loop().call_later(CONNECTION_TIMEOUT_SECONDS, self._transport.abort)
        self._connections.append(self._transport)
        if len(self._connections) > CONNECTIONS_MAX:
            self._connections.pop(0).abort()

    def data_received(self, data: bytes) -> None:
        self._received = (self._received + data)[:HEAD_BYTES_MAX]
        head, end, _ = self._received.partition(b"\r\n\r\n")
        if end or len(self._received) == HEAD_BYTES_MAX:
            self._transport.write(build_response(head if end else b"", self._keys_by_name))
            self._transport.close()

    def connection_lost(self, _error: Exception | None) -> None:
        self._timeout.cancel()
        with suppress(ValueError):
            self._connections.remove(self._transport)
