"""A few hundred schedules for the default suite. `python -m sim` runs any number."""

from dataclasses import replace

import pytest
from sim.history import History, Operation, Violation
from sim.returning import ReturningLeader
from sim.world import NEVER, World, add_bad_disks, plan_for
from support.harness.simulated import fix_set_order

from strongroom_cluster.raft.log_matching import SyncObjFixes

pytestmark = pytest.mark.integration

SCHEDULES = 320
PARTS = 4


@pytest.mark.parametrize("part", range(PARTS))
@fix_set_order
def test_random_schedules_violate_no_invariant(part: int) -> None:
    acknowledged = reads = seeds_with_writes = 0
    for seed in range(part, SCHEDULES, PARTS):
        world = World(seed)
        try:
            world.run()
        except Violation as error:
            pytest.fail(f"seed {seed}: {error}; replay: python -m sim --seeds 1 --start {seed} --trace")
        acknowledged += world.counts["acknowledged"]
        reads += world.counts["reads"]
        seeds_with_writes += world.counts["acknowledged"] > 0
    assert seeds_with_writes > 0.7 * SCHEDULES / PARTS
    assert acknowledged > 1000
    assert reads > 1000


@pytest.mark.parametrize(
    ("fault", "event"),
    [
        ({"sync_loss": 0.8}, "synced entries lost"),
        ({"sync_loss": 0.8, "is_watermark_lost": True}, "synced entries lost"),
        ({"empty_every": 0.4}, "readmitted"),
    ],
)
@fix_set_order
def test_invariants_hold_when_a_disk_loses_synced_entries_or_is_replaced(fault: dict[str, float], event: str) -> None:
    event_count = 0
    for seed in range(40):
        quiet = replace(plan_for(seed), sync_loss=0.0, empty_every=NEVER)
        world = World(seed, replace(quiet, nodes=max(3, quiet.nodes), **fault))
        world.run()
        event_count += world.counts[event]
    assert event_count >= 10


@fix_set_order
def test_invariants_hold_when_nodes_skip_raft_loop_iterations_before_and_after_an_fsync() -> None:
    acknowledged = 0
    for seed in range(30):
        world = World(seed, replace(plan_for(seed), skips_iterations=True))
        try:
            world.run()
        except Violation as error:
            pytest.fail(f"seed {seed} with skips_iterations: {error}")
        acknowledged += world.counts["acknowledged"]
    assert acknowledged > 200


@fix_set_order
def test_invariants_hold_when_disks_hang_or_are_slow() -> None:
    hung_count = 0
    for seed in range(14):
        world = World(seed, add_bad_disks(plan_for(seed)))
        world.run()
        hung_count += world.counts["disks hung"]
    assert hung_count >= 3


def test_same_seed_reproduces_the_same_run() -> None:
    runs = []
    for _ in range(2):
        world = World(11)
        world.run()
        runs.append((world.counts, world.acknowledged, world.trace))
    assert runs[0] == runs[1]


@fix_set_order
def test_simulator_detects_a_raft_bug_that_truncates_non_conflicting_entries() -> None:
    syncobj_fixes = SyncObjFixes(truncates_conflicts_only=False)
    detected = 0
    for seed in range(40):
        try:
            World(seed, replace(plan_for(seed), syncobj_fixes=syncobj_fixes)).run()
        except Violation:
            detected += 1
    assert detected >= 5


@fix_set_order
def test_simulator_detects_acks_without_a_term() -> None:
    detected = 0
    for seed in range(10):
        try:
            ReturningLeader(seed, SyncObjFixes(ignores_acks_from_other_terms=False)).run_scenario()
        except Violation as violation:
            detected += "is committed, but only" in str(violation)
        ReturningLeader(seed, SyncObjFixes()).run_scenario()
    assert detected >= 5


def test_history_checker_detects_stale_reads() -> None:
    write = Operation("r", 1.0, 2.0, index=5)
    History([write, Operation("r", 3.0, 4.0, index=5, is_write=False)]).check()
    History([write, Operation("r", 1.5, 4.0, index=0, is_write=False)]).check()
    with pytest.raises(Violation, match="not linearizable"):
        History([write, Operation("r", 3.0, 4.0, index=4, is_write=False)]).check()
    older = Operation("r", 0.5, 9.0, index=4)
    seen = Operation("r", 1.0, 2.5, index=5, is_write=False)
    with pytest.raises(Violation, match="not linearizable"):
        History([older, seen, Operation("r", 3.0, 4.0, index=4, is_write=False)]).check()
