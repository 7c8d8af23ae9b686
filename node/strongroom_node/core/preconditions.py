"""Conditional writes: `ETag` on the read of a record, and `If-Match` or `If-None-Match` on its write (RFC 9110).

A precondition is checked before the handler runs, so that a stale request has no effect. A handler may await before it
writes, so each of its transactions is checked again, until one has changed the record.
"""

from functools import partial
from typing import Any, Final

from strongroom_node.sdk.errors import BadRequest, PreconditionFailed
from strongroom_node.sdk.path import Handler, Path, VersionLocator
from strongroom_node.sdk.request import WRITES, Operation, Request
from strongroom_node.sdk.response import ETAG_HEADER, Response
from strongroom_storage.overlay import Overlay
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.transaction import WRITE_CHECK

_IF_MATCH: Final = "If-Match"
_IF_NONE_MATCH: Final = "If-None-Match"
_CHANGES: Final = WRITES | {Operation.DELETE}


def apply_preconditions(request: Request, declaration: Path, handler: Handler) -> Handler:
    """Return the handler with what conditional writes add to it. Raises BadRequest if the path cannot check one."""
    locate = declaration.locate_version
    if request.operation is Operation.READ and locate is not None:
        return partial(_read_with_etag, locate, handler)
    has_precondition = _IF_MATCH in request.headers or _IF_NONE_MATCH in request.headers
    if not has_precondition or request.operation not in _CHANGES or request.written:
        return handler  # `written` means that an earlier attempt has passed the check
    if locate is not None:
        return partial(_write_conditionally, locate, handler)
    # Some SCIM clients send `If-Match: *` with every write. An inline login inherits its request's headers, and a
    # plugin may check them itself.
    is_specific = request.headers.get(_IF_MATCH, "*") != "*" or _IF_NONE_MATCH in request.headers
    if is_specific and declaration.needs_policy and not (request.mount and request.mount.is_external):
        raise BadRequest(f"this path cannot check {_IF_MATCH} or {_IF_NONE_MATCH}; secrets and policies have `cas`")
    return handler


async def _read_with_etag(locate: VersionLocator, handler: Handler, engine: Any, request: Request) -> Response | None:
    version = locate(engine, request).compute_version()  # first, because a tag must not be newer than its data
    response = await handler(engine, request)
    if response is not None:
        response.headers[ETAG_HEADER] = f'"{version}"'
    return response


async def _write_conditionally(
    locate: VersionLocator, handler: Handler, engine: Any, request: Request
) -> Response | None:
    record = locate(engine, request)
    _require_preconditions(request, record)
    is_pending = True

    def check_writes(writes: Overlay) -> None:
        nonlocal is_pending
        if is_pending:
            _require_preconditions(request, record)
            is_pending = not record.is_written_by(writes)

    reset_token = WRITE_CHECK.set(check_writes)
    try:
        return await handler(engine, request)
    finally:
        WRITE_CHECK.reset(reset_token)
        is_pending = False  # a task that the handler has started inherits the check


def _require_preconditions(request: Request, record: RecordKeys) -> None:
    exists, version = record.read_current_state()

    def matches(tags: str) -> bool:
        # A proxy that compresses marks a tag as weak or extends it, and a shell removes its quotes.
        return exists if tags.strip() == "*" else version is not None and version in tags

    if _IF_MATCH in request.headers and not matches(request.headers[_IF_MATCH]):
        change = "has changed since it was read" if exists else "does not exist"
        raise PreconditionFailed(f"nothing was saved, because the record {change} ({_IF_MATCH})")
    if _IF_NONE_MATCH in request.headers and matches(request.headers[_IF_NONE_MATCH]):
        raise PreconditionFailed(f"nothing was saved, because the record already exists ({_IF_NONE_MATCH})")
