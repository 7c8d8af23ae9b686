"""An in-process TCP server that leaves no connection open.

A connection that outlives its event loop is reported when it is garbage-collected, and fails an unrelated test.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Self

HOST = "127.0.0.1"

Handle = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class LoopbackServer:
    """Passes each connection to `handle`, and closes it afterwards. `open` may follow `close`, on the same port."""

    def __init__(self, handle: Handle, port: int = 0, host: str = HOST, **options: Any) -> None:
        """`options` are those of `asyncio.start_server`."""
        self.port = port
        self.connections: set[asyncio.Task[None]] = set()
        """The tasks that handle the open connections."""
        self._handle = handle
        self._host = host
        self._options = options
        self._server: asyncio.Server | None = None

    async def open(self) -> None:
        """Start accepting connections."""
        self._server = await asyncio.start_server(self._serve, self._host, self.port, **self._options)
        self.port = self._server.sockets[0].getsockname()[1]

    async def close(self) -> None:
        """Stop accepting connections, and abort the open ones. Idempotent."""
        server, self._server = self._server, None
        if server is None:
            return
        # asyncio leaks a connection that it accepts in the iteration before `close`, so one iteration passes without
        # accepting.
        for listening in server.sockets:
            asyncio.get_running_loop().remove_reader(listening.fileno())
        await asyncio.sleep(0)
        server.close()
        await self.cut()
        await server.wait_closed()

    async def cut(self) -> None:
        """Abort all connections."""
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
            # Aborted, or closed by the peer: asyncio would log either.
            with suppress(asyncio.CancelledError, OSError, EOFError):
                if self._server is not None:
                    await self._handle(reader, writer)
                    writer.close()
                    await writer.wait_closed()
        finally:
            writer.transport.abort()
            self.connections.remove(task)
