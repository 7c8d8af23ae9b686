"""The Raft transport: members exchange messages, and all other connections are rejected, logged and bounded."""

import asyncio
import contextlib
import gc
import socket
import ssl
from collections.abc import AsyncIterator
from types import SimpleNamespace

import msgpack
import pytest
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT
from strongroom_cluster.network import listener
from strongroom_cluster.network.listener import ClusterListener
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft import transport
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.raft.transport import GREETING, PROTOCOLS, MTLSTransport
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context

CA = generate_ca()


def list_connected_peers(transport: MTLSTransport) -> set[str]:
    return set(transport._links)


class EventRecorder:
    leader: str | None = None
    is_membership_current = True

    def __init__(self) -> None:
        self.messages: list[tuple[str, wire.Message]] = []
        self.partial_messages: list[tuple[str, int]] = []
        self.events: list[str] = []
        self.statuses: dict[str, wire.GenerationStatus] = {}
        self.reads: dict[str, int] = {}
        self.changed = asyncio.Event()

    def receive(self, peer: str, message: wire.Message) -> None:
        self.messages.append((peer, message))
        self.changed.set()

    def on_partial_message(self, peer: str, term: int) -> None:
        self.partial_messages.append((peer, term))

    def on_peer_generation(self, peer: str, status: wire.GenerationStatus, *, is_dialed: bool) -> None:
        self.statuses[peer] = status

    def find_rejection_reason(self, peer: str, status: wire.GenerationStatus | None, *, is_dialed: bool) -> str:
        return ""

    def on_connected(self, peer: str, reads: int) -> None:
        self.events.append(f"+{peer}")
        self.reads[peer] = reads
        self.changed.set()

    def on_disconnected(self, peer: str) -> None:
        self.events.append(f"-{peer}")
        self.changed.set()

    def on_unreachable(self, peer: str, address: str, reason: str) -> None:
        self.events.append(f"{peer} at {address}: {reason}")
        self.changed.set()


class ListeningTransport(MTLSTransport):
    """A transport with a listener of its own."""

    def __init__(self, name: str) -> None:
        super().__init__(name, RaftTimings(connect_timeout_seconds=30))
        self.credentials = issue_node_certificate(CA, name)
        self.listener = ClusterListener(
            "127.0.0.1",
            0,
            dict.fromkeys(PROTOCOLS, self.create_link),
            self.credentials,
            self.rejection_log,
            handshake_timeout_seconds=30,
        )

    @property
    def port(self) -> int:
        return self.listener.port

    def listen(self, recorder: EventRecorder) -> None:
        self.listener.start()
        self.start(recorder, self.credentials)

    async def shut_down(self) -> None:
        await self.listener.close()
        await self.close()


def create_transport(name: str, **members: str) -> ListeningTransport:
    node = ListeningTransport(name)
    node.set_peers(members)
    return node


@pytest.fixture
async def server() -> AsyncIterator[tuple[ListeningTransport, EventRecorder]]:
    recorder = EventRecorder()
    server_transport = create_transport("n1", n2="127.0.0.1:1")
    server_transport.listen(recorder)
    yield server_transport, recorder
    await server_transport.shut_down()


async def until(recorder: EventRecorder, condition) -> None:
    async with asyncio.timeout(60):
        while not condition():
            recorder.changed.clear()
            await recorder.changed.wait()


async def send_raw(server: ListeningTransport, context: ssl.SSLContext, data: bytes) -> bytes:
    """Connect without a transport, send `data`, and return everything received until the connection closes."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context, server_hostname="x")
    except ssl.SSLError, ConnectionError:
        return b""
    received = b""
    try:
        writer.write(data)
        async with asyncio.timeout(60):
            received = await reader.read()
    except ssl.SSLError, ConnectionError:
        pass
    finally:
        writer.transport.abort()
    return received


def build_frame(body: bytes) -> bytes:
    return len(body).to_bytes(4, "big") + body


def create_client_context(name: str = "n2", ca=CA, protocols=tuple(PROTOCOLS)) -> ssl.SSLContext:
    credentials = issue_node_certificate(ca, name, other_ca=CA.certificate)
    return create_tls_context(credentials, is_server=False, protocols=protocols)


async def assert_rejected(
    server: tuple[ListeningTransport, EventRecorder], context: ssl.SSLContext, data: bytes, reason: str
) -> None:
    server_transport, recorder = server
    with capture_logs() as logs:
        await send_raw(server_transport, context, data)
        async with asyncio.timeout(60):
            while server_transport.rejection_log.count == 0:
                await asyncio.sleep(0.005)
    assert not recorder.messages
    reasons = [entry["reason"] for entry in logs if entry["event"] == "cluster connection rejected"]
    assert len(reasons) == 1
    assert reason in reasons[0]


VOTE = build_frame(wire.encode(wire.Vote(1 << 40)))


async def test_unreachable_member_address_is_reported(monkeypatch) -> None:
    """This happens when a firewall blocks the cluster port, and no other event would mention the member."""
    monkeypatch.setattr(transport, "UNREACHABLE_AFTER_SECONDS", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as closed_socket:
        address = f"127.0.0.1:{closed_socket.getsockname()[1]}"
    recorder, node = EventRecorder(), create_transport("n1", n2=address)
    node.listen(recorder)
    await until(recorder, lambda: recorder.events)
    assert recorder.events[0] == f"n2 at {address}: Connection refused"
    await node.shut_down()


@pytest.mark.integration
async def test_two_nodes_exchange_messages_and_reconnect() -> None:
    recorders = {name: EventRecorder() for name in ("n1", "n2")}
    nodes = {name: create_transport(name) for name in recorders}
    for name, node in nodes.items():
        node.listen(recorders[name])
    addresses = {name: f"127.0.0.1:{node.port}" for name, node in nodes.items()}
    nodes["n1"].set_peers({"n2": addresses["n2"]})
    nodes["n2"].set_peers({"n1": addresses["n1"]})
    for name, other in (("n1", "n2"), ("n2", "n1")):
        await until(recorders[name], lambda name=name, other=other: f"+{other}" in recorders[name].events)
    await asyncio.sleep(0.5)  # long enough for both to have dialled
    big = wire.SnapshotChunk(1, 1, 1, 0, bytes(1 << 20), False, 1)
    nodes["n1"].send("n2", wire.Vote(3))
    nodes["n1"].send("n2", big)
    nodes["n2"].send("n1", wire.ReadRequest(1, 5))
    await until(recorders["n2"], lambda: len(recorders["n2"].messages) == 2)
    await until(recorders["n1"], lambda: len(recorders["n1"].messages) == 1)
    assert recorders["n2"].messages == [("n1", wire.Vote(3)), ("n1", big)]
    assert recorders["n1"].messages == [("n2", wire.ReadRequest(1, 5))]
    before = len(recorders["n1"].events)
    next(iter(nodes["n2"]._open_links)).abort()
    await until(recorders["n1"], lambda: recorders["n1"].events[before:][-1:] == ["+n2"])
    for node in nodes.values():
        await node.shut_down()


@pytest.mark.parametrize("loop_iterations", range(8))
async def test_close_completes_while_a_dial_is_finishing(loop_iterations: int) -> None:
    node = create_transport("n2")
    connected = asyncio.Event()

    async def dial(_peer: str, _hint: str | None) -> None:
        await connected.wait()

    node._dial = dial
    node.listen(EventRecorder())
    node.set_peers({"n1": "127.0.0.1:1"})
    await asyncio.sleep(0.001)
    connected.set()
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    async with asyncio.timeout(60):
        await node.close()
    await node.listener.close()


@pytest.mark.guarantee(label="G8")
async def test_client_without_a_certificate_is_rejected(server) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    await assert_rejected(server, context, build_frame(GREETING) + VOTE, "certificate")


async def test_tls_1_2_is_rejected(server) -> None:
    context = create_client_context()
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    await assert_rejected(server, context, build_frame(GREETING) + VOTE, "protocol")


@pytest.mark.guarantee(label="G8")
@pytest.mark.guarantee(label="G32")
async def test_certificate_of_another_ca_is_rejected(server) -> None:
    await assert_rejected(
        server, create_client_context(ca=generate_ca()), build_frame(GREETING) + VOTE, "verify failed"
    )


async def test_node_without_peers_rejects_a_non_member(server) -> None:
    server[0].set_peers({})
    await assert_rejected(server, create_client_context("n2"), build_frame(GREETING) + VOTE, "not a member")


async def test_greeting_with_another_message_than_a_status_is_rejected(server) -> None:
    await assert_rejected(
        server, create_client_context(), build_frame(GREETING + wire.encode(wire.Vote(1))), "malformed"
    )


async def test_greeting_has_the_generation(server) -> None:
    status = wire.GenerationStatus(1000, 1000)
    server[0].announce_generation(status)
    received = await send_raw(server[0], create_client_context("n7"), b"")
    assert received.startswith(build_frame(GREETING + wire.encode(status)))


async def test_generation_is_not_sent_to_another_node_at_the_dialed_address(server) -> None:
    server_transport, recorder = server
    other = create_transport("n2", n0=f"127.0.0.1:{server_transport.port}")
    other.announce_generation(wire.GenerationStatus(1000, 1000))
    other_recorder = EventRecorder()
    other_recorder.is_membership_current = False
    other.listen(other_recorder)
    await wait_until(lambda: other.rejection_log.count >= 2)
    await other.shut_down()
    assert recorder.statuses == other_recorder.statuses == {}


async def test_non_member_is_rejected(server) -> None:
    await assert_rejected(server, create_client_context("n7"), build_frame(GREETING) + VOTE, "not a member")


@pytest.mark.integration
async def test_non_member_receives_a_not_member_message_and_backs_off(server) -> None:
    server_transport, recorder = server
    other, other_recorder = create_transport("n7", n1=f"127.0.0.1:{server_transport.port}"), EventRecorder()
    other.listen(other_recorder)
    await until(other_recorder, lambda: other_recorder.messages == [("n1", wire.NotMember())])
    await until(other_recorder, lambda: other_recorder.events == ["+n1", "-n1"])
    await asyncio.sleep(0.5)  # several times the usual redial delay
    assert server_transport.rejection_log.count == 1
    assert not recorder.events
    server_transport.set_peers({"n7": f"127.0.0.1:{other.port}"})  # once it is a member, the other node dials it
    await until(other_recorder, lambda: other_recorder.events == ["+n1", "-n1", "+n1"])
    await until(recorder, lambda: recorder.events == ["+n7"])
    server_transport.send("n7", wire.Vote(3))
    await until(other_recorder, lambda: other_recorder.messages[1:] == [("n1", wire.Vote(3))])
    await other.shut_down()


async def test_connection_to_a_non_member_is_closed_after_a_timeout(server, monkeypatch) -> None:
    monkeypatch.setattr(transport, "_FINAL_MESSAGE_TIMEOUT_SECONDS", 0.05)
    server_transport, recorder = server
    _, writer = await asyncio.open_connection(
        "127.0.0.1", server_transport.port, ssl=create_client_context("n7"), server_hostname="x"
    )
    writer.write(build_frame(GREETING) + VOTE * 3)
    async with asyncio.timeout(60):
        while server_transport._open_links or server_transport.rejection_log.count == 0:
            await asyncio.sleep(0.01)
    assert not recorder.messages
    writer.transport.abort()


@pytest.mark.parametrize(("is_closing", "expected"), [(False, ["write", "close", "abort"]), (True, ["abort"])])
async def test_send_and_close_never_closes_a_transport_twice(is_closing, expected) -> None:
    """A non-member can be rejected twice during a membership change, or while it disconnects. asyncio cannot abort a
    transport that was closed twice.
    """
    calls: list[str] = []
    connection = SimpleNamespace(
        get_write_buffer_size=lambda: 0,
        write=lambda _data: calls.append("write"),
        is_closing=lambda: is_closing,
        close=lambda: calls.append("close"),
        abort=lambda: calls.append("abort"),
    )
    link = transport._Link(SimpleNamespace())
    link._transport = connection
    for _ in range(2):
        link.send_and_close(wire.NotMember())
    link.abort()
    assert calls == expected


async def test_http_request_is_rejected(server) -> None:
    await assert_rejected(server, create_client_context(), b"GET / HTTP/1.1\r\n\r\n", "too large")


async def test_handshake_with_another_protocol_version_is_rejected(server) -> None:
    await assert_rejected(server, create_client_context(), build_frame(b"strongroom-raft/2"), "unsupported protocol")


OLDER_PROTOCOL = f"strongroom-raft/{PREVIOUS_FORMAT - 1}"


@pytest.mark.parametrize("protocols", [(), ("http/1.1",), (OLDER_PROTOCOL,)])
async def test_peer_without_a_common_protocol_is_rejected_and_logged_once(server, protocols) -> None:
    server_transport, recorder = server
    with capture_logs() as logs:
        for _ in range(3):
            assert not await send_raw(
                server_transport, create_client_context(protocols=protocols), build_frame(GREETING)
            )
        await wait_until(lambda: server_transport.rejection_log.count == 3)
    assert not recorder.events
    assert [(entry["peer"], "stop all nodes" in entry["advice"]) for entry in logs] == [("n2", True)]


async def test_older_member_is_logged_once_in_both_directions_until_it_is_upgraded(server) -> None:
    node, recorder = server
    older = create_transport("n2", n1=f"127.0.0.1:{node.port}")
    older.listener.protocols = {OLDER_PROTOCOL: older.create_link}
    older.listener.apply_credentials(older.credentials)
    older.listener.start()
    try:
        with capture_logs() as logs:
            node.set_peers({"n2": f"127.0.0.1:{older.port}"})
            await wait_until(lambda: node.rejection_log.count >= 3)
            await older.listener.close()
            logs[:] = [entry for entry in logs if entry["log_level"] == "error" or entry["peer"] == "n2"]
            _, writer = await asyncio.open_connection("127.0.0.1", node.port)
            writer.write_eof()  # an older dialer hangs up during the handshake
            await send_raw(node, create_client_context(protocols=(OLDER_PROTOCOL,)), b"")
            writer.close()
        assert [entry["event"] for entry in logs] == ["peer runs an unsupported release"]
        assert node.rejection_log.unsupported_peers == {"n2"}
        older.start(EventRecorder(), older.credentials)  # it dials with this version's protocols
        await until(recorder, lambda: "+n2" in recorder.events)
        assert not node.rejection_log.unsupported_peers
    finally:
        await older.shut_down()


async def test_oversized_frame_is_rejected(server) -> None:
    await assert_rejected(
        server,
        create_client_context(),
        build_frame(GREETING) + (wire.FRAME_BYTES_MAX + 1).to_bytes(4, "big"),
        "too large",
    )


async def test_malformed_message_closes_the_members_connection(server) -> None:
    _, recorder = server
    await assert_rejected(
        server, create_client_context(), build_frame(GREETING) + build_frame(b"\x80\x04\x95."), "cannot be decoded"
    )
    await until(recorder, lambda: recorder.events == ["+n2", "-n2"])


@pytest.mark.integration
@pytest.mark.parametrize("loop_iterations", range(5))
async def test_connection_accepted_during_shutdown_is_closed(loop_iterations: int) -> None:
    server_transport = create_transport("n1")
    server_transport.listen(EventRecorder())
    caller = socket.create_connection(("127.0.0.1", server_transport.port))
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    await server_transport.shut_down()
    for _ in range(3):
        await asyncio.sleep(0)
    gc.collect()  # an unclosed socket would emit a warning
    caller.settimeout(5)
    with contextlib.suppress(ConnectionResetError):
        assert caller.recv(1) == b""
    caller.close()


async def test_listener_retries_after_an_accept_error(server, monkeypatch) -> None:
    server_transport, _ = server
    monkeypatch.setattr(listener, "_ACCEPT_RETRY_DELAY_SECONDS", 0.01)
    errors = iter([OSError(24, "Too many open files")] * 3)
    real_accept = socket.socket.accept

    def accept(self: socket.socket):
        error = next(errors, None)
        if error is not None:
            raise error
        return real_accept(self)

    monkeypatch.setattr(socket.socket, "accept", accept)
    await send_raw(server_transport, create_client_context("n7"), build_frame(GREETING))
    assert server_transport.rejection_log.count == 4


@pytest.mark.integration
async def test_silent_connection_is_rejected_after_the_handshake_timeout(server) -> None:
    server_transport, _ = server
    server_transport.listener._handshake_timeout_seconds = 0.5
    with socket.create_connection(("127.0.0.1", server_transport.port)):
        async with asyncio.timeout(60):
            while server_transport.rejection_log.count == 0:
                await asyncio.sleep(0.01)


@pytest.mark.integration
async def test_connection_flood_is_bounded_and_its_logging_is_rate_limited(server, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_MAX", 2)
    server_transport, _ = server
    server_transport.listener._handshake_timeout_seconds = 0.5
    with capture_logs() as logs:
        connections = [await asyncio.open_connection("127.0.0.1", server_transport.port) for _ in range(40)]
        async with asyncio.timeout(60):
            while server_transport.rejection_log.count < 40:
                await asyncio.sleep(0.01)
        for _, writer in connections:
            writer.transport.abort()
    assert len([entry for entry in logs if entry["event"] == "cluster connection rejected"]) == 10


async def test_handshakes_from_one_address_cannot_block_members(server, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_PER_ADDRESS_MAX", 3)
    server_transport, _ = server
    connections = [
        await asyncio.open_connection("127.0.0.1", server_transport.port, local_addr=("127.0.0.9", 0)) for _ in range(8)
    ]
    async with asyncio.timeout(60):
        while server_transport.rejection_log.count < 5:
            await asyncio.sleep(0.01)
    assert await send_raw(server_transport, create_client_context(), build_frame(b"strongroom-raft/0")) == build_frame(
        GREETING
    )
    for _, writer in connections:
        writer.transport.abort()


async def test_non_member_receives_a_not_member_message_before_it_sends_a_greeting(server) -> None:
    server_transport, recorder = server
    received = await send_raw(server_transport, create_client_context("n7"), b"")
    assert received == build_frame(GREETING) + build_frame(wire.encode(wire.NotMember()))
    assert not recorder.events


async def test_node_with_stale_membership_accepts_unknown_peers(server) -> None:
    server_transport, recorder = server
    recorder.is_membership_current = False
    unknown_node = create_transport("n7", n1=f"127.0.0.1:{server_transport.port}")
    unknown_recorder = EventRecorder()
    unknown_node.listen(unknown_recorder)
    await until(recorder, lambda: "+n7" in recorder.events)
    server_transport.set_peers({"n2": "127.0.0.1:1"})  # an old membership, applied while the node catches up
    await until(recorder, lambda: "-n7" in recorder.events)
    recorder.leader = "n7"
    await until(recorder, lambda: recorder.events.count("+n7") == 2)
    recorder.is_membership_current = True
    server_transport.set_peers({"n2": "127.0.0.1:1"})
    server_transport.disconnect_non_members()
    await until(unknown_recorder, lambda: unknown_recorder.events.count("+n1") == 2)
    unknown_node.send("n1", wire.TimeoutNow(4))
    await until(recorder, lambda: recorder.messages)
    recorder.leader = "n2"
    for _ in range(3):  # repeated calls send no second `NotMember`
        server_transport.disconnect_non_members()
    await until(unknown_recorder, lambda: unknown_recorder.events.count("-n1") == 2)
    assert unknown_recorder.messages == [("n1", wire.NotMember())]
    await unknown_node.shut_down()


@pytest.mark.integration
async def test_handshake_timeout_and_connection_limit_per_peer_are_enforced(server, monkeypatch) -> None:
    monkeypatch.setattr(transport, "GREETING_TIMEOUT_SECONDS", 0.2)
    server_transport, _ = server
    assert await send_raw(server_transport, create_client_context(), b"") == build_frame(GREETING)
    assert server_transport.rejection_log.count == 1
    monkeypatch.setattr(transport, "GREETING_TIMEOUT_SECONDS", 30.0)
    monkeypatch.setattr(transport, "LINKS_PER_PEER_MAX", 2)
    connections = [
        await asyncio.open_connection(
            "127.0.0.1", server_transport.port, ssl=create_client_context(), server_hostname="x"
        )
        for _ in range(2)
    ]
    for reader, _ in connections:
        assert await reader.readexactly(4 + len(GREETING)) == build_frame(GREETING)
    assert await send_raw(server_transport, create_client_context(), b"") == b""
    for _, writer in connections:
        writer.transport.abort()


async def test_dialer_waits_for_a_held_connection_and_does_not_report_its_rejection(server, monkeypatch) -> None:
    monkeypatch.setattr(transport, "GREETING_TIMEOUT_SECONDS", 600)
    server_transport, _ = server
    verdicts: list[asyncio.Future[bool]] = []
    server_transport.listener.admit = lambda *_: verdicts.append(asyncio.Future()) or verdicts[-1]
    node = create_transport("n2", n1=f"127.0.0.1:{server_transport.port}")
    node._timings = RaftTimings(connect_timeout_seconds=60, reconnect_delay_seconds=0.001)
    node.listen(EventRecorder())
    await wait_until(lambda: verdicts and node.describe_peer("n1").is_dialed)
    await asyncio.sleep(0.05)  # many times the redial delay
    (link,) = node._open_links
    verdicts[0].set_result(False)
    await wait_until(lambda: link not in node._open_links)
    link._require_greeting()
    assert node.rejection_log.count == 0
    await node.shut_down()


async def test_new_process_of_a_peer_replaces_the_preferred_connection(server) -> None:
    """After a power failure, an idle connection that this node dialed stays open until a keepalive fails."""
    server_transport, recorder = server
    previous = create_transport("n0")
    previous_recorder = EventRecorder()
    previous_recorder.is_membership_current = False
    previous.listen(previous_recorder)
    server_transport.set_peers({"n0": f"127.0.0.1:{previous.port}"})
    await until(recorder, lambda: recorder.events)
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", server_transport.port, ssl=create_client_context("n0"), server_hostname="x"
    )
    writer.write(build_frame(GREETING) + VOTE)
    closed = asyncio.ensure_future(reader.read())
    await wait_until(lambda: recorder.messages or closed.done())
    assert recorder.messages == [("n0", wire.Vote(1 << 40))]
    closed.cancel()
    writer.transport.abort()
    await previous.shut_down()


async def test_server_with_another_node_id_is_rejected() -> None:
    recorders = EventRecorder(), EventRecorder()
    other = create_transport("n3")
    other.listen(recorders[0])
    node = create_transport("n2", n1=f"127.0.0.1:{other.port}")
    node.listen(recorders[1])
    async with asyncio.timeout(60):
        while node.rejection_log.count == 0:
            await asyncio.sleep(0.01)
    assert not list_connected_peers(node)
    await node.shut_down()
    await other.shut_down()


@pytest.mark.integration
async def test_connections_authenticated_by_a_retired_ca_are_closed_and_reestablished(monkeypatch) -> None:
    monkeypatch.setattr(transport, "RETIRED_CA_GRACE_SECONDS", 0.5)
    recorders = [EventRecorder(), EventRecorder()]
    dialed = create_transport("n1", n2="127.0.0.1:1")
    dialed.listen(recorders[0])
    node = create_transport("n2", n1=f"127.0.0.1:{dialed.port}")
    node.listen(recorders[1])
    await until(recorders[0], lambda: list_connected_peers(dialed))
    # An attacker with the stolen key of the old CA is connected as another member.
    dialed.set_peers({"n2": "127.0.0.1:1", "n3": "127.0.0.1:1"})
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", dialed.port, ssl=create_client_context("n3"), server_hostname="x"
    )
    writer.write(build_frame(GREETING))
    await until(recorders[0], lambda: "n3" in list_connected_peers(dialed))
    new_ca = generate_ca()
    for member in (dialed, node):
        renewed = issue_node_certificate(new_ca, member.name)
        member.listener.apply_credentials(renewed)
        member.apply_credentials(renewed)
    async with asyncio.timeout(5):
        await reader.read()  # until the connection is closed
    await until(recorders[0], lambda: recorders[0].events.count("+n2") == 2 and list_connected_peers(dialed) == {"n2"})
    await until(recorders[1], lambda: recorders[1].events == ["+n1", "-n1", "+n1"])
    writer.close()
    await node.shut_down()
    await dialed.shut_down()


def test_both_cas_are_trusted_during_rotation() -> None:
    new_ca = generate_ca()
    old_node = issue_node_certificate(CA, "n1", other_ca=new_ca.certificate)
    new_node = issue_node_certificate(new_ca, "n2", other_ca=CA.certificate)
    for credentials in (old_node, new_node):
        for is_server in (True, False):
            stats = create_tls_context(credentials, is_server=is_server).cert_store_stats()
            assert stats["x509_ca"] == 2
    assert "PRIVATE" not in repr(new_node) + repr(new_ca)


async def test_wire_format_version_is_negotiated_by_alpn(server: tuple[ListeningTransport, EventRecorder]) -> None:
    server_transport, recorder = server
    for protocols, peer_format in (
        (tuple(PROTOCOLS), LATEST_FORMAT),
        ((f"strongroom-raft/{PREVIOUS_FORMAT}",), PREVIOUS_FORMAT),
    ):
        context = create_client_context(protocols=protocols)
        _, writer = await asyncio.open_connection("127.0.0.1", server_transport.port, ssl=context, server_hostname="x")
        writer.write(build_frame(GREETING) + build_frame(msgpack.packb([77, "later"])) + VOTE)
        await until(recorder, lambda: recorder.messages)
        assert recorder.reads.pop("n2") == peer_format
        # The unknown message type did not close the connection.
        assert recorder.messages.pop() == ("n2", wire.Vote(1 << 40))
        writer.close()
        await until(recorder, lambda: recorder.events[-1:] == ["-n2"])


@pytest.mark.parametrize("state", ["open", "isolated", "closed", "before greeting"])
async def test_partial_frames_are_reported_only_from_a_link_in_use(server, state: str) -> None:
    server_transport, recorder = server
    link = server_transport.create_link()
    link.peer = "n2"
    link._transport = SimpleNamespace(abort=lambda: None)
    if state != "before greeting":
        link.data_received(build_frame(GREETING))
    if state == "closed":
        link.abort()
    server_transport.is_isolated = state == "isolated"
    frame = build_frame(wire.encode(wire.SnapshotChunk(1 << 40, 1, 1, 0, bytes(80), False, 1)))
    for part in (frame[:3], frame[3:30], frame[30:-1]):
        link.data_received(part)
    assert recorder.partial_messages == ([("n2", 1 << 40)] * 2 if state == "open" else [])
    assert not recorder.messages


async def test_address_hint_connects_only_the_named_member_until_a_recovery() -> None:
    nodes = {name: create_transport(name) for name in ("n1", "n2", "n3")}
    recorders = {name: EventRecorder() for name in nodes}
    for name, node in nodes.items():
        recorders[name].is_membership_current = False
        node.listen(recorders[name])
    dialer = nodes["n3"]
    try:
        dialer.set_peers({"n1": f"127.0.0.1:{free_port()}"})
        dialer.address_hints = {"n1": f"127.0.0.1:{nodes['n2'].port}"}
        await wait_until(lambda: dialer.rejection_log.count)
        dialer.address_hints = {"n1": f"127.0.0.1:{nodes['n1'].port}"}
        await wait_until(lambda: "+n3" in recorders["n1"].events)
        assert not recorders["n2"].events
        dialer.announce_generation(wire.GenerationStatus(1000, 1000))
        await wait_until(lambda: "-n3" in recorders["n1"].events or recorders["n1"].statuses["n3"].logged_generation)
        assert recorders["n1"].statuses["n3"] == wire.GenerationStatus()
    finally:
        for node in nodes.values():
            await node.shut_down()


def test_address_hint_is_dropped_when_the_stored_address_changes() -> None:
    node = create_transport("n0", n1="old:1", n2="old:2", n3="old:3")
    node.address_hints = {"n1": "hint:1", "n2": "hint:2", "n3": "hint:3"}
    node.set_peers({"n1": "old:1", "n2": "new:2"})
    assert node.address_hints == {"n1": "hint:1"}


async def test_peer_is_dialed_again_after_an_unexpected_error(server, monkeypatch) -> None:
    recorder, node = EventRecorder(), create_transport("n2", n1=f"127.0.0.1:{server[0].port}")
    errors = fail_once(monkeypatch, node, "_dial")
    node.listen(recorder)
    await until(recorder, lambda: "+n1" in recorder.events)
    assert errors
    await node.shut_down()


def test_generation_is_not_sent_to_a_peer_at_an_address_hint_before_its_greeting() -> None:
    node = create_transport("n0", n1="127.0.0.1:1")
    link = transport._Link(node, dialed_member=("n1", "127.0.0.1:1"), is_hinted=True)
    node._open_links.add(link)
    node.announce_generation(wire.GenerationStatus(0, 1000))
    assert link.is_closed
