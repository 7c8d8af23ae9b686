"""Redirect an API path with empty or `.` segments to its clean spelling, as Vault 1.x and OpenBao do.

The request is not served, so policies, quotas and the audit log see only clean paths. A `..` segment is not resolved:
a client that builds a path from untrusted input would send its token and body to a path outside the intended prefix.
"""

from collections.abc import Callable, Coroutine
from string import punctuation
from typing import Any, Final
from urllib.parse import quote, unquote

from strongroom_node.core.pipeline import EMPTY_SEGMENT_ERROR
from strongroom_node.http.errors import encode_error_body
from strongroom_node.sdk.response import EncodedResponse

PendingResponse = Coroutine[Any, Any, EncodedResponse]

_EMPTY_SEGMENT_BODY: Final = encode_error_body((EMPTY_SEGMENT_ERROR,))


def build_clean_redirect(target: str) -> EncodedResponse | None:
    """Return the 307 for a request target, or None if its path is clean, has a `..` or is outside the API."""
    path, separator, query = target.partition("?")
    segments = path.split("/")
    clean_path = "/" + "/".join(segment for segment in segments if segment not in {"", "."})
    if path.endswith("/"):
        clean_path += "/"
    has_parent_segment = ".." in unquote(path).split("/")  # a client may decode `%2e%2e` when it follows the redirect
    # The fixed prefix keeps the location on this host: a browser reads `/\\host` as `//host`.
    if clean_path == path or segments[0] or has_parent_segment or not clean_path.startswith("/v1/"):
        return None
    location = quote(clean_path + separator + query, safe=punctuation, errors="surrogateescape")
    return EncodedResponse(307, headers={"Location": location})


def redirect_empty_segments(
    target: str, route: Callable[[], EncodedResponse | PendingResponse]
) -> EncodedResponse | PendingResponse:
    """Respond to a request whose path has an empty segment. `route` passes the request to the core.

    Only the core knows whether an engine's path declares `allows_empty_segments`. Other paths are redirected at once,
    so that `sys/health` and `sys/unseal` work on a sealed node.
    """
    redirect = build_clean_redirect(target)
    if redirect is not None and (not target.startswith("/v1/") or target.startswith(("/v1//", "/v1/sys/"))):
        return redirect
    result = route()
    return result if redirect is None or isinstance(result, EncodedResponse) else _replace_rejection(result, redirect)


async def _replace_rejection(pending_response: PendingResponse, redirect: EncodedResponse) -> EncodedResponse:
    response = await pending_response
    # Compare the body, because the rejection may arrive already encoded from another process or node.
    return redirect if response.status == 400 and response.body.strip() == _EMPTY_SEGMENT_BODY else response
