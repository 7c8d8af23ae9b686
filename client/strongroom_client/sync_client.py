"""The HTTP client: adds the token and configured headers to each request, retries, and follows one redirect."""

import contextlib
import http.client
import os
import ssl
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, BinaryIO
from urllib.parse import urljoin, urlsplit, urlunsplit

from strongroom_client.connection_errors import describe_failure
from strongroom_client.errors import APIError, ClientError, ConnectionFailed, ResponseInvalid, SettingsInvalid
from strongroom_client.request import (
    MERGE_PATCH,
    TOKEN_HEADER,
    Request,
    clean_path,
    encode_json,
    encode_path,
    encode_query,
)
from strongroom_client.response import Response
from strongroom_client.retry import compute_retry_delay, is_retryable
from strongroom_client.settings import Settings, is_header_value, redact_address, split_address
from strongroom_client.sync_transport import Target, build_basic_auth, describe_peer, open_connection
from strongroom_client.tls import create_tls_context

RESPONSE_BYTES_MAX = 128 * 1024 * 1024
UPLOAD_BYTES = 256 * 1024
"""The chunk size for file uploads."""

WRAP = "sys/wrapping/wrap"
WRAP_TTL_DEFAULT = "5m"
"""Default wrapping TTL for `WRAP`, whose response is useful only when wrapped. Vault's client does the same."""

REDIRECTS = frozenset({301, 302, 307, 308})
Query = Mapping[str, str | list[str]]


class DryRun(ClientError):
    """Raised instead of sending a request in a dry run, where requests are only printed."""

    def __init__(self, request: Request) -> None:
        super().__init__("request was not sent")
        self.request = request


class SyncClient:
    """A client for one server. Its token never appears in an error, a repr or any output."""

    def __init__(
        self,
        settings: Settings,
        token: str = "",
        *,
        is_dry: bool = False,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self.settings = settings._replace(address=redact_address(settings.address))
        self.is_dry = is_dry
        self._token = token
        self._sleep = sleep
        self._tls: ssl.SSLContext | None = None
        try:
            self._address = split_address(settings.address)
        except SettingsInvalid as error:
            raise SettingsInvalid(f"failed to create client: {error}") from error
        if not token.isprintable():
            raise SettingsInvalid("configured Vault token contains non-printable characters and cannot be used")
        for name, value in settings.headers:
            if not is_header_value(value):
                raise SettingsInvalid(f"the {name} header contains non-printable characters and cannot be used")
        if not is_header_value(settings.namespace) or not is_header_value(token):
            raise SettingsInvalid("the namespace or the token contains characters a header cannot hold")

    @property
    def token(self) -> str:
        """Return the token sent with requests, or an empty string if target is none."""
        return self._token

    def with_token(self, token: str) -> "SyncClient":
        """Create a client with the same settings, another token and no response wrapping."""
        settings = self.settings._replace(address=self._address.geturl(), wrap_ttl="")
        return SyncClient(settings, token, is_dry=self.is_dry, sleep=self._sleep)

    def with_settings(self, **changes: Any) -> "SyncClient":
        """Create a client with the same token and some settings replaced. Raises SettingsInvalid."""
        settings = self.settings._replace(**{"address": self._address.geturl(), **changes})
        return SyncClient(settings, self._token, is_dry=self.is_dry, sleep=self._sleep)

    def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        query: Query | None = None,
        *,
        ignore_dry_run: bool = False,
        is_wrapped: bool = True,
        not_found_ok: bool = False,
    ) -> Response:
        """Send a request and read the full response.

        `ignore_dry_run` sends the request even in a dry run, for the lookups that a command needs to build its main
        request. `not_found_ok` returns a 404 response, which is empty or has only warnings, instead of raising. Raises
        ClientError.
        """
        content = None if body is None else encode_json(body)
        request = self.build(method, path, content, query, is_wrapped=is_wrapped)
        if self.is_dry and not ignore_dry_run:
            raise DryRun(request)
        reply = self._send_with_retries(request)
        if reply.status < 300 or (not_found_ok and reply.status == 404):
            return reply
        raise self._error(request, reply)

    def build(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        query: Query | None = None,
        *,
        is_wrapped: bool = True,
    ) -> Request:
        """Build a request with its URL and all its headers."""
        cleaned = clean_path(path)
        address = self._address
        base = (
            "http://localhost" if address.scheme == "unix" else redact_address(f"{address.scheme}://{address.netloc}")
        )
        prefix = "" if address.scheme == "unix" else address.path.rstrip("/")
        url = f"{base}{prefix}/v1/{encode_path(cleaned)}"
        if query:
            url += "?" + encode_query(query)
        headers = {"X-Vault-Request": "true"}
        if self._token:
            headers[TOKEN_HEADER] = self._token
        if self.settings.namespace:
            headers["X-Vault-Namespace"] = clean_path(self.settings.namespace.strip()) + "/"
        wrap_ttl = self.settings.wrap_ttl or (WRAP_TTL_DEFAULT if cleaned == WRAP and method != "GET" else "")
        if wrap_ttl and is_wrapped:
            headers["X-Vault-Wrap-TTL"] = wrap_ttl
        if body is not None:
            headers["Content-Type"] = MERGE_PATCH if method == "PATCH" else "application/json"
        headers.update(self.settings.headers)
        return Request(method, url, cleaned, headers, body)

    def open(
        self,
        method: str,
        path: str,
        upload: BinaryIO | None = None,
        query: Query | None = None,
        *,
        timeout_seconds: float = 0.0,
    ) -> http.client.HTTPResponse:
        """Send a request, optionally with a file as its body, and return the unread response.

        The caller reads the response with `iter_chunks` and closes it. One redirect is followed, with the file rewound;
        nothing else is retried. `timeout_seconds` replaces the configured timeout if it is longer. Raises ClientError.
        """
        request = self.build(method, path, None, query, is_wrapped=False)
        if self.is_dry:
            raise DryRun(request)
        if upload is not None:
            request.headers["Content-Length"] = str(os.fstat(upload.fileno()).st_size)
        response = self._open_response(request, upload, timeout_seconds)
        if response.status < 300:
            return response
        if response.status in REDIRECTS and not self.settings.disable_redirects:
            followed = self._follow_redirect(request, response)
            if followed is not None:
                response.close()
                if upload is not None:
                    upload.seek(0)
                response = self._open_response(followed, upload, timeout_seconds)
                if response.status < 300:
                    return response
        with response:
            reply = Response(response.status, dict(response.headers.items()), _read_body(response))
        raise self._error(request, reply)

    def _send_with_retries(self, request: Request) -> Response:
        attempt = 0
        while True:
            reply = None
            try:
                reply = self._send(request)
            except ConnectionFailed as error:
                if attempt >= self.settings.retries_max or not error.is_retryable:
                    raise
            else:
                if attempt >= self.settings.retries_max or not is_retryable(reply):
                    return reply
            self._sleep(compute_retry_delay(attempt, reply))
            attempt += 1

    def _send(self, request: Request) -> Response:
        with self._open_response(request, None) as response:
            reply = Response(response.status, dict(response.headers.items()), _read_body(response))
            if reply.status not in REDIRECTS or self.settings.disable_redirects:
                return reply
            followed = self._follow_redirect(request, response)
        if followed is None:
            return reply
        with self._open_response(followed, None) as response:
            return Response(response.status, dict(response.headers.items()), _read_body(response))

    def _follow_redirect(self, request: Request, response: http.client.HTTPResponse) -> Request | None:
        """Return the request for the redirect's location, or None without one. Standbys redirect to the active node.

        The request carries the token, so only http(s) is followed, and never from TLS to plaintext. Raises
        ConnectionFailed.
        """
        location = response.headers.get("Location", "")
        if not location:
            return None
        origin = urlsplit(request.url)
        try:
            target = urlsplit(urljoin(request.url, location))
            is_usable = target.scheme in {"http", "https"} and bool(target.hostname) and target.port != 0
        except ValueError:
            is_usable = False
        if not is_usable:
            raise ConnectionFailed(request.method, request.url, "unusable redirect", is_retryable=False)
        if origin.scheme == "https" and target.scheme != "https":
            reason = "redirect would cause protocol downgrade"
            raise ConnectionFailed(request.method, request.url, reason, is_retryable=False)
        return request._replace(url=urlunsplit(target))

    def _open_response(
        self, request: Request, upload: BinaryIO | None, timeout_seconds: float = 0.0
    ) -> http.client.HTTPResponse:
        settings = self.settings
        if timeout_seconds > settings.timeout_seconds:
            settings = settings._replace(timeout_seconds=timeout_seconds)
        url = urlsplit(request.url)
        is_own = url.netloc == "localhost" and self._address.scheme == "unix"
        target = Target(url, (self._address.netloc + self._address.path) if is_own else "")
        connection, proxy_headers = open_connection(target, settings, self._load_tls)
        where = urlunsplit(("", "", url.path, url.query, "")) if proxy_headers is None else request.url
        headers = {**request.headers, **(proxy_headers or {}), "Connection": "close"}
        if self._address.username is not None and url.netloc == self._address.netloc.rpartition("@")[2]:
            headers.setdefault("Authorization", build_basic_auth(self._address))  # like Go; never to another host
        try:
            if upload is None:
                connection.request(request.method, where, body=request.body, headers=headers)
            else:
                _send(connection, request.method, where, upload, headers)
            return connection.getresponse()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            is_final = isinstance(error, ssl.SSLError)
            reason = describe_failure(error, request.url, describe_peer(connection))
            raise ConnectionFailed(request.method, request.url, reason, is_retryable=not is_final) from error
        except ValueError as error:
            connection.close()
            raise ConnectionFailed(request.method, request.url, "malformed request", is_retryable=False) from error

    def _load_tls(self, settings: Settings) -> ssl.SSLContext:
        """Load the CAs and the client certificate once; the system's CAs take longer to load than a request."""
        if self._tls is None:
            self._tls = create_tls_context(settings)
        return self._tls

    def _error(self, request: Request, reply: Response) -> APIError:
        errors, is_raw = _extract_errors(reply)
        return APIError(
            method=request.method,
            url=request.url,
            status=reply.status,
            errors=errors,
            is_raw=is_raw,
            namespace=request.headers.get("X-Vault-Namespace", ""),
        )


def _send(
    connection: http.client.HTTPConnection, method: str, where: str, upload: BinaryIO, headers: Mapping[str, str]
) -> None:
    """Upload a file. A server that rejects it may disconnect early, but its response can still be read."""
    connection.blocksize = UPLOAD_BYTES
    with contextlib.suppress(BrokenPipeError, ConnectionResetError):
        connection.request(method, where, body=upload, headers=headers)


def iter_chunks(read: Callable[[], bytes]) -> Iterator[bytes]:
    """Yield the chunks of a response until `read` returns none. Raises ResponseInvalid if it stalls or is cut off."""
    try:
        yield from iter(read, b"")
    except TimeoutError as error:
        raise ResponseInvalid("the server's response stalled; VAULT_CLIENT_TIMEOUT allows more") from error
    except (OSError, http.client.HTTPException) as error:
        raise ResponseInvalid("the server's response is truncated") from error


def _read_body(response: http.client.HTTPResponse) -> bytes:
    body = next(iter_chunks(lambda: response.read(RESPONSE_BYTES_MAX + 1)), b"")
    if len(body) > RESPONSE_BYTES_MAX:
        raise ResponseInvalid(f"the server's response is longer than {RESPONSE_BYTES_MAX} bytes")
    return body


def _extract_errors(reply: Response) -> tuple[list[str], bool]:
    if reply.status in REDIRECTS:
        place = next((value for name, value in reply.headers.items() if name.lower() == "location"), "")
        return [f"nothing was done: the server sends on to {place}, and this redirect was not followed"], False
    try:
        answer = reply.json()
        # KV version 2 rejects an invalid path with warnings instead of errors.
        errors = answer.get("errors") or answer.get("warnings")
        if not errors and ("errors" in answer or "request_id" in answer):
            errors = []  # Vault sends no message when nothing exists at the path
    except ResponseInvalid:
        errors = None
    if isinstance(errors, list):
        return [str(line) for line in errors], False
    return [reply.body.decode("utf-8", "replace")], True
