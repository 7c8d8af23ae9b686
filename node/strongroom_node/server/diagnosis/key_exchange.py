"""Reports whether TLS can use the post-quantum key exchange X25519MLKEM768.

Python cannot list OpenSSL's groups, and `openssl.cnf` or a FIPS provider can remove one, so the version number is not
enough. The check reads the groups from a ClientHello, which it never sends.
"""

import ssl
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus

X25519MLKEM768: Final = 0x11EC
"""The group's number in IANA's registry of TLS supported groups."""
OPENSSL_VERSION_MIN: Final = (3, 5)

_SUPPORTED_GROUPS_EXTENSION: Final = 10
_SESSION_ID_OFFSET: Final = 5 + 4 + 2 + 32
"""The session ID's offset: after the record header, handshake header, version and random (RFC 8446, section 4.1.2)."""


def check_key_exchange(config: ServerConfig) -> Iterator[Finding]:
    """Report which listeners support X25519MLKEM768. Missing support is not a warning, because it is common."""
    status = FindingStatus.INFO
    if X25519MLKEM768 in list_default_groups():
        text = "is available"
        if legacy_addresses := [
            listener.address
            for listener in config.listeners
            if listener.type == "tcp" and not listener.tls_disable and listener.tls_max_version != "tls13"
        ]:
            text += f", except at {', '.join(legacy_addresses)}, where tls_max_version excludes TLS 1.3"
        else:
            status = FindingStatus.SUCCESS
    elif ssl.OPENSSL_VERSION_INFO >= OPENSSL_VERSION_MIN:
        text = f"is not available: the configuration of {ssl.OPENSSL_VERSION} disables it"
    else:
        text = f"is not available: it needs a Python with OpenSSL 3.5 or later, and this one has {ssl.OPENSSL_VERSION}"
    yield Finding("tls", status, f"post-quantum key exchange (X25519MLKEM768) {text}")


def list_default_groups() -> list[int]:
    """Return the key exchange groups that this process's OpenSSL offers."""
    hello = build_client_hello(create_client_context(Verification.NONE, has_own_cas=True))
    offset = _SESSION_ID_OFFSET
    for length_bytes in (1, 2, 1):  # the session ID, the cipher suites and the compression methods
        offset += length_bytes + int.from_bytes(hello[offset : offset + length_bytes])
    offset += 2  # the length of all extensions
    while offset + 4 <= len(hello):
        extension, length = struct.unpack_from("!HH", hello, offset)
        if extension == _SUPPORTED_GROUPS_EXTENSION:
            return list(struct.unpack_from(f"!{length // 2 - 1}H", hello, offset + 6))
        offset += 4 + length
    return []


def build_client_hello(context: ssl.SSLContext) -> bytes:
    """Return the first TLS record that a client with this context sends."""
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
    return outgoing.read()
