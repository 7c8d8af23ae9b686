"""Decode a request body into fields: JSON regardless of its content type, or a form.

Without a valid token, only a small body is accepted, which blocks the event loop for a few milliseconds at most.
"""

import math
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from strongroom_node.http.errors import BODY_TOO_LARGE, HTTPLayerError
from strongroom_node.http.forms import UNAUTHENTICATED_BYTES_MAX as UNAUTHENTICATED_FORM_BYTES_MAX
from strongroom_node.http.forms import parse_form_pairs
from strongroom_node.http.json_limits import (
    UNAUTHENTICATED_BYTES_MAX,
    JSONLimitExceeded,
    check_json_limits,
    check_unauthenticated_limits,
)
from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk.parsing.byte_count import count_byte_up_to
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.request import is_object

FORM_BYTES_MAX: Final = 1 << 20

_FORM_MEDIA_TYPE: Final = "application/x-www-form-urlencoded"
_FAST_PATH_BYTES_MAX: Final = 256 << 10
"""Size limit of the fast path, which nearly all bodies take.

A body of this size is too short to hold more than `LONG_NUMBERS_MAX` numbers with hundreds of digits.
"""
_NON_OBJECT_BYTES_MAX: Final = 4096
"""Size up to which a body that is not a JSON object is parsed. A longer one is rejected without being parsed."""
_JSON_ERROR_PREFIX: Final = "failed to decode JSON input: "
_NOT_AN_OBJECT: Final = f"{_JSON_ERROR_PREFIX}expected an object"


def _parse_float(text: str) -> float:
    """Parse a float with `float`, because msgspec is slow on inputs like 1.999999999999999999999e-300 (27 us vs 1)."""
    value = float(text)
    if math.isinf(value):
        raise ValueError("out of range")
    return value


_decode: Final = msgspec.json.Decoder(float_hook=_parse_float).decode
_decode_unauthenticated: Final = msgspec.json.Decoder(float_hook=str).decode
"""Decoder for unauthenticated bodies. Floats stay strings, because no unauthenticated path has a float field."""


def decode_unauthenticated_body(body: bytes, content_type: str) -> dict[str, Any]:
    """Decode a body under the limits for unauthenticated requests. Raises HTTPLayerError 400 or 413."""
    if is_form(body, content_type):
        return _read_form(body, UNAUTHENTICATED_FORM_BYTES_MAX)
    if len(body) > UNAUTHENTICATED_BYTES_MAX:
        raise HTTPLayerError(413, BODY_TOO_LARGE)
    try:
        check_unauthenticated_limits(body)
    except JSONLimitExceeded as error:
        raise HTTPLayerError(400, f"{_JSON_ERROR_PREFIX}{error}") from None
    return _read_object(body, _decode_unauthenticated)


def is_form(body: bytes, content_type: str) -> bool:
    """Return whether a body is a form. A body that looks like a JSON object is JSON, regardless of its content type."""
    return content_type.startswith(_FORM_MEDIA_TYPE) and not is_object(body)


def is_neither_json_nor_form(content_type: str) -> bool:
    """Return whether a media type is neither JSON nor a form. Only paths that declare the type accept such a body."""
    return bool(content_type) and "json" not in content_type and not content_type.startswith(_FORM_MEDIA_TYPE)


def check_body_limits(body: bytes, content_type: str, limits: JSONLimits) -> Iterator[None]:
    """Raise HTTPLayerError unless a body is safe to pass to `decode_checked_body`. Yields to let the event loop run."""
    if not is_form(body, content_type):
        try:
            yield from check_json_limits(body, limits)
        except JSONLimitExceeded as error:
            raise HTTPLayerError(400, f"{_JSON_ERROR_PREFIX}{error}") from None


def decode_checked_body(body: bytes, content_type: str) -> dict[str, Any]:
    """Decode a body whose limits have been checked. Raises HTTPLayerError 400 or 413."""
    return _read_form(body, FORM_BYTES_MAX) if is_form(body, content_type) else _read_object(body, _decode)


def decode_short_object(body: bytes, limits: JSONLimits) -> dict[str, Any] | None:
    """Decode an object that is too short to exceed the limits. Return None if the full checks are needed."""
    size = len(body)
    is_within_limits = size <= min(_FAST_PATH_BYTES_MAX, limits.strings or size, limits.entries or size)
    if not is_within_limits or limits.memory_bytes or body[:1] != b"{" or _may_exceed_depth(body, limits.depth):
        return None
    try:
        value: dict[str, Any] = _decode(body)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None  # the caller falls back to the full decoder, which reports the reason
    return value


def _may_exceed_depth(body: bytes, depth_max: int) -> bool:
    return count_byte_up_to(body, b"{", depth_max + 1) + count_byte_up_to(body, b"[", depth_max + 1) > depth_max


def _read_object(body: bytes, decode: Any) -> dict[str, Any]:
    if not body:
        return {}
    if not body.startswith(b"{"):
        stripped = body.strip()
        if not stripped.startswith(b"{"):
            body = stripped
            if len(body) > _NON_OBJECT_BYTES_MAX:
                raise HTTPLayerError(400, _NOT_AN_OBJECT)
    try:
        value = decode(body)
    except JSON_ERRORS as error:
        raise HTTPLayerError(400, _JSON_ERROR_PREFIX + _describe_error(error)) from None
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise HTTPLayerError(400, _NOT_AN_OBJECT)
    return value


def _describe_error(error: Exception) -> str:
    """Describe a decoding error without quoting the body."""
    text = str(error)
    if "truncated" in text:
        return "unexpected EOF"
    offset = text.rfind("(byte ")
    return f"invalid JSON at {text[offset + 1 : -1]}" if offset >= 0 else "invalid JSON"


def _read_form(body: bytes, bytes_max: int) -> dict[str, Any]:
    if len(body) > bytes_max:
        raise HTTPLayerError(413, BODY_TOO_LARGE)
    try:
        pairs = parse_form_pairs(body)
    except ValueError:
        raise HTTPLayerError(400, "error parsing form data") from None
    values_by_name: dict[str, list[str]] = {}
    for name, value in pairs:
        values_by_name.setdefault(name, []).append(value)
    return {name: ",".join(values) for name, values in values_by_name.items()}
