"""The life cycle of a drill, over a real store and mount table, with fake peers and a fake clock."""

import asyncio
from collections import Counter
from functools import partial
from types import SimpleNamespace

import pytest
from support.harness.node import running_node
from support.harness.polling import wait_until

from strongroom_node.ha import drill
from strongroom_node.ha.drill import DrillManager
from strongroom_node.ha.drill_record import MOUNT_PATH, Standbys
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.system.mounts.entries import build_mount_entry


class FakeCluster:
    """An active node `n0` with two standbys. `events` lists the faults in order."""

    def __init__(self, node):
        self.node = node
        self.reachable = {"n1", "n2"}
        self.unhealthy = frozenset()
        self.can_step_down = True
        self.events = []
        self.store = self.peer_connections = self
        self.barrier, self.log = node.core.store.barrier, node.core.store.log
        self.settings = SimpleNamespace(node_id="n0")
        self.restorer = SimpleNamespace(is_busy=False)
        self.node_records = None
        self.drills = DrillManager(self, node.core.mount_manager, node.core.components.mounts.get, node.now)

    def list_standbys(self):
        return Standbys({"n1": "one:8201", "n2": "two:8201"}, 2, self.unhealthy)

    async def probe(self, node_id, *_):
        return node_id in self.reachable

    async def step_down(self):
        if not self.can_step_down:
            raise Unavailable("no other voter could take over")
        self.events.append("step-down")

    def set_isolated(self, *, is_isolated):
        self.events.append("isolated" if is_isolated else "connected")

    async def start(self, kind, seconds=0):
        create_mount = partial(build_mount_entry, self.node.core.components, MOUNT_PATH, {"type": "kv"}, is_auth=False)
        return await self.drills.start(kind, seconds, create_mount)

    @property
    def has_mount(self):
        return self.node.core.components.mounts.get(MOUNT_PATH) is not None

    async def wait_for_outcome(self):
        await wait_until(lambda: self.drills.read_latest().state != "running")
        return self.drills.read_latest()


@pytest.fixture
async def cluster(monkeypatch):
    for name in ("WARMUP_SECONDS", "PROBE_INTERVAL_SECONDS", "EXPIRY_POLL_INTERVAL_SECONDS"):
        monkeypatch.setattr(drill, name, 0.002)
    async with running_node() as node:
        fake = FakeCluster(node)
        expiry = asyncio.create_task(fake.drills.run_expiry_loop())
        yield fake
        expiry.cancel()
        await asyncio.wait([expiry])
        await fake.drills.stop()


@pytest.mark.integration
async def test_partition_drill_completes_after_its_duration_and_its_mount_expires(cluster):
    await cluster.start("silence", 1)
    assert (await cluster.wait_for_outcome()).state == "completed"
    assert cluster.events == ["isolated", "connected"]
    assert cluster.has_mount
    with pytest.raises(BadRequest, match="less than a minute ago"):
        await cluster.start("step-down")
    cluster.node.time += 63
    await wait_until(lambda: not cluster.has_mount)
    assert await cluster.drills.find_blocker() == ""


async def test_partition_drill_stops_when_a_standby_fails(cluster):
    await cluster.start("silence", 3000)
    await wait_until(lambda: cluster.events)
    cluster.reachable.remove("n2")
    assert (await cluster.wait_for_outcome()).abort_reason == "another node failed: n2 at two:8201"
    assert cluster.events == ["isolated", "connected"]


async def test_single_failed_probes_neither_reject_nor_abort_a_drill(cluster):
    probe_counts = Counter()

    async def fail_every_other_probe(node_id, *_):
        probe_counts[node_id] += 1
        return probe_counts[node_id] % 2 == 0

    cluster.probe = fail_every_other_probe
    await cluster.start("silence", 3000)
    await wait_until(lambda: probe_counts["n2"] >= 10 or cluster.drills.read_latest().state != "running")
    assert cluster.events == ["isolated"]


async def test_two_failed_probes_in_a_row_abort_a_drill(cluster):
    await cluster.start("silence", 3000)
    await wait_until(lambda: cluster.events)
    results = [False, False]

    async def fail_twice(node_id, *_):
        return results.pop() if results and node_id == "n2" else True

    cluster.probe = fail_twice
    assert (await cluster.wait_for_outcome()).abort_reason == "another node failed: n2 at two:8201"


async def test_standby_whose_probe_outlasts_the_silence_aborts_the_drill(cluster):
    async def hang_while_isolated(node_id, *_):
        if node_id == "n2" and cluster.events == ["isolated"]:
            await asyncio.Event().wait()
        return node_id != "n2" or not cluster.events

    cluster.probe = hang_while_isolated
    await cluster.start("silence", 1)
    assert (await cluster.wait_for_outcome()).abort_reason == "another node failed: n2 at two:8201"


async def test_stopping_the_drill_service_aborts_a_partition_drill(cluster):
    await cluster.start("silence", 3000)
    await wait_until(lambda: cluster.events)
    await cluster.drills.stop()
    assert cluster.events == ["isolated", "connected"]


SPOILERS = {
    "n1": lambda cluster: cluster.reachable.remove("n1"),
    "snapshot is being restored": lambda cluster: setattr(cluster.restorer, "is_busy", True),
}


@pytest.mark.parametrize("reason", SPOILERS)
async def test_failed_precondition_rejects_the_drill_before_anything_changes(cluster, reason):
    SPOILERS[reason](cluster)
    with pytest.raises(BadRequest, match=reason):
        await cluster.start("step-down")
    assert cluster.drills.read_latest() is None
    assert not cluster.has_mount


@pytest.mark.parametrize("reason", SPOILERS)
async def test_preconditions_are_checked_again_just_before_the_fault(cluster, reason):
    await cluster.start("step-down")
    SPOILERS[reason](cluster)
    assert reason in (await cluster.wait_for_outcome()).abort_reason
    assert cluster.events == []


async def test_drill_is_blocked_by_a_reachable_standby_that_autopilot_reports_as_unhealthy(cluster):
    cluster.unhealthy = frozenset({"n2"})
    assert "unhealthy: n2" in await cluster.drills.find_blocker()


async def test_only_one_of_two_concurrent_drills_starts(cluster):
    results = await asyncio.gather(cluster.start("step-down"), cluster.start("step-down"), return_exceptions=True)
    assert sum(isinstance(result, BadRequest) for result in results) == 1


async def test_a_failed_step_down_aborts_the_drill(cluster):
    cluster.can_step_down = False
    await cluster.start("step-down")
    assert (await cluster.wait_for_outcome()).abort_reason == "no other voter could take over"


async def test_finishing_a_drill_during_the_warmup_injects_no_fault(cluster):
    await cluster.start("step-down")
    is_finished = asyncio.Event()
    cluster.probe = lambda *_: is_finished.wait()
    await cluster.drills.finish()
    is_finished.set()
    await cluster.drills._tasks.join()
    assert cluster.drills.read_latest().abort_reason == "the operator cancelled it"
    assert cluster.events == []
    assert not cluster.has_mount


async def test_drill_never_removes_an_operators_mount_at_the_drill_mount_path(cluster):
    await cluster.start("step-down")
    await cluster.wait_for_outcome()
    await cluster.drills.finish()
    await cluster.node.request("update", "sys/mounts/strongroom-drill", type="kv")
    await cluster.drills.finish()
    cluster.node.time += 63
    with pytest.raises(BadRequest, match="already in use"):
        await cluster.start("step-down")
    assert cluster.has_mount


async def lock_for_roll(cluster):
    await cluster.node.request("update", "sys/roll-lock", id="a", ttl=100)


async def test_drill_and_roll_exclude_each_other(cluster):
    await lock_for_roll(cluster)
    assert "operator roll" in await cluster.drills.find_blocker()
    await cluster.node.request("delete", "sys/roll-lock")
    await cluster.start("silence", 3000)
    with pytest.raises(BadRequest, match="a failover drill is running"):
        await lock_for_roll(cluster)
    cluster.reachable.remove("n2")
    await cluster.wait_for_outcome()
    await lock_for_roll(cluster)


async def test_drill_is_rejected_if_a_roll_starts_while_the_standbys_are_probed(cluster):
    async def probe(*_):
        await lock_for_roll(cluster)
        return True

    cluster.probe = probe
    with pytest.raises(BadRequest, match="operator roll"):
        await cluster.start("step-down")
    assert cluster.drills.read_latest() is None
