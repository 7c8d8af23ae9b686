"""Outbound connections. They follow this process's `HTTPS_PROXY`, `NO_PROXY` and `SSL_CERT_FILE`."""

import asyncio
import os
import socket
import ssl
from contextlib import ExitStack
from urllib.parse import SplitResult, urlsplit

import h11

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.transports.endpoint import build_basic_auth, find_proxy
from strongroom_node.broker import limits
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.streams import READ_BYTES, HTTPConnection, Stream, TCPStream, TLSStream
from strongroom_node.broker.targets import Authority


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
    except (OSError, SettingsInvalid) as error:
        raise RelayFailed(Cause.UPSTREAM_UNREACHABLE, f"cannot connect to {route}: {describe_error(error)}") from error


async def _open_stream(authority: Authority, proxy: SplitResult | None, context: ssl.SSLContext | None) -> Stream:
    host, port = authority if proxy is None else (proxy.hostname, proxy.port or 80)
    stream: Stream = TCPStream(*await asyncio.open_connection(host, port, limit=READ_BYTES))
    with ExitStack() as cleanup:
        cleanup.callback(stream.close)
        if proxy is not None:
            await request_tunnel(stream, authority, "" if proxy.username is None else build_basic_auth(proxy))
        if context is not None:
            stream = TLSStream(stream, context, authority.host)
            await stream.shake_hands()
        cleanup.pop_all()
    return stream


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
        case socket.gaierror():
            return "no such host"
        case OSError(errno=int(number)):
            return os.strerror(number).lower()
        case OSError() if type(error) is OSError:  # asyncio joins the errors of all addresses in one message
            return "no address of the host accepted a connection"
        case _:
            return str(error) or "the connection closed"
