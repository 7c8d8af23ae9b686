"""HTTP responses and their headers."""

from collections.abc import Callable, Mapping
from email.utils import formatdate
from typing import Final

import msgspec
from multidict import CIMultiDict, istr

from strongroom_node.http.errors import encode_error_body
from strongroom_node.http.static_headers import StaticHeaders, is_header_allowed
from strongroom_node.sdk.errors import Internal
from strongroom_node.sdk.internal.envelope import build_envelope, build_envelope_dict
from strongroom_node.sdk.internal.sandbox import CSP_HEADER, SANDBOX, SANDBOX_WITH_FORMS
from strongroom_node.sdk.response import JSON, EncodedResponse, Response

_CONTENT_TYPE: Final = istr("Content-Type")
_DATE: Final = istr("Date")
_CSP_NAME: Final = CSP_HEADER.lower()
_SNIFF_HEADER: Final = "X-Content-Type-Options"
_ENCODER: Final = msgspec.json.Encoder()


def encode_response(request_id: str, response: Response | None) -> EncodedResponse:
    """Convert the core's response to an HTTP response. Raises Internal for a streaming response."""
    if response is None:
        return EncodedResponse(204)
    if response.stream is not None:
        raise Internal("a streaming response cannot be forwarded; only the node that received the request can send it")
    headers = response.headers or None
    raw = response.raw
    if raw is not None:
        is_relayed = not response.mount_type  # the pipeline of another node or process has built it
        if is_relayed and raw.content_type == JSON and headers is None:
            return raw
        return _add_sandbox(raw if headers is None else raw.with_headers(headers))
    status = response.status or (404 if response.missing else 200)
    if status == 202 and response.data is None and not response.warnings:
        return EncodedResponse(202, headers=headers)
    body = build_envelope_dict(request_id, response) if response.flat else build_envelope(request_id, response)
    return EncodedResponse(status, _ENCODER.encode(body), headers=headers)


def _add_sandbox(raw: EncodedResponse) -> EncodedResponse:
    """Give a raw body an opaque origin. A plugin's page could otherwise take the token of the web UI.

    Browsers enforce every policy in a list, so the response's own policies can only restrict it further.
    """
    headers = raw.headers or {}
    policies = [value for name, value in headers.items() if name.lower() == _CSP_NAME]
    if not policies or policies[0].partition(",")[0] not in {SANDBOX, SANDBOX_WITH_FORMS}:
        policies.insert(0, SANDBOX)
    others = {name: value for name, value in headers.items() if name.lower() not in {_CSP_NAME, _SNIFF_HEADER.lower()}}
    return msgspec.structs.replace(raw, headers={**others, CSP_HEADER: ", ".join(policies), _SNIFF_HEADER: "nosniff"})


def build_json_response(value: object, status: int = 200) -> EncodedResponse:
    """Build a response from a JSON value, without Vault's envelope."""
    return EncodedResponse(status, _ENCODER.encode(value))


def build_error_response(
    status: int, messages: tuple[str, ...], headers: Mapping[str, str] | None = None
) -> EncodedResponse:
    """Build an error response."""
    return EncodedResponse(status, encode_error_body(messages), headers=headers or None)


class DateHeader:
    """The `Date` header (RFC 9110, section 6.6.1), cached for the current second."""

    __slots__ = ("_now", "_second", "_value")

    def __init__(self, now: Callable[[], float]) -> None:
        """Read the time from `now`, which returns Unix seconds."""
        self._now = now
        self._second = -1
        self._value = ""

    def format(self) -> str:
        """Return the value for the current second."""
        second = int(self._now())
        if second != self._second:
            self._second = second
            self._value = formatdate(second, usegmt=True)
        return self._value


def build_headers(response: EncodedResponse, static_headers: StaticHeaders, date: str) -> CIMultiDict[str]:
    """Build a response's headers, except for its length and `Connection`. Invalid headers are omitted."""
    headers = static_headers.fields.copy()
    if response.content_type and response.content_type.isprintable():
        headers[_CONTENT_TYPE] = response.content_type
    headers[_DATE] = date
    if response.headers:
        for name, value in response.headers.items():
            is_overridden = name.lower() in static_headers.custom_names and not _is_sandbox_policy(name, value)
            if not is_overridden and is_header_allowed(name, value):
                headers.add(name, str(value))
    return headers


def _is_sandbox_policy(name: str, value: str) -> bool:
    """Return whether a header sandboxes a page. If a custom header replaced it, the page could read the UI's token."""
    return name == CSP_HEADER and value.startswith(SANDBOX)
