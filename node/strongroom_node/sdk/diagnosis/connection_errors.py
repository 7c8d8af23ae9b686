"""Describe why a connection to an external system failed, from the error alone and without an address. No I/O."""

import os
import socket
import ssl


def unwrap_connection_error(error: BaseException) -> BaseException:
    """Return the error of the socket, the resolver or TLS that an error of aiohttp wraps, or else the error itself."""
    cause: BaseException | None = getattr(error, "certificate_error", None) or getattr(error, "os_error", None)
    return cause or error


def describe_connection_error(error: BaseException) -> str:
    """Return the cause in a few words. The `errno` of a TLS or DNS error is no system error code."""
    match unwrap_connection_error(error):
        case ssl.SSLCertVerificationError() as cause:
            # After a comma, OpenSSL's message has the host name.
            reason = getattr(cause, "verify_message", "").partition(",")[0].lower()
            return f"the server's certificate is not trusted: {reason or 'invalid certificate'}"
        case ssl.SSLError() as cause:
            reason = (getattr(cause, "reason", "") or "invalid data").lower().replace("_", " ")
            return f"the TLS handshake with the server failed: {reason}"
        case socket.gaierror(strerror=reason):
            return f"the server's name cannot be resolved: {(reason or 'no address').lower()}"
        case OSError(errno=int(number)) if number > 0:
            return os.strerror(number).lower()
        case TimeoutError():
            return "timed out"
        case cause:
            is_closed = isinstance(cause, ConnectionError | EOFError)
            return str(cause) or ("the server closed the connection" if is_closed else type(cause).__name__)
