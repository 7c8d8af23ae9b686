"""Cross-origin resource sharing (CORS), as configured in `sys/config/cors`."""

from typing import Any, Final

from strongroom_node.core.components import Components
from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.settings import CORSSettings
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.system.config import CORS_HEADERS

_METHODS: Final = ("DELETE", "GET", "OPTIONS", "POST", "PUT", "LIST", "PATCH")


class CORSDecision:
    """The CORS headers for a response, or the complete response to a preflight request."""

    __slots__ = ("headers", "preflight")

    def __init__(self, headers: dict[str, str], preflight: EncodedResponse | None = None) -> None:
        self.headers = headers
        self.preflight = preflight


def evaluate_cors(
    components: Components, listener_settings: CORSSettings | None, origin: str, head: RequestHead
) -> CORSDecision | None:
    """Evaluate CORS for a request, or return None if CORS is disabled or does not apply. Raises HTTPLayerError.

    The listener's own settings take precedence over `sys/config/cors`.
    """
    settings: dict[str, Any]
    if listener_settings is not None:
        settings = {
            "allowed_origins": listener_settings.allowed_origins,
            "allowed_headers": [*CORS_HEADERS, *listener_settings.allowed_headers],
            "allow_credentials": listener_settings.allow_credentials,
        }
    else:
        settings = {} if components.barrier.is_sealed else components.settings.read("cors")
        if not settings.get("enabled"):
            return None
    allowed_origins = settings["allowed_origins"]
    if "*" not in allowed_origins and not any(origin.lower() == candidate.lower() for candidate in allowed_origins):
        # Browsers also send Origin with the web UI's own requests, to which CORS does not apply.
        # They omit Sec-Fetch-Site only over plain HTTP. Over HTTPS, the same host with `http:` is another origin.
        fetch_site = head.headers.get("Sec-Fetch-Site")
        if fetch_site == "same-origin" or (fetch_site is None and origin == f"http://{head.headers.get('Host')}"):
            return None
        raise HTTPLayerError(403, "origin not allowed")
    headers = {"Access-Control-Allow-Origin": origin, "Vary": "Origin"}
    # A wildcard origin must not let every site use the browser's credentials.
    if settings.get("allow_credentials") and "*" not in allowed_origins:
        headers["Access-Control-Allow-Credentials"] = "true"
    requested_method = head.headers.get("Access-Control-Request-Method")
    if head.method != "OPTIONS":
        return CORSDecision(headers)
    if requested_method is None or requested_method not in _METHODS:
        return CORSDecision(headers, EncodedResponse(405, content_type=""))
    headers["Access-Control-Allow-Methods"] = ", ".join(_METHODS)
    headers["Access-Control-Allow-Headers"] = ", ".join(settings["allowed_headers"])
    headers["Access-Control-Max-Age"] = "300"
    return CORSDecision(headers, EncodedResponse(200, content_type="", headers=headers))
