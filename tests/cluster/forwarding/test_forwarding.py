"""Forwarding over real TLS: each request once, each outcome told apart, strangers refused."""

import asyncio
import ssl
import time
from collections.abc import AsyncIterator

import pytest
from structlog.testing import capture_logs
from support.servers.loopback import LoopbackServer

from strongroom_cluster.forwarding import frames, link, receiver, sender
from strongroom_cluster.forwarding.frames import RequestFrame, ResponseFrame, WelcomeFrame, encode
from strongroom_cluster.forwarding.link import PROTOCOLS
from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_cluster.forwarding.receiver import ForwardReceiver
from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_cluster.network import listener
from strongroom_cluster.network.listener import ClusterListener
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context
from strongroom_cluster.tls.rejections import RejectionLog

AUTHORITY = generate_ca(time.time())
HOST = "127.0.0.1"


class Active:
    """An active node that answers on command."""

    def __init__(self, name: str = "n1") -> None:
        self.seen: list[ForwardedRequest] = []
        self.members = {"n2", "n3"}
        self.changed = asyncio.Event()
        self.gate = asyncio.Event()
        self.cancelled = 0
        self.receiver = ForwardReceiver(self.handle, self.members.__contains__, RejectionLog())
        self.listener = ClusterListener(
            HOST,
            0,
            dict.fromkeys(PROTOCOLS, self.receiver.create_link),
            issue_node_certificate(AUTHORITY, name, time.time()),
            self.receiver.refusals,
            handshake_seconds_max=0.5,
        )
        self.listener.start()

    @property
    def address(self) -> str:
        return f"{HOST}:{self.listener.port}"

    async def handle(self, request: ForwardedRequest) -> ForwardedResponse:
        self.seen.append(request)
        self.changed.set()
        match request.header.get("do"):
            case "wait":
                try:
                    await self.gate.wait()
                except asyncio.CancelledError:
                    self.cancelled += 1
                    self.changed.set()
                    raise
            case "refuse":
                raise ForwardRejected("not active")
            case "break":
                raise RuntimeError("secret detail")
            case "large":
                return ForwardedResponse({}, bytes(frames.PAYLOAD_BYTES_MAX + 1))
        return ForwardedResponse({"from": "n1"}, request.payload[::-1])

    async def close(self, grace_seconds: float = 0.0) -> None:
        await self.listener.close()
        await self.receiver.close(grace_seconds)

    async def until(self, condition) -> None:
        async with asyncio.timeout(60):
            while not condition():
                self.changed.clear()
                await self.changed.wait()


@pytest.fixture
async def active() -> AsyncIterator[Active]:
    node = Active()
    yield node
    await node.close()


@pytest.fixture
async def standby() -> AsyncIterator[ForwardSender]:
    made = ForwardSender(issue_node_certificate(AUTHORITY, "n2", time.time()))
    yield made
    await made.close()


async def start(active: Active, standby: ForwardSender, **header: str) -> asyncio.Task[ForwardedResponse]:
    count = len(active.seen)
    task = asyncio.ensure_future(standby.forward("n1", active.address, header, b"abc", 5))
    await active.until(lambda: len(active.seen) > count)
    return task


async def settle(condition) -> None:
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.005)


async def test_an_answer_comes_back(active: Active, standby: ForwardSender) -> None:
    answer = await standby.forward("n1", active.address, {"kind": "x"}, b"abc", 5)
    assert answer == ForwardedResponse({"from": "n1"}, b"cba")
    assert active.seen[0].peer == "n2"
    assert active.seen[0].header == {"kind": "x"}
    assert 4 < active.seen[0].patience_seconds <= 5


@pytest.mark.integration
async def test_requests_share_a_connection_and_do_not_wait_for_each_other(
    active: Active, standby: ForwardSender
) -> None:
    slow = await start(active, standby, do="wait")
    payloads = [str(number).encode() for number in range(300)]
    answers = await asyncio.gather(*(standby.forward("n1", active.address, {}, data, 5) for data in payloads))
    assert [answer.payload for answer in answers] == [data[::-1] for data in payloads]
    assert len(active.receiver._links) == 1
    assert len(active.seen) == 301  # each once
    active.gate.set()
    assert (await slow).payload == b"cba"
    assert standby.in_flight_count == active.receiver.running == active.receiver.running_bytes == 0


@pytest.mark.integration
async def test_a_large_payload_passes(active: Active, standby: ForwardSender) -> None:
    data = bytes(range(256)) * (1 << 15)
    assert (await standby.forward("n1", active.address, {}, data, 10)).payload == data[::-1]


async def test_the_active_node_may_refuse(active: Active, standby: ForwardSender) -> None:
    with pytest.raises(ForwardRejected, match="not active"):
        await standby.forward("n1", active.address, {"do": "refuse"}, b"", 5)


async def test_a_fault_of_the_active_node_is_unknown_and_tells_nothing(active: Active, standby: ForwardSender) -> None:
    with capture_logs() as logs, pytest.raises(ForwardOutcomeUnknown) as caught:
        await standby.forward("n1", active.address, {"do": "break"}, b"", 5)
    assert "secret" not in str(caught.value)
    assert "secret" not in str(logs)
    with pytest.raises(ForwardOutcomeUnknown, match="too large"):
        await standby.forward("n1", active.address, {"do": "large"}, b"", 5)


async def test_what_cannot_be_sent_is_refused(active: Active, standby: ForwardSender, monkeypatch) -> None:
    await standby.forward("n1", active.address, {}, b"", 5)
    monkeypatch.setattr(frames, "PAYLOAD_BYTES_MAX", 10)
    with pytest.raises(ForwardRejected, match="10 bytes"):
        await standby.forward("n1", active.address, {}, bytes(11), 5)
    assert len(active.seen) == 1


async def test_nobody_there_is_refused(active: Active, standby: ForwardSender) -> None:
    address = active.address
    await active.close()
    with pytest.raises(ForwardRejected, match="reached"):
        await standby.forward("n1", address, {}, b"", 5)


async def test_a_silent_server_is_refused_in_time() -> None:
    async def silent(reader, writer) -> None:
        await reader.read()

    standby = ForwardSender(issue_node_certificate(AUTHORITY, "n2", time.time()), connect_seconds_max=0.05)
    async with LoopbackServer(silent) as server:
        with pytest.raises(ForwardRejected):
            await standby.forward("n1", f"{HOST}:{server.port}", {}, b"", 5)
        await standby.close()


async def test_a_lost_connection_is_unknown(active: Active, standby: ForwardSender) -> None:
    task = await start(active, standby, do="wait")
    next(iter(active.receiver._links)).abort()
    with pytest.raises(ForwardOutcomeUnknown, match="lost"):
        await task
    await active.until(lambda: active.cancelled == 1)
    assert (await standby.forward("n1", active.address, {}, b"ab", 5)).payload == b"ba"
    assert len(active.seen) == 2  # nothing was sent again


async def test_a_time_out_is_unknown_and_cancels(active: Active, standby: ForwardSender) -> None:
    with pytest.raises(ForwardOutcomeUnknown, match="in time"):
        await standby.forward("n1", active.address, {"do": "wait"}, b"", 0.1)
    await settle(lambda: active.receiver.running == 0)
    assert len(active.seen) == 1


async def test_a_caller_that_goes_cancels_the_request(active: Active, standby: ForwardSender) -> None:
    task = await start(active, standby, do="wait")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await active.until(lambda: active.cancelled == 1)
    await settle(lambda: active.receiver.running == 0)
    assert standby.in_flight_count == 0
    assert (await standby.forward("n1", active.address, {}, b"ab", 5)).payload == b"ba"


async def test_a_cancelled_first_caller_does_not_end_the_dial_of_others(active: Active, standby: ForwardSender) -> None:
    first = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"1", 5))
    second = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"2", 5))
    await asyncio.sleep(0)
    first.cancel()
    assert (await second).payload == b"2"


async def test_leaving_refuses_what_was_not_begun_and_finishes_the_rest(active: Active, standby: ForwardSender) -> None:
    begun = await start(active, standby, do="wait")
    closing = asyncio.ensure_future(active.close(5))
    await settle(lambda: active.receiver.is_leaving)
    # Sent before the notice has been read: what counts is where it arrives.
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 5)
    active.gate.set()
    assert (await begun).payload == b"cba"
    await closing
    assert len(active.seen) == 1


async def test_a_grace_that_ends_is_unknown(active: Active, standby: ForwardSender) -> None:
    begun = await start(active, standby, do="wait")
    await active.close(0.01)
    with pytest.raises(ForwardOutcomeUnknown):
        await begun


async def test_closing_the_sender_ends_everything(active: Active, standby: ForwardSender) -> None:
    begun = await start(active, standby, do="wait")
    await standby.close()
    with pytest.raises(ForwardOutcomeUnknown):
        await begun
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 5)


async def test_a_closing_sender_waits_for_answers_for_a_while(active: Active, standby: ForwardSender) -> None:
    begun = await start(active, standby, do="wait")
    closing = asyncio.ensure_future(standby.close(5))
    await asyncio.sleep(0.01)
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 5)
    active.gate.set()
    assert (await begun).payload == b"cba"
    await closing
    await settle(lambda: not standby._open)


async def test_another_active_node_gets_another_connection(active: Active, standby: ForwardSender) -> None:
    other = Active("n3")
    begun = await start(active, standby, do="wait")
    standby.preconnect("n3", other.address)
    assert (await standby.forward("n3", other.address, {}, b"ab", 5)).payload == b"ba"
    active.gate.set()
    assert (await begun).payload == b"cba"  # the old connection lived as long as it was needed
    await settle(lambda: not active.receiver._links)
    await standby.close()
    await other.close()


async def test_concurrent_requests_reach_different_nodes(active: Active, standby: ForwardSender, monkeypatch) -> None:
    other, open_link, all_connected = Active("n3"), standby._open_link, asyncio.Barrier(2)

    async def open_together(target):
        opened = await open_link(target)
        await all_connected.wait()
        return opened

    monkeypatch.setattr(standby, "_open_link", open_together)
    requests = [standby.forward(name, node.address, {}, b"ab", 60) for name, node in (("n1", active), ("n3", other))]
    responses = await asyncio.gather(*requests, return_exceptions=True)
    await standby.close()
    await other.close()
    assert responses == [ForwardedResponse({"from": "n1"}, b"ba")] * 2


async def test_flight_is_bounded_and_in_order(active: Active, standby: ForwardSender, monkeypatch) -> None:
    monkeypatch.setattr(sender, "IN_FLIGHT_MAX", 2)
    monkeypatch.setattr(sender, "WAITING_MAX", 2)
    held = [await start(active, standby, do="wait") for _ in range(2)]
    waiting = [asyncio.ensure_future(standby.forward("n1", active.address, {}, b"%d" % n, 5)) for n in range(2)]
    await asyncio.sleep(0)
    with pytest.raises(ForwardRejected, match="too many"):
        await standby.forward("n1", active.address, {}, b"", 5)
    waiting[0].cancel()
    late = standby.forward("n1", active.address, {}, b"", 0.05)
    await asyncio.sleep(0)
    with pytest.raises(ForwardRejected, match="in time"):  # never sent
        await late
    assert len(active.seen) == 2
    active.gate.set()
    assert (await waiting[1]).payload == b"1"
    await asyncio.gather(*held)
    assert standby.in_flight_count == 0
    assert standby._flight._bytes == 0


async def test_bytes_in_flight_are_bounded(active: Active, standby: ForwardSender, monkeypatch) -> None:
    monkeypatch.setattr(sender, "IN_FLIGHT_BYTES_MAX", 10)
    assert (await standby.forward("n1", active.address, {}, bytes(50), 5)).payload == bytes(50)  # alone it may
    held = await start(active, standby, do="wait")
    late = asyncio.ensure_future(standby.forward("n1", active.address, {}, bytes(9), 5))
    small = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"x", 5))
    await asyncio.sleep(0.02)
    assert len(active.seen) == 2
    active.gate.set()
    await asyncio.gather(held, late, small)


async def test_a_busy_active_node_refuses(active: Active, standby: ForwardSender, monkeypatch) -> None:
    monkeypatch.setattr(receiver, "RUNNING_MAX", 1)
    held = await start(active, standby, do="wait")
    with pytest.raises(ForwardRejected, match="busy"):
        await standby.forward("n1", active.address, {}, b"", 5)
    active.gate.set()
    await held


async def test_a_removed_member_is_refused_at_once(active: Active, standby: ForwardSender) -> None:
    await standby.forward("n1", active.address, {}, b"", 5)
    active.members.remove("n2")
    with pytest.raises(ForwardRejected, match="no member"):
        await standby.forward("n1", active.address, {}, b"", 5)
    active.receiver.disconnect_non_members()
    await settle(lambda: not standby._open)
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 5)
    assert len(active.seen) == 1


async def test_a_node_of_another_name_is_not_sent_anything(active: Active, standby: ForwardSender) -> None:
    with capture_logs() as logs, pytest.raises(ForwardRejected):
        await standby.forward("n9", active.address, {}, b"", 5)
    assert logs[0]["reason"] == "a different node responds at this address"
    assert not active.seen


# Strangers


def context(
    name: str = "n2", authority=AUTHORITY, now: float | None = None, alpn: str = next(iter(PROTOCOLS))
) -> ssl.SSLContext:
    credentials = issue_node_certificate(authority, name, now or time.time(), also_trusted=AUTHORITY.certificate)
    return create_tls_context(credentials, is_server=False, protocols=[alpn] if alpn else [])


def nameless(version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname = False
    made.verify_mode = ssl.CERT_NONE
    made.maximum_version = version
    return made


async def call(active: Active, tls: ssl.SSLContext, data: bytes) -> bytes:
    """Connect as a stranger would, send, and read until the end."""
    try:
        reader, writer = await asyncio.open_connection(HOST, active.listener.port, ssl=tls, server_hostname="x")
    except (ssl.SSLError, ConnectionError):
        return b""
    try:
        writer.write(data)
        async with asyncio.timeout(60):
            return await reader.read()
    except (ssl.SSLError, ConnectionError):
        return b""
    finally:
        writer.transport.abort()


ASK = encode(RequestFrame(1, 1000, {}, b"x"))


@pytest.mark.parametrize(
    ("tls", "data", "reason"),
    [
        (nameless, ASK, "no handshake"),
        (lambda: nameless(ssl.TLSVersion.TLSv1_2), ASK, "no handshake"),
        (lambda: context(authority=generate_ca(time.time())), ASK, "no handshake"),
        (lambda: context(now=time.time() - 40 * 86400), ASK, "no handshake"),
        (lambda: context("n9"), ASK, "no member"),
        (lambda: context(alpn=""), ASK, "another protocol"),
        (context, (1 << 30).to_bytes(4, "big"), "too large"),
        (context, b"GET / HTTP/1.1\r\n\r\n", "too large"),
        (context, bytes(8), "not msgpack"),
        (context, ASK + ASK, "came twice"),
        (context, encode(ResponseFrame(1, {}, b"")), "received a response frame"),
        (context, encode(WelcomeFrame(1)), "received a response frame"),
    ],
)
async def test_strangers_are_refused_and_logged(active: Active, tls, data: bytes, reason: str) -> None:
    with capture_logs() as logs:
        await call(active, tls(), data)
        await settle(lambda: active.receiver.refusals.count)
    said = [entry["reason"] for entry in logs if entry["event"] == "cluster connection rejected"]
    assert len(said) == 1
    assert reason in said[0]
    assert not [request for request in active.seen if data != ASK + ASK]
    await settle(lambda: not active.receiver._links and active.receiver.running == 0)


async def test_plain_text_is_refused(active: Active) -> None:
    _, writer = await asyncio.open_connection(HOST, active.listener.port)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    await settle(lambda: active.receiver.refusals.count)
    writer.close()


@pytest.mark.integration
async def test_calls_without_a_word_are_bounded(active: Active, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_MAX", 2)
    writers = [(await asyncio.open_connection(HOST, active.listener.port))[1] for _ in range(5)]
    await settle(lambda: active.receiver.refusals.count == 5)
    for writer in writers:
        writer.close()
    await settle(lambda: not active.listener._handshakes)


@pytest.mark.integration
async def test_one_node_may_not_take_all_connections(active: Active) -> None:
    senders = [ForwardSender(issue_node_certificate(AUTHORITY, "n2", time.time())) for _ in range(5)]
    for made in senders[:4]:
        await made.forward("n1", active.address, {}, b"", 5)
    with pytest.raises(ForwardRejected):
        await senders[4].forward("n1", active.address, {}, b"", 5)
    for made in senders:
        await made.close()


@pytest.mark.integration
async def test_who_does_not_read_answers_is_not_read_from(active: Active, monkeypatch) -> None:
    monkeypatch.setattr(link, "UNSENT_BYTES_MAX", 1 << 16)
    raw = context()
    reader, writer = await asyncio.open_connection(HOST, active.listener.port, ssl=raw, server_hostname="x", limit=1024)
    for number in range(1, 200):
        writer.write(encode(RequestFrame(number, 60_000, {}, bytes(1 << 18))))
    await settle(lambda: any(not other.is_writable for other in active.receiver._links))
    seen = len(active.seen)
    assert seen < 199
    while len(active.seen) < 199:  # and goes on when it reads
        assert await reader.read(1 << 20)
    writer.transport.abort()


@pytest.mark.parametrize(
    "said",
    [
        WelcomeFrame(2),
        ResponseFrame(1, {}, b""),
        RequestFrame(1, 1, {}, b""),
    ],
)
async def test_a_server_that_talks_nonsense_is_refused(standby: ForwardSender, said) -> None:
    async def answer(reader, writer) -> None:
        writer.write(encode(said))
        await reader.read()

    tls = create_tls_context(
        issue_node_certificate(AUTHORITY, "n1", time.time()), is_server=True, protocols=tuple(PROTOCOLS)
    )
    async with LoopbackServer(answer, ssl=tls) as server:
        with capture_logs(), pytest.raises(ForwardRejected):
            await standby.forward("n1", f"{HOST}:{server.port}", {}, b"", 5)
    assert standby.refusals.count == 1
