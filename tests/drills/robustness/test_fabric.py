"""The links between the nodes of a run."""

import asyncio
from contextlib import closing

from drills.robustness import fabric
from support.servers.loopback import HOST, LoopbackServer
from support.servers.server import free_port


async def test_target_notices_a_closed_link_while_no_traffic_passes(monkeypatch):
    monkeypatch.setattr(fabric, "KEEPALIVE_TIMEOUT_SECONDS", 0)
    received = asyncio.Queue()

    async def receive(reader, _writer):
        received.put_nowait(await reader.readline())
        received.put_nowait(await reader.read())

    async with asyncio.timeout(30), LoopbackServer(receive, free_port()) as target:
        link = fabric.Link(target.port)
        async with LoopbackServer(link.forward, free_port()) as relay:
            _, writer = await asyncio.open_connection(HOST, relay.port)
            with closing(writer):
                writer.write(b"hello\n")
                assert await received.get() == b"hello\n"
                link.passes.clear()
                link.close_connections()
                assert await received.get() == b""
