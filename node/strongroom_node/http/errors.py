"""Map errors to status codes and the `{"errors": [...]}` body. No other module maps errors to status codes."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from strongroom_client.retry import OUTCOME_HEADER
from strongroom_node.audit.broker import RequestAuditTimedOut
from strongroom_node.sdk import errors as sdk
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.internal.websocket_stream import WEBSOCKET_VERSION, WebSocketHandshakeInvalid
from strongroom_storage import errors as storage
from strongroom_storage.crypto.entropy import random_bytes

_REQUEST_STATUS: Final[dict[type[BaseException], int]] = {
    sdk.BadRequest: 400,
    sdk.PermissionDenied: 403,
    sdk.NotFound: 404,
    sdk.UnsupportedOperation: 405,
    sdk.PreconditionFailed: 412,
    sdk.RequestTooLarge: 413,
    sdk.UnsupportedMediaType: 415,
    sdk.TooManyRequests: 429,
    sdk.BadRequestAs500: 500,
    sdk.Internal: 500,
    sdk.NotInitialized: 501,
    sdk.UpstreamFailed: 502,
    sdk.Sealed: 503,
    sdk.Unavailable: 503,
}

_STORAGE_RESPONSES: Final[dict[type[BaseException], tuple[int, str]]] = {
    storage.BarrierSealed: (503, "Vault is sealed"),
    storage.BarrierUninitialized: (503, "Vault is sealed"),
    storage.NotActive: (503, "node is not active"),
    storage.LogFull: (503, "no space left on the cluster's disks for writes; nothing was written"),
    storage.DiskHung: (503, "this node's disk is not responding; nothing was written"),
    storage.WriteRejected: (503, "the storage rejects writes; nothing was written"),
    storage.LogFailed: (503, "this node can no longer write; nothing was written"),
    storage.WriteFenced: (503, "this site is installing a snapshot from its primary; nothing was written"),
    storage.CommitUnknown: (503, "the result of this write is unknown"),
}

_REJECTIONS: Final = (
    Overloaded,
    RequestAuditTimedOut,
    sdk.BadRequestAs500,
    sdk.ClusterOnHold,
    sdk.NamespaceLocked,
    sdk.NoActiveNode,
    sdk.NotInitialized,
    sdk.Sealed,
    storage.BarrierSealed,
    storage.BarrierUninitialized,
    storage.NotActive,
    storage.LogFull,
    storage.LogBusy,
    storage.LogFailed,
    storage.WriteFenced,
)
"""Errors that guarantee that the operation which raised them had no effect.

After any other error, the operation may already have changed an external system.
"""

RETRY_AFTER_SECONDS: Final = range(2, 6)
"""The delays after an overload. Go clients wait exactly this long, in place of their own backoff and jitter.

Their two retries would otherwise take 3 to 4.5 seconds. A random value keeps rejected clients from returning together.
"""

BODY_TOO_LARGE: Final = "http: request body too large"
INTERNAL_ERROR: Final = "internal error"
TIMEOUT_MESSAGE: Final = "request took too long and was cancelled; the result of a write is unknown"


class HTTPLayerError(Exception):
    """An error in the HTTP layer, before a request reaches the core.

    `status` is the HTTP status, `messages` are the response's errors, and `verbs` are the allowed methods (405). If the
    error is raised while a message is still being read, the connection is closed after the error response.
    """

    def __init__(self, status: int, *messages: str, verbs: Iterable[str] = ()) -> None:
        super().__init__(status, *messages)
        self.status = status
        self.messages = messages
        self.verbs = tuple(verbs)


class TrailingSlashError(HTTPLayerError):
    """The path of a write ends with a slash, which only a mount with `trim_request_trailing_slashes` accepts."""

    def __init__(self) -> None:
        super().__init__(400, "cannot write to a path ending in '/'")


class DotSegmentError(HTTPLayerError):
    """The path has a `.` or `..` segment."""

    def __init__(self) -> None:
        super().__init__(400, "path may not have . or .. as a segment")


class BodyBudgetExhausted(HTTPLayerError):
    """Other requests use the listener's memory budget for bodies, or that for heads and unread input."""

    def __init__(self) -> None:
        super().__init__(503, "too many large requests are in flight; the request was not executed")


def get_error_headers(error: BaseException) -> dict[str, str] | None:
    """Return the response headers for an error."""
    if isinstance(error, sdk.TooManyRequests):
        return error.headers
    if isinstance(error, Overloaded) or type(error) is storage.LogBusy:  # not its subclasses: a disk failure lasts
        return {"Retry-After": _draw_retry_after()}
    if isinstance(error, BodyBudgetExhausted):
        return {"Retry-After": _draw_retry_after(), OUTCOME_HEADER: "rejected"}
    if isinstance(error, sdk.UnsupportedOperation) or (isinstance(error, HTTPLayerError) and error.status == 405):
        return {"Allow": ", ".join(error.verbs)}  # required by RFC 9110, section 15.5.6
    if isinstance(error, WebSocketHandshakeInvalid):
        return {"Sec-WebSocket-Version": WEBSOCKET_VERSION}  # required by RFC 6455, section 4.4
    return None


def _draw_retry_after() -> str:
    return str(RETRY_AFTER_SECONDS[random_bytes(1)[0] % len(RETRY_AFTER_SECONDS)])


def get_outcome_headers(error: BaseException, *, has_effect: bool) -> dict[str, str]:
    """Return the header of a 5xx response that tells clients whether a retry could apply the request twice.

    `has_effect` is true if the request may already have changed something.
    """
    is_rejection = isinstance(error, (*_REJECTIONS, BodyBudgetExhausted))
    return {OUTCOME_HEADER: "rejected" if is_rejection and not has_effect else "unknown"}


def map_error_to_status(error: BaseException) -> tuple[int, tuple[str, ...]] | None:
    """Return the status and messages for an expected error, or None for one whose details must only be logged."""
    if isinstance(error, HTTPLayerError | sdk.CodedError):
        return error.status, error.messages
    if isinstance(error, sdk.RequestError):
        return _lookup_by_class(_REQUEST_STATUS, error, 500), error.messages
    if isinstance(error, storage.InputRefused):
        return 400, (str(error),)
    if type(error) is storage.LogBusy:
        return 503, (f"{error}; nothing was written",)
    if isinstance(error, storage.StorageError):
        status, message = _lookup_by_class(_STORAGE_RESPONSES, error, (0, ""))
        if isinstance(error, storage.LogFull) and str(error):
            message = f"{message}; {error}"
        return (status, (message,)) if status else None
    return None


def _lookup_by_class[T](table: dict[type[BaseException], T], error: BaseException, default: T) -> T:
    """Return the table's entry for the error's class or its nearest base class."""
    return next((table[kind] for kind in type(error).__mro__ if kind in table), default)


def encode_error_body(messages: tuple[str, ...], data: dict[str, Any] | None = None) -> bytes:
    """Encode `{"errors": [...]}`, adding `data` for the rare error responses that also carry data."""
    body: dict[str, Any] = {"errors": list(messages)}
    if data is not None:
        body["data"] = data
    return msgspec.json.encode(body)
