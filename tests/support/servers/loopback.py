"""A server in the process of a test, which leaves no connection behind.

A connection that is open when its event loop ends is reported once it is collected, as an error of the test that runs then.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Self

HOST = "127.0.0.1"

Handle = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class LoopbackServer:
    """Gives each connection to `handle`, and closes it when that returns. `open` may follow `close`, on the same port."""

    def __init__(self, handle: Handle, port: int = 0, host: str = HOST, **options: Any) -> None:
        """`options` are those of `asyncio.start_server`."""
        self.port = port
        self.connections: set[asyncio.Task[None]] = set()
        """Those that are open, as the tasks that handle them."""
        self._handle = handle
        self._host = host
        self._options = options
        self._server: asyncio.Server | None = None

    async def open(self) -> None:
        """Take connections."""
        self._server = await asyncio.start_server(self._serve, self._host, self.port, **self._options)
        self.port = self._server.sockets[0].getsockname()[1]

    async def close(self) -> None:
        """Take no connections, and cut those that there are. Idempotent."""
        server, self._server = self._server, None
        if server is None:
            return
        # asyncio forgets to close what it accepted in the turn before `close`: so that nothing is, the turn between is quiet.
        for listening in server.sockets:
            asyncio.get_running_loop().remove_reader(listening.fileno())
        ended = asyncio.ensure_future(server.wait_closed())  # after `close`, Python 3.11 would wait for nothing
        await asyncio.sleep(0)
        server.close()
        await self.cut()
        await ended

    async def cut(self) -> None:
        """End all connections."""
        tasks = list(self.connections)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks)

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.connections.add(task)
        try:
            # Cut, or left by the other side: asyncio would log either.
            with suppress(asyncio.CancelledError, OSError, EOFError):
                if self._server is not None:
                    await self._handle(reader, writer)
                    writer.close()
                    await writer.wait_closed()
        finally:
            writer.transport.abort()
            self.connections.remove(task)
