"""The cluster port: two nodes of one cluster talk, and everybody else is refused, logged and bounded."""

import asyncio
import contextlib
import datetime as dt
import gc
import socket
import ssl
import time
from collections.abc import AsyncIterator
from types import SimpleNamespace

import msgpack
import pytest
from structlog.testing import capture_logs

from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT, WireMessage
from strongroom_cluster.network import listener
from strongroom_cluster.network.listener import ClusterListener
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft import transport
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.raft.transport import GREETING, PROTOCOLS, MTLSTransport
from strongroom_cluster.tls import certificates
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context

AUTHORITY = generate_ca(time.time())


def connected_peers(transport: MTLSTransport) -> set[str]:
    return set(transport._links)


class Ear:
    leader: str | None = None
    is_membership_current = True

    def __init__(self) -> None:
        self.heard: list[tuple[str, wire.Message]] = []
        self.events: list[str] = []
        self.reads: dict[str, int] = {}
        self.changed = asyncio.Event()

    def receive(self, peer: str, message: wire.Message) -> None:
        self.heard.append((peer, message))
        self.changed.set()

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


class Party(MTLSTransport):
    """A transport with a listener of its own."""

    def __init__(self, name: str) -> None:
        super().__init__(name, RaftTimings(connect_seconds_max=0.5))
        self.credentials = issue_node_certificate(AUTHORITY, name, time.time())
        self.listener = ClusterListener(
            "127.0.0.1",
            0,
            dict.fromkeys(PROTOCOLS, self.create_link),
            self.credentials,
            self.refusals,
            handshake_seconds_max=0.5,
        )

    @property
    def port(self) -> int:
        return self.listener.port

    def begin(self, ear: Ear) -> None:
        self.listener.start()
        self.start(ear, self.credentials)

    async def end(self) -> None:
        await self.listener.close()
        await self.close()


def make(name: str, **members: str) -> Party:
    made = Party(name)
    made.set_peers(members)
    return made


@pytest.fixture
async def server() -> AsyncIterator[tuple[Party, Ear]]:
    ear = Ear()
    listening = make("n1", n2="127.0.0.1:1")
    listening.begin(ear)
    yield listening, ear
    await listening.end()


async def until(ear: Ear, condition) -> None:
    async with asyncio.timeout(60):
        while not condition():
            ear.changed.clear()
            await ear.changed.wait()


async def call(server: Party, context: ssl.SSLContext, data: bytes) -> bytes:
    """Connect as a stranger would, send, and read until the end; b"" if there never was a word."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context, server_hostname="x")
    except (ssl.SSLError, ConnectionError):
        return b""
    got = b""
    try:
        writer.write(data)
        async with asyncio.timeout(60):
            got = await reader.read()
    except (ssl.SSLError, ConnectionError):
        pass
    finally:
        writer.transport.abort()
    return got


def frame(body: bytes) -> bytes:
    return len(body).to_bytes(4, "big") + body


def client(
    name: str = "n2", authority=AUTHORITY, now: float | None = None, protocols=tuple(PROTOCOLS)
) -> ssl.SSLContext:
    credentials = issue_node_certificate(authority, name, now or time.time(), also_trusted=AUTHORITY.certificate)
    return create_tls_context(credentials, is_server=False, protocols=protocols)


async def refused(server: tuple[Party, Ear], context: ssl.SSLContext, data: bytes, reason: str) -> None:
    listening, ear = server
    with capture_logs() as logs:
        await call(listening, context, data)
        async with asyncio.timeout(60):
            while listening.refusals.count == 0:
                await asyncio.sleep(0.005)
    assert not ear.heard
    said = [entry["reason"] for entry in logs if entry["event"] == "cluster connection rejected"]
    assert len(said) == 1
    assert reason in said[0]


VOTE = frame(wire.encode(wire.Vote(1 << 40)))


async def test_an_address_where_no_member_answers_is_reported(monkeypatch) -> None:
    """As when a firewall closes the cluster port: the members are known, and nothing else is ever logged of them."""
    monkeypatch.setattr(transport, "UNREACHABLE_AFTER_SECONDS", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
    ear, node = Ear(), make("n1", n2=address)
    node.begin(ear)
    await until(ear, lambda: ear.events)
    assert ear.events[0].startswith(f"n2 at {address}: [Errno 111]")
    await node.end()


@pytest.mark.integration
async def test_two_nodes_talk_both_ways_and_reconnect() -> None:
    ears = {name: Ear() for name in ("n1", "n2")}
    nodes = {name: make(name) for name in ears}
    for name, node in nodes.items():
        node.begin(ears[name])
    addresses = {name: f"127.0.0.1:{node.port}" for name, node in nodes.items()}
    nodes["n1"].set_peers({"n2": addresses["n2"]})
    nodes["n2"].set_peers({"n1": addresses["n1"]})
    for name, other in (("n1", "n2"), ("n2", "n1")):
        await until(ears[name], lambda name=name, other=other: f"+{other}" in ears[name].events)
    await asyncio.sleep(0.5)  # long enough for both to have dialled
    big = wire.SnapshotPart(1, 1, 1, 0, bytes(1 << 20), False, 1)
    nodes["n1"].send("n2", wire.Vote(3))
    nodes["n1"].send("n2", big)
    nodes["n2"].send("n1", wire.ReadRequest(1, 5))
    await until(ears["n2"], lambda: len(ears["n2"].heard) == 2)
    await until(ears["n1"], lambda: len(ears["n1"].heard) == 1)
    assert ears["n2"].heard == [("n1", wire.Vote(3)), ("n1", big)]
    assert ears["n1"].heard == [("n2", wire.ReadRequest(1, 5))]
    before = len(ears["n1"].events)
    next(iter(nodes["n2"]._open)).abort()
    await until(ears["n1"], lambda: ears["n1"].events[before:][-1:] == ["+n2"])
    for node in nodes.values():
        await node.end()


@pytest.mark.parametrize("turns", range(8))
async def test_it_ends_even_if_a_call_is_answered_at_that_very_moment(turns: int) -> None:
    node = make("n2")
    answered = asyncio.Event()

    async def dial(_peer: str) -> None:
        await answered.wait()

    node._dial = dial
    node.begin(Ear())
    node.set_peers({"n1": "127.0.0.1:1"})
    await asyncio.sleep(0.001)
    answered.set()
    for _ in range(turns):
        await asyncio.sleep(0)
    async with asyncio.timeout(60):
        await node.close()
    await node.listener.close()


async def test_no_certificate_is_refused(server) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    await refused(server, context, frame(GREETING) + VOTE, "certificate")


async def test_tls_1_2_is_refused(server) -> None:
    context = client()
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    await refused(server, context, frame(GREETING) + VOTE, "protocol")


async def test_an_expired_certificate_is_refused(server) -> None:
    old = time.time() - dt.timedelta(days=40).total_seconds()
    authority = generate_ca(old)
    listening, _ = server
    listening.listener.renew(issue_node_certificate(AUTHORITY, "n1", time.time(), also_trusted=authority.certificate))
    await refused(server, client(authority=authority, now=old), frame(GREETING) + VOTE, "expired")


async def test_another_authority_is_refused(server) -> None:
    await refused(server, client(authority=generate_ca(time.time())), frame(GREETING) + VOTE, "verify failed")


async def test_a_node_that_is_no_member_is_refused(server) -> None:
    await refused(server, client("n7"), frame(GREETING) + VOTE, "no member")


@pytest.mark.integration
async def test_a_node_that_is_no_member_is_told_so_and_does_not_ask_all_the_time(server) -> None:
    listening, ear = server
    other, other_ear = make("n7", n1=f"127.0.0.1:{listening.port}"), Ear()
    other.begin(other_ear)
    await until(other_ear, lambda: other_ear.heard == [("n1", wire.NotMember())])
    await until(other_ear, lambda: other_ear.events == ["+n1", "-n1"])
    await asyncio.sleep(0.5)  # several times as long as a node waits before it dials again
    assert listening.refusals.count == 1
    assert not ear.events
    listening.set_peers({"n7": f"127.0.0.1:{other.port}"})  # it has become a member: a member calls
    await until(other_ear, lambda: other_ear.events == ["+n1", "-n1", "+n1"])
    await until(ear, lambda: ear.events == ["+n7"])
    listening.send("n7", wire.Vote(3))
    await until(other_ear, lambda: other_ear.heard[1:] == [("n1", wire.Vote(3))])
    await other.end()


async def test_the_last_word_to_a_stranger_does_not_wait_for_it(server, monkeypatch) -> None:
    monkeypatch.setattr(transport, "_LAST_WORD_SECONDS", 0.05)
    listening, ear = server
    _, writer = await asyncio.open_connection("127.0.0.1", listening.port, ssl=client("n7"), server_hostname="x")
    writer.write(frame(GREETING) + VOTE * 3)
    async with asyncio.timeout(60):
        while listening._open or listening.refusals.count == 0:
            await asyncio.sleep(0.01)
    assert not ear.heard
    writer.transport.abort()


async def test_a_last_word_is_said_once() -> None:
    """A stranger that is met while the members change is told twice: asyncio cannot abort what was closed twice."""
    done: list[str] = []
    connection = SimpleNamespace(
        get_write_buffer_size=lambda: 0,
        write=lambda _data: done.append("write"),
        close=lambda: done.append("close"),
        abort=lambda: done.append("abort"),
    )
    link = transport._Link(SimpleNamespace(), is_dialed=False)
    link._transport = connection
    for _ in range(2):
        link.send_and_close(wire.NotMember())
    link.abort()
    assert done == ["write", "close", "abort"]


async def test_garbage_is_refused(server) -> None:
    await refused(server, client(), b"GET / HTTP/1.1\r\n\r\n", "too large")


async def test_another_protocol_is_refused(server) -> None:
    await refused(server, client(), frame(b"strongroom-raft/2"), "another protocol")


@pytest.mark.parametrize("protocols", [(), ("http/1.1",), ("strongroom-raft/0",)])
async def test_who_chose_another_protocol_is_refused(server, protocols) -> None:
    await refused(server, client(protocols=protocols), frame(GREETING) + VOTE, "another protocol")


async def test_a_frame_that_is_too_large_is_refused(server) -> None:
    await refused(server, client(), frame(GREETING) + (wire.FRAME_BYTES_MAX + 1).to_bytes(4, "big"), "too large")


async def test_a_bad_message_of_a_member_ends_its_connection(server) -> None:
    _, ear = server
    await refused(server, client(), frame(GREETING) + frame(b"\x80\x04\x95."), "not readable")
    await until(ear, lambda: ear.events == ["+n2", "-n2"])


@pytest.mark.integration
@pytest.mark.parametrize("turns", range(5))
async def test_a_call_that_comes_while_it_closes_is_hung_up(turns: int) -> None:
    listening = make("n1")
    listening.begin(Ear())
    caller = socket.create_connection(("127.0.0.1", listening.port))
    for _ in range(turns):
        await asyncio.sleep(0)
    await listening.end()
    for _ in range(3):
        await asyncio.sleep(0)
    gc.collect()  # a socket that nobody closed warns
    caller.settimeout(5)
    with contextlib.suppress(ConnectionResetError):
        assert caller.recv(1) == b""
    caller.close()


async def test_a_listener_that_cannot_accept_tries_again(server, monkeypatch) -> None:
    listening, _ = server
    monkeypatch.setattr(listener, "_ACCEPT_AGAIN_SECONDS", 0.01)
    failing = iter([OSError(24, "Too many open files")] * 3)
    real = socket.socket.accept

    def accept(self: socket.socket):
        error = next(failing, None)
        if error is not None:
            raise error
        return real(self)

    monkeypatch.setattr(socket.socket, "accept", accept)
    await call(listening, client("n7"), frame(GREETING))
    assert listening.refusals.count == 4


@pytest.mark.integration
async def test_silence_is_not_waited_for(server) -> None:
    listening, _ = server
    with socket.create_connection(("127.0.0.1", listening.port)):
        async with asyncio.timeout(60):
            while listening.refusals.count == 0:
                await asyncio.sleep(0.01)


@pytest.mark.integration
async def test_strangers_cannot_fill_the_log_or_the_table(server, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_MAX", 2)
    listening, _ = server
    with capture_logs() as logs:
        strangers = [await asyncio.open_connection("127.0.0.1", listening.port) for _ in range(40)]
        async with asyncio.timeout(60):
            while listening.refusals.count < 40:
                await asyncio.sleep(0.01)
        for _, writer in strangers:
            writer.transport.abort()
    assert len([entry for entry in logs if entry["event"] == "cluster connection rejected"]) == 10


async def test_one_address_cannot_keep_the_members_out(server, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_PER_ADDRESS_MAX", 3)
    listening, _ = server
    listening.listener._handshake_seconds_max = 30.0
    strangers = [
        await asyncio.open_connection("127.0.0.1", listening.port, local_addr=("127.0.0.9", 0)) for _ in range(8)
    ]
    async with asyncio.timeout(60):
        while listening.refusals.count < 5:
            await asyncio.sleep(0.01)
    assert await call(listening, client(), frame(b"strongroom-raft/0")) == frame(GREETING)
    for _, writer in strangers:
        writer.transport.abort()


async def test_who_is_no_member_is_told_before_it_says_anything(server) -> None:
    listening, ear = server
    heard = await call(listening, client("n7"), b"")
    assert heard == frame(GREETING) + frame(wire.encode(wire.NotMember()))
    assert not ear.events


async def test_who_hears_no_leader_cannot_know_who_is_a_member(server) -> None:
    listening, ear = server
    ear.is_membership_current = False
    stranger = make("n7", n1=f"127.0.0.1:{listening.port}")
    heard = Ear()
    stranger.begin(heard)
    await until(ear, lambda: "+n7" in ear.events)
    listening.set_peers({"n2": "127.0.0.1:1"})  # members of the past, while it catches up
    await until(ear, lambda: "-n7" in ear.events)
    ear.leader = "n7"
    await until(ear, lambda: ear.events.count("+n7") == 2)
    ear.is_membership_current = True
    listening.set_peers({"n2": "127.0.0.1:1"})
    listening.disconnect_non_members()
    await until(heard, lambda: heard.events.count("+n1") == 2)
    stranger.send("n1", wire.TimeoutNow(4))
    await until(ear, lambda: ear.heard)
    ear.leader = "n2"
    for _ in range(3):  # whoever calls before it has gone is told no more
        listening.disconnect_non_members()
    await until(heard, lambda: heard.events.count("-n1") == 2)
    assert heard.heard == [("n1", wire.NotMember())]
    await stranger.end()


@pytest.mark.integration
async def test_a_node_that_does_not_greet_or_calls_too_often(server, monkeypatch) -> None:
    monkeypatch.setattr(transport, "GREETING_TIMEOUT_SECONDS", 0.2)
    listening, _ = server
    assert await call(listening, client(), b"") == frame(GREETING)
    assert listening.refusals.count == 1
    monkeypatch.setattr(transport, "GREETING_TIMEOUT_SECONDS", 30.0)
    monkeypatch.setattr(transport, "LINKS_PER_PEER_MAX", 2)
    opened = [
        await asyncio.open_connection("127.0.0.1", listening.port, ssl=client(), server_hostname="x") for _ in range(2)
    ]
    for reader, _ in opened:
        assert await reader.readexactly(4 + len(GREETING)) == frame(GREETING)
    assert await call(listening, client(), b"") == b""
    for _, writer in opened:
        writer.transport.abort()


async def test_a_server_with_another_name_is_not_talked_to() -> None:
    ears = Ear(), Ear()
    other = make("n3")
    other.begin(ears[0])
    node = make("n2", n1=f"127.0.0.1:{other.port}")
    node.begin(ears[1])
    async with asyncio.timeout(60):
        while node.refusals.count == 0:
            await asyncio.sleep(0.01)
    assert not connected_peers(node)
    await node.end()
    await other.end()


@pytest.mark.integration
async def test_connections_of_an_authority_that_has_ended_are_made_anew(monkeypatch) -> None:
    monkeypatch.setattr(transport, "TLS_SHUTDOWN_SECONDS", 0.5)
    ears = [Ear(), Ear()]
    dialed = make("n1", n2="127.0.0.1:1")
    dialed.begin(ears[0])
    node = make("n2", n1=f"127.0.0.1:{dialed.port}")
    node.begin(ears[1])
    await until(ears[0], lambda: connected_peers(dialed))
    # Somebody with the stolen key of the old authority is connected as another member.
    dialed.set_peers({"n2": "127.0.0.1:1", "n3": "127.0.0.1:1"})
    reader, writer = await asyncio.open_connection("127.0.0.1", dialed.port, ssl=client("n3"), server_hostname="x")
    writer.write(frame(GREETING))
    await until(ears[0], lambda: "n3" in connected_peers(dialed))
    new = generate_ca(time.time())
    for party in (dialed, node):
        renewed = issue_node_certificate(new, party.name, time.time())
        party.listener.renew(renewed)
        party.renew(renewed)
    async with asyncio.timeout(5):
        await reader.read()  # until it is hung up
    await until(ears[0], lambda: ears[0].events.count("+n2") == 2 and connected_peers(dialed) == {"n2"})
    await until(ears[1], lambda: ears[1].events == ["+n1", "-n1", "+n1"])
    writer.close()
    await node.end()
    await dialed.end()


def test_rotation_of_the_authority() -> None:
    now = time.time()
    new = generate_ca(now)
    old_node = issue_node_certificate(AUTHORITY, "n1", now, also_trusted=new.certificate)
    new_node = issue_node_certificate(new, "n2", now, also_trusted=AUTHORITY.certificate)
    for credentials in (old_node, new_node):
        for is_server in (True, False):
            stats = create_tls_context(credentials, is_server=is_server).cert_store_stats()
            assert stats["x509_ca"] == 2
    assert not certificates.is_renewal_due(new_node, now)
    assert certificates.is_renewal_due(new_node, now + 16 * 86400)
    assert certificates.is_renewal_due(new_node, now - 2 * 86400)  # made while the clock was ahead: nobody takes it
    assert "PRIVATE" not in repr(new_node) + repr(new)


async def test_each_side_knows_what_the_other_one_reads(server: tuple[Party, Ear]) -> None:
    listening, ear = server
    for protocols, reads in ((tuple(PROTOCOLS), LATEST_FORMAT), (("strongroom-raft/1",), OLDEST_FORMAT)):
        context = client(protocols=protocols)
        _, writer = await asyncio.open_connection("127.0.0.1", listening.port, ssl=context, server_hostname="x")
        writer.write(frame(GREETING) + frame(msgpack.packb([77, "later"])) + VOTE)
        await until(ear, lambda: ear.heard)
        assert ear.reads.pop("n2") == reads
        assert ear.heard.pop() == ("n2", wire.Vote(1 << 40))  # and a message that came later ends nothing
        writer.close()
        await until(ear, lambda: ear.events[-1:] == ["-n2"])


async def test_a_node_of_the_first_release_is_sent_what_it_knows(server: tuple[Party, Ear]) -> None:
    listening, ear = server
    context = client(protocols=("strongroom-raft/1",))
    reader, writer = await asyncio.open_connection("127.0.0.1", listening.port, ssl=context, server_hostname="x")
    writer.write(frame(GREETING))
    await until(ear, lambda: ear.events)
    listening.send("n2", LaterVote(5))
    listening.send("n2", wire.Vote(5))
    writer.write(VOTE)
    sent = frame(GREETING) + frame(msgpack.packb([3, 5]))
    async with asyncio.timeout(60):
        assert await reader.readexactly(len(sent)) == sent
    writer.close()


class LaterVote(WireMessage, frozen=True, tag=77):
    """A message that the first release would refuse, and end the connection."""

    term: int
