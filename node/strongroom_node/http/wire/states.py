"""The state machine of a client connection, as a transition table. No I/O.

The protocol is HTTP/1.1 with pipelining: requests are handled one at a time, in order. An upload, whose size is
unlimited, is the only body that is still being received while its request is handled.

Each event below maps a state to its successor. A missing transition cannot occur; a failed lookup is a bug in this
server and closes the connection.
"""

from enum import IntEnum
from typing import Final


class State(IntEnum):
    """The state of a connection. From `PASSED` on, it accepts no further requests."""

    HEAD = 0
    """Between requests, or receiving a head."""
    BODY = 1
    """The head is parsed and the body is being received."""
    ANSWERING = 2
    """A complete request is being handled."""
    UPLOADING = 3
    """A request is being handled while its body is received."""
    ANSWERED = 4
    """The response is written. Its task must finish before the next request starts."""
    PASSED = 5
    """Another process serves this connection; this one only relays its bytes."""
    REFUSED = 6
    """The final response is written. Further input is read and discarded for a while."""
    CLOSING = 7
    """Reading has stopped. Written data may still be in transit to the client."""
    GONE = 8
    """The connection is lost. One of its requests may still be in flight."""


HEAD, BODY, ANSWERING, UPLOADING, ANSWERED, PASSED, REFUSED, CLOSING, GONE = State

Event = dict[State, State]

# A request, from its head to its response.
BODY_EXPECTED: Final[Event] = {HEAD: BODY}
BEGUN: Final[Event] = {HEAD: ANSWERING, BODY: ANSWERING, PASSED: PASSED}
SENT: Final[Event] = {HEAD: HEAD, BODY: HEAD, ANSWERING: ANSWERED}  # a synchronous response skips `BEGUN`
TASK_ENDED: Final[Event] = {ANSWERED: HEAD}

# An upload. `SENT` has no transition for it, because the rest of its body would be parsed as the next request.
UPLOAD_BEGUN: Final[Event] = {HEAD: UPLOADING}
UPLOAD_READ: Final[Event] = {UPLOADING: ANSWERING}

# Termination. After a malformed request, the start of the next one is unknown.
REST_REFUSED: Final[Event] = {HEAD: REFUSED, BODY: REFUSED, UPLOADING: REFUSED}
PASSED_ON: Final[Event] = {HEAD: PASSED, BODY: PASSED}
CLOSED: Final[Event] = {state: GONE if state is GONE else CLOSING for state in State}
LOST: Final[Event] = dict.fromkeys(State, GONE)
