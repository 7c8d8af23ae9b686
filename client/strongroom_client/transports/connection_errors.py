"""Messages for connection failures, worded like those of Go's client because scripts match them."""

import socket
import ssl
from urllib.parse import urlsplit

# X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT and related codes in OpenSSL's x509_vfy.h: the chain has no trusted root.
UNKNOWN_CA_CODES = frozenset({2, 18, 19, 20, 21})
PLAINTEXT_REASONS = frozenset({"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "HTTP_REQUEST"})
_CLOSED_MESSAGE = "EOF; the server closed the connection, as a load balancer does if it reaches no node"


def is_tls_failure(error: Exception) -> bool:
    """Return whether TLS itself failed. OpenSSL also reports a closed connection as an error."""
    is_closed = isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError)
    return isinstance(error, ssl.SSLError) and not is_closed and error.reason != "UNEXPECTED_EOF_WHILE_READING"


def describe_failure(error: Exception, url: str, peer: str) -> str:  # noqa: PLR0911  -- one return per reason
    """Describe a failure in one line that names only the URL's host and port. `peer` is `tcp HOST:PORT`."""
    parts = urlsplit(url)
    authority = f"{parts.hostname}:{parts.port or (443 if parts.scheme == 'https' else 80)}"
    match error:
        case ssl.SSLError():
            return _describe_tls_failure(error, authority) if is_tls_failure(error) else _CLOSED_MESSAGE
        case ConnectionResetError() if not error.args:  # from asyncio, for a connection that closes in the handshake
            return _CLOSED_MESSAGE
        case ConnectionRefusedError():
            return f"dial {peer}: connect: connection refused"
        case TimeoutError():
            return "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
        case socket.gaierror():
            reason = "temporary failure in name resolution" if error.errno == socket.EAI_AGAIN else "no such host"
            return f"dial tcp: lookup {peer.removeprefix('tcp ').rpartition(':')[0]}: {reason}"
        case EOFError():
            return (
                "EOF"
                if parts.scheme == "https"
                else f"EOF; if this port speaks TLS, the address is https://{authority}"
            )
        case OSError():
            return f"dial {peer}: {(error.strerror or str(error) or 'connection failed').lower()}"
        case _:
            return f"malformed HTTP response ({type(error).__name__})"


def _describe_tls_failure(error: ssl.SSLError, authority: str) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        reason = error.verify_message
        if error.verify_code in UNKNOWN_CA_CODES:
            reason = f"certificate signed by unknown authority ({reason}); set VAULT_CACERT=FILE or -ca-cert=FILE"
        return f"tls: failed to verify certificate: x509: {reason}"
    if error.reason in PLAINTEXT_REASONS:
        reason = "http: server gave HTTP response to HTTPS client"
        return f"{reason}; for a development server: export VAULT_ADDR=http://{authority}"
    return f"tls: {(error.reason or 'handshake failed').lower().replace('_', ' ')}"
