"""The interface of services that check second factors, and the errors that they share."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from strongroom_node.sdk.web import WebRequestFailed, WebResponse, send_request

PUSH_APPROVAL_TIMEOUT_SECONDS: Final = 55.0
"""Time allowed for a user to approve a push notification. CLI clients time out after a minute."""


class FactorRejected(Exception):
    """The second factor was rejected. The message is returned to the caller."""


class SendRequest(Protocol):
    """A function that sends one HTTP request, such as `WebClient.send_request`."""

    async def __call__(
        self,
        method: str,
        url: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
        timeout_seconds: float = ...,
    ) -> WebResponse:
        """Send the request and return the response. Raise WebRequestFailed if it fails."""
        ...


@dataclass(frozen=True, slots=True)
class ServiceEnvironment:
    """The clock, HTTP client and sleep function that MFA services use."""

    now: Callable[[], float] = time.time
    send_request: SendRequest = send_request
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep


@dataclass(frozen=True, slots=True)
class MFAServiceUser:
    """The username at the service, the client address, and the passcode if one was entered."""

    username: str
    address: str
    passcode: str = field(default="", repr=False)


class FactorValidator(Protocol):
    """A function that validates a second factor with an external service."""

    async def __call__(self, environment: ServiceEnvironment, settings: Any, caller: MFAServiceUser) -> None:
        """Return if the service approves the login, and raise FactorRejected if it does not.

        Raises WebRequestFailed if the service is unreachable or its response is invalid.
        """
        ...


def get_nested(value: Any, *names: str) -> Any:
    """Return a nested value of a JSON response, or None if any key on the path is missing."""
    for name in names:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def require_success(response: WebResponse) -> Any:
    """Return the JSON body of a 2xx response. Raise WebRequestFailed for any other response."""
    if not 200 <= response.status < 300:
        raise WebRequestFailed(f"the service responded with status {response.status}")
    return response.json()
