"""What the active node reports of a member that is silent, sealed or keeps being killed. Its API is a fake."""

import asyncio
import re
import socket
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trustme
from support.fakes.vault import TLSServer, running_fake
from support.harness.raft_node import running_raft_node
from support.servers.server import free_port

from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.tls.dial import DIAL_TIMEOUT
from strongroom_node.ha.join.client import RESPONSE_BYTES_MAX, JoinUnavailable
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.ha.node_status import NodeStatus
from strongroom_node.ha.peers.report import PeerReport
from strongroom_node.problems import commands
from strongroom_node.problems.declared import nodes
from strongroom_node.problems.listing import encode_problems
from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX
from strongroom_node.runtime.problems import members, seal_status
from strongroom_node.runtime.problems.seal_status import explain_seal, fetch_seal_status

pytestmark = pytest.mark.integration

PATH = "sys/seal-status"
SEALED = {"type": "awskms", "initialized": True, "sealed": True}
KMS_FAILING = SEALED | {"seal_unavailable": {"reason": "the request to AWS timed out", "retry_seconds": 2}}


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


@pytest.fixture
def api(ca):
    with running_fake(TLSServer, ca=ca) as fake:
        yield fake


@pytest.fixture
def target(ca):
    return JoinTarget("https://one.invalid:8200", ca_certificate=ca.cert_pem.bytes().decode())


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    for module in (members, seal_status):
        monkeypatch.setattr(module, "SAMPLE_TIMEOUT_SECONDS", 120)


class Peer:
    """The member "two", as a real active node sees it."""

    def __init__(self, member, api_address, monkeypatch):
        self.member = member
        self.cluster_address = f"127.0.0.1:{free_port()}"
        self.status = None
        self.seconds = time.monotonic()
        self.checks = members.MemberChecks(member, lambda: 600.0, time.time)
        self.record = NodeRecord(api_address=api_address)
        monkeypatch.setattr(members, "time", SimpleNamespace(monotonic=lambda: self.seconds))
        monkeypatch.setattr(members, "_find_statuses", lambda _member: {"two": self.status})
        monkeypatch.setattr(member.coordination, "list_addresses", lambda: {"two": self.cluster_address})
        self.checks._member = SimpleNamespace(
            **vars(member)
            | {
                "node_id": member.node_id,
                "node_records": SimpleNamespace(
                    all=lambda: {"two": self.record},
                    find=lambda _id: self.record,
                    measure_echo_age=lambda _id: None,
                    departures=member.node_records.departures,
                ),
            }
        )

    def restart(self, count, *, is_clean=False):
        for number in range(count + 1):
            report = PeerReport(0.0, None, is_healthy=True, run_id=str(number), is_stopping=is_clean and number < count)
            self.member.participant.record_response("two", report)

    async def read_entry(self, delay_seconds=10):
        """Return the entry after a delay, by default that of the next probe."""
        self.seconds += delay_seconds
        await self.checks.sample()
        (entry,) = (problem for problem in self.checks.check() if problem.node == "two")
        return entry


@pytest.fixture
async def peer(tmp_path, api, target, monkeypatch):
    async with running_raft_node(tmp_path) as node:
        node.cluster.member_locator.set_targets([target])
        yield Peer(node.cluster, api.address, monkeypatch)
        monkeypatch.undo()


async def test_entry_quotes_the_seal_status_which_is_requested_without_a_token(peer, api):
    api.add_response("GET", PATH, KMS_FAILING)
    entry = await peer.read_entry()
    assert entry.summary == "The node is sealed: auto-unseal fails: the request to AWS timed out"
    assert "operator unseal" not in entry.remedy
    (request,) = api.requests
    assert not {"x-vault-token", "authorization"} & {name.lower() for name in request.headers}


async def test_node_that_starts_sealed_is_not_called_down_until_the_next_periodic_probe(peer, api):
    api.add_response("GET", PATH, KMS_FAILING)
    peer.record = NodeRecord(api_address=f"https://127.0.0.1:{free_port()}")
    assert "its API port refuses connections" in (await peer.read_entry()).summary
    peer.record = NodeRecord(api_address=api.address)
    assert [(await peer.read_entry(2)).code for _ in range(2)] == ["node_sealed"] * 2
    assert len(api.requests) == 1


async def test_unsealed_node_with_a_closed_cluster_port_is_not_called_sealed(peer, api):
    api.add_response("GET", PATH, SEALED | {"sealed": False})
    entry = await peer.read_entry()
    assert entry.code == "node_unreachable"
    assert "it is unsealed, but its cluster port refuses connections" in entry.summary


@pytest.mark.parametrize("change", [None, {"ca_certificate": ""}, {"tls_server_name": "other.invalid"}])
async def test_unverified_seal_status_is_not_quoted_and_the_remedy_starts_with_a_command(peer, api, target, change):
    api.add_response("GET", PATH, KMS_FAILING)
    peer.member.member_locator.set_targets([] if change is None else [replace(target, **change)])
    entry = await peer.read_entry()
    assert (entry.code, api.requests) == ("node_sealed", [])
    assert "certificate verify failed" in entry.summary
    assert entry.remedy.startswith(commands.SHOW_SERVICE)


async def test_tls_settings_of_the_members_own_stanza_are_preferred(api, target):
    api.add_response("GET", PATH, SEALED)
    targets = [replace(target, tls_server_name="one.invalid"), replace(target, api_address=f"{api.address}/")]
    assert await fetch_seal_status(api.address, targets) == SEALED


@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        pytest.param(b" " * (RESPONSE_BYTES_MAX + 1), 200, "too large", id="large"),
        ([], 200, "not a seal status"),
        ({"sealed": "yes"}, 200, "not a seal status"),
        (None, 307, "status 307"),
    ],
)
async def test_invalid_response_is_rejected_and_no_redirect_is_followed(api, target, body, status, message):
    api.add_response("GET", PATH, body, status, Location=f"{api.address}/v1/other")
    with pytest.raises(JoinUnavailable, match=message):
        await fetch_seal_status(api.address, [target])
    assert api.paths() == [f"GET {PATH}"]


async def test_request_for_the_seal_status_times_out(monkeypatch):
    monkeypatch.setattr(seal_status, "SAMPLE_TIMEOUT_SECONDS", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as listener, pytest.raises(JoinUnavailable, match="timed out"):
        await asyncio.wait_for(fetch_seal_status(f"http://127.0.0.1:{listener.getsockname()[1]}", []), 8)


@pytest.mark.parametrize(
    ("fields", "summary", "remedy"),
    [
        ({"type": "shamir"}, "it waits for its unseal keys", "Unseal it with"),
        ({"type": "shamir", "initialized": False}, "it is not initialized", commands.SHOW_SERVICE),
        ({"type": "shamir", "migration": True}, "a seal migration is pending", "Continue the migration"),
        ({"seal_reason": "on request"}, "The node is sealed: on request", "It does not unseal itself"),
        ({"seal_reason": "on request", "type": "shamir"}, "The node is sealed: on request", "Unseal it with"),
        ({"seal_reason": 1}, "The node is sealed", commands.SHOW_SERVICE),
        ({}, "The node is sealed", commands.SHOW_SERVICE),
        ({"seal_unavailable": {"reason": 1}}, "The node is sealed", commands.SHOW_SERVICE),
    ],
)
def test_remedy_of_a_sealed_node_follows_its_seal_status(fields, summary, remedy):
    entry = explain_seal(SEALED | fields)
    assert entry.summary.endswith(summary)
    assert entry.remedy.startswith(remedy)


def test_reason_is_bounded_and_cannot_control_a_terminal():
    summary = explain_seal(SEALED | {"seal_unavailable": {"reason": "{x}\x1b[2J\nOK" * 1000}}).summary
    assert summary.isprintable()
    assert len(summary) < 2 * VALUE_CHARACTERS_MAX


@pytest.mark.parametrize(("count", "is_clean", "is_listed"), [(2, False, 0), (3, False, 1), (4, True, 0), (5, True, 1)])
@pytest.mark.parametrize("own_problems", [None, []])
async def test_restarts_are_listed_before_the_member_reports_them(peer, count, is_clean, is_listed, own_problems):
    peer.restart(count, is_clean=is_clean)
    peer.status = NodeStatus(problems=None if own_problems is None else encode_problems(own_problems))
    listed = [(each.code, each.node) for each in members.list_standby_problems(peer.member, 0.0)]
    assert listed.count(("node_restarting", "two")) == is_listed


async def test_members_own_report_of_its_restarts_is_not_repeated(peer):
    peer.restart(3)
    own = nodes.NODE_RESTARTING.report(count=4, ending="did not end cleanly", node="two")
    peer.status = NodeStatus(problems=encode_problems([own]))
    assert members.list_standby_problems(peer.member, 0.0) == [own]


@pytest.mark.parametrize("kill_count", [0, 1])
async def test_mtu_is_suggested_only_after_two_probes_and_not_for_a_killed_node(peer, monkeypatch, kill_count):
    peer.restart(kill_count)
    monkeypatch.setattr(peer.member.store.peer_connections, "find_dial_error", lambda _id: DIAL_TIMEOUT)
    async with await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0) as cluster_port:
        peer.cluster_address = f"127.0.0.1:{cluster_port.sockets[0].getsockname()[1]}"
        entries = [await peer.read_entry(), await peer.read_entry()]
    assert ["MTU" in entry.summary + entry.remedy for entry in entries] == [False, not kill_count]
    assert {"restarted once" in entry.summary for entry in entries} == {bool(kill_count)}


@pytest.mark.parametrize("incident", [Incident.APPEND_REJECTED, Incident.RENEWAL_REJECTED, Incident.DISK_FULL])
async def test_silent_member_with_open_ports_is_not_listed_while_writes_fail(peer, api, monkeypatch, incident):
    api.add_response("GET", PATH, SEALED | {"sealed": False})
    async with await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0) as cluster_port:
        peer.cluster_address = f"127.0.0.1:{cluster_port.sockets[0].getsockname()[1]}"
        assert "sends no echo" in (await peer.read_entry()).summary
    monkeypatch.setattr(peer.member.coordination, "list_incidents", lambda: {incident: "permission denied"})
    assert list(peer.checks.check()) == []
    assert "its cluster port refuses connections" in (await peer.read_entry()).summary


@pytest.mark.parametrize(
    ("departed", "healthy_count", "named"),
    [(["old", "new", "two"], 2, "new"), (["two"], 2, ""), (["new"], 1, "")],
)
async def test_latest_removal_is_named_if_the_remaining_voters_are_healthy(peer, departed, healthy_count, named):
    for node_id in departed:
        await peer.member.node_records.departures.record([node_id])
    entry = peer.checks._report_no_tolerance(healthy_count, 2)
    assert re.findall(r'The node "(\w+)" was removed at \d{4}-\S+Z$', entry.summary) == ([named] if named else [])
    assert (entry.remedy == nodes.REJOIN_REMEDY) == bool(named)
