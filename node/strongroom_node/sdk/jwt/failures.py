"""Classify the failures of an identity provider; see `sdk/connections.py`."""

from strongroom_node.sdk.errors import BadRequest, RequestError, SystemThrottled, SystemUnreachable
from strongroom_node.sdk.web import WebRequestFailed


class ProviderUnreachable(WebRequestFailed):
    """The provider did not respond, or responded with a server error."""


class ProviderThrottled(WebRequestFailed):
    """The provider rejected the request because of its rate limit."""


def translate_provider_error(error: WebRequestFailed, context: str) -> RequestError:
    """Return the error of a login whose request to the provider failed. `context` starts the message."""
    message = f"{context}: {error}"
    if isinstance(error, ProviderThrottled):
        return SystemThrottled(message)
    return SystemUnreachable(message) if isinstance(error, ProviderUnreachable) else BadRequest(message)
