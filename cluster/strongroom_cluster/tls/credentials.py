"""A node's credentials, and the TLS contexts that use them.

This module does not import `cryptography`, which would double the memory of the stall reporter's process.
"""

import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.memory_file import expose_as_file

_VERIFY_NO_CHECK_TIME: Final = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, which `ssl` does not name. Releases up to 0.6.0 dated CAs by their own clock."""


@dataclass(frozen=True, slots=True)
class NodeCredentials:
    """A node's certificate and key, and the CAs that it trusts: one, or two during a rotation."""

    certificate: bytes
    key: SecretBytes = field(repr=False)
    trusted_cas: bytes = b""


def create_tls_context(
    credentials: NodeCredentials, *, is_server: bool, protocols: Sequence[str] = ()
) -> ssl.SSLContext:
    """Create a mutual TLS 1.3 context that trusts only the cluster's CA.

    `identify_peer` checks names instead of the TLS library, because a node ID need not be a hostname. `protocols` are
    offered through ALPN (RFC 7301).
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_STRICT | _VERIFY_NO_CHECK_TIME
    context.set_alpn_protocols(list(protocols))
    if is_server:
        context.num_tickets = 0  # connections last for days; a ticket would only outlive a certificate
    context.load_verify_locations(cadata=credentials.trusted_cas.decode("ascii"))
    load_chain(context, credentials.certificate, credentials.key)
    return context


def load_chain(context: ssl.SSLContext, certificate: bytes, key: SecretBytes) -> None:
    """Load a PEM certificate and its key without writing the key to disk.

    Raises OSError if they are not a matching certificate and key.
    """
    with expose_as_file(certificate + b"\n" + key.reveal()) as path:
        context.load_cert_chain(path)
