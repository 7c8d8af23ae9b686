"""Parse a request's head (request line and headers) with llhttp, through httptools. Framing is done outside llhttp.

llhttp does not support the methods LIST and SCAN, and a parser fed with a stream would decide by itself where messages
begin. So the connection splits the stream and passes exactly the bytes up to the first empty line. The first word is
then certainly a method and not part of a body, and is looked up here. A Vault method that llhttp lacks is presented to
it as `GET`, for which it has no special cases. The rest of the head is unchanged.

A body never reaches llhttp. Its length comes from the head that llhttp accepted. A parser that still expects a body is
discarded with the message; a new one costs 0.2 us.

Clients repeat the same headers in most requests. If only the request line differs and it matches
`_SIMPLE_REQUEST_LINE`, the previously parsed headers are reused.
"""

import re
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import msgspec
from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_node.http.errors import HTTPLayerError

HEAD_END: Final = b"\r\n\r\n"
METHODS: Final = frozenset(
    {b"GET", b"POST", b"PUT", b"PATCH", b"DELETE", b"LIST", b"SCAN", b"HEAD", b"OPTIONS", b"HELP"}
)
_METHODS_UNKNOWN_TO_PARSER: Final = frozenset({b"LIST", b"SCAN", b"HELP"})
_METHOD_BYTES_MAX: Final = 24
_CONTENT_LENGTH_DIGITS_MAX: Final = 15

_MALFORMED: Final = "malformed HTTP request"
_BARE_LINE_FEED: Final = f"{_MALFORMED}: lines must end in CRLF"
_TLS_RECEIVED_MESSAGE: Final = "this listener serves HTTP without TLS; use an http:// address"

_TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a ClientHello's record (RFC 8446, section 5.1)."""

_METHOD_START: Final = re.compile(rb"(?:\r\n)*+([A-Z]{1,%d} |[A-Z]{0,%d}\Z|\r\Z)" % ((_METHOD_BYTES_MAX - 1,) * 2))
"""Matches optional empty lines followed by a complete or partly received method."""

_LEGACY_WEBSOCKET_HEADER: Final = "Sec-WebSocket-Key1"
"""The header of an obsolete WebSocket handshake. It is rejected, because eight undeclared bytes follow the head."""

_SINGLE_VALUE_HEADERS: Final = frozenset(
    {
        "content-length",
        "content-location",
        "content-range",
        "content-type",
        "etag",
        "host",
        "max-forwards",
        "server",
        "transfer-encoding",
        "user-agent",
    }
)
"""Headers that may appear only once (RFC 9110). With two values, a proxy and this server might use different ones."""

_INTERPRETED_HEADERS: Final = _SINGLE_VALUE_HEADERS | {
    "authorization",
    "connection",
    "expect",
    "forwarded",
    "x-forwarded-for",
    "x-real-ip",
}
"""Headers that this server interprets, in addition to those that start with `x-vault-`."""

_HIGHER_MINOR_VERSIONS: Final = frozenset(b"HTTP/1.%d" % minor for minor in range(2, 10))

_SIMPLE_REQUEST_LINE: Final = re.compile(rb"(GET|LIST|POST|PUT|DELETE) (/[\w/.~%?=&+:@,*-]*+) HTTP/1\.1", re.ASCII)
"""A request line that every parser interprets in the same way."""

_AUTHORITY: Final = re.compile(r"https?://[^/?#]+(?=/)", re.IGNORECASE)
"""The scheme and authority of an absolute-form target (RFC 9112, section 3.2.2), as clients send it to a proxy."""

_CACHED_HEAD_BYTES_MAX: Final = 2048
"""Size limit for cached headers. Browsers and service meshes send a kilobyte, and most clients a tenth of that."""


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


class HeadParser:
    """Parses the request heads of one connection."""

    __slots__ = ("_cached_head", "_cached_header_lines", "_callbacks", "_headers_max", "_parser")

    def __init__(self, headers_max: int) -> None:
        self._headers_max = headers_max
        self._parser: HttpRequestParser | None = None
        self._callbacks = _HeadCallbacks()
        self._cached_header_lines = b""
        self._cached_head: RequestHead | None = None

    def parse(self, data: bytes) -> RequestHead:
        """Parse the head in `data`, which ends with its first empty line. Raises HTTPLayerError."""
        cached_head, header_lines = self._cached_head, self._cached_header_lines
        if cached_head is not None and data.endswith(header_lines):
            request_line = _SIMPLE_REQUEST_LINE.fullmatch(data, 0, len(data) - len(header_lines))
            if request_line is not None:
                head = RequestHead(
                    request_line[1].decode(),
                    request_line[2].decode(),
                    cached_head.headers,
                    cached_head.length,
                    keeps_alive=True,
                )
                head.options = cached_head.options
                return head
        head = self._parse_uncached(data)
        header_lines = data[data.find(b"\r\n") :]
        is_simple = head.supports_chunked and head.keeps_alive and head.length is not None and not head.expects_continue
        if is_simple and len(header_lines) <= _CACHED_HEAD_BYTES_MAX:
            self._cached_head, self._cached_header_lines = head, header_lines
        return head

    def _parse_uncached(self, data: bytes) -> RequestHead:
        method = _read_method(data)
        end = data.find(b"\r\n")
        request_line = data[:end]
        if (
            data.count(b"\n") != data.count(b"\r\n")
            or data.find(0) >= 0
            or not (request_line.isascii() or _is_utf8(request_line))
        ):
            raise HTTPLayerError(400, _MALFORMED)
        if (
            request_line[-8:] in _HIGHER_MINOR_VERSIONS
        ):  # RFC 9110, section 2.5: treat as the highest supported minor version
            data = request_line[:-1] + b"1" + data[end:]
        if method in _METHODS_UNKNOWN_TO_PARSER:
            data = b"GET" + data[len(method) :]
        callbacks = self._callbacks
        if self._parser is None:
            callbacks = self._callbacks = _HeadCallbacks()
            self._parser = HttpRequestParser(callbacks)
        callbacks.parser = parser = self._parser
        callbacks.headers, callbacks.target, callbacks.is_complete = [], b"", False
        is_upgrade = False
        try:
            parser.feed_data(data)
        except HttpParserUpgrade:
            is_upgrade = True  # the upgrade is ignored
        except HttpParserError as error:
            if isinstance(error.__context__, HTTPLayerError):  # raised by `on_header`
                raise error.__context__ from None
            # The library's message may quote the request, including a token.
            raise HTTPLayerError(400, _MALFORMED) from None
        finally:
            self._parser = callbacks.parser = None  # avoid a reference cycle
        if not callbacks.is_complete:
            raise HTTPLayerError(400, _MALFORMED)
        head = _build_head(method, callbacks, parser.get_http_version(), self._headers_max)
        if head.length == 0 and head.keeps_alive and not is_upgrade:
            self._parser = parser
        return head


class _HeadCallbacks:
    """Collects the parser's callbacks for one head."""

    __slots__ = ("headers", "is_complete", "keeps_alive", "parser", "target")

    def __init__(self) -> None:
        self.parser: HttpRequestParser | None = None
        self.headers: list[tuple[str, str]] = []
        self.target = b""
        self.is_complete = self.keeps_alive = False

    def on_url(self, url: bytes) -> None:
        """Collect the request target, which may arrive in fragments."""
        self.target += url

    def on_header(self, name: bytes, value: bytes) -> None:
        """Collect one header. The parser strips leading whitespace from the value, but not trailing whitespace.

        Non-UTF-8 octets are opaque (RFC 9110, section 5.5). Such a header is skipped, or rejected if this server
        interprets it.
        """
        if not value.isascii() and not _is_utf8(value):
            header_name = name.lower().decode()
            if header_name in _INTERPRETED_HEADERS or header_name.startswith("x-vault-"):
                raise HTTPLayerError(400, f"the header {header_name} is not UTF-8")
            return
        self.headers.append((name.decode(), value.decode().rstrip(" \t")))

    def on_headers_complete(self) -> None:
        """Save the keep-alive flag, because the parser resets it later."""
        self.is_complete = True
        self.keeps_alive = self.parser is not None and self.parser.should_keep_alive()


def check_incomplete_head(buffer: bytes, start: int) -> None:
    """Raise HTTPLayerError if the bytes from `start` on cannot become a request head.

    A client that speaks another protocol, or ends its lines with a bare LF, never sends `HEAD_END`. It would otherwise
    get no response until the timeout.
    """
    method = _METHOD_START.match(buffer, start)
    if method is None:
        raise HTTPLayerError(400, _TLS_RECEIVED_MESSAGE if buffer.startswith(_TLS_HANDSHAKE, start) else _MALFORMED)
    start = method.start(1)
    line_end = buffer.find(b"\n", start)
    if line_end < 0:
        return
    _read_method(buffer[start:line_end])
    if buffer.count(b"\n", start) != buffer.count(b"\r\n", start):
        raise HTTPLayerError(400, _BARE_LINE_FEED)
    if buffer.find(b" HTTP/", start, line_end) < 0:
        raise HTTPLayerError(400, _MALFORMED)


def _read_method(data: bytes) -> bytes:
    end = data.find(b" ", 0, _METHOD_BYTES_MAX)
    method = data[: max(end, 0)]
    if method not in METHODS:
        if method.isalpha() and method.isupper():
            raise HTTPLayerError(405, verbs=sorted(method.decode() for method in METHODS))
        raise HTTPLayerError(400, _MALFORMED)
    return method


def _is_utf8(data: bytes) -> bool:
    """Return whether the bytes are valid UTF-8, so that they can be encoded again later."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True


def _validate_non_path_target(method: bytes, target: str) -> None:
    """Raise HTTPLayerError unless a non-path target is `*` for OPTIONS or has a valid host (RFC 9112, section 3.2)."""
    if target == "*" and method == b"OPTIONS":
        return
    try:
        parts = urlsplit(target)
        has_host = bool(parts.hostname) and parts.port != 0  # an invalid port raises ValueError
    except ValueError:
        has_host = False
    if not has_host:
        raise HTTPLayerError(400, _MALFORMED)


def _build_headers(lines: list[tuple[str, str]], headers_max: int) -> CIMultiDictProxy[str]:
    """Build the header map. Raises HTTPLayerError for too many headers or a repeated singleton header."""
    names = [name.lower() for name, _ in lines]
    is_repeated = len(set(names)) < len(names) and any(names.count(name) > 1 for name in _SINGLE_VALUE_HEADERS)
    headers = CIMultiDictProxy(CIMultiDict(lines))
    if len(names) > headers_max or is_repeated or _LEGACY_WEBSOCKET_HEADER in headers:
        raise HTTPLayerError(400, _MALFORMED)
    return headers


def _read_body_length(headers: CIMultiDictProxy[str], *, is_http_11: bool) -> int | None:
    """Return the body's length, or None if it is chunked. Raises HTTPLayerError."""
    if "Transfer-Encoding" in headers:
        codings = [coding.lower() for coding in headers.getall("Transfer-Encoding")]
        if "Content-Length" in headers or not is_http_11:
            raise HTTPLayerError(400, _MALFORMED)
        if codings != ["chunked"]:
            raise HTTPLayerError(501, "only the chunked transfer coding is supported")
        return None
    content_length = headers.get("Content-Length", "0")
    # int() would also take "+5", "5_0" and digits of other scripts
    if not content_length.isascii() or not content_length.isdigit():
        raise HTTPLayerError(400, _MALFORMED)
    if len(content_length) > _CONTENT_LENGTH_DIGITS_MAX:
        raise HTTPLayerError(413, "http: request body too large")
    return int(content_length)


def _build_head(method: bytes, callbacks: _HeadCallbacks, version: str, headers_max: int) -> RequestHead:
    headers = _build_headers(callbacks.headers, headers_max)
    target = callbacks.target.decode()
    if not target.startswith("/"):
        _validate_non_path_target(method, target)
        if (authority := _AUTHORITY.match(target)) is not None:
            target = target[authority.end() :]
    if not version.startswith("1."):
        raise HTTPLayerError(505, "unsupported HTTP version; use HTTP/1.1")
    is_http_11 = version == "1.1"
    if is_http_11 and "Host" not in headers:
        raise HTTPLayerError(400, _MALFORMED)
    length = _read_body_length(headers, is_http_11=is_http_11)
    head = RequestHead(
        method.decode("ascii"), target, headers, length, keeps_alive=is_http_11 and callbacks.keeps_alive
    )
    head.supports_chunked = is_http_11
    if (expectation := headers.get("Expect")) is not None and is_http_11:
        if expectation.lower() != "100-continue":
            raise HTTPLayerError(417, "unsupported Expect header")
        head.expects_continue = True
    return head
