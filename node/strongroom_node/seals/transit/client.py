"""An HTTP client for the transit server, with limits on time, response size and redirects."""

import asyncio
import re
from typing import Any, Final

import msgspec

from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web import WebClient, WebRequestFailed, WebResponse
from strongroom_node.sdk.web.status import is_outage_status
from strongroom_node.seals.transit.settings import TransitSettings
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable

CALL_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for one call, which may block init, unseal and rekey. A healthy server responds in milliseconds."""

RESPONSE_BYTES_MAX: Final = 64 << 10
"""Maximum response size: about a hundred times the size of a real response."""

_ERROR_CHARACTERS_MAX: Final = 200
_REDIRECT_STATUSES: Final = frozenset({301, 302, 307, 308})
_RETRYABLE_STATUSES: Final = frozenset({412, 472, 473, 474, *_REDIRECT_STATUSES})
"""A second redirect means that the nodes disagree about the active one, as they do during an election."""
_OUTAGE_PATTERN: Final = re.compile(
    r"node (?:is )?not (?:active|the leader)|no active |leadership (?:lost|transfer)|is sealed|standby mode"
    r"|context (?:canceled|deadline exceeded)|timed out|i/o timeout|connection (?:refused|reset)|broken pipe"
    r"|error (?:during )?forwarding|rpc error|read-?only storage|shutting down|internal error",
    re.IGNORECASE,
)
"""Matches the failures of the server itself. Vault reports them with the status of the step that they interrupt."""


class TransitResponse(msgspec.Struct):
    """The response fields that the seal uses."""

    data: dict[str, Any] | None = None
    auth: dict[str, Any] | None = None
    errors: list[str] | None = None

    def __repr__(self) -> str:
        """Omit keys and tokens."""
        return "<TransitResponse>"


class TransitRequestRejected(SealError):
    """The server rejected the request with status 400. The meaning depends on the operation."""


class TransitNotFound(SealRefused):
    """The server has no such mount or key."""


class TransitOperationFailed(SealUnavailable):
    """The server returned 500, which Vault and OpenBao also do for some invalid input."""


class TransitThrottled(SealUnavailable):
    """The server returned 429, because a rate limit quota is exhausted."""


class TransitClient:
    """A client of a transit engine's server, used by the `transit` seal and by external keys."""

    def __init__(
        self, settings: TransitSettings, web: WebClient | None = None, bytes_max: int = RESPONSE_BYTES_MAX
    ) -> None:
        """Create the client. Without `web`, each request has its own connection, and nothing needs to be closed."""
        self._settings = settings
        self._web = web or WebClient(is_pooled=False)
        self._bytes_max = bytes_max

    async def get(self, path: str) -> TransitResponse:
        """Send a GET to a path below `/v1/`. Raises the same errors as `post`."""
        return await self._call(path, None)

    async def post(self, path: str, body: dict[str, Any]) -> TransitResponse:
        """Send a POST to a path below `/v1/`. Raises SealUnavailable, SealRefused or TransitRequestRejected.

        Errors contain neither the address nor the token. Their `__cause__` is suppressed, as it might contain either.
        """
        return await self._call(path, body)

    async def _call(self, path: str, body: dict[str, Any] | None) -> TransitResponse:
        settings = self._settings
        url = f"{settings.address}/v1/{path}"
        try:
            async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                response = await self._send(url, body)
                if response.status in _REDIRECT_STATUSES:  # e.g. standby to active; followed once, with the same scheme
                    target = response.headers.get("location", "")
                    if not target.lower().startswith(url.partition("://")[0].lower() + "://"):
                        raise SealUnavailable("a redirect must be an absolute URL with the same scheme")
                    response = await self._send(target, body)
        except TimeoutError:
            raise SealUnavailable(f"no response in {CALL_TIMEOUT_SECONDS:.0f} seconds") from None
        except WebRequestFailed as error:
            raise SealUnavailable(str(error)) from None
        return self._decode_response(response.status, response.body)

    async def _send(self, url: str, body: dict[str, Any] | None) -> WebResponse:
        settings = self._settings
        return await self._web.send_request(
            "GET" if body is None else "POST",
            url,
            headers=self._build_headers(),
            body=None if body is None else msgspec.json.encode(body),
            tls=settings.tls,
            server_name=settings.tls_server_name,
            is_idempotent=True,  # it only uses keys and renews its token
            timeout_seconds=CALL_TIMEOUT_SECONDS,
            bytes_max=self._bytes_max,
        )

    def _build_headers(self) -> dict[str, str]:
        settings = self._settings
        headers = {"Content-Type": "application/json", "X-Vault-Request": "true"}
        if settings.token:
            headers["X-Vault-Token"] = settings.token
        if settings.namespace:
            headers["X-Vault-Namespace"] = settings.namespace
        return headers

    def _decode_response(self, status: int, body: bytes) -> TransitResponse:
        """Decode a 200 response, or raise the error for any other status."""
        try:
            response = msgspec.json.decode(body, type=TransitResponse)
        except JSON_ERRORS:
            response = None
        if status == 200:
            if response is None:
                raise SealUnavailable("the response is not a valid transit response")
            return response
        details = "" if response is None else self._format_errors(response.errors or [])
        message = f"the server returned {status}{details}"
        is_ambiguous = status == 500 and details  # a proxy's own error page has no details
        if (
            (is_outage_status(status) and not is_ambiguous)
            or status in _RETRYABLE_STATUSES
            or _OUTAGE_PATTERN.search(details)
        ):
            raise SealUnavailable(message)
        match status:
            case 400:
                raise TransitRequestRejected(message)
            case 403:
                raise SealRefused("permission denied: the token has expired, or its policies do not allow it")
            case 404:
                raise TransitNotFound("the server has no transit engine at mount_path")
            case 429:
                raise TransitThrottled(message)
            case 500:
                raise TransitOperationFailed(message)
        raise SealRefused(message)

    def _format_errors(self, errors: list[str]) -> str:
        """Format the server's errors as one line of bounded length, with the token redacted."""
        text = "; ".join(" ".join(error.split()) for error in errors)
        if self._settings.token:
            text = text.replace(self._settings.token, "<token>")
        text = "".join(char for char in text if char.isprintable())[:_ERROR_CHARACTERS_MAX]
        return f": {text}" if text else ""
