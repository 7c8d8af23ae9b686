"""A WebSocket's handshake and outgoing frames (RFC 6455), for plugins. The server uses `_websocket_stream.py`.

A handler returns `Response(stream=Stream(frames, WEBSOCKET), headers=accept_upgrade(...))`. Each chunk of the stream
consists of complete frames. The first chunk is empty, and the last ends with a close frame.
"""

from collections.abc import Mapping
from typing import Final

from wsproto.frame_protocol import FrameProtocol
from wsproto.utilities import generate_accept_token

from strongroom_node.sdk.internal._websocket_stream import require_upgrade

_ENCODER: Final = FrameProtocol(client=False, extensions=[])
"""The frame encoder. All connections share it, because a server's unfragmented frames depend on no state."""


def accept_upgrade(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the response headers that accept a request's WebSocket handshake. Raises BadRequest."""
    require_upgrade(headers)
    accept_token = generate_accept_token(headers["Sec-WebSocket-Key"].encode()).decode()
    return {"Upgrade": "websocket", "Sec-WebSocket-Accept": accept_token}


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
