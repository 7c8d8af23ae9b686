"""The error that stops the agent, and one-line descriptions of other errors for its log."""

from collections.abc import Iterable
from typing import Final

_REDACTED_CHARACTERS_MIN: Final = 4
"""Shorter values, such as `1h`, are not redacted, because that would garble the message and protect nothing."""


class AgentFailed(Exception):
    """The agent cannot start or continue, and exits with 1. The message holds no secret."""


def describe_error(error: Exception, secrets: Iterable[str] = ()) -> str:
    """Describe an error in one line. `secrets` are values from the request, which a server's message may repeat."""
    if isinstance(error, OSError) and error.strerror:
        text = f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    else:
        text = str(error)
    for secret in secrets:
        if len(secret) >= _REDACTED_CHARACTERS_MIN:
            text = text.replace(secret, "<redacted>")
    return " ".join(text.split())
