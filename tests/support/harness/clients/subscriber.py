"""Event subscribers on aiohttp's WebSocket client, which shares no code with the server's."""

import json
from contextlib import asynccontextmanager

import aiohttp
from support.harness.polling import TIMEOUT_SECONDS

POSITION_HEADER = "X-Strongroom-Event-Position"


def format_policy(path="secret/*", types=("*",), capabilities=("list", "subscribe")):
    """Return a policy that may subscribe to any type, and receives the events of one path pattern."""
    return (
        'path "sys/events/subscribe/*" { capabilities = ["read"] }\n'
        f'path "{path}" {{ capabilities = {json.dumps(capabilities)}\n subscribe_event_types = {json.dumps(types)} }}\n'
    )


class SubscriptionClosed(Exception):
    def __init__(self, code, reason):
        super().__init__(code, reason)
        self.code, self.reason = code, reason


class Subscriber:
    """One subscription. `position` is that of the handshake, or of the latest ping or JSON event."""

    def __init__(self, websocket):
        self.websocket = websocket
        self.position = websocket._response.headers[POSITION_HEADER]

    async def receive(self):
        """Return the next event: decoded JSON, or the bytes of protobuf. Raises SubscriptionClosed."""
        while (message := await self.websocket.receive(TIMEOUT_SECONDS)).type is aiohttp.WSMsgType.PING:
            self.position = bytes(message.data).decode()
        if message.type is aiohttp.WSMsgType.BINARY:
            return message.data
        if message.type is not aiohttp.WSMsgType.TEXT:
            raise SubscriptionClosed(message.data, message.extra)
        event = json.loads(message.data)
        self.position = event["id"]
        return event

    async def receive_path(self):
        """Return the next event's namespace and path, joined."""
        data = (await self.receive())["data"]
        return data.get("namespace", "") + data["event"]["metadata"]["path"]

    async def expect_close(self):
        """Return the close code. Fail if an event comes first."""
        try:
            event = await self.receive()
        except SubscriptionClosed as closed:
            return closed.code
        raise AssertionError(f"received {event}")


@asynccontextmanager
async def subscribe(address, token, pattern="*", prefix="", *, ssl=True, **query):
    """Subscribe in the namespace at `prefix`. Raises aiohttp.WSServerHandshakeError if the server rejects it."""
    url = f"{address}/v1/{prefix}sys/events/subscribe/{pattern}"
    options = {"params": {"json": "true", **query}, "headers": {"X-Vault-Token": token}, "autoping": False}
    async with aiohttp.ClientSession() as session, session.ws_connect(url, ssl=ssl, **options) as websocket:
        yield Subscriber(websocket)
