"""The outcomes of a forwarded request: a response, or one of two errors that must never be confused."""

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

from strongroom_cluster.errors import ClusterError


class ForwardRefused(ClusterError):
    """The request was not started and never will be. It is safe to retry, on any node."""


class ForwardUnknown(ClusterError):
    """The request was sent and its outcome is unknown. It must not be retried on the client's behalf."""


class Answer(NamedTuple):
    """The active node's response."""

    header: Mapping[str, str]
    payload: bytes


class Forwarded(NamedTuple):
    """A request forwarded by an authenticated peer."""

    peer: str
    header: Mapping[str, str]
    payload: bytes
    patience_seconds: float


# Raises ForwardRefused if it did nothing, or ForwardUnknown if the outcome is unknown. Any other exception is a bug and
# is reported as an unknown outcome. The handler is canceled when the sender stops waiting.
Handler = Callable[[Forwarded], Awaitable[Answer]]


async def refuse(_request: Forwarded) -> Answer:
    """Reject every request. This is the `Handler` of a store that has no real one yet."""
    raise ForwardRefused("this node answers nothing yet")
