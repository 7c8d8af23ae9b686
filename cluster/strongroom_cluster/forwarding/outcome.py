"""The outcomes of a forwarded request: a response, or one of two errors that must never be confused."""

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

from strongroom_cluster.errors import ClusterError


class ForwardRejected(ClusterError):
    """The request was not started and never will be. It is safe to retry, on any node."""


class ForwardOutcomeUnknown(ClusterError):
    """The request was sent and its outcome is unknown. It must not be retried on the client's behalf."""


class ForwardedResponse(NamedTuple):
    """The active node's response."""

    header: Mapping[str, str]
    payload: bytes


class ForwardedRequest(NamedTuple):
    """A request forwarded by an authenticated peer."""

    peer: str
    header: Mapping[str, str]
    payload: bytes
    timeout_seconds: float


# Raises ForwardRejected if it did nothing, or ForwardOutcomeUnknown if the outcome is unknown.
# Any other exception is a bug and is reported as an unknown outcome.
# The handler is canceled when the sender stops waiting.
ForwardHandler = Callable[[ForwardedRequest], Awaitable[ForwardedResponse]]


async def reject_request(_request: ForwardedRequest) -> ForwardedResponse:
    """Reject every request. A store uses this `ForwardHandler` until the real handler is set."""
    raise ForwardRejected("this node is not serving requests yet")
