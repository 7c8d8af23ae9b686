"""The error of a WebSocket handshake, which the HTTP layer can import without loading the WebSocket library."""

from typing import Final

from strongroom_node.sdk.errors import BadRequest

WEBSOCKET_VERSION: Final = "13"


class WebSocketHandshakeInvalid(BadRequest):
    """The handshake has another version or an invalid key."""

    def __init__(self) -> None:
        super().__init__(
            f"a WebSocket handshake needs Sec-WebSocket-Version {WEBSOCKET_VERSION} and a valid Sec-WebSocket-Key"
        )
