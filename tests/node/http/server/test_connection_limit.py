"""A listener that has as many connections as it may: who has said nothing goes first."""

import asyncio

from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.settings import Timeouts
from strongroom_node.sdk.response import Response


async def closed(clients):
    """Which of some connections the listener ends first."""
    async with asyncio.timeout(20):
        while not (ended := [number for number, client in enumerate(clients) if client.reader.at_eof()]):
            await asyncio.sleep(0.001)
    return ended


async def test_silent_connections_keep_nobody_out():
    async with edge(connections_max=3, timeouts=Timeouts(head=1000, idle=2000)) as node:
        idle = await node.connect()
        assert await idle.is_alive()
        silent = [await node.connect() for _ in range(2)]
        await node.until(lambda: len(node.listener.connections) == 3)
        newcomers = [await node.connect() for _ in range(2)]
        assert all([await client.is_alive() for client in newcomers])
        assert all([await client.is_closed() for client in silent])
        assert await idle.is_alive()


async def test_who_has_waited_longest_goes_first():
    async with edge(connections_max=3, timeouts=Timeouts(head=1000)) as node:
        silent = []
        for count in range(1, 4):
            silent.append(await node.connect())
            await node.until(lambda count=count: len(node.listener.connections) == count)
        assert await (await node.connect()).is_alive()
        assert await closed(silent) == [0]


async def test_idle_clients_go_after_a_while():
    async with edge(connections_max=1) as node:
        idle = await node.connect()
        assert await idle.is_alive()
        assert await (await node.connect()).is_closed()
        (await node.connection()).since -= 11
        assert await (await node.connect()).is_alive()
        assert await idle.is_closed()


async def test_who_is_being_answered_stays():
    go, asked = asyncio.Event(), []

    async def answer(request):
        asked.append(request)
        await go.wait()
        return Response(data={})

    async with edge(FakeCore(answer), connections_max=2) as node:
        clients = [await node.connect() for _ in range(2)]
        for client in clients:
            client.send(message("GET", "/v1/a"))
        await node.until(lambda: len(asked) == 2)
        assert await (await node.connect()).is_closed()
        go.set()
        assert [(await client.reply()).status for client in clients] == [200, 200]
