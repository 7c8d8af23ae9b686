"""An HTTP server in the test's event loop whose responses a test scripts, including broken ones."""

import asyncio
import inspect
import json
from dataclasses import dataclass
from typing import Any

from support.servers.loopback import HOST, LoopbackServer

DISCONNECT = b""


@dataclass
class Received:
    method: str
    target: str
    headers: list[tuple[str, str]]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    def get_header(self, name: str) -> str | None:
        return next((value for key, value in self.headers if key.lower() == name.lower()), None)


def respond(status: int = 200, body: Any = None, **headers: str) -> bytes:
    """Encode a response. Underscores in header names become hyphens."""
    content = body if isinstance(body, bytes) else json.dumps(body or {}).encode()
    lines = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 {status} X\r\n{lines}Content-Length: {len(content)}\r\n\r\n".encode() + content


def fail(status: int, *errors: str, **headers: str) -> bytes:
    return respond(status, {"errors": list(errors)}, **headers)


async def read_request(reader: asyncio.StreamReader) -> tuple[Received, bytes]:
    """Read one request, and return it parsed and as bytes."""
    head = await reader.readuntil(b"\r\n\r\n")
    line, *lines = head.decode("latin-1").removesuffix("\r\n\r\n").split("\r\n")
    request = Received(*line.split()[:2], [tuple(text.split(": ", 1)) for text in lines], b"")
    request.body = await reader.readexactly(int(request.get_header("Content-Length") or 0))
    return request, head + request.body


class ScriptedServer(LoopbackServer):
    """Responds to each path from its script, repeating the last item.

    An item is the bytes of a response, DISCONNECT, or a function of the request that returns or awaits one of these.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(self.serve, **options)
        self.scripts: dict[str, list[Any]] = {}
        self.requests: list[Received] = []
        self.accepted = 0

    @property
    def address(self) -> str:
        return f"http://{HOST}:{self.port}"

    def script(self, path: str, *items: Any) -> None:
        self.scripts[path] = list(items)

    def sent_to(self, path: str) -> list[Received]:
        return [request for request in self.requests if _get_path(request) == path]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        try:
            while True:
                request, _ = await read_request(reader)
                self.requests.append(request)
                script = self.scripts.get(_get_path(request), [fail(404)])
                item = script.pop(0) if len(script) > 1 else script[0]
                response = item(request) if callable(item) else item
                response = await response if inspect.isawaitable(response) else response
                writer.write(response)
                if response == DISCONNECT or b"Connection: close" in response:
                    return
        except asyncio.IncompleteReadError, OSError:
            pass


def _get_path(request: Received) -> str:
    return request.target.partition("?")[0].partition("/v1/")[2]


async def hang(_request: Received) -> bytes:
    await asyncio.Event().wait()
