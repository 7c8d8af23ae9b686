"""Verify a username and password with a RADIUS server (RFC 2865).

The protocol's own authenticators are MD5 over attacker-influenced data, and can be forged in minutes (CVE-2024-3596).
Every request therefore carries a Message-Authenticator (an HMAC) as its first attribute, and a response without one is
ignored.
"""

import asyncio
from typing import Final

from pyrad.packet import AccessAccept, AuthPacket, PacketError  # type: ignore[import-untyped]  # has no stubs

from strongroom_node.auth.radius.engine import Config

RETRANSMIT_INTERVAL_SECONDS: Final = 2.0
"""Retransmission interval for lost datagrams. The server detects a duplicate request and does not count it twice."""

NAME_BYTES_MAX: Final = 253
PASSWORD_BYTES_MAX: Final = 128
"""The size limits of the RADIUS attributes."""

DEFAULT_NAS_IDENTIFIER: Final = "strongroom"
"""The default NAS-Identifier. A request must identify its sender (RFC 2865, 4.1)."""

_USER_NAME, _USER_PASSWORD, _NAS_PORT, _NAS_IDENTIFIER = 1, 2, 5, 32


class RADIUSTimeout(Exception):
    """The server sent no authentic response before the timeout. The message gives the cause."""


class _ResponseProtocol(asyncio.DatagramProtocol):
    """A protocol that waits for one authentic response. `timeout_reason` records why none has arrived."""

    def __init__(self, request: AuthPacket) -> None:
        self._request = request
        self.timeout_reason = ""
        self.is_accepted: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, _address: object) -> None:
        try:
            reply = self._request.CreateReply(packet=data)
            is_signed = self._request.VerifyReply(reply, data, enforce_ma=True)
            if not is_signed and self._request.VerifyReply(reply, data):
                self.timeout_reason = "its response has no Message-Authenticator (CVE-2024-3596)"
        except PacketError, ValueError:
            return
        if is_signed and not self.is_accepted.done():
            self.is_accepted.set_result(reply.code == AccessAccept)

    def error_received(self, exc: Exception) -> None:
        self.timeout_reason = str(exc)


async def is_password_accepted(config: Config, username: str, password: str) -> bool:
    """Return whether the server accepts the password. An Access-Challenge counts as a rejection.

    Raises RADIUSTimeout, or OSError if the server's host name cannot be resolved.
    """
    encoded_username = username.encode("utf-8", "replace")
    encoded_password = password.encode("utf-8", "replace")
    if len(encoded_username) > NAME_BYTES_MAX or len(encoded_password) > PASSWORD_BYTES_MAX:
        return False
    request = _build_access_request(config, encoded_username, encoded_password)
    protocol = _ResponseProtocol(request)
    async with asyncio.timeout(config.dial_timeout or None):
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: protocol, remote_addr=(config.host, config.port)
        )
    datagram = request.RequestPacket()
    try:
        async with asyncio.timeout(config.read_timeout or None):
            while True:
                transport.sendto(datagram)
                await asyncio.wait([protocol.is_accepted], timeout=RETRANSMIT_INTERVAL_SECONDS)
                if protocol.is_accepted.done():
                    return protocol.is_accepted.result()
    except TimeoutError:
        raise RADIUSTimeout(protocol.timeout_reason or "the request timed out") from None
    finally:
        transport.close()


def _build_access_request(config: Config, username: bytes, password: bytes) -> AuthPacket:
    packet = AuthPacket(secret=config.secret.encode())
    packet.add_message_authenticator()
    packet[_USER_NAME] = [username]
    packet[_USER_PASSWORD] = [packet.PwCrypt(password)]
    packet[_NAS_PORT] = [config.nas_port.to_bytes(4)]
    packet[_NAS_IDENTIFIER] = [(config.nas_identifier or DEFAULT_NAS_IDENTIFIER).encode()]
    return packet
