"""What a handler needs to respond with a WebSocket (RFC 6455). The listener encodes the frames. No I/O."""

import base64
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, Protocol, cast

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.response import WEBSOCKET, ChunkedBody, Stream

WEBSOCKET_VERSION: Final = "13"
TEXT: Final = 0x1
BINARY: Final = 0x2
PING: Final = 0x9
_KEY_BYTES: Final = 16


class WebSocketHandshakeInvalid(BadRequest):
    """The handshake has another version or an invalid key."""

    def __init__(self) -> None:
        super().__init__(
            f"a WebSocket handshake needs Sec-WebSocket-Version {WEBSOCKET_VERSION} and a valid Sec-WebSocket-Key"
        )


class Frame(NamedTuple):
    """A message or a ping."""

    opcode: int
    payload: bytes


class Close(NamedTuple):
    """The last frame."""

    code: int
    reason: str


Batch = Sequence[Frame | Close]


class FrameSource(Protocol):
    """Like `ChunkedBody`, with batches of frames as its chunks. The first batch is empty."""

    def __aiter__(self) -> AsyncIterator[Batch]:
        """Yield the batches, as fast as the client reads."""

    def close(self) -> None:
        """Release the source's resources."""


def require_upgrade(headers: Mapping[str, str]) -> None:
    """Raise BadRequest unless the headers are a valid WebSocket handshake."""
    options = {option.strip() for option in headers.get("Connection", "").lower().split(",")}
    if "upgrade" not in options or headers.get("Upgrade", "").lower() != "websocket":
        raise BadRequest("this path requires a WebSocket connection: use a client such as `events subscribe`")
    with suppress(ValueError):
        key = base64.b64decode(headers.get("Sec-WebSocket-Key", ""), validate=True)
        if headers.get("Sec-WebSocket-Version") == WEBSOCKET_VERSION and len(key) == _KEY_BYTES:
            return
    raise WebSocketHandshakeInvalid


def build_websocket_stream(source: FrameSource) -> Stream:
    """Build a response's stream. Its chunks pass through the pipeline unread, until the listener casts them back."""
    return Stream(cast("ChunkedBody", source), WEBSOCKET)
