"""Base64 in request bodies, as strict as Go's decoder and with its error messages."""

import re
from typing import Final

import pybase64

_INVALID_CHARACTER: Final = re.compile(rb"[^A-Za-z0-9+/\r\n]")
_LINE_BREAKS: Final = str.maketrans("", "", "\r\n")


class Base64Invalid(ValueError):
    """The input is not valid base64. The message gives the offset and never quotes the input."""


def decode_base64(text: str) -> bytes:
    """Decode padded standard base64 (RFC 4648, section 4). Raises Base64Invalid.

    Line breaks are ignored, because the `base64` command inserts them.
    """
    try:
        return pybase64.b64decode(text, validate=True)  # ten times as fast as binascii
    except ValueError:
        pass
    single_line = text.translate(_LINE_BREAKS)
    if len(single_line) != len(text):
        try:
            return pybase64.b64decode(single_line, validate=True)
        except ValueError:
            pass
    raise Base64Invalid(f"illegal base64 data at input byte {_find_invalid_offset(text)}")


def encode_base64(raw: bytes) -> str:
    """Encode bytes as padded standard base64 on one line."""
    return pybase64.b64encode_as_string(raw)


def decode_base64url(text: str) -> bytes:
    """Decode unpadded base64url (RFC 7515, section 2). Raises Base64Invalid."""
    if "+" in text or "/" in text or "=" in text:
        raise Base64Invalid("illegal base64url data")
    return decode_base64(text.replace("-", "+").replace("_", "/") + "=" * (-len(text) % 4))


def encode_base64url(raw: bytes) -> str:
    """Encode bytes as unpadded base64url."""
    return encode_base64(raw).rstrip("=").replace("+", "-").replace("/", "_")


def _find_invalid_offset(text: str) -> int:
    """Return the offset of the first invalid byte or, if only padding is missing, of the incomplete group."""
    raw = text.encode(errors="surrogatepass")
    invalid_match = _INVALID_CHARACTER.search(raw)
    return invalid_match.start() if invalid_match is not None else len(raw) - len(raw) % 4
