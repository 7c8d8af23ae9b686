"""Decide which failed requests and log lines count as errors of the node, and quote them. No I/O."""

import re
from asyncio import CancelledError
from contextlib import suppress
from http import HTTPStatus
from itertools import chain, islice
from typing import Any, Final

import msgspec

from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX, format_time
from strongroom_node.problems.recurring import QuotedError
from strongroom_node.problems.redaction import redact_message, split_input
from strongroom_node.sdk.errors import (
    CredentialsInvalid,
    DecisionPending,
    InvalidToken,
    NotFound,
    PermissionDenied,
    PolicyDenied,
    RedirectToActive,
    RequestError,
)
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.request import DeletedKind, DeletedTarget, Request
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.telemetry.log_format import LogMessage, sanitize_field

INPUT_CHARACTERS_MAX: Final = 32 << 10
INPUT_VALUES_MAX: Final = 1000
"""Splitting this much input takes about a millisecond. The error of a larger request is quoted only by its type."""

_ERROR_BODY_BYTES_MAX: Final = 4096  # a plugin chooses the body
_CANCELED: Final = "the request was canceled, because its client or max_request_duration did not allow more time"
_MULTIERROR_MARKUP: Final = re.compile(r"\A\d+ errors? occurred:\n\t\* ")
_DELETION_TEXTS: Final = frozendict(
    {
        DeletedKind.VERSION: "the requested version of a secret is deleted or destroyed",
        DeletedKind.SECRET: "the requested secret was deleted, and is in the trash",
        DeletedKind.MOUNT: "the mount was disabled at {time}, and is in the trash",
    }
)
_CAUSE_FIELDS: Final = ("reason", "error")
_FIXED_MESSAGE_ERRORS: Final = (CancelledError, CredentialsInvalid, InvalidToken, PolicyDenied)
"""Their texts are constants. Hiding a word of one would reveal that the caller has sent this word."""


class _ErrorBody(msgspec.Struct):
    """The text of an ACME problem document (RFC 7807), or of an OAuth error (RFC 6749)."""

    detail: str = ""
    error_description: str = ""


def read_response_error(response: EncodedResponse) -> RequestError:
    """Return the error that an engine has returned as a response, because its protocol has its own format."""
    message = f"status {response.status}"
    with suppress(*JSON_ERRORS):
        body = msgspec.json.decode(response.body[:_ERROR_BODY_BYTES_MAX], type=_ErrorBody)
        message = body.detail or body.error_description or message
    return NotFound(message) if response.status == HTTPStatus.NOT_FOUND else RequestError(message)


def describe_failure(request: Request, error: BaseException) -> str:
    """Return the whole error for the log, with the reason that the caller is not told."""
    deletion = "" if request.deleted_target is None else _describe_deletion(request.deleted_target)
    return ": ".join(filter(None, (*_split_failure(request, error), deletion)))


def quote_failed_request(request: Request, error: BaseException) -> QuotedError | None:
    """Return the error of a request, unless it has only found nothing that ever existed, or no decision yet."""
    mount = request.mount
    namespace = request.resolved_namespace.path
    mount_path = "" if mount is None else mount.path
    if (target := request.deleted_target) is not None:
        return QuotedError(
            _describe_deletion(target),
            target.mount_path or mount_path,
            is_common=target.kind is not DeletedKind.MOUNT,  # people open deleted secrets
            namespace=namespace,
            deleted_kind=target.kind.value,
        )
    is_missing = isinstance(error, NotFound) and mount is not None and not mount.tainted
    if is_missing or isinstance(error, RedirectToActive | DecisionPending):
        return None
    is_login = request.declaration is not None and request.declaration.unauthenticated
    is_common = isinstance(error, CancelledError | NotFound) or (isinstance(error, PermissionDenied) and not is_login)
    return QuotedError(_quote_error(request, error), mount_path, is_common=is_common, namespace=namespace)


def _describe_deletion(target: DeletedTarget) -> str:
    return _DELETION_TEXTS[target.kind].format(time=format_time(target.deleted_at))


def _split_failure(request: Request, error: BaseException) -> tuple[str, str]:
    """Return the caller's message, unless the reason repeats it, and the reason, which has none of its input."""
    if isinstance(error, CancelledError):
        return _CANCELED, ""
    message = "; ".join(error.messages) if isinstance(error, RequestError) else str(error)
    message = _MULTIERROR_MARKUP.sub("", message).replace("\n\t* ", ": ").strip() or type(error).__name__
    reason = request.failure_reason
    if isinstance(error, PolicyDenied) and request.auth is not None:
        reason = "the token is valid, but its policies do not allow the request"
    return ("" if reason and message.casefold() in reason.casefold() else message), reason


def _quote_error(request: Request, error: BaseException) -> str:
    if isinstance(error, RequestError) and error.is_from_inline_login:
        return "inline authentication failed"  # its mount may be a tenant's, and its input is in the headers
    message, reason = _split_failure(request, error)
    caller_input = set() if isinstance(error, _FIXED_MESSAGE_ERRORS) else _collect_input(request)
    message = type(error).__name__ if caller_input is None else redact_message(message, caller_input)
    return ": ".join(filter(None, (message, reason and redact_message(reason))))[:VALUE_CHARACTERS_MAX]


def _collect_input(request: Request) -> set[str] | None:
    """Return the words of the fields that the caller has sent, including those in the path. None means too many."""
    texts = []
    values: list[Any] = list((request.fields | request.data).values())
    for value in values:  # also those that the loop appends
        if len(values) > INPUT_VALUES_MAX:
            return None
        if isinstance(value, dict):
            values += islice(chain.from_iterable(value.items()), INPUT_VALUES_MAX)
        elif isinstance(value, list | tuple):
            values += value[:INPUT_VALUES_MAX]
        else:
            texts.append(str(value))
    return None if sum(map(len, texts)) > INPUT_CHARACTERS_MAX else set(split_input(" ".join(texts)))


def quote_log_message(message: LogMessage) -> QuotedError | None:
    """Return a logged error, or a warning that has a cause. A tenant's has the namespace's ID in place of its path."""
    fields = message.fields
    causes = [str(sanitize_field(fields[name])) for name in _CAUSE_FIELDS if fields.get(name)]
    if not (causes or message.level == "error"):
        return None
    namespace_id = fields.get("namespace") or ROOT_ID
    namespace = "" if namespace_id == ROOT_ID else f"{namespace_id}/"
    return QuotedError(redact_message(": ".join([message.event, *causes])), is_logged=True, namespace=namespace)
