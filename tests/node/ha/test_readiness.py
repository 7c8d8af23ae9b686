"""The readiness probe fails after a second without a read index, and recovers when reads succeed again."""

import asyncio
import io
import time

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.edge import edge, message
from support.harness.polling import wait_until

from strongroom_cluster import supervision
from strongroom_cluster.errors import ProposalRejected
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.ha import readiness
from strongroom_node.ha.readiness import ReadinessProbe


class Log:
    """A log whose `read_index` returns, raises or blocks."""

    leader = "n1"
    lacks_acknowledged_entries = False
    has_stalled_peer = False

    def __init__(self) -> None:
        self.may_respond = asyncio.Event()
        self.may_respond.set()
        self.rejects = False
        self.call_count = 0

    async def read_index(self) -> int:
        self.call_count += 1
        if self.rejects:
            raise ProposalRejected("cut off")
        await self.may_respond.wait()
        return 7

    async def wait_for_change(self, seconds: float) -> None:
        await asyncio.sleep(0.001)


@pytest.fixture
async def probe_and_log(monkeypatch):
    monkeypatch.setattr(readiness, "PROBE_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(readiness, "PROBE_INTERVAL_SECONDS", 0.001)
    log = Log()
    probe = ReadinessProbe(log)
    probe_task = asyncio.ensure_future(probe.run())
    yield probe, log
    probe_task.cancel()
    await asyncio.gather(probe_task, return_exceptions=True)


@pytest.mark.parametrize("failure", ["silent", "refused"])
async def test_probe_fails_without_a_read_index_and_recovers(probe_and_log, failure):
    probe, log = probe_and_log
    await wait_until(lambda: log.call_count > 3)
    assert not probe.is_failing
    log.rejects = failure == "refused"
    log.may_respond.clear()
    await wait_until(lambda: probe.is_failing)
    log.rejects = False
    log.may_respond.set()
    await wait_until(lambda: not probe.is_failing)


async def test_probe_fails_immediately_if_the_log_lost_acknowledged_entries(probe_and_log):
    probe, log = probe_and_log
    log.lacks_acknowledged_entries = True
    assert probe.is_failing
    log.lacks_acknowledged_entries = False
    assert not probe.is_failing


async def test_short_delay_as_in_a_failover_does_not_fail_the_probe(probe_and_log, monkeypatch):
    monkeypatch.setattr(readiness, "PROBE_TIMEOUT_SECONDS", 60)  # so that the delay is short even on a busy machine
    probe, log = probe_and_log
    for _ in range(5):
        log.may_respond.clear()
        before = log.call_count
        await wait_until(lambda before=before: log.call_count > before)
        log.may_respond.set()
        await wait_until(lambda before=before: log.call_count > before + 1)
        assert not probe.is_failing


async def test_node_stays_ready_while_its_leader_is_stalled(probe_and_log, monkeypatch):
    monkeypatch.setattr(readiness, "STALL_SECONDS_MAX", 60)
    probe, log = probe_and_log
    log.has_stalled_peer = True
    log.may_respond.clear()
    await asyncio.sleep(3 * readiness.PROBE_TIMEOUT_SECONDS)
    assert not probe.is_failing


async def test_probe_eventually_fails_even_if_a_peer_stays_stalled(probe_and_log, monkeypatch):
    monkeypatch.setattr(readiness, "STALL_SECONDS_MAX", 0.01)
    probe, log = probe_and_log
    log.has_stalled_peer = True
    log.may_respond.clear()
    await wait_until(lambda: probe.is_failing)


async def test_local_event_loop_stall_does_not_fail_a_probe_in_flight(probe_and_log):
    probe, log = probe_and_log
    log.may_respond.clear()
    before = log.call_count
    await wait_until(lambda: log.call_count > before)
    time.sleep(2 * readiness.PROBE_TIMEOUT_SECONDS)
    for _ in range(4):  # the timeout fires, and the response needs a round trip
        await asyncio.sleep(0)
    assert not probe.is_failing


async def test_blocked_event_loop_does_not_fail_the_probe(probe_and_log):
    """Both the response and the timeout become due while the event loop is blocked."""
    probe, log = probe_and_log
    log.may_respond.clear()
    before = log.call_count
    await wait_until(lambda: log.call_count > before)
    log.may_respond.set()
    time.sleep(2 * readiness.PROBE_TIMEOUT_SECONDS)
    await wait_until(lambda: probe.is_failing or log.call_count > before + 1)
    assert not probe.is_failing


@pytest.mark.parametrize(("query", "status"), [("", 503), ("?standbyok=true", 503), ("?sealedcode=200", 200)])
async def test_health_returns_the_sealed_code_while_reads_fail(query, status):
    async with edge() as node:
        node.core.state |= {"standby": True, "reads_failing": True}
        client = await node.connect()
        response = await client.get("/v1/sys/health" + query)
        assert (response.status, response.json["reads_failing"]) == (status, True)
        client = await node.connect()  # an unhealthy node closes the connection
        assert (await client.request(message("HEAD", "/v1/sys/health" + query), is_head=True)).status == status


@pytest.mark.integration
def test_node_without_a_quorum_is_unhealthy_until_a_peer_returns(tmp_path):
    """Every process of the node reports it, even without client traffic."""
    with running_cluster(tmp_path) as cluster:
        survivor = cluster.standbys()[0]
        others = [node for node in cluster if node is not survivor]
        for node in others:
            cluster.kill(node)
        cluster.wait(lambda: cluster.health(survivor) == 503, "it says so")
        for _ in range(6):  # connections are distributed over the node's processes
            health = survivor.request("GET", "sys/health?standbyok=true")
            assert (health.status, health.body["sealed"], health.body["reads_failing"]) == (503, False, True)
            assert survivor.request("GET", "sys/leader").body["leader_address"] == ""
        response = survivor.request("PUT", "sys/step-down")
        assert (response.status, response.body) == (503, {"errors": ["no active Vault instance found"]})
        cluster.start(others[0])
        for node in (survivor, others[0]):
            cluster.wait(lambda node=node: cluster.health(node) in {200, 429}, "it is well again")
        assert "serving reads again" in survivor.log


@pytest.mark.integration
@pytest.mark.parametrize("is_leader", [True, False])
def test_status_counts_the_reachable_voters_only_without_a_quorum(tmp_path, is_leader):
    with running_cluster(tmp_path) as cluster:
        survivor = cluster.leader() if is_leader else cluster.standbys()[0]
        sealed, killed = (node for node in cluster if node is not survivor)

        def read_leader():
            return survivor.request("GET", "sys/leader", token="").body

        cluster.wait(lambda: "raft_voters" not in read_leader(), "a healthy node reports no counts")
        vault_fields = read_leader().keys()
        cluster.root(sealed, "PUT", "sys/seal")
        cluster.kill(killed)
        cluster.wait(lambda: read_leader().get("raft_reachable_voters") == 1, "only the survivor is counted")
        added = {name: value for name, value in read_leader().items() if name not in vault_fields}
        assert added == {"raft_voters": 3, "raft_reachable_voters": 1}
        output = io.StringIO()
        environment = {"VAULT_ADDR": survivor.address, "HOME": str(tmp_path)}
        assert run(["status"], environment, Streams(io.BytesIO(), output, output)) == 0
        assert "Reachable Voters 1 of 3 (a quorum needs 2) Quorum lost" in " ".join(output.getvalue().split())
        cluster.wait(lambda: survivor.log.count("peer unreachable") >= 2, "the log names both voters")
        cluster.start(killed)
        cluster.wait(lambda: read_leader().keys() == vault_fields, "the counts disappear")


async def test_probe_fails_while_reads_raise_an_unexpected_error(probe_and_log, monkeypatch):
    probe, log = probe_and_log
    monkeypatch.setattr(supervision, "RESTART_DELAY_SECONDS", 0.01)
    with monkeypatch.context() as patch:
        patch.setattr(log, "read_index", None)
        await wait_until(lambda: probe.is_failing)
    await wait_until(lambda: not probe.is_failing)
