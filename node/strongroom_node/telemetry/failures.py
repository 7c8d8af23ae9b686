"""Decide which failed requests and log lines count as errors of the node, and quote them. No I/O."""

import re
from asyncio import CancelledError
from typing import Any, Final

from strongroom_node.problems.recurring import QuotedError
from strongroom_node.problems.redaction import redact_message, split_input
from strongroom_node.sdk.errors import (
    CredentialsInvalid,
    InvalidToken,
    NotFound,
    PermissionDenied,
    PolicyDenied,
    RedirectToActive,
    RequestError,
)
from strongroom_node.sdk.request import Request
from strongroom_node.telemetry.log_format import LogMessage, sanitize_field

INPUT_BYTES_MAX: Final = 32 << 10
"""Splitting this much input takes a millisecond. The error of a larger request is quoted only by its type."""

_CANCELED: Final = "the request was canceled, because its client or max_request_duration did not allow more time"
_MULTIERROR_MARKUP: Final = re.compile(r"\A\d+ errors? occurred:\n\t\* ")
_CAUSE_FIELDS: Final = ("reason", "error")
_FIXED_MESSAGE_ERRORS: Final = (CredentialsInvalid, InvalidToken, PolicyDenied)
"""Their texts are constants. Hiding a word of one would reveal that the caller has sent this word."""


def quote_failed_request(request: Request, error: BaseException) -> QuotedError | None:
    """Return the error of a request, unless the request is a tenant's or has only found nothing."""
    mount = request.mount
    is_mounted = mount is not None and not mount.tainted
    if request.namespace or isinstance(error, RedirectToActive) or (isinstance(error, NotFound) and is_mounted):
        return None
    is_login = request.declaration is not None and request.declaration.unauthenticated
    is_common = isinstance(error, CancelledError | NotFound) or (isinstance(error, PermissionDenied) and not is_login)
    return QuotedError(_quote_error(request, error), "" if mount is None else mount.path, is_common=is_common)


def _quote_error(request: Request, error: BaseException) -> str:
    if isinstance(error, CancelledError):
        return _CANCELED
    if isinstance(error, RequestError) and error.is_from_inline_login:
        return "inline authentication failed"  # its mount may be a tenant's, and its input is in the headers
    message = "; ".join(error.messages) if isinstance(error, RequestError) else str(error)
    message = _MULTIERROR_MARKUP.sub("", message).replace("\n\t* ", ": ")
    if request.failure_reason:
        message = f"{message}: {request.failure_reason}"
    elif isinstance(error, _FIXED_MESSAGE_ERRORS):
        return redact_message(message)
    if not message or (request.unread is None and len(request.body) > INPUT_BYTES_MAX):
        return type(error).__name__
    return redact_message(message, _collect_input(request))


def _collect_input(request: Request) -> set[str]:
    """Return the words of the fields that the caller has sent, including those in the path."""
    words: set[str] = set()
    pending: list[Any] = list((request.fields | request.data).values())
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            pending += [*value, *value.values()]
        elif isinstance(value, list | tuple):
            pending += value
        else:
            words.update(split_input(str(value)))
    return words


def quote_log_message(message: LogMessage) -> QuotedError | None:
    """Return a logged error, or a warning that has a cause, unless it concerns a tenant."""
    fields = message.fields
    causes = [str(sanitize_field(fields[name])) for name in _CAUSE_FIELDS if fields.get(name)]
    if fields.get("namespace") or not (causes or message.level == "error"):
        return None
    return QuotedError(redact_message(": ".join([message.event, *causes])), is_logged=True)
