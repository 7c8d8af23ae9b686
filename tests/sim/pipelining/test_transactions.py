"""Pipelined commands and reads in the simulator: their guarantees, planted faults, and their latency."""

from dataclasses import replace
from statistics import median

import pytest
from sim.connection import LinkShape
from sim.fault_free import build_fault_free_world, wait_for_leader
from sim.history import Violation
from sim.pipelining.transactions import TransactionWorld
from support.harness.simulated import fix_set_order

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.network.pipelining import InFlightLimit
from strongroom_cluster.raft.replication.read_queues import FollowerReads

pytestmark = pytest.mark.integration

ROUND_TRIP_SECONDS = 0.07
DISTANT = LinkShape(1e8, ROUND_TRIP_SECONDS)


@fix_set_order
def test_random_schedules_commit_no_write_without_its_predecessor_and_report_true_results() -> None:
    pipelined_count = 0
    for seed in range(20):
        world = TransactionWorld(seed)
        try:
            world.run()
        except Violation as error:
            pytest.fail(f"{error}; replay: python -m sim --transactions --seeds 1 --start {seed} --trace")
        pipelined_count += world.counts["pipelined"]
    assert pipelined_count > 100


def run_with_briefly_full_disks(seed: int) -> None:
    """Let the leader reject commands and accept them again, while earlier ones are in flight."""
    plan = build_fault_free_world(link=DISTANT, seconds=2.0, write_every=0.005, read_every=0.01).plan
    TransactionWorld(seed, replace(plan, full_every=0.1, full_seconds_max=0.06), InFlightLimit(4, 0.02)).run()


def admit_writes_after_a_failure(monkeypatch) -> None:
    monkeypatch.setattr(GroupCommit, "_is_interrupted", property(lambda _: False, lambda *_: None), raising=False)


def refuse_commands_in_flight(monkeypatch) -> None:
    reject_queued = GroupCommit._reject_queued

    def reject_all(self, *arguments) -> None:
        reject_queued(self, *arguments)
        for proposal in self._in_flight:
            if not proposal.done():
                proposal.set_exception(ProposalRejected())

    monkeypatch.setattr(GroupCommit, "_reject_queued", reject_all)


def reject_only_the_first_queued_write(monkeypatch) -> None:
    reject_queued = GroupCommit._reject_queued

    def reject_first(self, *arguments) -> None:
        later_writes = [self._queue.pop() for _ in range(len(self._queue) - 1)]
        reject_queued(self, *arguments)
        self._queue.extendleft(later_writes)

    monkeypatch.setattr(GroupCommit, "_reject_queued", reject_first)


def complete_reads_with_an_earlier_reply(monkeypatch) -> None:
    on_reply = FollowerReads.on_read_reply
    monkeypatch.setattr(
        FollowerReads, "on_read_reply", lambda self, _, index: on_reply(self, self._request_number, index)
    )


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (admit_writes_after_a_failure.__name__, "depends on"),
        (reject_only_the_first_queued_write.__name__, "depends on"),
        (refuse_commands_in_flight.__name__, "refused write|depends on"),
        (complete_reads_with_an_earlier_reply.__name__, "not linearizable"),
    ],
)
@fix_set_order
def test_simulator_detects_a_planted_fault_in_a_schedule_that_passes_without_it(fault, message):
    seeds = []

    def run_schedules() -> None:
        for seed in range(100):
            seeds.append(seed)
            run_with_briefly_full_disks(seed)

    with pytest.MonkeyPatch.context() as patch:
        globals()[fault](patch)
        with pytest.raises(Violation, match=message):
            run_schedules()
    run_with_briefly_full_disks(seeds[-1])


def run_steady_load(link: LinkShape, writes_per_second: int, slow_sync_seconds: float = 0.0) -> TransactionWorld:
    """Start on a fast link, change to `link`, and record the operations once the nodes have measured it."""
    world = TransactionWorld(1, build_fault_free_world(link=LinkShape(1e8, 0.001)).plan)
    wait_for_leader(world)
    world.plan = replace(world.plan, link=link, sync_mean=0.002)
    for node in world.nodes.values():
        node.slow_disk.sync_seconds = slow_sync_seconds
    world._every(1 / writes_per_second, world.write)
    if link is DISTANT:
        world._every(1 / writes_per_second / 2, world.read)
    world.run_for(3.5)
    world.history.operations.clear()
    world.run_for(1.5)
    return world


@pytest.mark.parametrize("writes_per_second", [20, 400])
def test_reads_on_every_node_and_writes_take_about_one_round_trip(writes_per_second) -> None:
    world = run_steady_load(DISTANT, writes_per_second)
    world.history.check()
    latencies = {}
    for operation in world.history.operations:
        key = (operation.node_name, operation.is_write)
        latencies.setdefault(key, []).append(operation.ended_at - operation.started_at)
    assert len(latencies) == 4
    assert max(map(median, latencies.values())) < 1.15 * ROUND_TRIP_SECONDS


@pytest.mark.parametrize("slow_sync_seconds", [0.0, 0.05])
def test_commands_are_not_pipelined_on_a_fast_link_even_with_slow_disks(slow_sync_seconds) -> None:
    world = run_steady_load(LinkShape(1e8, 0.002), 1000, slow_sync_seconds)
    assert world.counts["acknowledged"] > 4000
    assert world.counts["pipelined"] == 0
