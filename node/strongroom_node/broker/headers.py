"""Which requests and responses are relayed, and with which headers. No I/O.

h11 has already rejected malformed lines, and a repeated `Host` or `Content-Length`. Every message is serialized anew,
so that the next parser cannot read its framing differently.
"""

import base64
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import h11

from strongroom_node.broker import limits
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.masking import mask_secrets
from strongroom_node.broker.targets import HTTPS_PORT, Authority, parse_authority

ERROR_HEADER: Final = b"X-Broker-Error"

Header = tuple[bytes, bytes]

_HOP_BY_HOP: Final = frozenset(
    {b"connection", b"keep-alive", b"te", b"trailer", b"transfer-encoding", b"upgrade"}
    | {b"proxy-authenticate", b"proxy-authorization", b"proxy-connection"}
)
_SET_BY_BROKER: Final = frozenset({b"host", b"content-length", b"expect"})
_OVERRIDES: Final = frozenset(
    {b"x-http-method-override", b"x-http-method", b"x-method-override"}
    | {b"x-original-url", b"x-original-uri", b"x-rewrite-url", b"x-forwarded-host", b"forwarded"}
)
"""With these, an upstream would use another method, path or host than the one that was checked."""
_RESERVED: Final = _HOP_BY_HOP | _SET_BY_BROKER | _OVERRIDES | {b"accept-encoding", b"range"}

_PUNCTUATION_TO_HYPHENS: Final = bytes(byte if bytes([byte]).isalnum() else ord("-") for byte in range(256))
"""CGI and its descendants read a hyphen in a header's name as an underscore. PHP does so with a dot too."""
_METHOD: Final = re.compile(r"(?!(?:TRACE|TRACK|CONNECT)\Z)[A-Z][A-Z-]{0,31}")
"""TRACE and TRACK echo the request. Some upstreams ignore case, so `delete` would evade a rule against DELETE."""
_HEADER_NAME: Final = re.compile(r"[A-Za-z0-9_-]+")
_BASIC_CREDENTIALS: Final = re.compile(rb"[^:]*:([!-~]+)")
"""A password that is not blank. The server, or a proxy before it, would take a blank token for none."""


@dataclass(frozen=True, slots=True, repr=False)
class Credential:
    """The header that carries a key, and the forms of the key that no response may contain."""

    header: Header
    secrets: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class KeyPlacement:
    """How a key is sent: after `prefix` in `header`, and with a `username` in the Basic scheme."""

    header: str = "Authorization"
    prefix: str = "Bearer "
    username: str = ""

    def build_credential(self, key: str) -> Credential:
        """Return the credential for a key that `is_valid_key` accepts."""
        name = self.header.encode()
        if not self.username:
            return Credential((name, (self.prefix + key).encode()), (key.encode(),))
        encoded = base64.b64encode(f"{self.username}:{key}".encode())
        # An API may echo it without the padding.
        return Credential((name, b"Basic " + encoded), (key.encode(), encoded, encoded.rstrip(b"=")))


def is_valid_key(key: str) -> bool:
    """Return whether a header carries a key unchanged. An upstream would strip spaces, and echo the rest unmasked."""
    return key.isprintable() and key == key.strip() and 0 < len(key.encode()) <= limits.KEY_BYTES_MAX


def is_relayable_method(method: str) -> bool:
    """Return whether any service may allow a method."""
    return _METHOD.fullmatch(method) is not None


def can_carry_key(name: str) -> bool:
    """Return whether a header's name is valid, and means nothing to the broker itself."""
    return _HEADER_NAME.fullmatch(name) is not None and _normalize_name(name.encode()) not in _RESERVED


def _normalize_name(name: bytes) -> bytes:
    return name.lower().translate(_PUNCTUATION_TO_HYPHENS)


def list_values(head: h11.Request | h11.Response, name: bytes) -> list[bytes]:
    """List the values of a header, whose name is given in lower case."""
    return [value for header, value in head.headers.raw_items() if header.lower() == name]


def _list_tokens(head: h11.Request | h11.Response, name: bytes) -> set[bytes]:
    return {token.strip() for value in list_values(head, name) for token in value.lower().split(b",")} - {b""}


def is_too_large(head: h11.Request | h11.Response) -> bool:
    """Return whether a head exceeds a limit. h11 checks only the size of a head that is still incomplete."""
    headers = head.headers.raw_items()
    first_line = head.target if isinstance(head, h11.Request) else head.reason
    size = len(first_line) + sum(len(name) + len(value) for name, value in headers)
    return len(headers) > limits.HEADERS_MAX or size > limits.HEAD_BYTES_MAX


def _list_framing(head: h11.Request | h11.Response) -> list[Header]:
    return [item for item in head.headers.raw_items() if item[0].lower() in {b"content-length", b"transfer-encoding"}]


def has_body(request: h11.Request) -> bool:
    """Return whether a request announces a body."""
    return any(value != b"0" for _, value in _list_framing(request))


def _list_end_to_end_headers(head: h11.Request | h11.Response) -> list[Header]:
    dropped = _HOP_BY_HOP | _list_tokens(head, b"connection")
    return [(name, value) for name, value in head.headers.raw_items() if _normalize_name(name) not in dropped]


def parse_proxy_password(request: h11.Request) -> str:
    """Return the password in `Proxy-Authorization`. Raises RelayFailed."""
    scheme, _, encoded = b",".join(list_values(request, b"proxy-authorization")).partition(b" ")
    try:
        match = _BASIC_CREDENTIALS.fullmatch(base64.b64decode(encoded.strip(), validate=True))
    except ValueError:
        match = None
    if scheme.lower() != b"basic" or match is None:
        raise RelayFailed(Cause.PASSWORD_REQUIRED, "the proxy needs a password, as in http://broker:PASSWORD@HOST:PORT")
    return match[1].decode()


def check_request(request: h11.Request, authority: Authority) -> None:
    """Raise RelayFailed if a request cannot be relayed, whatever its service. `authority` is the tunnel's target."""
    if request.http_version != b"1.1":  # without chunks, the caller could not notice a truncated response
        raise RelayFailed(Cause.INVALID_REQUEST, "the broker relays only HTTP/1.1")
    if parse_authority(list_values(request, b"host")[0].decode("latin-1"), HTTPS_PORT) != authority:
        raise RelayFailed(Cause.HOST_MISMATCH, f"the Host header must be the tunnel's target, {authority}")
    if not is_relayable_method(request.method.decode()):
        raise RelayFailed(Cause.METHOD_NOT_ALLOWED, "the method must be in capitals, and not TRACE, TRACK or CONNECT")
    if len(_list_framing(request)) > 1:
        raise RelayFailed(Cause.INVALID_REQUEST, "the request has both Content-Length and Transfer-Encoding")
    if overrides := _OVERRIDES.intersection(_normalize_name(name) for name, _ in request.headers.raw_items()):
        raise RelayFailed(Cause.FORBIDDEN_HEADER, f"the header {min(overrides).decode()} could redirect the request")
    if b"websocket" in _list_tokens(request, b"upgrade"):
        raise RelayFailed(Cause.WEBSOCKET_UNSUPPORTED, "the broker relays no WebSockets; use plain HTTPS requests")


def build_upstream_request(request: h11.Request, authority: Authority, credential: Credential | None) -> h11.Request:
    """Return the head to send for a checked request. The broker's headers come last, so `Connection` drops none."""
    own_headers = _list_framing(request)
    headers = _list_end_to_end_headers(request)
    if credential is not None:
        own_headers += [(b"Accept-Encoding", b"identity"), credential.header]
        headers = [header for header in headers if not _is_byte_range(header)]
    replaced = _SET_BY_BROKER.union(_normalize_name(name) for name, _ in own_headers)
    headers = [(name, value) for name, value in headers if _normalize_name(name) not in replaced]
    headers = [(b"Host", str(authority).encode()), *headers, *own_headers]
    return h11.Request(method=request.method, target=request.target, headers=headers)


def _is_byte_range(header: Header) -> bool:
    """Return whether a header requests a part of the body, which could split a key. Other ranges select pages."""
    return header[0].lower() == b"range" and b"bytes" in header[1].lower()


def check_response(response: h11.Response, *, is_masked: bool) -> None:
    """Raise RelayFailed if a response cannot be relayed, or if masking could miss a key in its body."""
    if is_too_large(response) or len(_list_framing(response)) > 1:
        raise RelayFailed(Cause.RESPONSE_INVALID, "the response's headers are too large, or state its length twice")
    if not is_masked:
        return
    if _list_tokens(response, b"content-encoding") - {b"identity"}:
        raise RelayFailed(Cause.RESPONSE_COMPRESSED, "the response is compressed, so a key in it could not be masked")
    descriptions = list_values(response, b"content-range") + list_values(response, b"content-type")
    if response.status_code == 206 and re.search(rb"bytes|byteranges", b",".join(descriptions).lower()):
        raise RelayFailed(Cause.RESPONSE_PARTIAL, "the response is a byte range, so a key in it could not be masked")


def _is_withheld(header: Header) -> bool:
    """Return whether a header is dropped from the response to a request with a key.

    A session cookie would work without the broker: beyond the service's path and methods, and after a revocation. A
    client that is offered byte ranges would request several, get the whole body each time, and join the copies.
    """
    name = header[0].lower()
    return name in {b"set-cookie", b"set-cookie2"} or (name == b"accept-ranges" and b"bytes" in header[1].lower())


def build_caller_response(response: h11.Response, secrets: Sequence[bytes], *, is_last: bool) -> h11.Response:
    """Return the head to send for a checked response. With `is_last`, it announces that the connection will close."""
    headers = [
        (name, value)
        if name.lower() == b"content-length"  # a short numeric key must not make it invalid
        else (mask_secrets(name, secrets), mask_secrets(value, secrets))
        for name, value in _list_end_to_end_headers(response)
        if name.lower() != ERROR_HEADER.lower() and not (secrets and _is_withheld((name, value)))
    ]
    if is_last:
        headers.append((b"Connection", b"close"))
    return h11.Response(
        status_code=response.status_code, reason=mask_secrets(response.reason, secrets), headers=headers
    )
