"""An address that keeps timing out gets hardly any connections while it has a slow request, until its burst ends."""

import asyncio
import math
import socket
import struct
from collections import Counter

import pytest
from support.harness.edge import FakeCore, edge, message
from support.harness.node import running_node

from strongroom_node.http.server import handshakes
from strongroom_node.http.server.handshakes import SLOW_REQUEST_SECONDS, HandshakeQueue
from strongroom_node.http.server.overload_detector import CLIENT_RETENTION_SECONDS, INTERVAL_SECONDS
from strongroom_node.sdk.concurrency.fair_queue import WAIT_LIMIT_SECONDS_MIN

HELLO = b"\x16\x03\x01\x01\x2c"
OTHER_HELLO = b"\x16\x03\x01\x02\x05"
GROUP = HELLO.hex()
DIALS_PER_SECOND = 32


class FakeSocket:
    """A connection for one request, which takes `request_seconds`."""

    def __init__(self, request_seconds):
        self.request_seconds = request_seconds
        self.is_closed = False

    def getsockopt(self, *_):
        return handshakes._TCP_ESTABLISHED

    def close(self):
        self.is_closed = True


class Node:
    """A handshake queue with a fake clock, and the requests of its connections."""

    def __init__(self):
        self.now = 100.0
        self.requests = []
        self.scan_count = 0
        self.rejections = Counter()
        self.queue = HandshakeQueue(
            lambda client, peer, group: self.start_request(peer[0], client.request_seconds, group),
            lambda *labels: self.rejections.update([labels]),
            self.list_slow_sources,
            lambda: self.now,
            lambda: 0.0,
        )

    def start_request(self, address, seconds, group=GROUP):
        self.requests.append(((group, address), self.now, self.now + seconds))

    def list_slow_sources(self, seconds):
        self.scan_count += 1
        return {source for source, start, end in self.requests if start + seconds < self.now < end}

    def dial(self, address="app", hello=HELLO, request_seconds=0.0):
        client = FakeSocket(request_seconds)
        self.queue.add(client, (address, 0), hello)
        return client

    async def drain(self):
        while self.queue:
            await asyncio.sleep(0)

    async def overload(self, *addresses):
        """Let the addresses time out for a little over an interval, while their sockets wait."""
        for address in addresses:
            self.dial(address)
        for _ in range(11):
            self.now += 0.11
            for address in addresses:
                self.queue.record_timeout(address, GROUP)
        await self.drain()

    async def run_second(self, addresses=("app",), *, dial_count=DIALS_PER_SECOND, cancels=False, **request):
        """Dial evenly from each address, and return the number of accepted connections."""
        accepted_count = 0
        for _ in range(dial_count):
            self.now += 1 / dial_count
            for address in addresses:
                client = self.dial(address, **request)
                if cancels:
                    self.queue.record_timeout(address, GROUP)
                await self.drain()
                accepted_count += not client.is_closed
        return accepted_count


async def test_overloading_addresses_with_a_slow_request_share_one_connection_a_second():
    node = Node()
    for address in "abc":
        node.start_request(address, math.inf)
    await node.overload(*"abc")
    assert [await node.run_second("abc") for _ in range(5)] == [1] * 5
    assert node.rejections == {("handshakes", "full"): 5 * (3 * DIALS_PER_SECOND - 1)}
    assert node.scan_count <= 5 * 10


@pytest.mark.parametrize(
    ("slow_address", "slow_hello", "address", "hello"),
    [
        pytest.param("other", HELLO, "app", HELLO, id="no slow request"),
        pytest.param("other", HELLO, "other", HELLO, id="no timeout"),
        pytest.param("app", OTHER_HELLO, "app", OTHER_HELLO, id="timeouts of another program"),
        pytest.param("app", OTHER_HELLO, "app", HELLO, id="slow request of another program"),
    ],
)
async def test_connection_is_accepted_unless_its_source_has_both_timeouts_and_a_slow_request(
    slow_address, slow_hello, address, hello
):
    node = Node()
    node.start_request(slow_address, math.inf, slow_hello.hex())
    await node.overload("app")
    assert await node.run_second([address], hello=hello) == DIALS_PER_SECOND


async def test_connections_are_accepted_as_soon_as_the_slow_request_has_completed():
    node = Node()
    await node.overload("app")
    node.requests.append(((GROUP, "app"), node.now - 1, node.now + 1.75))
    counts = [await node.run_second() for _ in range(3)]
    assert (counts[0], counts[2]) == (1, DIALS_PER_SECOND)


@pytest.mark.parametrize("dial_count", [4, DIALS_PER_SECOND, 512])
@pytest.mark.parametrize(
    ("first_request_seconds", "request_seconds"), [(math.inf, 0), (4, 3)], ids=["subscription", "slow engine"]
)
@pytest.mark.parametrize("has_flood_elsewhere", [False, True])
async def test_patient_client_recovers_after_a_burst_although_it_keeps_dialing(
    first_request_seconds, request_seconds, dial_count, has_flood_elsewhere
):
    node = Node()
    node.start_request("app", first_request_seconds)
    await node.overload("app")
    counts = []
    for _ in range(2 * int(CLIENT_RETENTION_SECONDS)):
        counts.append(await node.run_second(dial_count=dial_count, request_seconds=request_seconds))
        if has_flood_elsewhere:
            node.dial("flood")
            node.now += WAIT_LIMIT_SECONDS_MIN
            for _ in range(100):
                node.queue.record_timeout("flood", GROUP)
            await node.drain()
    assert counts[0] < dial_count
    assert set(counts[int(CLIENT_RETENTION_SECONDS + INTERVAL_SECONDS) :]) == {dial_count}


async def test_cancelled_requests_on_an_idle_node_do_not_prolong_the_limit_after_a_burst():
    node = Node()
    node.start_request("app", math.inf)
    await node.overload("app")
    counts = [await node.run_second(cancels=True) for _ in range(3 * int(CLIENT_RETENTION_SECONDS))]
    assert counts[0] == 1
    assert set(counts[int(CLIENT_RETENTION_SECONDS + 2 * INTERVAL_SECONDS) :]) == {DIALS_PER_SECOND}


async def test_client_with_a_subscription_that_cancels_requests_on_an_idle_node_keeps_its_connections():
    node = Node()
    node.start_request("app", math.inf)
    assert [await node.run_second(cancels=True) for _ in range(5)] == [DIALS_PER_SECOND] * 5


@pytest.mark.parametrize(
    ("path", "age_seconds", "sources"),
    [("slow", 2 * SLOW_REQUEST_SECONDS, {("", "127.0.0.1")}), ("slow", -60, set()), ("fast", 60, set())],
    ids=["old request", "young request", "idle connection"],
)
async def test_listener_lists_only_addresses_with_an_old_request_in_flight(path, age_seconds, sources):
    async def respond_unless_slow(request):
        if request.path == "slow":
            await asyncio.Event().wait()

    async with edge(FakeCore(respond_unless_slow)) as server:
        client = await server.connect()
        client.send(message("GET", f"/v1/{path}"))
        await (client.reply() if path == "fast" else server.until(lambda: server.core.requests))
        (await server.connection()).last_active_at -= age_seconds  # negative: young, however busy the host is
        assert server.listener.list_slow_sources(SLOW_REQUEST_SECONDS) == sources


async def test_request_whose_client_withholds_the_body_is_not_slow():
    async with edge(FakeCore()) as server:
        client = await server.connect()
        client.send(message("PUT", "/v1/a", "Content-Length: 2"))
        connection = await server.connection()
        await server.until(lambda: connection.is_receiving_body)
        connection.last_active_at -= 60
        assert not server.listener.list_slow_sources(SLOW_REQUEST_SECONDS)


async def test_request_whose_client_does_not_read_the_response_is_not_slow():
    async with edge(FakeCore()) as server:
        client = await server.connect()
        connection = await server.connection()
        connection.pause_writing()
        client.send(message("GET", "/v1/a"))
        await client.reply()
        connection.last_active_at -= 60
        assert connection.is_busy
        assert not server.listener.list_slow_sources(SLOW_REQUEST_SECONDS)
        connection.resume_writing()


async def test_caller_below_the_capacity_gets_no_503_for_cancelling_requests():
    """For several intervals, the caller has 80 writes in flight, and cancels every second one."""
    async with running_node() as node, edge(node.core) as server:
        handle = server.listener.responder.handle
        release = asyncio.Event()
        waiting = []

        async def handle_slowly(request):
            waiting.append(request)
            await release.wait()
            return await handle(request)

        server.listener.responder.handle = handle_slowly
        write = message("PUT", "/v1/secret/data/a", "X-Vault-Token: root", body=b'{"data":{"a":"b"}}')
        loop = asyncio.get_running_loop()
        deadline = loop.time() + 3 * INTERVAL_SECONDS
        while loop.time() < deadline:
            clients = [await server.connect() for _ in range(80)]
            for client in clients:
                client.send(write)
            await server.until(lambda: len(waiting) == 80)
            for client in clients[::2]:
                client_socket = client.writer.get_extra_info("socket")
                client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.writer.transport.abort()
            await server.until(lambda: sum(each.is_lost for each in server.listener.connections) == 40)
            release.set()
            for client in clients[1::2]:
                assert (await client.reply()).status == 200
                client.writer.close()
            await server.until(lambda: not server.listener.connections)
            release.clear()
            waiting.clear()
