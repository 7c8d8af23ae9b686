"""Request a JSON document from an identity provider, such as its discovery document or key set."""

import re
import ssl
from typing import Any, Final

import msgspec

from strongroom_node.sdk.jwt.failures import ProviderThrottled, ProviderUnreachable
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web import WebRequestFailed, send_request
from strongroom_node.sdk.web.response import INTERNAL_ADDRESS_MESSAGE, WebResponseTooLarge
from strongroom_node.sdk.web.status import is_outage_status, is_throttling_status

_OK: Final = 200
_ERROR_CODE: Final = re.compile(r"[A-Za-z_]{1,40}")


async def request_json[T](
    method: str,
    url: str,
    kind: type[T],
    *,
    named_by: str = "",
    headers: dict[str, str] | None = None,
    body: bytes | None = None,
    tls: ssl.SSLContext | None = None,
) -> T:
    """Send a request with `web.send_request`, and convert the JSON of a 200 response to the type `kind`.

    If `url` came from a document, such as a discovery document, pass that document's URL as `named_by`. To prevent
    SSRF, `url` must then have the same origin, or be a public `https` URL. Raises WebRequestFailed.
    """
    try:
        response = await send_request(method, url, named_by=named_by, headers=headers, body=body, tls=tls)
    except WebRequestFailed as error:
        if isinstance(error, WebResponseTooLarge) or str(error) == INTERNAL_ADDRESS_MESSAGE:
            raise
        raise ProviderUnreachable(str(error)) from error
    if response.status != _OK:
        message = f"the provider returned status {response.status}{_format_error_code(response.body)}"
        if is_throttling_status(response.status):
            raise ProviderThrottled(message)
        raise (ProviderUnreachable if is_outage_status(response.status) else WebRequestFailed)(message)
    try:
        return msgspec.convert(response.json(), kind)
    except msgspec.ValidationError:
        raise WebRequestFailed("the provider's response has an unexpected format") from None


def _format_error_code(body: bytes) -> str:
    """Return the provider's error code as a message suffix, or "". No other part of its response is echoed."""
    try:
        code = msgspec.json.decode(body, type=dict[str, Any]).get("error")
    except JSON_ERRORS:
        return ""
    if isinstance(code, dict):  # Microsoft Graph has a `code`, Google's APIs a `status`
        code = code.get("status") or code.get("code")
    return f" ({code})" if isinstance(code, str) and _ERROR_CODE.fullmatch(code) else ""
