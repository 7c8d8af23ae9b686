"""The cluster port accepts a member on every protocol, and its copy on none."""

import asyncio
import ssl
from contextlib import suppress

import pytest
from cryptography import x509
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.forwarding.outcome import reject_request
from strongroom_cluster.network import identity_guard, listener
from strongroom_cluster.network.identity import DUPLICATE_EVENT, PROTOCOL, PeerState, Verdict
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.tls import certificates
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context

CA = generate_ca()
RAFT = f"strongroom-raft/{LATEST_FORMAT}"
FORWARDING = f"strongroom-forward/{LATEST_FORMAT}"
STALLS = "strongroom-stalls/1"


class Echo(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(data)


class Node:
    """A cluster port without a log. Its consensus protocol echoes."""

    term_for_stall_notices = 0
    peer_addresses = ()
    protocols = (RAFT,)
    create_link = Echo

    def __init__(self, name, addresses):
        self.peer_state = PeerState()
        self.credentials = issue_node_certificate(CA, name)
        self.guard = IdentityGuard(
            name, lambda: addresses, get_peer_state=lambda _peer: self.peer_state, timeout_seconds=60
        )
        self.notices = []
        port = int(addresses[name].rpartition(":")[2])
        self.connections = PeerConnections("127.0.0.1", port, self, reject_request, bool, self, self.guard)

    def on_peer_stalled(self, peer, term):
        self.notices.append(term)

    def apply_credentials(self, credentials):
        pass

    async def close(self):
        pass


class Network:
    """The running node n0, and the stopped node n1."""

    def __init__(self):
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in ("n0", "n1")}
        self.server, self.member = (Node(name, self.addresses) for name in self.addresses)
        self.server.connections.open(self.server.credentials)
        self.writers = []

    def start_member(self):
        self.member.connections.open(self.member.credentials)

    async def dial(self, credentials, protocol, data=b""):
        context = create_tls_context(credentials, is_server=False, protocols=[protocol])
        port = self.server.connections.port
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, server_hostname="x")
        self.writers.append(writer)
        writer.write(data)
        return reader

    async def is_accepted(self, credentials, protocol):
        count = len(self.server.notices)
        reader = await self.dial(credentials, protocol, b"" if protocol == FORWARDING else bytes(8))
        first_byte = asyncio.ensure_future(read_byte(reader))
        await wait_until(lambda: first_byte.done() or len(self.server.notices) > count)
        return first_byte.cancel() or bool(first_byte.result())


async def read_byte(reader):
    with suppress(OSError):
        async with asyncio.timeout(60):
            return await reader.read(1)
    return b"" if reader.exception() else None


@pytest.fixture
async def network():
    network = Network()
    yield network
    for writer in network.writers:
        writer.transport.abort()
    for node in (network.server, network.member):
        await node.connections.close()
    await asyncio.sleep(0.01)


@pytest.mark.parametrize("protocol", [RAFT, FORWARDING, STALLS])
@pytest.mark.parametrize("name", ["n0", "n1"])
async def test_copy_is_rejected_and_reported_while_the_member_is_accepted(network, protocol, name):
    network.start_member()
    copy = issue_node_certificate(CA, name)
    with capture_logs() as logs:
        assert await network.is_accepted(network.member.credentials, protocol)
        assert [await network.is_accepted(copy, protocol) for _ in range(2)] == [False, False]
    assert [(entry["event"], entry["node_id"]) for entry in logs] == [(DUPLICATE_EVENT, name)]
    assert network.server.guard.duplicate_count == 2


@pytest.mark.parametrize(("last_indexes", "duplicate_count"), [((5, 7), 0), ((5, 5), 1)])
async def test_outdated_log_is_reported_as_a_copy_only_if_it_does_not_grow(network, last_indexes, duplicate_count):
    network.start_member()
    network.addresses["n1"] = f"127.0.0.1:{free_port()}"  # as if the member were too busy to respond
    network.server.peer_state = PeerState(durable_index=9)
    for last_index in last_indexes:
        report = await network.member.guard.query("n0", network.addresses["n0"], last_index=last_index)
        assert report.verdict is Verdict.OUTDATED
    assert network.server.guard.duplicate_count == duplicate_count


@pytest.mark.parametrize("protocol", [RAFT, FORWARDING, STALLS])
async def test_rejected_copy_stays_out_while_the_member_is_down(network, protocol, monkeypatch):
    monkeypatch.setattr(identity_guard, "REPORT_CACHE_SECONDS", 0)
    network.start_member()
    copy = issue_node_certificate(CA, "n1")
    assert not await network.is_accepted(copy, RAFT)
    await network.member.connections.close()
    assert not await network.is_accepted(copy, protocol)
    assert await network.is_accepted(issue_node_certificate(CA, "n1"), protocol)  # the member, at a new address


async def test_process_without_raft_is_accepted_once_the_previous_one_has_stopped(network, monkeypatch):
    """A cluster on a copy of a database may start before the cluster that it replaces is stopped."""
    monkeypatch.setattr(identity_guard, "REPORT_CACHE_SECONDS", 0)
    network.start_member()
    successor = issue_node_certificate(CA, "n1")
    assert not await network.is_accepted(successor, FORWARDING)
    await network.member.connections.close()
    assert await network.is_accepted(successor, FORWARDING)


async def test_rejected_process_is_no_longer_a_copy_once_it_has_responded_at_the_members_address(network, monkeypatch):
    monkeypatch.setattr(identity_guard, "REPORT_CACHE_SECONDS", 0)
    network.start_member()
    successor = issue_node_certificate(CA, "n1")
    assert not await network.is_accepted(successor, RAFT)
    network.member.connections.apply_credentials(successor)
    assert await network.is_accepted(successor, RAFT)
    await network.member.connections.close()
    assert await network.is_accepted(successor, RAFT)


@pytest.mark.parametrize("old_address", ["closed", "another member", "another cluster"])
async def test_moved_member_is_accepted(network, old_address):
    if old_address != "closed":
        name, ca = ("n2", CA) if old_address == "another member" else ("n1", generate_ca())
        network.member.connections.open(issue_node_certificate(ca, name))
    assert await network.is_accepted(network.member.credentials, RAFT)


async def test_member_keeps_its_earlier_certificate(network):
    network.start_member()
    network.member.connections.apply_credentials(issue_node_certificate(CA, "n1"))
    assert await network.is_accepted(network.member.credentials, FORWARDING)


@pytest.mark.parametrize("is_dialing", [False, True])
async def test_connected_members_certificate_opens_a_raft_link_only_if_the_member_dialed(network, is_dialing):
    network.start_member()
    assert await network.is_accepted(network.member.credentials, FORWARDING)
    network.server.peer_state = PeerState(link_fingerprint="any")
    network.member.peer_state = PeerState(is_dialed=is_dialing)
    assert await network.is_accepted(network.member.credentials, RAFT) is is_dialing


async def test_returning_member_evicts_the_connections_of_its_copy(network):
    copy_reader = await network.dial(issue_node_certificate(CA, "n1"), RAFT, b"x")
    assert await read_byte(copy_reader) == b"x"
    network.start_member()
    assert await network.is_accepted(network.member.credentials, STALLS)
    assert await read_byte(copy_reader) == b""


async def test_query_is_repeated_while_the_member_limits_its_handshakes(network):
    network.start_member()
    handshakes = network.member.connections._listener._handshakes
    handshakes["127.0.0.1"] += listener.HANDSHAKES_PER_ADDRESS_MAX
    is_accepted = asyncio.ensure_future(network.is_accepted(issue_node_certificate(CA, "n1"), RAFT))
    await wait_until(lambda: network.member.connections.rejection_log.count)
    handshakes.clear()
    assert not await is_accepted


async def test_node_that_only_listens_responds_to_queries_and_accepts_nothing_else(network):
    await network.server.connections.close()
    network.server.connections.listen(network.server.credentials)
    network.start_member()
    assert await network.member.guard.query("n0", network.addresses["n0"]) is not None
    assert not await network.is_accepted(network.member.credentials, FORWARDING)


@pytest.mark.parametrize("data", [b"\xff\n", b'{"last_index": "x"}\n', bytes(1 << 17)], ids=["bytes", "type", "long"])
async def test_malformed_query_gets_no_report(network, data):
    assert await read_byte(await network.dial(network.member.credentials, PROTOCOL, data)) == b""


@pytest.mark.parametrize("event", ["retired CA", "too much data", "shutdown"])
async def test_held_connection_is_closed(network, event):
    queries = []
    paused_member = await asyncio.start_server(
        lambda _reader, writer: queries.append(writer), "127.0.0.1", network.member.connections.port
    )
    reader = await network.dial(network.member.credentials, RAFT, b"x")
    await wait_until(lambda: queries)
    if event == "retired CA":
        network.server.connections.apply_credentials(issue_node_certificate(generate_ca(), "n0"))
    elif event == "too much data":
        network.writers[0].write(bytes(listener.HELD_BYTES_MAX))
    else:
        await network.server.connections.close()
    assert await read_byte(reader) == b""
    network.writers += queries
    paused_member.close()


async def test_only_another_process_claims_a_nodes_id(network):
    address = network.addresses["n0"]
    assert await IdentityGuard("n0", dict, timeout_seconds=60).is_id_claimed_at(address)
    assert not await network.server.guard.is_id_claimed_at(address)
    assert not await network.member.guard.is_id_claimed_at(address)
    assert not await network.member.guard.is_id_claimed_at(network.addresses["n1"])


def test_only_a_certificate_from_a_clusters_ca_claims_a_node_id(monkeypatch):
    def issue():
        return ssl.PEM_cert_to_DER_cert(issue_node_certificate(generate_ca(), "n0").certificate.decode())

    with monkeypatch.context() as patch:
        patch.setattr(certificates, "_CA_NAME", x509.Name.from_rfc4514_string("CN=web servers"))
        web_certificate = issue()
    ca_certificate = ssl.PEM_cert_to_DER_cert(CA.certificate.decode())
    assert certificates.claims_node_id(issue(), "n0")
    assert not any(certificates.claims_node_id(der, "n0") for der in (web_certificate, ca_certificate, b"x"))


async def test_unexpected_error_of_a_query_closes_only_one_connection_of_the_member(network, monkeypatch):
    network.start_member()
    fail_once(monkeypatch, network.server.guard, "query")
    assert [await network.is_accepted(network.member.credentials, RAFT) for _ in range(2)] == [False, True]
