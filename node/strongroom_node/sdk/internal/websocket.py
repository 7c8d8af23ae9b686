"""The server's side of a WebSocket (RFC 6455): the handshake and outgoing frames. No I/O. Import it on first use.

A handler returns `Response(stream=Stream(frames, WEBSOCKET), headers=accept_upgrade(...))`. Each chunk of the stream
consists of complete frames. The first chunk is empty, and the last ends with a close frame.
"""

import base64
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from wsproto.frame_protocol import FrameProtocol
from wsproto.utilities import generate_accept_token

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal._handshake_error import WEBSOCKET_VERSION, WebSocketHandshakeInvalid

_KEY_BYTES: Final = 16

_ENCODER: Final = FrameProtocol(client=False, extensions=[])
"""The frame encoder. All connections share it, because a server's unfragmented frames depend on no state."""


def accept_upgrade(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the response headers that accept a request's WebSocket handshake. Raises BadRequest."""
    options = {option.strip() for option in headers.get("Connection", "").lower().split(",")}
    if "upgrade" not in options or headers.get("Upgrade", "").lower() != "websocket":
        raise BadRequest("this path requires a WebSocket connection: use a client such as `events subscribe`")
    key = headers.get("Sec-WebSocket-Key", "")
    version = headers.get("Sec-WebSocket-Version")
    with suppress(ValueError):
        if version == WEBSOCKET_VERSION and len(base64.b64decode(key, validate=True)) == _KEY_BYTES:
            accept_token = generate_accept_token(key.encode()).decode()
            return {"Upgrade": "websocket", "Sec-WebSocket-Accept": accept_token}
    raise WebSocketHandshakeInvalid


def encode_message_frame(message: str | bytes) -> bytes:
    """Encode a text or a binary message."""
    return bytes(_ENCODER.send_data(message, fin=True))


def encode_ping_frame(payload: bytes) -> bytes:
    """Encode a ping with at most 125 bytes."""
    return bytes(_ENCODER.ping(payload))


def encode_pong_frame(payload: bytes) -> bytes:
    """Encode the response to a ping."""
    return bytes(_ENCODER.pong(payload))


def encode_close_frame(code: int, reason: str) -> bytes:
    """Encode a close frame. The reason is truncated to 123 bytes."""
    return bytes(_ENCODER.close(code, reason))
