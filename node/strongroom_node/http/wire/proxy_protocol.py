"""A parser for the PROXY protocol, versions 1 and 2. No I/O.

Source: https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt
"""

from ipaddress import ip_address
from typing import Final

V1_SIGNATURE: Final = b"PROXY "
V2_SIGNATURE: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_V1_BYTES_MAX: Final = 107
_V2_FIXED_HEADER_BYTES: Final = 16
_V2_BODY_BYTES_MAX: Final = 4096
_COMMAND_LOCAL, _COMMAND_PROXY = 0x20, 0x21
_TCP4, _TCP6 = 0x11, 0x21


class ProxyHeaderInvalid(ValueError):
    """The PROXY header is malformed."""


class NoProxyHeader(Exception):
    """The connection does not start with a PROXY header."""


def parse_proxy_header(data: bytes) -> tuple[tuple[str, int] | None, int] | None:
    """Return the source address and the header's length, or None if more bytes are needed.

    The address is None if the header names no client, as on a proxy's own connection. Raises NoProxyHeader if the bytes
    cannot be the start of a header, and ProxyHeaderInvalid if the header is malformed.
    """
    if data[: len(V2_SIGNATURE)] == V2_SIGNATURE[: len(data)]:
        return _read_v2(data) if len(data) >= _V2_FIXED_HEADER_BYTES else None
    if data[: len(V1_SIGNATURE)] == V1_SIGNATURE[: len(data)]:
        return _read_v1(data)
    raise NoProxyHeader


def _read_v1(data: bytes) -> tuple[tuple[str, int] | None, int] | None:
    end = data.find(b"\r\n", 0, _V1_BYTES_MAX)
    if end < 0:
        if len(data) >= _V1_BYTES_MAX:
            raise ProxyHeaderInvalid("the header is not terminated")
        return None
    fields = data[:end].split(b" ")
    if len(fields) >= 2 and fields[1] == b"UNKNOWN":
        return None, end + 2
    if len(fields) != 6 or fields[1] not in {b"TCP4", b"TCP6"}:
        raise ProxyHeaderInvalid("malformed header")
    try:
        source = ip_address(fields[2].decode("ascii"))
        version = 4 if fields[1] == b"TCP4" else 6
        ip_address(fields[3].decode("ascii"))
    except ValueError as error:
        raise ProxyHeaderInvalid("malformed address") from error
    if source.version != version or not fields[4].isdigit() or not fields[5].isdigit():
        raise ProxyHeaderInvalid("malformed header")
    port = int(fields[4][:6])
    if port > 65535 or int(fields[5][:6]) > 65535:
        raise ProxyHeaderInvalid("malformed port")
    return (str(source), port), end + 2


def _read_v2(data: bytes) -> tuple[tuple[str, int] | None, int] | None:
    command, family = data[12], data[13]
    length = int.from_bytes(data[14:16], "big")
    if command not in {_COMMAND_LOCAL, _COMMAND_PROXY} or length > _V2_BODY_BYTES_MAX:
        raise ProxyHeaderInvalid("malformed header")
    header_bytes = _V2_FIXED_HEADER_BYTES + length
    if len(data) < header_bytes:
        return None
    if command == _COMMAND_LOCAL or family not in {_TCP4, _TCP6}:
        return None, header_bytes
    address_bytes = 4 if family == _TCP4 else 16
    if length < 2 * address_bytes + 4:
        raise ProxyHeaderInvalid("the address block is truncated")
    body = data[_V2_FIXED_HEADER_BYTES : _V2_FIXED_HEADER_BYTES + length]
    return (
        str(ip_address(body[:address_bytes])),
        int.from_bytes(body[2 * address_bytes : 2 * address_bytes + 2], "big"),
    ), header_bytes
