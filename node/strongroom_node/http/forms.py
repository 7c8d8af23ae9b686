"""Parse URL-encoded forms and query strings. Percent-decoding runs in C, with no Python loop per escape."""

import re
from binascii import a2b_qp
from typing import Final
from urllib.parse import unquote_to_bytes

FIELDS_MAX: Final = 256
UNAUTHENTICATED_BYTES_MAX: Final = 128 << 10
"""Size limit for an unauthenticated form. Percent escapes take four times as long to decode as JSON escapes."""

_LENIENT_PERCENT_SIGNS_MAX: Final = 4096
"""A form with at most this many `%` signs may contain invalid escapes, as a hand-typed URL does.

Invalid escapes are kept verbatim. The limit exists because they need a slower decoder.
"""

_TO_QUOTED_PRINTABLE: Final = bytes.maketrans(b"+%", b" =")
_SOFT_LINE_BREAK: Final = re.compile(rb"%[\r\n]")


def parse_form_pairs(text: bytes) -> list[tuple[str, str]]:
    """Return the name-value pairs in order. Raises ValueError for too many pairs or invalid UTF-8."""
    if text.count(b"&") >= FIELDS_MAX:
        raise ValueError(f"more than {FIELDS_MAX} fields")
    pairs = [field.partition(b"=") for field in text.split(b"&") if field]
    allows_invalid_escapes = text.count(b"%") <= _LENIENT_PERCENT_SIGNS_MAX
    return [
        (_percent_decode(name, allows_invalid_escapes), _percent_decode(value, allows_invalid_escapes))
        for name, _, value in pairs
    ]


def _percent_decode(text: bytes, allows_invalid_escapes: bool) -> str:
    """Decode percent escapes and plus signs.

    An unauthenticated client can send a mebibyte of `%41`, and Python has no fast decoder for that. It does have one
    for `=41`, the equivalent quoted-printable escape (RFC 2045, section 6.7).
    """
    escapes = text.count(b"%")
    if not escapes:
        return text.replace(b"+", b" ").decode()
    decoded = a2b_qp(text.replace(b"=", b"%3D").translate(_TO_QUOTED_PRINTABLE))
    if len(decoded) != len(text) - 2 * escapes or _SOFT_LINE_BREAK.search(text) is not None:
        if not allows_invalid_escapes:
            raise ValueError("invalid percent-encoding")
        decoded = unquote_to_bytes(text.replace(b"+", b" "))
    return decoded.decode()
