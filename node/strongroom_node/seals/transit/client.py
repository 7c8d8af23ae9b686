"""An HTTP client for the transit server, with limits on time, response size and redirects."""

import asyncio
from typing import Any, Final

import msgspec

from strongroom_node.sdk.web import WebFailed, WebResponse, send_request
from strongroom_node.seals.transit.settings import TransitSettings
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable

CALL_TIMEOUT_SECONDS: Final = 10.0
"""A healthy server responds in milliseconds. The ceremony lock may be held during the call."""

RESPONSE_BYTES_MAX: Final = 64 << 10
"""About a hundred times the size of a real response."""

_ERROR_CHARACTERS_MAX: Final = 200
_REDIRECTS: Final = frozenset({301, 302, 307, 308})
_BUSY: Final = frozenset({412, 429, 472, 473})


class TransitResponse(msgspec.Struct):
    """The response fields that the seal uses."""

    data: dict[str, Any] | None = None
    auth: dict[str, Any] | None = None
    errors: list[str] | None = None

    def __repr__(self) -> str:
        """Omit keys and tokens."""
        return "<TransitAnswer>"


class TransitRequestRejected(SealError):
    """The server rejected the request with status 400. The meaning depends on the operation."""


class TransitClient:
    """Opens one connection per request. Requests are rare, so none needs to be kept alive or closed later."""

    def __init__(self, settings: TransitSettings) -> None:
        self._settings = settings

    async def post(self, path: str, body: dict[str, Any]) -> TransitResponse:
        """Send a POST to a path below `/v1/`. Raises SealUnavailable, SealRefused or TransitRequestRejected.

        Errors contain neither the address nor the token. Their cause is suppressed, because it might.
        """
        settings = self._settings
        url = f"{settings.address}/v1/{path}"
        try:
            async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                response = await self._post(url, body)
                if response.status in _REDIRECTS:  # e.g. standby to active; followed once, with the same scheme
                    target = response.headers.get("location", "")
                    if not target.startswith(url.partition("://")[0] + "://"):
                        raise SealUnavailable("a redirect of the server leads elsewhere")
                    response = await self._post(target, body)
        except TimeoutError:
            raise SealUnavailable(f"no response in {CALL_TIMEOUT_SECONDS:.0f} seconds") from None
        except WebFailed as error:
            raise SealUnavailable(str(error)) from None
        return self._read(response.status, response.body)

    async def _post(self, url: str, body: dict[str, Any]) -> WebResponse:
        settings = self._settings
        return await send_request(
            "POST",
            url,
            headers=self._build_headers(),
            body=msgspec.json.encode(body),
            tls=settings.tls,
            server_name=settings.tls_server_name,
            seconds=CALL_TIMEOUT_SECONDS,
            bytes_max=RESPONSE_BYTES_MAX,
        )

    def _build_headers(self) -> dict[str, str]:
        settings = self._settings
        headers = {"Content-Type": "application/json", "X-Vault-Request": "true"}
        if settings.token:
            headers["X-Vault-Token"] = settings.token
        if settings.namespace:
            headers["X-Vault-Namespace"] = settings.namespace
        return headers

    def _read(self, status: int, body: bytes) -> TransitResponse:
        """Decode a 200 response, or raise the error for any other status."""
        try:
            response = msgspec.json.decode(body, type=TransitResponse)
        except (msgspec.DecodeError, RecursionError):
            response = None
        if status == 200:
            if response is None:
                raise SealUnavailable("the response is not a valid transit response")
            return response
        details = "" if response is None else self._format_errors(response.errors or [])
        message = f"the server returned {status}{details}"
        match status:
            case 400:
                raise TransitRequestRejected(message)
            case 403:
                raise SealRefused("permission denied: the token has expired, or its policies do not allow it")
            case 404:
                raise SealRefused("the server has no transit engine at mount_path")
            case _ if status >= 500 or status in _BUSY:
                raise SealUnavailable(message)
        raise SealRefused(message)

    def _format_errors(self, errors: list[str]) -> str:
        """Format the server's errors as one line of bounded length, with the token redacted."""
        text = "; ".join(" ".join(error.split()) for error in errors)
        if self._settings.token:
            text = text.replace(self._settings.token, "<token>")
        text = "".join(char for char in text if char.isprintable())[:_ERROR_CHARACTERS_MAX]
        return f": {text}" if text else ""
