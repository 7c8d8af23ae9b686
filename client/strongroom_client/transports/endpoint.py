"""Request building, redirects and proxy selection, shared by the blocking and the async client."""

import os
import sys
from base64 import b64encode
from typing import Final, NamedTuple
from urllib.parse import SplitResult, unquote, urljoin, urlsplit, urlunsplit

from strongroom_client.errors import ConnectionFailed, SettingsInvalid
from strongroom_client.request import MERGE_PATCH, TOKEN_HEADER, Query, Request, clean_path, encode_path, encode_query
from strongroom_client.settings import Settings, is_header_value, redact_address, split_address

PORTS: Final = {"http": 80, "https": 443}
"""The default port of each supported URL scheme."""


class Target(NamedTuple):
    """The target of a request: a URL and, for a unix address, the socket's path."""

    url: SplitResult
    socket_path: str = ""

    @property
    def origin_form(self) -> str:
        """The path and query, as the request line has them (RFC 9112, section 3.2.1)."""
        # `urlunsplit` would put two more slashes before a path that starts with two.
        return f"{self.url.path}?{self.url.query}" if self.url.query else self.url.path


class Endpoint:
    """A server's address, and the headers of every request to it. Raises SettingsInvalid for unusable settings."""

    def __init__(self, settings: Settings) -> None:
        try:
            self.address = address = split_address(settings.address)
        except SettingsInvalid as error:
            raise SettingsInvalid(f"failed to create client: {error}") from error
        for name, value in settings.headers:
            if not is_header_value(value):
                raise SettingsInvalid(f"the {name} header contains non-printable characters and cannot be used")
        if not is_header_value(settings.namespace):
            raise SettingsInvalid("the namespace contains characters that are invalid in an HTTP header")
        self._settings = settings
        self.base_url = "http://localhost"
        if address.scheme == "unix" and sys.platform == "win32":
            raise SettingsInvalid("a unix:// address is not supported on Windows")
        if address.scheme != "unix":
            self.base_url = redact_address(f"{address.scheme}://{address.netloc}") + address.path.rstrip("/")

    def build_request(
        self, method: str, path: str, body: bytes | None, query: Query | None, token: str, wrap_ttl: str
    ) -> Request:
        """Build a request to a path below `/v1/`, with its URL and all its headers."""
        path = clean_path(path)
        url = f"{self.base_url}/v1/{encode_path(path)}"
        if query:
            url += "?" + encode_query(query)
        headers = {"X-Vault-Request": "true"}
        if token:
            headers[TOKEN_HEADER] = token
        if self._settings.namespace:
            headers["X-Vault-Namespace"] = clean_path(self._settings.namespace.strip()) + "/"
        if wrap_ttl:
            headers["X-Vault-Wrap-TTL"] = wrap_ttl
        if body is not None:
            headers["Content-Type"] = MERGE_PATCH if method == "PATCH" else "application/json"
        headers.update(self._settings.headers)
        return Request(method, url, path, headers, body)

    def resolve_target(self, request: Request) -> Target:
        """Return where to connect for a request, which may have been redirected."""
        url = urlsplit(request.url)
        is_socket = url.netloc == "localhost" and self.address.scheme == "unix"
        return Target(url, (self.address.netloc + self.address.path) if is_socket else "")

    def build_auth_headers(self, target: Target) -> dict[str, str]:
        """Return a Basic auth header if the server's address contains credentials, as Go's HTTP client does.

        Return no header if the target is a different host, as it may be after a redirect.
        """
        if self.address.username is None or target.url.netloc != self.address.netloc.rpartition("@")[2]:
            return {}
        return {"Authorization": build_basic_auth(self.address)}


def check_token(token: str) -> None:
    """Raise SettingsInvalid for a token that cannot be sent in a header."""
    if not token.isprintable():
        raise SettingsInvalid("configured Vault token contains non-printable characters and cannot be used")
    if not is_header_value(token):
        raise SettingsInvalid("the token contains characters that are invalid in an HTTP header")


def follow_redirect(request: Request, location: str) -> Request | None:
    """Return the request for a redirect's location, or None without one. Standbys redirect to the active node.

    The request carries the token, so only http(s) is followed, and never from TLS to plaintext. Raises
    ConnectionFailed.
    """
    if not location:
        return None
    try:
        target = urlsplit(urljoin(request.url, location))
        is_usable = target.scheme in PORTS and bool(target.hostname) and target.port != 0
    except ValueError:
        is_usable = False
    if not is_usable:
        reason = "invalid redirect location"
    elif urlsplit(request.url).scheme == "https" and target.scheme != "https":
        reason = "redirect would cause protocol downgrade"
    else:
        return request._replace(url=urlunsplit(target))
    raise ConnectionFailed(request.method, request.url, reason, is_retryable=False, was_sent=False)


def is_same_api_request(url: str, other_url: str) -> bool:
    """Return whether two URLs differ only in the server's address, percent-encoding, and empty or `.` segments."""
    return _parse_api_request(url) == _parse_api_request(other_url)


def _parse_api_request(url: str) -> tuple[list[str], str]:
    parts = urlsplit(url)
    segments = [segment for segment in unquote(parts.path).split("/") if segment not in {"", "."}]
    return segments[segments.index("v1") :] if "v1" in segments else segments, unquote(parts.query)


def build_basic_auth(address: SplitResult) -> str:
    """Return the Basic authentication header value for the user name and password in an address."""
    credentials = f"{unquote(address.username or '')}:{unquote(address.password or '')}".encode()
    return f"Basic {b64encode(credentials).decode()}"


def find_proxy(settings: Settings, url: SplitResult) -> SplitResult | None:
    """Return the proxy for a URL from the settings or the environment, or None. Raises SettingsInvalid."""
    text: str | None = settings.proxy
    if not text:
        if not any(os.environ.get(name) for name in (f"{url.scheme}_proxy", f"{url.scheme}_proxy".upper())):
            return None
        from urllib.request import getproxies_environment  # noqa: PLC0415  -- slow to import; proxies are rare

        from strongroom_client.common.proxies import select_proxy  # noqa: PLC0415

        text = select_proxy(url.geturl(), getproxies_environment())
        if text is None:
            return None
    try:
        parts = urlsplit(text if "://" in text else f"http://{text}")
        _ = parts.port  # raises for a non-numeric port
    except ValueError:  # its message quotes a part of the address, which may be a password
        raise SettingsInvalid("the proxy's address has an invalid host or port") from None
    if parts.scheme != "http" or not parts.hostname:
        raise SettingsInvalid("only http:// proxies can be used")
    return parts
