"""A TCP relay in front of a server, which can abort connections, refuse new ones, stop forwarding or be slow."""

import asyncio
import random
import time
from contextlib import suppress

from support.servers.loopback import HOST, LoopbackServer
from support.servers.server import free_port

_SEGMENT_BYTES = 8 << 10
_RETRANSMISSION_SECONDS = 0.2  # Linux's shortest timeout, which doubles with each further loss
_SEGMENTS_IN_FLIGHT_MAX = 128  # then the sender is blocked, as by a TCP window


class Relay(LoopbackServer):
    """Forwards bytes while `passes` is set."""

    def __init__(self, port: int) -> None:
        """`port` is the server's."""
        super().__init__(self._pass_both_ways, free_port())
        self.accepted = 0
        self.passes = asyncio.Event()
        self.passes.set()
        self.target_port = port

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"

    async def _connect_to_target(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(HOST, self.target_port)

    async def _pass_both_ways(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        there, back = await self._connect_to_target()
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


class ShapedRelay(Relay):
    """Delays each direction of each connection, and limits its bandwidth. Both may be changed at any time."""

    round_trip_seconds = 0.0
    bytes_per_second = float("inf")
    loss_rate = 0.0
    """A lost segment arrives after its retransmission, and holds up those behind it."""
    received_bytes = 0

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(_SEGMENTS_IN_FLIGHT_MAX)
        async with asyncio.TaskGroup() as tasks:
            receiving = tasks.create_task(self._schedule_segments(reader, in_flight))
            with suppress(OSError):
                while True:
                    arrival_at, data = await in_flight.get()
                    await asyncio.sleep(arrival_at - time.monotonic())
                    await self.passes.wait()
                    if not data:
                        break
                    writer.write(data)
                    await writer.drain()
            receiving.cancel()

    def _draw_loss_delay(self) -> float:
        losses = 0
        while random.random() < self.loss_rate:
            losses += 1
        return _RETRANSMISSION_SECONDS * (2**losses - 1)

    async def _schedule_segments(
        self, reader: asyncio.StreamReader, in_flight: asyncio.Queue[tuple[float, bytes]]
    ) -> None:
        busy_until = 0.0
        with suppress(OSError):
            while data := await reader.read(_SEGMENT_BYTES):
                self.received_bytes += len(data)
                busy_until = max(busy_until, time.monotonic()) + len(data) / self.bytes_per_second
                await in_flight.put((busy_until + self.round_trip_seconds / 2 + self._draw_loss_delay(), data))
        await in_flight.put((time.monotonic() + self.round_trip_seconds / 2, b""))
