"""A request's head (request line and headers), and the checks that aiohttp's parser does not make. No I/O."""

import re
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.wire.request_line import MALFORMED

if TYPE_CHECKING:
    from aiohttp import web

_INTERPRETED_HEADERS: Final = frozenset(
    {
        "authorization",
        "connection",
        "content-type",
        "expect",
        "forwarded",
        "host",
        "user-agent",
        "x-forwarded-for",
        "x-real-ip",
    }
)
"""Headers that this server interprets, in addition to the framing and those that start with `x-vault-`."""

_NOT_UTF8: Final = re.compile(r"[\udc80-\udcff]")
"""aiohttp decodes bytes that are not UTF-8 as these surrogates, which could not be encoded for the audit log."""

_AUTHORITY: Final = re.compile(r"https?://[^/?#]+(?=/)", re.IGNORECASE)
"""The scheme and authority of an absolute-form target (RFC 9112, section 3.2.2), as clients send it to a proxy."""

_FIELD_BYTES: Final = 400
"""The memory of the objects for one parsed field, apart from its text."""


def estimate_parsed_bytes(lines: bytes) -> int:
    """Estimate the memory of a head or of trailers after parsing.

    aiohttp keeps the raw and the decoded text, and splits a target into further strings. One character outside ASCII
    can make every character of its string take four bytes.
    """
    return len(lines) * (3 if lines.isascii() else 6) + lines.count(b"\n") * _FIELD_BYTES


class RequestOptions(NamedTuple):
    """The Vault request options in the headers. Most clients send the same ones with every request."""

    token: str
    namespace: str
    wrap_ttl: float
    wrap_format: str

    def __repr__(self) -> str:
        """Omit the token."""
        return "<RequestOptions>"


class RequestHead(msgspec.Struct, eq=False):
    """A request line and headers. `target` is as sent, without scheme and host. `length` is None for a chunked body.

    `supports_chunked` is true for HTTP/1.1, which allows a chunked response. `options` caches the request options
    parsed from the headers.
    """

    method: str
    target: str
    headers: CIMultiDictProxy[str]
    length: int | None
    keeps_alive: bool
    expects_continue: bool = False
    supports_chunked: bool = msgspec.field(name="knows_chunks", default=True)
    options: RequestOptions | None = msgspec.field(name="sender", default=None)

    def __repr__(self) -> str:
        """Omit the target and the headers, which may hold tokens."""
        return f"<RequestHead {self.method}>"


class HeadConverter:
    """Converts the requests of one connection. Most clients repeat their headers, which then need no second check."""

    __slots__ = ("_previous", "_previous_headers")

    def __init__(self) -> None:
        self._previous: RequestHead | None = None
        self._previous_headers: object = None

    def convert(self, method: str, request: web.BaseRequest) -> RequestHead:
        """Return the head of aiohttp's request, with the method that the client sent. Raises HTTPLayerError."""
        target = request.raw_path
        if not target.isascii() and _NOT_UTF8.search(target):
            raise HTTPLayerError(400, MALFORMED)
        if target[0] != "/" and (authority := _AUTHORITY.match(target)) is not None:
            target = target[authority.end() :]
        headers = (request.version, request.raw_headers)
        if self._previous is not None and headers == self._previous_headers:
            return msgspec.structs.replace(self._previous, method=method, target=target)
        self._previous = _build_head(method, target, request)
        self._previous_headers = headers
        return self._previous


def _build_head(method: str, target: str, request: web.BaseRequest) -> RequestHead:
    if request.version.major != 1:
        raise HTTPLayerError(505, "unsupported HTTP version; use HTTP/1.1")
    is_http_11 = request.version.minor > 0
    headers = request.headers
    coding = headers.get("Transfer-Encoding")
    if coding is not None and (not is_http_11 or "Content-Length" in headers):
        raise HTTPLayerError(400, MALFORMED)
    if coding is not None and coding.lower() != "chunked":
        raise HTTPLayerError(501, "only the chunked transfer coding is supported")
    length = None if coding else int(headers.get("Content-Length", "").lstrip("0") or 0)
    if (length != 0) != request.body_exists:  # the parser must agree on where the next request starts
        raise HTTPLayerError(400, MALFORMED)
    if not "".join(headers.values()).isascii():
        headers = _drop_opaque_headers(headers)
    expectation = headers.get("Expect") if is_http_11 else None
    if expectation is not None and expectation.lower() != "100-continue":
        raise HTTPLayerError(417, "unsupported Expect header")
    return RequestHead(
        method,
        target,
        headers,
        length,
        keeps_alive=is_http_11 and request.keep_alive,
        expects_continue=expectation is not None,
        supports_chunked=is_http_11,
    )


def _drop_opaque_headers(headers: CIMultiDictProxy[str]) -> CIMultiDictProxy[str]:
    """Omit headers that are not UTF-8 (RFC 9110, section 5.5). Raises HTTPLayerError if this server interprets one."""
    valid_headers: CIMultiDict[str] = CIMultiDict()
    for name, value in headers.items():
        if not _NOT_UTF8.search(value):
            valid_headers.add(name, value)
        elif name.lower() in _INTERPRETED_HEADERS or name.lower().startswith("x-vault-"):
            raise HTTPLayerError(400, f'the header "{name.lower()}" is not UTF-8')
    return CIMultiDictProxy(valid_headers)
