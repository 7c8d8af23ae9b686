"""Outbound connections. They follow this process's `HTTPS_PROXY`, `NO_PROXY` and `SSL_CERT_FILE`."""

import asyncio
import os
import socket
import ssl
from contextlib import ExitStack
from typing import Final
from urllib.parse import SplitResult, urlsplit

import aiohappyeyeballs
import h11

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.transports.endpoint import build_basic_auth, find_proxy
from strongroom_node.broker import limits
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.streams import READ_BYTES, HTTPConnection, Stream, TCPStream, TLSStream
from strongroom_node.broker.targets import Authority

NEXT_ADDRESS_DELAY_SECONDS: Final = 0.25
"""As in RFC 8305. Without it, one silent address, as with a broken IPv6 route, would use up the whole timeout."""


async def connect(authority: Authority, context: ssl.SSLContext | None = None) -> Stream:
    """Connect to a host, with TLS if there is a `context`. Raises RelayFailed."""
    route = str(authority)
    try:
        proxy = find_proxy(Settings(), urlsplit(f"https://{authority}"))
        if proxy is not None:
            route += " through HTTPS_PROXY"
        async with asyncio.timeout(limits.CONNECT_TIMEOUT_SECONDS):
            return await _open_stream(authority, proxy, context)
    except ssl.SSLCertVerificationError as error:
        message = f"the certificate of {route} is not trusted: {error.verify_message}"
        raise RelayFailed(Cause.UPSTREAM_UNTRUSTED, message) from error
    except (OSError, SettingsInvalid, UnicodeError) as error:  # the last for a proxy's name with an empty label
        raise RelayFailed(Cause.UPSTREAM_UNREACHABLE, f"cannot connect to {route}: {describe_error(error)}") from error


async def _open_stream(authority: Authority, proxy: SplitResult | None, context: ssl.SSLContext | None) -> Stream:
    host, port = authority if proxy is None else (proxy.hostname, proxy.port or 80)
    stream: Stream = await _open_tcp_stream(host, port)
    with ExitStack() as cleanup:
        cleanup.callback(stream.close)
        if proxy is not None:
            await request_tunnel(stream, authority, "" if proxy.username is None else build_basic_auth(proxy))
        if context is not None:
            stream = TLSStream(stream, context, authority.host)
            await stream.shake_hands()
        cleanup.pop_all()
    return stream


async def _open_tcp_stream(host: str | None, port: int) -> TCPStream:
    """Connect to the first address of a host that accepts. Raises OSError.

    asyncio's `happy_eyeballs_delay` is not used, because it leaks a socket if it is cancelled just after connecting.
    """
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    try:
        connected = await aiohappyeyeballs.start_connection(addresses, happy_eyeballs_delay=NEXT_ADDRESS_DELAY_SECONDS)
    except OSError as error:
        if error.errno is None:  # the attempts failed in different ways, and the message lists their addresses
            raise ConnectionError("none of its addresses accepts a connection") from error
        raise
    return TCPStream(*await asyncio.open_connection(sock=connected, limit=READ_BYTES))


async def request_tunnel(stream: Stream, authority: Authority, authorization: str) -> None:
    """Turn a connection to a proxy into a tunnel. Raises OSError."""
    headers = [("Host", authority.with_port)]
    if authorization:
        headers.append(("Proxy-Authorization", authorization))
    connection = HTTPConnection(stream, h11.CLIENT)
    await connection.send(h11.Request(method="CONNECT", target=authority.with_port, headers=headers))
    await receive_success(connection)
    connection.detach()


async def receive_success(connection: HTTPConnection) -> None:
    """Receive the head of a proxy's response, which must have the status 200. Raises OSError."""
    try:
        response = await connection.receive()
    except h11.RemoteProtocolError:
        raise ConnectionError("the proxy's response is not valid HTTP") from None
    status = getattr(response, "status_code", None)
    if status != 200:
        raise ConnectionError(f"the proxy responded with status {status}")


def describe_error(error: Exception) -> str:
    """Describe a failed connection or file operation in a few words, without an address."""
    match error:
        case ssl.SSLError():
            return f"TLS failed ({(error.reason or 'invalid data').lower().replace('_', ' ')})"
        case TimeoutError():
            return "timed out"
        case socket.gaierror(errno=number):
            return "temporary failure in name resolution" if number == socket.EAI_AGAIN else "no such host"
        case OSError(errno=int(number)):
            return os.strerror(number).lower()
        case _:
            return str(error) or "the connection closed"
