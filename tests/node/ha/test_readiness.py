"""A node says that it cannot answer reads after a second of it, not before, and takes it back when it can."""

import asyncio
import time

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.edge import edge, message

from strongroom_cluster.errors import ProposalRejected
from strongroom_node.ha import readiness
from strongroom_node.ha.readiness import ReadinessProbe


class Log:
    """Answers, refuses or says nothing."""

    leader = "n1"
    lacks_acknowledged = False
    has_stalled_peer = False

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.refuses = False
        self.asked = 0

    async def read_index(self) -> int:
        self.asked += 1
        if self.refuses:
            raise ProposalRejected("cut off")
        await self.may_answer.wait()
        return 7

    async def wait_for_change(self, seconds: float) -> None:
        await asyncio.sleep(0.001)


@pytest.fixture
async def watched(monkeypatch):
    monkeypatch.setattr(readiness, "PROBE_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(readiness, "PROBE_INTERVAL_SECONDS", 0.001)
    log = Log()
    made = ReadinessProbe(log)
    running = asyncio.ensure_future(made.run())
    yield made, log
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def until(condition) -> None:
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.001)


@pytest.mark.parametrize("how", ["silent", "refused"])
async def test_it_fails_when_nobody_answers_and_is_well_when_somebody_does(watched, how):
    made, log = watched
    await until(lambda: log.asked > 3)
    assert not made.is_failing
    log.refuses = how == "refused"
    log.may_answer.clear()
    await until(lambda: made.is_failing)
    log.refuses = False
    log.may_answer.set()
    await until(lambda: not made.is_failing)


async def test_a_log_that_lost_its_end_is_no_use_at_once(watched):
    made, log = watched
    log.lacks_acknowledged = True
    assert made.is_failing
    log.lacks_acknowledged = False
    assert not made.is_failing


async def test_a_short_silence_is_a_failover(watched, monkeypatch):
    monkeypatch.setattr(readiness, "PROBE_TIMEOUT_SECONDS", 60)  # short whatever else the machine does
    made, log = watched
    for _ in range(5):
        log.may_answer.clear()
        before = log.asked
        await until(lambda before=before: log.asked > before)
        log.may_answer.set()
        await until(lambda before=before: log.asked > before + 1)
        assert not made.is_failing


async def test_node_stays_ready_while_its_leader_is_stalled(watched, monkeypatch):
    monkeypatch.setattr(readiness, "STALL_SECONDS_MAX", 60)
    probe, log = watched
    log.has_stalled_peer = True
    log.may_answer.clear()
    await asyncio.sleep(3 * readiness.PROBE_TIMEOUT_SECONDS)
    assert not probe.is_failing


async def test_stalled_peer_delays_the_failure_of_the_probe_only_once(watched, monkeypatch):
    monkeypatch.setattr(readiness, "STALL_SECONDS_MAX", 0.01)
    probe, log = watched
    log.has_stalled_peer = True
    log.may_answer.clear()
    await until(lambda: probe.is_failing)


async def test_own_stall_before_the_response_arrives_is_no_failure(watched):
    probe, log = watched
    log.may_answer.clear()
    before = log.asked
    await until(lambda: log.asked > before)
    time.sleep(2 * readiness.PROBE_TIMEOUT_SECONDS)
    for _ in range(4):  # the timeout fires, and the response needs a round trip
        await asyncio.sleep(0)
    assert not probe.is_failing


async def test_a_loop_that_was_held_up_is_no_failure(watched):
    """The answer has come, and so has the end of the time, while nobody could look."""
    made, log = watched
    log.may_answer.clear()
    before = log.asked
    await until(lambda: log.asked > before)
    log.may_answer.set()
    time.sleep(2 * readiness.PROBE_TIMEOUT_SECONDS)
    await until(lambda: made.is_failing or log.asked > before + 1)
    assert not made.is_failing


@pytest.mark.parametrize(("query", "status"), [("", 503), ("?standbyok=true", 503), ("?sealedcode=200", 200)])
async def test_health_says_so_in_the_code_of_a_node_that_is_no_use_to_clients(query, status):
    async with edge() as node:
        node.core.state |= {"standby": True, "reads_failing": True}
        client = await node.connect()
        answer = await client.get("/v1/sys/health" + query)
        assert (answer.status, answer.json["reads_failing"]) == (status, True)
        assert (await client.request(message("HEAD", "/v1/sys/health" + query), is_head=True)).status == status


@pytest.mark.integration
def test_a_node_that_lost_the_others_is_not_healthy_until_one_is_back(tmp_path):
    """Whichever process of the node answers, and though nobody has sent it a request."""
    with running_cluster(tmp_path) as cluster:
        alone = cluster.standbys()[0]
        others = [node for node in cluster if node is not alone]
        for node in others:
            cluster.kill(node)
        cluster.wait(lambda: cluster.health(alone) == 503, "it says so")
        for _ in range(6):  # connections go to the node's processes in turn
            told = alone.request("GET", "sys/health?standbyok=true")
            assert (told.status, told.body["sealed"], told.body["reads_failing"]) == (503, False, True)
            assert alone.request("GET", "sys/leader").body["leader_address"] == ""
        answer = alone.request("PUT", "sys/step-down")
        assert (answer.status, answer.body) == (503, {"errors": ["no active Vault instance found"]})
        cluster.start(others[0])
        for node in (alone, others[0]):
            cluster.wait(lambda node=node: cluster.health(node) in {200, 429}, "it is well again")
        assert "serving reads again" in alone.log
