"""Errors of the HTTP client, one type for each case that callers handle differently."""

from collections.abc import Sequence

UNKNOWN_NAMESPACE = "namespace not found"
"""The error message that distinguishes a 404 for an unknown namespace from a 404 for an unknown path."""


class ClientError(Exception):
    """Base of every error the client raises."""


class SettingsInvalid(ClientError):
    """An address, header, certificate or variable cannot be used; nothing was sent."""


class ContentInvalid(ClientError):
    """The content cannot be sent unchanged, or a value cannot be encrypted or decrypted. Nothing has changed."""


class ItemInvalid(ContentInvalid):
    """One of many values is invalid. `index` is its position, from 0."""

    def __init__(self, message: str, *, index: int = 0) -> None:
        super().__init__(message)
        self.index = index


class CredentialsUnavailable(ClientError):
    """A login method cannot obtain its credentials, for example because a file is missing."""


class ConnectionFailed(ClientError):
    """No response was received. The message names the method and the URL, like that of Go's client.

    `was_sent` is false only if the server cannot have received the request.
    """

    def __init__(self, method: str, url: str, reason: str, *, is_retryable: bool = True, was_sent: bool = True) -> None:
        super().__init__(f'{method.capitalize()} "{url}": {reason}')
        self.is_retryable = is_retryable
        self.was_sent = was_sent


class ResponseInvalid(ClientError):
    """The response is too large, incomplete, or not the expected JSON."""


class APIError(ClientError):
    """The server returned an error status, or a redirect that was not followed.

    `errors` holds the server's messages. If `is_raw` is set, the body was not Vault's JSON and `errors` holds it
    verbatim.
    """

    def __init__(
        self,
        *,
        method: str,
        url: str,
        status: int,
        errors: Sequence[str],
        is_raw: bool = False,
        namespace: str = "",
    ) -> None:
        self.method = method
        self.url = url
        self.status = status
        self.errors = tuple(errors)
        self.is_raw = is_raw
        self.namespace = namespace
        super().__init__(self._format_message())

    def _format_message(self) -> str:
        head = "Error making API request.\n\n"
        if self.namespace:
            head += f"Namespace: {self.namespace}\n"
        kind = "Raw Message" if self.is_raw else "Errors"
        head += f"URL: {self.method} {self.url}\nCode: {self.status}. {kind}:\n\n"
        if self.is_raw:
            return head + "\n".join(self.errors)
        return head + "\n".join(f"* {line}" for line in self.errors)


class RequestFailed(ClientError):
    """A request of the async client failed, after all retries.

    `status` is the HTTP status, or 0 without a response. `errors` holds the server's messages. `retry_after_seconds`
    is the delay that the server requested, if any. `is_raw` means that the body was not Vault's JSON, as from a proxy.
    """

    def __init__(
        self,
        message: str,
        *,
        status: int = 0,
        errors: Sequence[str] = (),
        retry_after_seconds: float | None = None,
        is_raw: bool = False,
    ) -> None:
        super().__init__(message)
        self.status = status
        self.errors = tuple(errors)
        self.retry_after_seconds = retry_after_seconds
        self.is_raw = is_raw

    @property
    def is_transient(self) -> bool:
        """Whether the server was unreachable, overloaded or failing, so that the same request may succeed later."""
        return self.status in {0, 408, 412, 429} or self.status >= 500


class RequestRejected(RequestFailed):
    """The request changed nothing: the server rejected it, it was never delivered, or it was a read."""


class NotFound(RequestRejected):
    """Nothing exists at the path, or the secret was deleted."""


class ApprovalRequired(RequestRejected):
    """The request needs control group approval. Once `accessor` is approved, unwrapping `wrapping_token` runs it."""

    def __init__(self, message: str, *, accessor: str, wrapping_token: str) -> None:
        super().__init__(message, status=200)
        self.accessor = accessor
        self.wrapping_token = wrapping_token


class OutcomeUnknown(RequestFailed):
    """A write may or may not have been applied, so the client did not retry it."""
