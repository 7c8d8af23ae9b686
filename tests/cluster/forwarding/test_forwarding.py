"""Forwarding over real TLS: at-most-once delivery, distinct outcomes, and rejection of unauthorized peers."""

import asyncio
import errno
import ssl
from collections.abc import AsyncIterator

import pytest
from structlog.testing import capture_logs
from support.harness.polling import wait_until
from support.servers.loopback import LoopbackServer

from strongroom_cluster.formats import PREVIOUS_FORMAT, PREVIOUS_RELEASE
from strongroom_cluster.forwarding import frames, link, receiver, sender
from strongroom_cluster.forwarding.abandonment import abandon_task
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

CA = generate_ca()
HOST = "127.0.0.1"


class ActiveNode:
    """An active node whose response is selected by the request's `do` header."""

    def __init__(self, name: str = "n1", protocols=PROTOCOLS) -> None:
        self.requests: list[ForwardedRequest] = []
        self.members = {"n2", "n3"}
        self.changed = asyncio.Event()
        self.gate = asyncio.Event()
        self.cancelled = 0
        self.receiver = ForwardReceiver(self.handle, self.members.__contains__, RejectionLog())
        self.listener = ClusterListener(
            HOST,
            0,
            dict.fromkeys(protocols, self.receiver.create_link),
            issue_node_certificate(CA, name),
            self.receiver.rejection_log,
            handshake_timeout_seconds=60,
        )
        self.listener.start()

    @property
    def address(self) -> str:
        return f"{HOST}:{self.listener.port}"

    async def handle(self, request: ForwardedRequest) -> ForwardedResponse:
        self.requests.append(request)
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
async def active() -> AsyncIterator[ActiveNode]:
    node = ActiveNode()
    yield node
    await node.close()


@pytest.fixture
async def standby() -> AsyncIterator[ForwardSender]:
    forward_sender = ForwardSender(issue_node_certificate(CA, "n2"), connect_timeout_seconds=60)
    yield forward_sender
    await forward_sender.close()


async def start_request(active: ActiveNode, standby: ForwardSender, **header: str) -> asyncio.Task[ForwardedResponse]:
    count = len(active.requests)
    task = asyncio.ensure_future(standby.forward("n1", active.address, header, b"abc", 60))
    await active.until(lambda: len(active.requests) > count)
    return task


async def test_forwarded_request_returns_the_response(active: ActiveNode, standby: ForwardSender) -> None:
    response = await standby.forward("n1", active.address, {"kind": "x"}, b"abc", 60)
    assert response == ForwardedResponse({"from": "n1"}, b"cba")
    assert active.requests[0].peer == "n2"
    assert active.requests[0].header == {"kind": "x"}
    assert 30 < active.requests[0].timeout_seconds <= 60


@pytest.mark.integration
async def test_requests_share_a_connection_and_do_not_wait_for_each_other(
    active: ActiveNode, standby: ForwardSender
) -> None:
    slow = await start_request(active, standby, do="wait")
    payloads = [str(number).encode() for number in range(300)]
    responses = await asyncio.gather(*(standby.forward("n1", active.address, {}, data, 60) for data in payloads))
    assert [response.payload for response in responses] == [data[::-1] for data in payloads]
    assert len(active.receiver._links) == 1
    assert len(active.requests) == 301  # each once
    active.gate.set()
    assert (await slow).payload == b"cba"
    assert standby.in_flight_count == active.receiver.running == active.receiver.running_bytes == 0


@pytest.mark.integration
async def test_large_payload_is_forwarded(active: ActiveNode, standby: ForwardSender) -> None:
    data = bytes(range(256)) * (1 << 15)
    assert (await standby.forward("n1", active.address, {}, data, 10)).payload == data[::-1]


async def test_rejection_by_the_active_node_is_propagated(active: ActiveNode, standby: ForwardSender) -> None:
    with pytest.raises(ForwardRejected, match="not active"):
        await standby.forward("n1", active.address, {"do": "refuse"}, b"", 60)


async def test_handler_error_is_an_unknown_outcome_and_leaks_no_detail(
    active: ActiveNode, standby: ForwardSender
) -> None:
    with capture_logs() as logs, pytest.raises(ForwardOutcomeUnknown) as raised:
        await standby.forward("n1", active.address, {"do": "break"}, b"", 60)
    assert "secret" not in str(raised.value)
    assert "secret" not in str(logs)
    with pytest.raises(ForwardOutcomeUnknown, match="too large"):
        await standby.forward("n1", active.address, {"do": "large"}, b"", 60)


async def test_oversized_request_is_rejected_before_sending(
    active: ActiveNode, standby: ForwardSender, monkeypatch
) -> None:
    await standby.forward("n1", active.address, {}, b"", 60)
    monkeypatch.setattr(frames, "PAYLOAD_BYTES_MAX", 10)
    with pytest.raises(ForwardRejected, match="10 bytes"):
        await standby.forward("n1", active.address, {}, bytes(11), 60)
    assert len(active.requests) == 1


async def test_request_to_an_unreachable_node_is_rejected(active: ActiveNode, standby: ForwardSender) -> None:
    address = active.address
    await active.close()
    with pytest.raises(ForwardRejected, match="reached"):
        await standby.forward("n1", address, {}, b"", 60)


async def test_request_to_an_unresponsive_server_is_rejected_after_the_connect_timeout() -> None:
    async def never_respond(reader, writer) -> None:
        await reader.read()

    standby = ForwardSender(issue_node_certificate(CA, "n2"), connect_timeout_seconds=0.05)
    async with LoopbackServer(never_respond) as server:
        with pytest.raises(ForwardRejected):
            await standby.forward("n1", f"{HOST}:{server.port}", {}, b"", 60)
        await standby.close()


async def test_lost_connection_is_an_unknown_outcome(active: ActiveNode, standby: ForwardSender) -> None:
    task = await start_request(active, standby, do="wait")
    next(iter(active.receiver._links)).abort()
    with pytest.raises(ForwardOutcomeUnknown, match="lost"):
        await task
    await active.until(lambda: active.cancelled == 1)
    assert (await standby.forward("n1", active.address, {}, b"ab", 60)).payload == b"ba"
    assert len(active.requests) == 2  # the request was not retried


async def test_timeout_is_an_unknown_outcome_and_cancels_the_handler(
    active: ActiveNode, standby: ForwardSender
) -> None:
    """Both nodes enforce the same timeout, so either can be the first to report it."""
    await standby.forward("n1", active.address, {}, b"", 60)  # the handshake must not use up the short timeout
    with pytest.raises(ForwardOutcomeUnknown, match=r"did not respond in time|timed out on the active node"):
        await standby.forward("n1", active.address, {"do": "wait"}, b"", 0.1)
    await wait_until(lambda: len(active.requests) == 2 and active.receiver.running == 0)


async def test_cancelled_caller_cancels_the_handler(active: ActiveNode, standby: ForwardSender) -> None:
    task = await start_request(active, standby, do="wait")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await active.until(lambda: active.cancelled == 1)
    await wait_until(lambda: active.receiver.running == 0)
    assert standby.in_flight_count == 0
    assert (await standby.forward("n1", active.address, {}, b"ab", 60)).payload == b"ba"


async def test_cancelled_caller_does_not_abort_a_shared_connection_attempt(
    active: ActiveNode, standby: ForwardSender
) -> None:
    first = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"1", 60))
    second = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"2", 60))
    await asyncio.sleep(0)
    first.cancel()
    assert (await second).payload == b"2"


async def test_shutdown_rejects_new_requests_and_finishes_running_ones(
    active: ActiveNode, standby: ForwardSender
) -> None:
    in_flight = await start_request(active, standby, do="wait")
    close_task = asyncio.ensure_future(active.close(5))
    await wait_until(lambda: active.receiver.is_closing)
    # The sender has not read the shutdown frame yet, so the receiver must reject this request.
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 60)
    active.gate.set()
    assert (await in_flight).payload == b"cba"
    await close_task
    assert len(active.requests) == 1


async def test_request_that_outlasts_the_shutdown_grace_period_has_an_unknown_outcome(
    active: ActiveNode, standby: ForwardSender
) -> None:
    in_flight = await start_request(active, standby, do="wait")
    await active.close(0.01)
    with pytest.raises(ForwardOutcomeUnknown):
        await in_flight


async def test_closing_the_sender_fails_in_flight_and_new_requests(active: ActiveNode, standby: ForwardSender) -> None:
    in_flight = await start_request(active, standby, do="wait")
    await standby.close()
    with pytest.raises(ForwardOutcomeUnknown):
        await in_flight
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 60)


async def test_closing_sender_waits_for_responses_during_its_grace_period(
    active: ActiveNode, standby: ForwardSender
) -> None:
    in_flight = await start_request(active, standby, do="wait")
    close_task = asyncio.ensure_future(standby.close(5))
    await asyncio.sleep(0.01)
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 60)
    active.gate.set()
    assert (await in_flight).payload == b"cba"
    await close_task
    await wait_until(lambda: not standby._open_links)


async def test_node_at_a_new_address_gets_a_new_connection(active: ActiveNode, standby: ForwardSender) -> None:
    moved = ActiveNode("n1")
    in_flight = await start_request(active, standby, do="wait")
    standby.preconnect("n1", moved.address)
    assert (await standby.forward("n1", moved.address, {}, b"ab", 60)).payload == b"ba"
    active.gate.set()
    assert (await in_flight).payload == b"cba"  # the old connection stayed open until its request finished
    await wait_until(lambda: not active.receiver._links)
    await standby.close()
    await moved.close()


async def test_alternating_requests_to_two_nodes_reuse_their_connections(
    active: ActiveNode, standby: ForwardSender
) -> None:
    other, links = ActiveNode("n3"), set()
    for name, node in [("n1", active), ("n3", other)] * 2:
        await standby.forward(name, node.address, {}, b"ab", 60)
        links |= node.receiver._links
    await standby.close()
    await other.close()
    assert len(links) == 2


async def test_concurrent_requests_reach_different_nodes(
    active: ActiveNode, standby: ForwardSender, monkeypatch
) -> None:
    other, open_link, all_connected = ActiveNode("n3"), standby._open_link, asyncio.Barrier(2)

    async def open_together(target):
        new_link = await open_link(target)
        await all_connected.wait()
        return new_link

    monkeypatch.setattr(standby, "_open_link", open_together)
    requests = [standby.forward(name, node.address, {}, b"ab", 60) for name, node in (("n1", active), ("n3", other))]
    responses = await asyncio.gather(*requests, return_exceptions=True)
    await standby.close()
    await other.close()
    assert responses == [ForwardedResponse({"from": "n1"}, b"ba")] * 2


async def test_requests_in_flight_and_waiting_are_bounded(
    active: ActiveNode, standby: ForwardSender, monkeypatch
) -> None:
    monkeypatch.setattr(sender, "IN_FLIGHT_MAX", 2)
    monkeypatch.setattr(sender, "WAITING_REQUESTS_MAX", 2)
    held = [await start_request(active, standby, do="wait") for _ in range(2)]
    waiting = [asyncio.ensure_future(standby.forward("n1", active.address, {}, b"%d" % n, 60)) for n in range(2)]
    await asyncio.sleep(0)
    with pytest.raises(ForwardRejected, match="too many"):
        await standby.forward("n1", active.address, {}, b"", 60)
    waiting[0].cancel()
    late = standby.forward("n1", active.address, {}, b"", 0.05)
    await asyncio.sleep(0)
    with pytest.raises(ForwardRejected, match="in time"):  # never sent
        await late
    assert len(active.requests) == 2
    active.gate.set()
    assert (await waiting[1]).payload == b"1"
    await asyncio.gather(*held)
    assert standby.in_flight_count == 0
    assert standby._in_flight_limit._bytes == 0


async def test_waiting_requests_can_be_cancelled_at_the_same_time(monkeypatch) -> None:
    monkeypatch.setattr(sender, "IN_FLIGHT_MAX", 1)
    limit = sender._InFlightLimit()
    await limit.acquire(1)
    waiters = [asyncio.create_task(limit.acquire(1)) for _ in range(2)]
    await asyncio.sleep(0)
    for waiter in waiters:
        waiter.cancel()
    await asyncio.wait(waiters)
    assert [waiter.cancelled() for waiter in waiters] == [True, True]
    assert limit.count == 1


async def test_bytes_in_flight_are_bounded(active: ActiveNode, standby: ForwardSender, monkeypatch) -> None:
    monkeypatch.setattr(sender, "IN_FLIGHT_BYTES_MAX", 10)
    # an oversized request is allowed if it is the only one
    assert (await standby.forward("n1", active.address, {}, bytes(50), 60)).payload == bytes(50)
    held = await start_request(active, standby, do="wait")
    late = asyncio.ensure_future(standby.forward("n1", active.address, {}, bytes(9), 60))
    small = asyncio.ensure_future(standby.forward("n1", active.address, {}, b"x", 60))
    await asyncio.sleep(0.02)
    assert len(active.requests) == 2
    active.gate.set()
    await asyncio.gather(held, late, small)


async def test_busy_active_node_rejects_requests(active: ActiveNode, standby: ForwardSender, monkeypatch) -> None:
    monkeypatch.setattr(receiver, "RUNNING_REQUESTS_MAX", 1)
    held = await start_request(active, standby, do="wait")
    with pytest.raises(ForwardRejected, match="busy"):
        await standby.forward("n1", active.address, {}, b"", 60)
    active.gate.set()
    await held


async def test_removed_member_is_rejected_immediately(active: ActiveNode, standby: ForwardSender) -> None:
    await standby.forward("n1", active.address, {}, b"", 60)
    active.members.remove("n2")
    with pytest.raises(ForwardRejected, match="no longer a member"):
        await standby.forward("n1", active.address, {}, b"", 60)
    active.receiver.disconnect_non_members()
    await wait_until(lambda: not standby._open_links)
    with pytest.raises(ForwardRejected):
        await standby.forward("n1", active.address, {}, b"", 60)
    assert len(active.requests) == 1


async def test_request_is_not_sent_to_a_node_with_another_id(active: ActiveNode, standby: ForwardSender) -> None:
    with capture_logs() as logs, pytest.raises(ForwardRejected):
        await standby.forward("n9", active.address, {}, b"", 60)
    assert logs[0]["reason"] == "a different node responds at this address"
    assert not active.requests


# Unauthorized and misbehaving peers


def create_client_context(name: str = "n2", ca=CA, alpn: str = next(iter(PROTOCOLS))) -> ssl.SSLContext:
    credentials = issue_node_certificate(ca, name, other_ca=CA.certificate)
    return create_tls_context(credentials, is_server=False, protocols=[alpn] if alpn else [])


def create_anonymous_context(version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    tls.maximum_version = version
    return tls


async def send_raw(active: ActiveNode, tls: ssl.SSLContext, data: bytes) -> bytes:
    """Connect without a `ForwardSender`, send `data`, and read until the connection closes."""
    try:
        reader, writer = await asyncio.open_connection(HOST, active.listener.port, ssl=tls, server_hostname="x")
    except ssl.SSLError, ConnectionError:
        return b""
    try:
        writer.write(data)
        async with asyncio.timeout(60):
            return await reader.read()
    except ssl.SSLError, ConnectionError:
        return b""
    finally:
        writer.transport.abort()


REQUEST_FRAME = encode(RequestFrame(1, 1000, {}, b"x"))


@pytest.mark.parametrize(
    ("tls", "data", "reason"),
    [
        (create_anonymous_context, REQUEST_FRAME, "TLS handshake failed"),
        (lambda: create_anonymous_context(ssl.TLSVersion.TLSv1_2), REQUEST_FRAME, "TLS handshake failed"),
        (lambda: create_client_context(ca=generate_ca()), REQUEST_FRAME, "TLS handshake failed"),
        (lambda: create_client_context("n9"), REQUEST_FRAME, "not a member"),
        (create_client_context, (1 << 30).to_bytes(4, "big"), "too large"),
        (create_client_context, b"GET / HTTP/1.1\r\n\r\n", "too large"),
        (create_client_context, bytes(8), "frame is malformed"),
        (create_client_context, REQUEST_FRAME + REQUEST_FRAME, "out-of-order request number"),
        (create_client_context, encode(ResponseFrame(1, {}, b"")), "received a response frame"),
        (create_client_context, encode(WelcomeFrame(1)), "received a response frame"),
    ],
)
async def test_invalid_connection_is_rejected_and_logged(active: ActiveNode, tls, data: bytes, reason: str) -> None:
    with capture_logs() as logs:
        await send_raw(active, tls(), data)
        await wait_until(lambda: active.receiver.rejection_log.count)
    reasons = [entry["reason"] for entry in logs if entry["event"] == "cluster connection rejected"]
    assert len(reasons) == 1
    assert reason in reasons[0]
    assert not [request for request in active.requests if data != REQUEST_FRAME + REQUEST_FRAME]
    await wait_until(lambda: not active.receiver._links and active.receiver.running == 0)


async def test_plaintext_connection_is_rejected(active: ActiveNode) -> None:
    _, writer = await asyncio.open_connection(HOST, active.listener.port)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    await wait_until(lambda: active.receiver.rejection_log.count)
    writer.close()


@pytest.mark.integration
async def test_pending_handshakes_are_bounded(active: ActiveNode, monkeypatch) -> None:
    monkeypatch.setattr(listener, "HANDSHAKES_MAX", 2)
    active.listener._handshake_timeout_seconds = 0.5
    writers = [(await asyncio.open_connection(HOST, active.listener.port))[1] for _ in range(5)]
    await wait_until(lambda: active.receiver.rejection_log.count == 5)
    for writer in writers:
        writer.close()
    await wait_until(lambda: not active.listener._handshakes)


@pytest.mark.integration
async def test_connections_per_node_are_bounded(active: ActiveNode) -> None:
    senders = [ForwardSender(issue_node_certificate(CA, "n2"), connect_timeout_seconds=60) for _ in range(5)]
    for forward_sender in senders[:4]:
        await forward_sender.forward("n1", active.address, {}, b"", 60)
    with pytest.raises(ForwardRejected):
        await senders[4].forward("n1", active.address, {}, b"", 60)
    for forward_sender in senders:
        await forward_sender.close()


@pytest.mark.integration
async def test_receiver_pauses_reading_from_a_peer_that_reads_no_responses(active: ActiveNode, monkeypatch) -> None:
    monkeypatch.setattr(link, "UNSENT_BYTES_MAX", 1 << 16)
    tls = create_client_context()
    reader, writer = await asyncio.open_connection(HOST, active.listener.port, ssl=tls, server_hostname="x", limit=1024)
    for number in range(1, 200):
        writer.write(encode(RequestFrame(number, 60_000, {}, bytes(1 << 18))))
    await wait_until(lambda: any(not other.is_writable for other in active.receiver._links))
    request_count = len(active.requests)
    assert request_count < 199
    while len(active.requests) < 199:  # the receiver resumes once the peer reads
        assert await reader.read(1 << 20)
    writer.transport.abort()


@pytest.mark.parametrize(
    "frame",
    [
        WelcomeFrame(2),
        ResponseFrame(1, {}, b""),
        RequestFrame(1, 1, {}, b""),
    ],
)
async def test_server_that_violates_the_protocol_is_rejected(standby: ForwardSender, frame) -> None:
    async def respond(reader, writer) -> None:
        writer.write(encode(frame))
        await reader.read()

    tls = create_tls_context(issue_node_certificate(CA, "n1"), is_server=True, protocols=tuple(PROTOCOLS))
    async with LoopbackServer(respond, ssl=tls) as server:
        with capture_logs(), pytest.raises(ForwardRejected):
            await standby.forward("n1", f"{HOST}:{server.port}", {}, b"", 60)
    assert standby.rejection_log.count == 1


@pytest.mark.parametrize(("half_close_seconds", "count"), [(0, 1), (3600, 0)])
async def test_disconnect_is_passed_on_unless_it_is_a_half_close(
    standby: ForwardSender, monkeypatch, half_close_seconds, count
) -> None:
    abandoned_tasks = []
    monkeypatch.setattr(receiver, "abandon_task", abandoned_tasks.append)
    monkeypatch.setattr(sender, "HALF_CLOSE_SECONDS", half_close_seconds)
    active = ActiveNode()
    try:
        request = await start_request(active, standby, do="wait")
        abandon_task(request)
        await standby.forward("n1", active.address, {}, b"", 60)  # frames arrive in order
        active.gate.set()
        assert (await request).payload == b"cba"
        assert len(abandoned_tasks) == count
    finally:
        await active.close()


async def test_older_peer_gets_no_request_and_the_dial_error_names_the_release(standby: ForwardSender) -> None:
    active = ActiveNode(protocols=[f"strongroom-forward/{PREVIOUS_FORMAT - 1}"])
    try:
        with pytest.raises(ForwardRejected):
            await standby.forward("n1", active.address, {}, b"", 60)
    finally:
        await active.close()
    assert f"before {PREVIOUS_RELEASE}" in standby.dial_errors["n1"]
    assert standby.rejection_log.count == 0


async def test_peer_is_unreachable_only_while_dials_keep_failing_and_no_link_works(active, standby, monkeypatch):
    stranger = ActiveNode("n3")

    async def fail_dial():
        with pytest.raises(ForwardRejected):
            await standby.forward("n1", stranger.address, {}, b"", 60)
        return standby.unreachable_peers

    try:
        assert not await fail_dial()
        monkeypatch.setattr(sender, "UNREACHABLE_AFTER_SECONDS", 0)
        assert await fail_dial() == {"n1"}
        await standby.forward("n1", active.address, {}, b"", 60)
        assert not standby.unreachable_peers
        assert not await fail_dial()
    finally:
        await stranger.close()


@pytest.mark.parametrize(
    ("code", "is_partitioned"),
    [(errno.ETIMEDOUT, True), (errno.EHOSTUNREACH, True), (errno.ENETUNREACH, True), (errno.ECONNREFUSED, False)],
)
async def test_partition_needs_several_unreachable_hosts_and_no_link(active, standby, code, is_partitioned):
    async def fail_dial(*_):
        raise OSError(code, "")

    peers = ["n3", "n4"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sender, "UNREACHABLE_AFTER_SECONDS", 0)
        patch.setattr(sender, "dial_peer", fail_dial)
        for peer in peers:
            with pytest.raises(ForwardRejected):
                await standby.forward(peer, active.address, {}, b"", 60)
    assert standby.is_partitioned(peers) is is_partitioned
    assert not standby.is_partitioned(peers[:1])
    await standby.forward("n1", active.address, {}, b"", 60)
    assert not standby.is_partitioned(peers)
