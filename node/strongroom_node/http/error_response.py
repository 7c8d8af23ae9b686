"""Error responses. An unexpected error is logged and becomes a 500 without details."""

import msgspec
import structlog

from strongroom_client.common.inline_auth import FAILED_HEADER
from strongroom_node.http.errors import INTERNAL_ERROR, get_error_headers, get_outcome_headers, map_error_to_status
from strongroom_node.http.response import build_error_response, build_json_response
from strongroom_node.sdk.errors import RedirectToActive, RequestError
from strongroom_node.sdk.internal import scim
from strongroom_node.sdk.internal.error_headers import get_plugin_headers
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse

_log = structlog.get_logger("http")


def build_exception_response(
    error: Exception, request_id: str = "", target: str = "", *, has_effect: bool = True
) -> EncodedResponse:
    """Build the response to a failed request. `target` is the path and query to use in a redirect.

    `has_effect` is true if the request may have changed something. It defaults to true, the safe assumption, so that a
    5xx response reports the outcome as unknown.
    """
    response = _build_response(error, request_id, target, has_effect=has_effect)
    if plugin_headers := get_plugin_headers(error):
        response = response.with_headers(plugin_headers)
    if isinstance(error, RequestError) and error.is_from_inline_login:
        response = response.with_headers({FAILED_HEADER: "true"})
    return (
        response.with_headers(get_outcome_headers(error, has_effect=has_effect)) if response.status >= 500 else response
    )


def build_request_error_response(error: Exception, request: Request, target: str = "") -> EncodedResponse:
    """Build the response to a request that the core has failed to handle, in the format of its protocol."""
    response = build_exception_response(error, request.id, target, has_effect=request.has_effect)
    if response.status < 400 or not scim.is_scim_request(request):
        return response
    status, messages = map_error_to_status(error) or (500, (INTERNAL_ERROR,))
    body = msgspec.json.encode(scim.describe_error(error, status, messages))
    return EncodedResponse(status, body, scim.MEDIA_TYPE, response.headers)


def _build_response(error: Exception, request_id: str, target: str, *, has_effect: bool) -> EncodedResponse:
    if isinstance(error, RedirectToActive):
        return EncodedResponse(307, headers={"Location": error.address.rstrip("/") + target})
    mapping = map_error_to_status(error)
    if mapping is None:
        _log.error("request failed", error=type(error).__name__, at=_locate_error(error), request_id=request_id)
        return build_error_response(500, (INTERNAL_ERROR,))
    status, messages = mapping
    data = getattr(error, "data", None)
    if data is not None:
        return build_json_response({"errors": list(messages), "data": data}, status)
    if status == 503 and has_effect:  # without `Retry-After`, on which some clients repeat even a write
        return build_error_response(status, messages)
    return build_error_response(status, messages, get_error_headers(error))


def _locate_error(error: Exception) -> str:
    """Return the file and line at which an error was raised, without any values."""
    traceback = error.__traceback__
    while traceback is not None and traceback.tb_next is not None:
        traceback = traceback.tb_next
    if traceback is None:
        return ""
    return f"{traceback.tb_frame.f_code.co_filename.rpartition('/')[2]}:{traceback.tb_lineno}"
