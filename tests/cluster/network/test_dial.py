"""Peers are reached although the name servers are slow or unreachable."""

import asyncio
import socket
import threading
from functools import partial

import pytest
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until

from strongroom_cluster.forwarding.outcome import ForwardRejected
from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.raft.transport import MTLSTransport
from strongroom_cluster.tls import dial
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate


class FakeDNS:
    def __init__(self):
        self.addresses = ["127.0.0.1"]
        self.error_code = 0
        self.query_count = 0
        self.responses = threading.Semaphore(0)

    def resolve(self, *_arguments, **_options):
        self.query_count += 1
        self.responses.acquire()
        if self.error_code:
            raise socket.gaierror(self.error_code, "lookup failed")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, 0)) for address in self.addresses]


@pytest.fixture
def dns(monkeypatch):
    fake = FakeDNS()
    monkeypatch.setattr(socket, "getaddrinfo", fake.resolve)
    dial._get_resolver.cache_clear()
    yield fake
    fake.responses.release(100)
    dial._get_resolver.cache_clear()


async def connect(ip, _port):
    if ip == "::1":
        raise ConnectionRefusedError
    return ip


dial_name = partial(dial.dial_peer, "localhost:8201", connect)


async def test_dials_that_time_out_share_one_lookup_and_the_next_dial_uses_its_result(dns):
    for _ in range(3):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(dial_name(), 0.001)
    await wait_until(lambda: dns.query_count == 1)
    dns.responses.release()
    assert [await dial_name(), await dial_name()] == ["127.0.0.1"] * 2


async def test_previous_address_survives_an_outage_but_not_a_change_or_deletion(dns, monkeypatch):
    monkeypatch.setattr(dial, "REFRESH_WAIT_SECONDS", 60)
    dns.responses.release(4)
    assert await dial_name() == "127.0.0.1"
    dns.addresses = ["::1", "127.0.0.2"]
    assert await dial_name() == "127.0.0.2"
    dns.error_code = socket.EAI_AGAIN
    assert await dial_name() == "127.0.0.2"
    dns.error_code = socket.EAI_NONAME
    with pytest.raises(OSError, match="cannot resolve localhost"):
        await dial_name()


async def test_address_without_a_host_causes_no_lookup(dns):
    dns.responses.release()
    with pytest.raises(OSError, match="no host"):
        await dial.dial_peer(":443", connect)
    assert dns.query_count == 0


async def test_ip_address_needs_no_lookup(dns):
    assert (await dial.dial_peer("[fd00::1]:8201", connect), dns.query_count) == ("fd00::1", 0)


@pytest.mark.parametrize("protocol", ["raft", "forwarding", "identity"])
async def test_each_protocol_reaches_its_peer_during_a_dns_outage(dns, protocol):
    dns.addresses = ["127.0.0.2"]
    dns.responses.release(100)
    await dial_name()
    dns.error_code = socket.EAI_AGAIN
    accepted = asyncio.Event()

    async def reject(reader, writer):
        await reader.read(4096)
        writer.write(b"this is not TLS")
        writer.close()
        accepted.set()

    credentials = issue_node_certificate(generate_ca(), "n1")
    sender = ForwardSender(credentials, 60)
    guard = IdentityGuard("n1", dict, timeout_seconds=60)
    transport = MTLSTransport("n1", RaftTimings())
    async with await asyncio.start_server(reject, "127.0.0.2", 0) as server:
        address = f"localhost:{server.sockets[0].getsockname()[1]}"
        transport.set_peers({"n2": address})
        transport.apply_credentials(credentials)
        attempts = {
            "raft": partial(transport._dial, "n2", None),
            "forwarding": partial(sender.forward, "n2", address, {}, b"", 60),
            "identity": partial(guard.is_id_claimed_at, address),
        }
        await asyncio.gather(attempts[protocol](), return_exceptions=True)
    assert accepted.is_set()


async def test_name_is_resolved_again_after_an_unexpected_error(dns, monkeypatch):
    fail_once(monkeypatch, socket, "getaddrinfo")
    dns.responses.release()
    with pytest.raises(OSError, match="cannot resolve"):
        await asyncio.wait_for(dial_name(), 20)
    assert await dial_name() == "127.0.0.1"


async def test_later_lookups_start_no_thread(dns, monkeypatch):
    monkeypatch.setattr(dial, "REFRESH_WAIT_SECONDS", 60)
    dns.responses.release(2)
    await dial_name()
    dns.addresses = ["127.0.0.2"]
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", lambda _thread: pytest.fail("a thread was started"))
        assert await dial_name() == "127.0.0.2"


async def test_dial_that_times_out_in_its_lookup_blames_the_lookup_and_its_late_failure_is_logged(dns):
    sender = ForwardSender(issue_node_certificate(generate_ca(), "n1"), 0.001)
    with pytest.raises(ForwardRejected):
        await sender.forward("n2", "localhost:8201", {}, b"", 60)
    assert sender.dial_errors["n2"] == "cannot resolve localhost: the name server has not responded"
    dns.error_code = socket.EAI_AGAIN
    with capture_logs() as logs:
        dns.responses.release()
        await wait_until(lambda: logs)
    assert [(line["log_level"], line["reason"]) for line in logs] == [
        ("warning", "cannot resolve localhost: lookup failed")
    ]
    with pytest.raises(ForwardRejected):
        await sender.forward("n2", "localhost:8201", {}, b"", 60)
    assert sender.dial_errors["n2"] == "cannot resolve localhost: lookup failed"


@pytest.mark.parametrize(("error_code", "count"), [(socket.EAI_AGAIN, 6), (socket.EAI_NONAME, 1)])
async def test_outage_is_logged_more_often_than_the_missing_name_of_a_restarting_pod(
    dns, monkeypatch, error_code, count
):
    dns.error_code = error_code
    dns.responses.release(12)
    with capture_logs() as logs:
        for seconds in range(0, 60, 5):
            monkeypatch.setattr(dial, "monotonic", partial(float, seconds))
            with pytest.raises(OSError, match="cannot resolve"):
                await dial_name()
    assert len(logs) == count


async def test_timeout_after_a_successful_lookup_is_a_timeout(dns):
    dns.responses.release()
    await dial_name()
    assert dial.describe_dial_error(TimeoutError(), "localhost:8201") == dial.DIAL_TIMEOUT
