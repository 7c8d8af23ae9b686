"""Minimal HTTP servers, as a lower bound for the cost of a request: `python floor.py aiohttp|uvloop PORT`."""

import asyncio
import json
import sys

import uvloop
from aiohttp import web

BODY = json.dumps({"data": {"value": "v" * 1024}}).encode()
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY)


class FixedResponseProtocol(asyncio.Protocol):
    """Responds to any data that ends with an empty line, without parsing it."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.write = transport.write

    def data_received(self, data: bytes) -> None:
        if data.endswith(b"\r\n\r\n"):
            self.write(RESPONSE)


async def handle_request(_request: web.Request) -> web.Response:
    return web.Response(body=BODY, content_type="application/json")


async def serve(kind: str, port: int) -> None:
    loop = asyncio.get_running_loop()
    if kind == "uvloop":
        await loop.create_server(FixedResponseProtocol, "127.0.0.1", port)
    else:
        application = web.Application()
        application.router.add_get("/{path:.*}", handle_request)
        runner = web.AppRunner(application, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port).start()
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1], int(sys.argv[2])))
