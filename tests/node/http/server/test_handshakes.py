"""Which TLS handshakes start first, and which sockets are closed without one."""

import asyncio
import select
import socket
import ssl
import struct
from collections import Counter
from contextlib import ExitStack, suppress

import pytest
import trustme
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.server import handshakes
from strongroom_node.http.server.handshakes import GROUPS_PER_ADDRESS_MAX, HandshakeQueue
from strongroom_node.http.server.overload_detector import CLIENT_RETENTION_SECONDS, RETENTION_SECONDS
from strongroom_node.http.settings import ProxyProtocol, Timeouts, TLSSettings


def build_hello(length=300):
    return b"\x16\x03\x01" + length.to_bytes(2)


GROUP = build_hello().hex()


class Sockets:
    def __init__(self, stack):
        self.stack = stack
        self.server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.now = self.cpu_seconds = 0.0
        self.started = []
        self.rejections = Counter()
        self.queue = HandshakeQueue(
            lambda client, _peer, _group: self.started.append(client),
            lambda _queue, reason: self.rejections.update([reason]),
            lambda _seconds: set(),
            lambda: self.now,
            lambda: self.cpu_seconds,
        )

    def add(self, address="app", length=300, has_left=False):
        client = self.stack.enter_context(socket.create_connection(self.server.getsockname()))
        accepted = self.stack.enter_context(self.server.accept()[0])
        if has_left:
            client.close()
            poll = select.poll()
            poll.register(accepted, select.POLLIN)
            poll.poll()
        self.queue.add(accepted, (address, 0), build_hello(length))
        return accepted

    async def drain(self):
        while self.queue:
            await asyncio.sleep(0)


@pytest.fixture
def sockets():
    with ExitStack() as stack:
        yield Sockets(stack)


@pytest.mark.parametrize(
    ("flood", "probe", "position"),
    [
        (lambda _: ("app", 300), ("probe", 300), 1),
        (lambda _: ("app", 300), ("app", 517), 1),
        (lambda number: (f"app{number}", 300), ("probe", 517), 1),
        (lambda number: ("app", number), ("probe", 517), GROUPS_PER_ADDRESS_MAX + 1),
    ],
    ids=["own address", "shared address", "fleet", "varying hello"],
)
async def test_probe_overtakes_a_flood(sockets, flood, probe, position):
    for number in range(30):
        sockets.add(*flood(number))
    probe_socket = sockets.add(*probe)
    await sockets.drain()
    assert sockets.started.index(probe_socket) == position


@pytest.mark.parametrize(("iteration_seconds", "count"), [(0, 10), (0.0017, 2), (1, 40)])
async def test_handshakes_use_idle_time_and_a_share_of_busy_time(sockets, iteration_seconds, count):
    for _ in range(50 + handshakes.LIGHT_SOCKETS_MAX):
        sockets.add()
    for _ in range(10):
        sockets.cpu_seconds += iteration_seconds
        await asyncio.sleep(0)
    assert len(sockets.started) == count
    sockets.queue.close()


@pytest.mark.parametrize(("address", "count"), [("app", 1), ("without waiting sockets", 4)])
async def test_long_iteration_starts_one_handshake_while_clients_time_out(sockets, address, count):
    for _ in range(50):
        sockets.add()
    sockets.queue.record_timeout(address, GROUP)
    for total in (count, count + 4):
        sockets.cpu_seconds += 0.04
        await asyncio.sleep(0)
        assert len(sockets.started) == total
        sockets.now += RETENTION_SECONDS
        sockets.add()
    sockets.queue.close()


async def test_client_that_has_left_gets_no_handshake(sockets):
    closed = sockets.add(has_left=True)
    waiting = sockets.add()
    await sockets.drain()
    assert (sockets.started, closed.fileno(), sockets.rejections) == ([waiting], -1, {"disconnected": 1})


@pytest.mark.parametrize("evidence", ["closed sockets", "abandoned requests", "another address", "none"])
async def test_sockets_are_closed_only_if_their_clients_give_up(sockets, evidence):
    for number in range(120):
        sockets.add(has_left=evidence == "closed sockets" and number % 3)
    patient = [sockets.add("batch", 517) for _ in range(30)]
    while sockets.queue:
        sockets.now += 0.1
        address = {"abandoned requests": "app", "another address": "b"}.get(evidence, "")
        sockets.queue.record_timeout(address, GROUP)
        await asyncio.sleep(0)
    assert (sockets.rejections["full"] > 20) == (evidence in {"closed sockets", "abandoned requests"})
    assert set(patient) <= set(sockets.started)


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    ca = trustme.CA()
    file = tmp_path_factory.mktemp("tls") / "server.pem"
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(file)
    return TLSSettings(file, file), ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())


async def respond_unless_slow(request):
    if request.path == "slow":
        await asyncio.Event().wait()


@pytest.mark.parametrize("closed_by", ["client", "node"])
async def test_unused_connection_is_a_possible_timeout_if_its_client_closes_it(tls, monkeypatch, closed_by):
    reports = []
    monkeypatch.setattr(HandshakeQueue, "record_timeout", lambda *_, **report: reports.append(report))
    async with edge(tls=tls[0]) as server:
        unused = await server.connect(ssl=tls[1])
        connection = await server.connection()
        (unused.writer if closed_by == "client" else connection).close()
        await server.until(lambda: not server.listener.connections)
    assert reports == ([{"is_ambiguous": True}] if closed_by == "client" else [])


async def test_listener_reports_only_clients_that_leave_without_a_response(tls, monkeypatch):
    reports = []
    monkeypatch.setattr(
        HandshakeQueue,
        "record_timeout",
        lambda _queue, address, group, **_: reports.append((address, group[:6])),
    )
    async with edge(FakeCore(respond_unless_slow), tls=tls[0]) as server:
        served = await server.connect(ssl=tls[1])
        served.send(message("GET", "/v1/fast"))
        await served.reply()
        served.writer.close()
        await server.until(lambda: not server.listener.connections)
        assert not reports
        impatient = await server.connect(ssl=tls[1])
        impatient.send(message("GET", "/v1/slow"))
        await server.until(lambda: len(server.core.requests) == 2)
        impatient.writer.transport.abort()
        await server.until(lambda: reports)
    assert reports == [("127.0.0.1", GROUP[:6])]


async def test_waiting_sockets_count_toward_the_connection_limit(tls, monkeypatch):
    monkeypatch.setattr(handshakes, "HANDSHAKES_PER_ITERATION_MAX", 0)
    async with edge(tls=tls[0], connections_max=2) as server:
        for _ in range(2 + 128 + 1):
            (await server.connect()).send(build_hello())
        with pytest.raises(ConnectionResetError):
            await server.clients[0].rest()
        assert server.core.rejections == [("handshakes", "full")]


RESERVE = 128
PATIENT = Timeouts(head=1000, tls_handshake=1000, proxy_header=1000)
PROXY_HEADER = b"PROXY TCP4 192.0.2.1 127.0.0.1 4711 8200\r\n"


async def open_silent_sockets(server, count, first_bytes=b""):
    for _ in range(count):
        (await server.connect()).send(first_bytes)
    return server.clients[-count:]


async def open_stalled_handshake(server):
    running = server.listener._acceptor._running
    earlier = set(running)
    client = await server.connect()
    client.send(build_hello())
    await server.until(lambda: set(running) - earlier)
    return client


@pytest.mark.parametrize(
    ("early_bytes", "late_bytes", "has_tls"),
    [
        pytest.param(b"", b"", True, id="late hello"),
        pytest.param(PROXY_HEADER, b"", True, id="late hello behind a balancer"),
        pytest.param(b"", PROXY_HEADER, False, id="late PROXY header"),
    ],
)
async def test_silent_sockets_are_closed_only_above_the_connection_limit(tls, early_bytes, late_bytes, has_tls):
    proxy_protocol = ProxyProtocol("use_always") if early_bytes or late_bytes else None
    async with edge(
        tls=tls[0] if has_tls else None, proxy_protocol=proxy_protocol, connections_max=20, timeouts=PATIENT
    ) as server:
        oldest, second, *_ = await open_silent_sockets(server, 20 + RESERVE + 1, early_bytes)
        assert await oldest.is_closed()
        second.send(late_bytes)
        if has_tls:
            await second.writer.start_tls(tls[1], server_hostname="127.0.0.1")
        assert await second.is_alive()
        assert server.core.rejections == [("handshakes", "full")]


async def test_late_proxy_headers_that_arrive_together_are_all_served_without_tls():
    async with edge(proxy_protocol=ProxyProtocol("use_always"), connections_max=200, timeouts=PATIENT) as server:
        clients = await open_silent_sockets(server, RESERVE + 10)
        for client in clients:
            client.send(PROXY_HEADER + message("GET", "/v1/a"))
        assert {(await client.reply()).status for client in clients} == {200}


async def test_silent_sockets_evict_no_running_handshake(tls):
    async with edge(tls=tls[0], connections_max=20, timeouts=PATIENT) as server:
        running = await open_stalled_handshake(server)
        oldest, *_ = await open_silent_sockets(server, 20 + RESERVE)
        assert await oldest.is_closed()
        assert not running.reader.at_eof()
        assert server.core.rejections == [("handshakes", "full")]


async def test_running_handshakes_are_limited_to_the_reserve_and_evict_no_silent_socket(tls):
    async with edge(tls=tls[0], connections_max=20, timeouts=PATIENT) as server:
        silent = await server.connect()
        oldest, *_ = [await open_stalled_handshake(server) for _ in range(RESERVE + 1)]
        assert server.core.rejections == [("handshakes", "full")]
        assert await oldest.is_closed()
        await silent.writer.start_tls(tls[1], server_hostname="127.0.0.1")
        assert await silent.is_alive()


async def test_established_connections_reduce_the_limit_of_silent_sockets(tls):
    async with edge(tls=tls[0], connections_max=1, timeouts=PATIENT) as server:
        established = await server.connect(ssl=tls[1])
        assert await established.is_alive()
        oldest, *_ = await open_silent_sockets(server, RESERVE + 1)
        assert await oldest.is_closed()
        assert await established.is_alive()


async def test_drain_closes_a_running_handshake(tls):
    async with edge(tls=tls[0], timeouts=PATIENT) as server:
        running = await open_stalled_handshake(server)
        await server.listener.drain(0)
        with suppress(ConnectionResetError):  # the node may not have read the ClientHello yet
            assert await running.is_closed()


async def test_client_that_sends_no_hello_times_out(tls):
    async with edge(tls=tls[0], timeouts=Timeouts(tls_handshake=0.01)) as server:
        assert await (await server.connect()).is_closed()


@pytest.mark.parametrize("timeout_in", ["same program", "another program", "another address", "earlier burst"])
async def test_possible_half_closes_count_only_after_a_timeout_of_the_same_source(sockets, timeout_in):
    length = 517 if timeout_in == "another program" else 300
    address = "other" if timeout_in == "another address" else "app"
    sockets.add(address, length)
    sockets.queue.record_timeout(address, build_hello(length).hex())
    if timeout_in == "earlier burst":
        sockets.now += RETENTION_SECONDS
    for _ in range(60):
        sockets.add()
    while sockets.queue:
        sockets.now += 0.1
        sockets.queue.record_timeout("app", GROUP, is_ambiguous=True)
        await asyncio.sleep(0)
    assert bool(sockets.rejections) == (timeout_in == "same program")


@pytest.mark.parametrize(
    ("batches", "waited_seconds", "is_reset", "is_ambiguous"),
    [
        pytest.param(["slow"], -60, False, True, id="first request"),
        pytest.param(["slow fast"], 1, False, True, id="start of a pipeline"),
        pytest.param(["fast slow"], 1, False, True, id="end of a pipeline"),
        pytest.param(["slow"], 1, False, False, id="after a wait"),
        pytest.param(["fast", "slow"], -60, False, False, id="reused connection"),
        pytest.param(["slow"], -60, True, False, id="reset"),
    ],
)
async def test_listener_distinguishes_timeouts_from_possible_half_closes(
    tls, monkeypatch, batches, waited_seconds, is_reset, is_ambiguous
):
    reports = []
    monkeypatch.setattr(HandshakeQueue, "record_timeout", lambda *_, **report: reports.append(report))
    async with edge(FakeCore(respond_unless_slow), tls=tls[0]) as server:
        client = await server.connect(ssl=tls[1])
        for batch in batches:
            client.send(b"".join(message("GET", f"/v1/{path}") for path in batch.split()))
            if batch.startswith("fast"):
                await client.reply()
        await server.until(lambda: any(request.path == "slow" for request in server.core.requests))
        (await server.connection()).last_active_at -= waited_seconds  # negative: no wait, however busy the host is
        if is_reset:
            client_socket = client.writer.get_extra_info("socket")
            client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        (client.writer.transport.abort if is_reset else client.writer.close)()
        await server.until(lambda: reports)
    assert reports == [{"is_ambiguous": is_ambiguous}]


async def test_closed_sockets_are_skipped_in_batches(sockets, monkeypatch):
    monkeypatch.setattr(handshakes, "_SKIPS_PER_ITERATION", 2)
    for _ in range(5):
        sockets.add(has_left=True)
    await asyncio.sleep(0)
    assert sockets.rejections == {"disconnected": 2}
    await sockets.drain()


async def test_long_backlog_retains_a_limited_number_of_addresses(sockets, monkeypatch):
    monkeypatch.setattr(handshakes, "_ADDRESSES_MAX", 2)
    for number in range(5):
        sockets.add(f"app{number}")
    assert len(sockets.queue._groups_by_address) <= 2
    await sockets.drain()


async def test_empty_queue_lets_the_event_loop_sleep(sockets):
    sockets.add()
    await sockets.drain()
    assert not sockets.queue._is_batch_scheduled


async def test_abandoned_request_is_ignored_if_its_address_no_longer_waits(sockets):
    sockets.add()
    await sockets.drain()
    sockets.queue.record_timeout("app", GROUP)
    assert not sockets.queue._detectors


@pytest.mark.parametrize(("backlog_seconds", "has_backlog"), [(0.24, False), (0.26, True)])
async def test_abandoned_socket_shows_a_backlog_only_after_a_wait(sockets, backlog_seconds, has_backlog):
    sockets.add(has_left=True)
    sockets.now += backlog_seconds
    await sockets.drain()
    assert sockets.queue._detectors[GROUP].has_backlog == has_backlog


async def start_overload(sockets):
    flood = [sockets.add() for _ in range(30)]
    for _ in range(11):
        sockets.now += 0.11
        sockets.queue.record_timeout("app", GROUP)
    await sockets.drain()
    assert sockets.rejections.pop("full") == 30 - handshakes.LIGHT_SOCKETS_MAX
    sockets.started[:] = [client for client in sockets.started if client not in flood]


async def test_impatient_address_gets_no_socket_of_the_same_program_elsewhere_closed(sockets):
    patient = [sockets.add(f"patient{number}") for number in range(30)]
    await start_overload(sockets)
    patient += [sockets.add("batch") for _ in range(30)]
    await sockets.drain()
    assert (set(sockets.started), sockets.rejections) == (set(patient), {})


async def test_impatient_program_gets_no_socket_of_another_program_at_its_address_closed(sockets):
    patient = [sockets.add("app", 517) for _ in range(30)]
    await start_overload(sockets)
    assert set(sockets.started) == set(patient)


async def test_surplus_dials_of_an_overloaded_program_are_closed_on_arrival(sockets):
    await start_overload(sockets)
    dials = [sockets.add() for _ in range(handshakes.LIGHT_SOCKETS_MAX + 3)]
    others = [sockets.add("quiet"), *(sockets.add("app", 517) for _ in range(30))]
    assert [dial.fileno() for dial in dials[-3:]] == [-1] * 3
    await sockets.drain()
    assert set(others) <= set(sockets.started)
    assert len(set(dials) & set(sockets.started)) >= handshakes.LIGHT_SOCKETS_MAX - 1


async def test_overloading_address_may_always_have_one_waiting_socket(sockets):
    await start_overload(sockets)
    for number in range(30):
        sockets.add(f"other{number}")
    first = sockets.add()
    assert sockets.add().fileno() == -1
    await sockets.drain()
    assert first in sockets.started


class FakeSocket:
    """A connected socket without a file descriptor, for the tests that need thousands."""

    def __init__(self, sockets, address="app", length=300):
        self.is_closed = False
        sockets.queue.add(self, (address, 0), build_hello(length))

    def getsockopt(self, *_):
        return handshakes._TCP_ESTABLISHED

    def close(self):
        self.is_closed = True


async def keep_dialing(sockets, seconds, *, dial_count=25, wait_seconds=0.125, has_backlog=True):
    """Dial in rounds that each wait. With a backlog, sockets of another program keep the queue from running empty."""
    for _ in range(round(seconds / wait_seconds)):
        sockets.started.clear()
        dials = [FakeSocket(sockets) for _ in range(min(dial_count, handshakes.LIGHT_SOCKETS_MAX))]
        sockets.now += wait_seconds
        dials += [FakeSocket(sockets) for _ in range(dial_count - len(dials))]
        sockets.queue.record_timeout("app", GROUP, is_ambiguous=True)  # the client closes a surplus connection
        while not all(dial.is_closed or dial in sockets.started for dial in dials):
            if has_backlog:
                FakeSocket(sockets, "other", 517)
            await asyncio.sleep(0)


def is_closing_sockets(sockets):
    is_closing = min(sockets.add().fileno() for _ in range(30)) == -1
    sockets.queue.close()
    return is_closing


@pytest.mark.parametrize(("dial_count", "is_overloaded"), [(25, True), (10, False), (0, False)])
async def test_overload_lasts_only_while_the_program_keeps_dialing_a_surplus(sockets, dial_count, is_overloaded):
    await start_overload(sockets)
    await keep_dialing(sockets, 3, dial_count=dial_count, wait_seconds=0.25)
    assert is_closing_sockets(sockets) == is_overloaded


async def test_patient_batches_do_not_prolong_an_overload(sockets):
    await start_overload(sockets)
    for _ in range(12):
        sockets.now += 0.125
        await keep_dialing(sockets, 0.125, has_backlog=False)
    assert not is_closing_sockets(sockets)


async def test_aborted_dials_are_no_overload_without_a_backlog(sockets):
    for _ in range(24):
        sockets.now += 1 / 16
        sockets.add(has_left=True)
        await sockets.drain()
    assert not is_closing_sockets(sockets)


@pytest.mark.parametrize(("wait_seconds", "is_overloaded"), [(0.125, False), (0.25, True)])
async def test_address_counts_as_patient_again_unless_its_sockets_wait_long(sockets, wait_seconds, is_overloaded):
    await start_overload(sockets)
    await keep_dialing(sockets, CLIENT_RETENTION_SECONDS - 1, dial_count=20, wait_seconds=wait_seconds)
    sockets.rejections.clear()
    await keep_dialing(sockets, 3, dial_count=20, wait_seconds=wait_seconds)
    assert sockets.rejections
    assert is_closing_sockets(sockets) == is_overloaded


async def run_busy_iterations(sockets, count):
    for _ in range(count):
        sockets.cpu_seconds += 1.01 * handshakes.BUSY_CPU_SECONDS_PER_HANDSHAKE
        await asyncio.sleep(0)


async def test_health_checks_beside_a_flood_are_not_limited_to_their_turns(sockets):
    for _ in range(60):
        sockets.add()
    for _ in range(20):
        check = sockets.add("balancer", 512)
        await run_busy_iterations(sockets, 1)
        assert check in sockets.started
    sockets.queue.close()


async def test_light_programs_do_not_starve_a_large_one(sockets):
    batch = {sockets.add() for _ in range(60)}
    for _ in range(15):
        sockets.add("balancer", 512)
    await run_busy_iterations(sockets, 8)
    assert (len(batch.intersection(sockets.started)), len(sockets.started)) == (8, 16)
    sockets.queue.close()


async def test_light_programs_share_one_limited_budget(sockets):
    sockets.cpu_seconds = 1000
    for number in range(100):
        sockets.add(f"app{number}", number)
    await run_busy_iterations(sockets, 1)
    assert len(sockets.started) == 2 * handshakes.HANDSHAKES_PER_ITERATION_MAX
    await run_busy_iterations(sockets, 20)
    assert len(sockets.started) == handshakes.HANDSHAKES_PER_ITERATION_MAX + handshakes.LIGHT_BURST_MAX + 2 * 20
    sockets.queue.close()


async def test_overloading_program_is_not_light_although_its_queue_is_short(sockets):
    await start_overload(sockets)
    for _ in range(10):
        sockets.add()
    await run_busy_iterations(sockets, 3)
    assert len(sockets.started) == 3
    sockets.queue.close()


async def test_overloading_address_gets_its_turn_beside_the_backlog_of_others(sockets):
    for _ in range(30):
        sockets.add("patient")
    flood = [sockets.add() for _ in range(30)]
    for _ in range(11):
        sockets.now += 0.11
        sockets.queue.record_timeout("app", GROUP)
    await run_busy_iterations(sockets, 2)
    assert (flood[0] in sockets.started, sockets.rejections) == (True, {"full": 29})
    sockets.queue.close()


async def test_program_stays_light_after_one_timeout(sockets):
    for _ in range(10):
        sockets.add()
    sockets.queue.record_timeout("app", GROUP)
    await run_busy_iterations(sockets, 3)
    assert len(sockets.started) == 6
    sockets.queue.close()


async def test_patient_address_that_closes_an_unused_connection_keeps_its_sockets(sockets):
    await start_overload(sockets)
    patient = [sockets.add("batch")]
    sockets.queue.record_timeout("batch", GROUP, is_ambiguous=True)
    patient += [sockets.add("batch") for _ in range(30)]
    await sockets.drain()
    assert set(sockets.started) == set(patient)


@pytest.mark.parametrize(("connections_max", "batch"), [(8192, 128), (20, RESERVE // 2)])
async def test_backlog_is_accepted_in_batches_of_at_most_half_the_reserve(tls, connections_max, batch):
    async with edge(tls=tls[0], connections_max=connections_max, timeouts=PATIENT) as server:
        acceptor = server.listener._acceptor
        with ExitStack() as stack:
            for _ in range(140):
                stack.enter_context(socket.create_connection(("127.0.0.1", server.listener.port)))
            acceptor._accept_batch(acceptor._sockets[0])
            assert len(acceptor._silent) == batch


async def test_fragmented_proxy_header_has_one_timer():
    async with edge(proxy_protocol=ProxyProtocol("use_always"), timeouts=PATIENT) as server:
        silent = server.listener._acceptor._silent
        client = await server.connect()
        await server.until(lambda: silent)
        (arrival,) = silent
        timer = arrival.timer
        client.send(PROXY_HEADER[:10])
        await server.until(lambda: arrival.peeked_length)
        client.send(PROXY_HEADER[10:])
        assert await client.is_alive()
        assert timer.cancelled()
