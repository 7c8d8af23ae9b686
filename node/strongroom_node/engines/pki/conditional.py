"""Conditional requests (If-Modified-Since, RFC 9110, section 13.1.3) for public files: CA certificates and CRLs."""

from collections.abc import Callable
from email.utils import formatdate, parsedate_to_datetime
from typing import Final, NamedTuple

from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response, Stream

LAST_MODIFIED_HEADER: Final = "Last-Modified"

STABLE_AFTER_SECONDS: Final = 10
"""How long a file must be unchanged before it gets a Last-Modified header.

A newer file could change again within the same second, which the timestamp would not show. Clock skew between nodes
must be below this value.
"""

CACHE_ENTRIES_MAX: Final = 2_000
"""Maximum number of cached modification times.

When the cache is full it is cleared, and all files count as modified.
"""


class FileVersion(NamedTuple):
    """The version of a file, and when this node first saw that version, in Unix seconds."""

    version: object
    first_seen_at: int


def build_conditional_response(
    engine: PKIEngine, request: Request, version: object, build: Callable[[], EncodedResponse | Stream]
) -> Response:
    """Return the file from `build`, or 304 if the client's copy is current. Equal versions mean equal content."""
    now = engine.now()
    relative_path = request.relative
    file_version = engine.file_versions.get(relative_path)
    if file_version is None or file_version.version != version:
        if len(engine.file_versions) >= CACHE_ENTRIES_MAX:
            engine.file_versions.clear()
        file_version = engine.file_versions[relative_path] = FileVersion(version, now)
    headers = (
        {LAST_MODIFIED_HEADER: formatdate(file_version.first_seen_at, usegmt=True)}
        if now - file_version.first_seen_at >= STABLE_AFTER_SECONDS
        else {}
    )
    if headers and _has_current_copy(request, file_version.first_seen_at):
        return Response(raw=EncodedResponse(304, content_type=""), headers=headers)
    body = build()
    if isinstance(body, Stream):
        return Response(stream=body, headers=headers)
    return Response(raw=body, headers=headers)


def _has_current_copy(request: Request, modified_at: int) -> bool:
    """Return whether the client's copy is at least as recent as `modified_at`. An invalid date is ignored."""
    text = request.headers.get("If-Modified-Since", "")
    try:
        return bool(text) and parsedate_to_datetime(text).timestamp() >= modified_at
    except ValueError, OverflowError:
        return False
