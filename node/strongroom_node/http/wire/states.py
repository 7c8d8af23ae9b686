"""The state machine of a client connection, as a transition table. No I/O.

The protocol is HTTP/1.1 with pipelining: requests are handled one at a time, in order. A request is normally handled
after its whole body is received. The exception is an upload, whose body has no size limit and is streamed.

Each event below maps a state to its successor. A missing transition cannot occur; a failed lookup is a bug in this
server and closes the connection.
"""

from enum import IntEnum
from typing import Final


class ConnectionState(IntEnum):
    """The state of a connection. From `RELAYING` on, it accepts no further requests."""

    HEAD = 0
    """Between requests, or receiving a request head (the request line and headers)."""
    BODY = 1
    """The head is parsed and the body is being received."""
    RESPONDING = 2
    """A complete request is being handled."""
    UPLOADING = 3
    """A request is being handled while its body is received."""
    RESPONDED = 4
    """The response is written. The request's task must finish before the next request starts."""
    RELAYING = 5
    """Another protocol has the transport: a relay to another process, or a WebSocket."""
    LINGERING = 6
    """The final response is written. Further input is read and discarded for a while."""
    CLOSING = 7
    """Reading has stopped. Written data may still be in transit to the client."""
    DISCONNECTED = 8
    """The connection is lost. One of its requests may still be in flight."""


HEAD, BODY, RESPONDING, UPLOADING, RESPONDED, RELAYING, LINGERING, CLOSING, DISCONNECTED = ConnectionState

Transitions = dict[ConnectionState, ConnectionState]

# A request, from its head to its response.
BODY_EXPECTED: Final[Transitions] = {HEAD: BODY}
REQUEST_STARTED: Final[Transitions] = {HEAD: RESPONDING, BODY: RESPONDING, RELAYING: RELAYING}
# A synchronous response skips `REQUEST_STARTED`.
RESPONSE_SENT: Final[Transitions] = {HEAD: HEAD, BODY: HEAD, RESPONDING: RESPONDED}
TASK_ENDED: Final[Transitions] = {RESPONDED: HEAD}

# An upload. `RESPONSE_SENT` has no transition from `UPLOADING`: the remaining body would be parsed as the next request.
UPLOAD_STARTED: Final[Transitions] = {HEAD: UPLOADING}
UPLOAD_READ: Final[Transitions] = {UPLOADING: RESPONDING}

# Termination. After a malformed request, the start of the next one is unknown.
REQUEST_REJECTED: Final[Transitions] = {HEAD: LINGERING, BODY: LINGERING, UPLOADING: LINGERING}
RELAY_STARTED: Final[Transitions] = {HEAD: RELAYING, BODY: RELAYING, RESPONDING: RELAYING}
CLOSED: Final[Transitions] = {state: DISCONNECTED if state is DISCONNECTED else CLOSING for state in ConnectionState}
LOST: Final[Transitions] = dict.fromkeys(ConnectionState, DISCONNECTED)
