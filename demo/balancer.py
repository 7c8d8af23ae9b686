"""A minimal load balancer: round robin over TCP connections, skipping servers that refuse the connection.

`python demo/balancer.py --listen 8200 8210 8220 8230` listens on 127.0.0.1:8200. It does not parse HTTP, because any
node can handle any request.
"""

import argparse
import asyncio
import contextlib
import itertools
from collections.abc import Sequence

CONNECT_TIMEOUT_SECONDS = 5.0
RETRY_INTERVAL_SECONDS = 0.05
CHUNK_BYTES = 64 << 10


class Balancer:
    """Listens on a loopback port, between `start` and `stop`."""

    def __init__(self, ports: Sequence[int], port: int = 0) -> None:
        self.port = port
        self._ports = ports
        self._counter = itertools.count()
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Start listening."""
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", self.port)
        self.port = self._server.sockets[0].getsockname()[1]

    async def stop(self) -> None:
        """Stop listening and close all connections."""
        if self._server is not None:
            self._server.close()
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        try:
            await self._proxy(reader, writer)
        except OSError, asyncio.CancelledError:  # `stop` cancels; asyncio's own callback cannot take a cancelled task
            writer.transport.abort()

    async def _proxy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream = await self._connect_upstream()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(_copy_stream(reader, upstream[1]))
                group.create_task(_copy_stream(upstream[0], writer))
        finally:
            upstream[1].transport.abort()
            writer.transport.abort()

    async def _connect_upstream(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to the next server that accepts. Raise OSError if none does before the timeout."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + CONNECT_TIMEOUT_SECONDS
        while True:
            first = next(self._counter)
            for number in range(len(self._ports)):
                port = self._ports[(first + number) % len(self._ports)]
                with contextlib.suppress(OSError):
                    return await asyncio.open_connection("127.0.0.1", port)
            if loop.time() > deadline:
                raise ConnectionRefusedError("no server takes connections")
            await asyncio.sleep(RETRY_INTERVAL_SECONDS)


async def _copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while data := await reader.read(CHUNK_BYTES):
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()
    except OSError:
        writer.transport.abort()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--listen", type=int, required=True, help="port on 127.0.0.1")
    parser.add_argument("ports", type=int, nargs="+", help="ports of the servers on 127.0.0.1")
    options = parser.parse_args()
    balancer = Balancer(options.ports, options.listen)
    await balancer.start()
    await asyncio.Event().wait()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main())
