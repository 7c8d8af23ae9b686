"""The response headers that a mount may send."""

from typing import Final

from strongroom_node.core.mounts.router import Route
from strongroom_node.sdk.internal.sandbox import CSP_HEADER, SANDBOX
from strongroom_node.sdk.response import APPROVAL_HEADER, ETAG_HEADER, WARNING_HEADER, EncodedResponse, Response

_ALWAYS_ALLOWED: Final = (WARNING_HEADER, APPROVAL_HEADER, ETAG_HEADER, "Last-Modified")


def filter_response_headers(response: Response, route: Route) -> None:
    """Remove the headers that neither the mount's configuration nor its engine type allows."""
    allowed_headers = (*_ALWAYS_ALLOWED, *route.type.response_headers, *route.mount.config.allowed_response_headers)
    allowed_names = {name.lower() for name in allowed_headers}
    headers = response.headers
    if (raw := response.raw) is not None and raw.headers:
        headers = {**raw.headers, **headers}
        response.raw = EncodedResponse(raw.status, raw.body, raw.content_type)
    response.headers = {name: value for name, value in headers.items() if name.lower() in allowed_names}
    if raw is not None and route.mount.is_external:  # a plugin's policy may add to the sandbox, but not relax it
        for name, value in response.headers.items():
            if name.lower() == CSP_HEADER.lower():
                response.headers[name] = f"{SANDBOX}, {value}"
