"""At its connection limit, a listener first evicts connections that have sent nothing."""

import asyncio

from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.settings import Timeouts
from strongroom_node.sdk.response import Response


async def wait_for_closed(clients):
    """Wait until the listener closes a connection, and return the indexes of the closed ones."""
    async with asyncio.timeout(20):
        while not (closed_indexes := [number for number, client in enumerate(clients) if client.reader.at_eof()]):
            await asyncio.sleep(0.001)
    return closed_indexes


async def test_connections_that_never_sent_a_request_are_evicted_for_new_clients():
    async with edge(connections_max=3, timeouts=Timeouts(head=1000, idle=2000)) as node:
        idle = await node.connect()
        assert await idle.is_alive()
        silent = [await node.connect() for _ in range(2)]
        await node.until(lambda: len(node.listener.connections) == 3)
        newcomers = [await node.connect() for _ in range(2)]
        assert all([await client.is_alive() for client in newcomers])
        assert all([await client.is_closed() for client in silent])
        assert await idle.is_alive()


async def test_oldest_connection_that_has_sent_nothing_is_evicted_first():
    async with edge(connections_max=3, timeouts=Timeouts(head=1000)) as node:
        silent = []
        for count in range(1, 4):
            silent.append(await node.connect())
            await node.until(lambda count=count: len(node.listener.connections) == count)
        assert await (await node.connect()).is_alive()
        assert await wait_for_closed(silent) == [0]


async def test_idle_connection_is_evicted_only_after_ten_seconds():
    async with edge(connections_max=1) as node:
        idle = await node.connect()
        assert await idle.is_alive()
        assert await (await node.connect()).is_closed()
        (await node.connection()).last_active_at -= 11
        assert await (await node.connect()).is_alive()
        assert await idle.is_closed()


async def test_connection_with_a_request_in_flight_is_not_evicted():
    may_finish, requests = asyncio.Event(), []

    async def handle(request):
        requests.append(request)
        await may_finish.wait()
        return Response(data={})

    async with edge(FakeCore(handle), connections_max=2) as node:
        clients = [await node.connect() for _ in range(2)]
        for client in clients:
            client.send(message("GET", "/v1/a"))
        await node.until(lambda: len(requests) == 2)
        assert await (await node.connect()).is_closed()
        assert node.core.rejections == [("connections", "full")]
        may_finish.set()
        assert [(await client.reply()).status for client in clients] == [200, 200]
