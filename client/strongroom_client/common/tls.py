"""The TLS context of every outgoing connection of the client and the node, except ACME validation."""

import ssl
from enum import Enum, auto


class Verification(Enum):
    """What a client verifies of the server's certificate."""

    NONE = auto()
    CHAIN = auto()
    """A trusted CA has issued the certificate. The host name is not checked."""
    FULL = auto()
    """A trusted CA has issued the certificate for the server's host name."""


def create_client_context(
    verification: Verification,
    *,
    has_own_cas: bool,
    minimum_version: ssl.TLSVersion | None = ssl.TLSVersion.TLSv1_2,
) -> ssl.SSLContext:
    """Create a client context. The caller then loads its client certificate, with its own error messages.

    With `has_own_cas`, the system's CAs are not loaded, and the caller must load the CAs to trust.
    A `minimum_version` of None keeps the default of this Python.

    `ssl.create_default_context` is not used: it rejects the certificates of many corporate CAs.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, a trusted CA need not be a root
    if minimum_version is not None:
        context.minimum_version = minimum_version
    context.check_hostname = verification is Verification.FULL
    if verification is Verification.NONE:
        context.verify_mode = ssl.CERT_NONE
    elif not has_own_cas:
        context.load_default_certs()
    return context
