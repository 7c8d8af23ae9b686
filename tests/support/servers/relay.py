"""A TCP relay in front of a server, which can abort connections, refuse new ones or stop forwarding."""

import asyncio
from contextlib import suppress

from support.servers.loopback import HOST, LoopbackServer
from support.servers.server import free_port


class Relay(LoopbackServer):
    """Forwards bytes while `passes` is set."""

    def __init__(self, port: int) -> None:
        """`port` is the server's."""
        super().__init__(self._pass_both_ways, free_port())
        self.accepted = 0
        self.passes = asyncio.Event()
        self.passes.set()
        self._target = port

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"

    async def _pass_both_ways(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        there, back = await asyncio.open_connection(HOST, self._target)
        ways = [asyncio.ensure_future(self._pass(reader, back)), asyncio.ensure_future(self._pass(there, writer))]
        try:
            await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        finally:
            back.close()  # before anything is awaited: `cut` may come right then
            for way in ways:
                way.cancel()
            await asyncio.gather(*ways, return_exceptions=True)

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(65536):
                await self.passes.wait()
                writer.write(data)
                await writer.drain()
