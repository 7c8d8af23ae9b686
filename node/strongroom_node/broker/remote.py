"""`run -broker=URL`: pass the tunnels of a shared broker's hosts to it, with the user's token.

Many clients cannot speak TLS to a proxy, and the program must not have the token. The tunnels stay encrypted here.
"""

import asyncio
import base64
import ssl
from contextlib import closing
from typing import Final

import h11

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.transports.tls import create_tls_context
from strongroom_node.broker import limits
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.dialer import connect, describe_error, receive_success, request_tunnel
from strongroom_node.broker.errors import BrokerFailed, Cause, RelayFailed
from strongroom_node.broker.manifest import MANIFEST_PATH, Manifest, decode_manifest
from strongroom_node.broker.streams import HTTPConnection, Stream, join_streams
from strongroom_node.broker.targets import Authority, parse_authority

MANIFEST_BYTES_MAX: Final = 1024 * 1024
"""Enough for several thousand services."""

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class RemoteBroker:
    """The client of a shared broker. Its certificate must come from a system's root, or from a CA in `settings`."""

    def __init__(self, url: str, settings: Settings, token: str) -> None:
        """Check the URL. Nothing is sent yet. Raises BrokerFailed."""
        scheme, _, rest = url.partition("://")
        address = parse_authority(rest.removesuffix("/"), _DEFAULT_PORTS.get(scheme, 0))
        if scheme not in _DEFAULT_PORTS or address is None:
            raise BrokerFailed("the broker's URL must be https://HOST[:PORT], without a password or a path")
        if scheme == "http" and not address.is_loopback:
            raise BrokerFailed("the broker's URL must start with https:// unless it is loopback: it gets your token")
        if not token:
            raise BrokerFailed("a shared broker needs your token; log in first")
        self._address = address
        self._context = _create_context(settings) if scheme == "https" else None
        self._authorization = "Basic " + base64.b64encode(f"token:{token}".encode()).decode()

    async def fetch_manifest(self) -> Manifest:
        """Return the broker's CA, hosts and placeholder names. Raises BrokerFailed."""
        try:
            with closing(await connect(self._address, self._context)) as stream:
                async with asyncio.timeout(limits.CONNECT_TIMEOUT_SECONDS):
                    manifest = decode_manifest(await self._download_manifest(stream))
        except RelayFailed as error:
            raise BrokerFailed(str(error)) from error
        except OSError as error:
            raise BrokerFailed(f"no broker responds at {self._address}: {describe_error(error)}") from error
        except h11.RemoteProtocolError:
            manifest = None
        if manifest is None:
            raise BrokerFailed(f"no broker responds at {self._address}: its {MANIFEST_PATH.decode()} is invalid")
        return manifest

    async def _download_manifest(self, stream: Stream) -> bytes:
        connection = HTTPConnection(stream, h11.CLIENT)
        request = h11.Request(method="GET", target=MANIFEST_PATH, headers=[("Host", self._address.with_port)])
        await connection.send(request, h11.EndOfMessage())
        await receive_success(connection)
        content = bytearray()
        while isinstance(event := await connection.receive(), h11.Data):
            content += event.data
            if len(content) > MANIFEST_BYTES_MAX:
                raise ConnectionError("the response is too large")
        return bytes(content)

    async def serve_tunnel(self, caller: Caller, authority: Authority) -> None:
        """Accept a CONNECT once the shared broker has accepted it. Raises RelayFailed or OSError."""
        with closing(await connect(self._address, self._context)) as stream:
            try:
                async with asyncio.timeout(limits.CONNECT_TIMEOUT_SECONDS):
                    await request_tunnel(stream, authority, self._authorization)
            except OSError as error:
                message = f"the broker at {self._address} opened no tunnel to {authority}: {describe_error(error)}"
                raise RelayFailed(Cause.UPSTREAM_UNREACHABLE, message) from error
            await join_streams(await caller.accept_tunnel(), stream)


def _create_context(settings: Settings) -> ssl.SSLContext:
    """Create a context with the server's CAs, but without its client certificate or `-tls-skip-verify`."""
    cas = Settings(ca_cert=settings.ca_cert, ca_cert_pem=settings.ca_cert_pem, ca_path=settings.ca_path)
    try:
        context = create_tls_context(cas)
    except SettingsInvalid as error:
        raise BrokerFailed(str(error)) from error
    if cas != Settings():
        context.load_default_certs()
    return context
