"""Normalize a head that aiohttp's parser has rejected and Go's accepts, or name its defect. No I/O.

The parser then checks the result like any other head. Nothing that decides where a request ends is rewritten, and no
error quotes the request, which may hold a token.
"""

import re
from typing import Final
from urllib.parse import quote_from_bytes

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.settings import HEADERS_MAX
from strongroom_node.http.wire.request_line import MALFORMED

_FIRST_VALUE_WINS: Final = frozenset(
    {b"content-location", b"content-range", b"content-type", b"etag", b"max-forwards", b"server", b"user-agent"}
)
"""The headers that aiohttp allows once, and that affect neither framing nor routing. Go reads the first value."""

_NEVER_REPEATED: Final = frozenset({b"content-length", b"host", b"transfer-encoding"})
_REQUEST_LINE: Final = re.compile(rb"[A-Z]+ [^\x00-\x20\x7f]+ HTTP/([\d.]+)")
_FIELD_LINE: Final = re.compile(rb"([\w!#$%&'*+.^`|~-]+):([^\x00-\x08\x0a-\x1f\x7f]*)")
_ASCII: Final = bytes(range(128))


def normalize_head(head: bytes, head_bytes_max: int) -> bytes:
    """Percent-encode the UTF-8 in the target, and drop harmless repeats of headers. Raises HTTPLayerError."""
    line_count = head.count(b"\r\n")
    if head.count(b"\n") != line_count:
        raise _build_error("lines must end in CRLF")
    if line_count - 2 > HEADERS_MAX:
        raise _build_error(f"more than {HEADERS_MAX} headers")
    request_line, *field_lines = head.split(b"\r\n")[:-2]
    lines = [_escape_request_line(request_line)]
    values: dict[bytes, bytes] = {}
    for number, line in enumerate(field_lines, 1):
        name, value = _split_field(number, line)
        if name in values and name in _NEVER_REPEATED:
            raise _build_error(f"the header {name.decode()} is repeated")
        if name not in values or name not in _FIRST_VALUE_WINS:
            lines.append(line)
        values[name] = value
    if b"host" not in values and request_line.endswith(b"1.1"):
        raise _build_error("the header host is missing")
    _check_framing(values.get(b"content-length"), values.get(b"transfer-encoding"))
    normalized_head = b"\r\n".join((*lines, b"", b""))
    if len(normalized_head) > head_bytes_max:
        raise HTTPLayerError(431, "request head is too large")
    return normalized_head


def _escape_request_line(line: bytes) -> bytes:
    match = _REQUEST_LINE.fullmatch(line)
    if match is None:
        raise _build_error("invalid request line; percent-encode spaces and control characters in the URL")
    if match[1] not in {b"1.0", b"1.1"}:
        raise _build_error("unsupported HTTP version; use HTTP/1.1")
    try:
        line.decode()
    except UnicodeError:
        raise _build_error("the URL is not UTF-8") from None
    return quote_from_bytes(line, _ASCII).encode()


def _split_field(number: int, line: bytes) -> tuple[bytes, bytes]:
    """Return the lowercase name and the value. Even a line that is dropped must not hide a header from the parser."""
    if line.startswith((b" ", b"\t")):
        raise _build_error(f"header line {number} starts with white space; folded headers are not supported")
    match = _FIELD_LINE.fullmatch(line)
    if match is None:
        raise _build_error(f"header line {number} has an invalid name or a control character")
    return match[1].lower(), match[2].strip(b" ")


def _check_framing(length: bytes | None, coding: bytes | None) -> None:
    if length is not None and coding is not None:
        raise _build_error("content-length and transfer-encoding are mutually exclusive")
    if length is not None and not length.isdigit():
        raise _build_error("content-length must be a decimal number")
    if coding is not None and coding.lower() != b"chunked":
        raise _build_error("only the chunked transfer coding is supported")


def _build_error(cause: str) -> HTTPLayerError:
    return HTTPLayerError(400, f"{MALFORMED}: {cause}")
