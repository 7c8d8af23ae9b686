"""The broker's errors. No message contains a key, a token, a password, or input that has not been validated."""

from enum import Enum


class BrokerError(Exception):
    """Base of the broker's errors."""


class BrokerFailed(BrokerError):
    """The broker cannot start."""


class Cause(Enum):
    """Why a request failed: the code in `X-Broker-Error`, and the status."""

    INVALID_REQUEST = "invalid_request", 400
    HOST_MISMATCH = "host_mismatch", 400
    INVALID_PATH = "invalid_path", 400
    AMBIGUOUS_PATH = "ambiguous_path", 400
    FORBIDDEN_HEADER = "forbidden_header", 400
    TLS_FAILED = "tls_failed", 400
    NO_SERVICE = "no_service", 403
    METHOD_NOT_ALLOWED = "method_not_allowed", 403
    PERMISSION_DENIED = "permission_denied", 403
    SECRET_DENIED = "secret_denied", 403
    CONNECT_REQUIRED = "connect_required", 405
    PASSWORD_REQUIRED = "password_required", 407
    REQUEST_TIMEOUT = "request_timeout", 408
    WEBSOCKET_UNSUPPORTED = "websocket_unsupported", 426
    HEAD_TOO_LARGE = "head_too_large", 431
    INTERNAL_ERROR = "internal_error", 500
    SECRET_MISSING = "secret_missing", 502
    KEY_INVALID = "key_invalid", 502
    UPSTREAM_UNREACHABLE = "upstream_unreachable", 502
    UPSTREAM_UNTRUSTED = "upstream_untrusted", 502
    UPSTREAM_CLOSED = "upstream_closed", 502
    RESPONSE_INVALID = "response_invalid", 502
    RESPONSE_COMPRESSED = "response_compressed", 502
    RESPONSE_PARTIAL = "response_partial", 502
    SERVER_UNAVAILABLE = "server_unavailable", 503
    TOO_MANY_CONNECTIONS = "too_many_connections", 503
    STALLED = "stalled", 504

    def __init__(self, code: str, status: int) -> None:
        self.code = code
        self.status = status


class RelayFailed(BrokerError):
    """A request is rejected or cannot be completed. The caller gets the message, and only the operator `detail`."""

    def __init__(self, cause: Cause, message: str, detail: str = "") -> None:
        super().__init__(message)
        self.cause = cause
        self.detail = detail
