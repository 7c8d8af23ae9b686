"""The requests that the proxy receives and the responses that it creates. No I/O."""

import hashlib
import json
import posixpath
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from operator import itemgetter
from typing import Any, Final, Self
from urllib.parse import unquote

from strongroom_client.common import inline_auth
from strongroom_client.request import TOKEN_HEADER
from strongroom_client.response import Response

NAMESPACE_HEADER: Final = "X-Vault-Namespace"
INDEX_HEADER: Final = "X-Vault-Index"
INCONSISTENT_HEADER: Final = "X-Vault-Inconsistent"

_READ_METHODS: Final = frozenset({"GET", "HEAD", "LIST", "SCAN", "OPTIONS"})
_VOLATILE_HEADERS: Final = frozenset(
    {"connection", "content-length", "date", "expect", "host", "keep-alive", "transfer-encoding"}
    | {"x-vault-forward", "x-vault-inconsistent", "x-vault-index"}
    | {"baggage", "traceparent", "tracestate", "x-correlation-id", "x-request-id"}
)
"""Headers that differ between repetitions of one request, and that cannot change what the server permits."""


@dataclass(frozen=True, repr=False)
class ProxyRequest:
    """A client's request. `target` is the encoded path and query."""

    method: str
    target: str
    headers: tuple[tuple[str, str], ...] = ()
    body: bytes = b""
    may_retry: bool = True
    """Whether `num_retries` applies."""

    @cached_property
    def _first_header_values(self) -> dict[str, str]:
        return {name.lower(): value for name, value in reversed(self.headers)}

    @cached_property
    def path(self) -> str:
        """The decoded path, without repeated slashes or dot segments, such as `/v1/secret/app`."""
        return posixpath.normpath("/" + unquote(self.target.partition("?")[0]).lstrip("/"))

    @property
    def api_path(self) -> str:
        """The path below `/v1/`."""
        return self.path.removeprefix("/v1/")

    @property
    def query(self) -> str:
        """The encoded query."""
        return self.target.partition("?")[2]

    @cached_property
    def token(self) -> str:
        """The token that the server will use: `X-Vault-Token`, or else a bearer token."""
        return self.get_header(TOKEN_HEADER) or self.bearer_token

    @property
    def bearer_token(self) -> str:
        """The token in the `Authorization` header."""
        scheme, _, credentials = self.get_header("Authorization").partition(" ")
        return credentials.strip() if scheme.lower() == "bearer" else ""

    @cached_property
    def namespace(self) -> str:
        """The namespace in the header, normalized."""
        return normalize_namespace(self.get_header(NAMESPACE_HEADER))

    @property
    def is_read(self) -> bool:
        """Whether the HTTP method is read-only, so that the request is safe to retry."""
        return self.method in _READ_METHODS

    @property
    def is_wrapped(self) -> bool:
        """Whether the client requests response wrapping."""
        return self.has_header("X-Vault-Wrap-TTL") and any(
            name.lower() == "x-vault-wrap-ttl" and value not in ("", "0") for name, value in self.headers
        )

    @property
    def has_inline_auth(self) -> bool:
        """Whether the request uses inline auth, which sends login credentials in headers instead of a token."""
        return self.has_header(inline_auth.PATH_HEADER)

    def has_header(self, name: str) -> bool:
        """Return whether a header is present, even if it is empty."""
        return name.lower() in self._first_header_values

    def get_header(self, name: str) -> str:
        """Return the first value of a header, or an empty string."""
        return self._first_header_values.get(name.lower(), "")

    def with_header(self, name: str, value: str) -> Self:
        """Return a request in which the header has only this value. An empty value removes the header."""
        headers = self.headers
        if self.has_header(name):
            headers = tuple(pair for pair in headers if pair[0].lower() != name.lower())
        elif not value:
            return self
        return replace(self, headers=(*headers, (name, value)) if value else headers)

    def without_volatile_headers(self) -> Self:
        """Return a copy that the proxy can repeat later, without the client's tracing and consistency headers."""
        return replace(self, headers=tuple(pair for pair in self.headers if pair[0].lower() not in _VOLATILE_HEADERS))

    def parse_body(self) -> dict[str, Any]:
        """Return the body if it is a JSON object, and otherwise an empty dict."""
        try:
            body = json.loads(self.body)
        except ValueError, RecursionError:
            return {}
        return body if isinstance(body, dict) else {}

    def compute_cache_key(self, ignored_headers: Collection[str] = ()) -> str:
        """Return the cache key, which covers the method, target, body and headers, and therefore the token.

        Unknown headers are included, as the server may authorize by them: `X-Forwarded-For`, or a client certificate.
        """
        pairs = [(name.lower(), value) for name, value in self.headers]
        pairs = [pair for pair in pairs if pair[0] not in _VOLATILE_HEADERS and pair[0] not in ignored_headers]
        head = json.dumps([self.method, self.target, sorted(pairs, key=itemgetter(0))])
        return hashlib.sha256(head.encode() + self.body).hexdigest()


Send = Callable[[ProxyRequest], Awaitable[Response]]


def build_response(status: int, headers: Iterable[tuple[str, str]] = (), body: bytes = b"") -> Response:
    """Create a response from its header pairs."""
    pairs = tuple(headers)
    return Response(status, dict(pairs), body, pairs)


def build_error_response(status: int, *errors: str) -> Response:
    """Create an error response in Vault's format."""
    body = json.dumps({"errors": errors}, separators=(",", ":")).encode() + b"\n"
    return build_response(status, [("Content-Type", "application/json")], body)


def set_headers(response: Response, headers: dict[str, str]) -> Response:
    """Return a copy of a response with these headers added or replaced."""
    names = {name.lower() for name in headers}
    other_headers = [pair for pair in response.header_pairs if pair[0].lower() not in names]
    return build_response(response.status, [*other_headers, *headers.items()], response.body)


def add_cache_hit_headers(response: Response, age_seconds: float) -> Response:
    """Return a cached response with the headers of a cache hit. The listener adds a current `Date`."""
    pairs = [pair for pair in response.header_pairs if pair[0].lower() not in {"age", "date", "x-cache"}]
    pairs += [("X-Cache", "HIT"), ("Age", str(max(int(age_seconds), 0)))]
    return build_response(response.status, pairs, response.body)


def is_stale(response: Response) -> bool:
    """Return whether this proxy or an upstream one served a response without the server's confirmation."""
    return response.get_header("X-Cache") == "STALE"


def normalize_namespace(namespace: str) -> str:
    """Remove empty path segments as the server does, and return "" for the root namespace.

    Cache eviction relies on this to match equivalent forms, such as `a/b` and `/a//b/`.
    """
    namespace = "/".join(filter(None, namespace.split("/")))
    return "" if namespace == "root" else namespace
