"""A schedule depends only on its seed, covers everything, and demands only what the cluster promises."""

from functools import partial

import pytest
from drills.robustness.schedule import (
    DATABASE_KINDS,
    DATABASE_OUTAGES,
    DISK_KINDS,
    IMPAIRMENTS,
    OUTAGES,
    POSTGRESQL_KINDS,
    QUORUM_ACTIONS,
    QUORUM_FAULTS,
    RAFT_KINDS,
    RELEASE_FAULTS,
    SLOWDOWNS,
    UPGRADE_ACTIONS,
    draw_schedule,
    draw_short_database_schedule,
    draw_short_schedule,
)
from drills.robustness.storages import STORAGES

SEEDS = range(50)


def test_seed_determines_the_schedule():
    assert draw_schedule(1) == draw_schedule(1, set(RAFT_KINDS)) != draw_schedule(2)


@pytest.mark.parametrize("storage", STORAGES.values(), ids=STORAGES)
def test_each_seed_has_every_fault_and_action(storage):
    for seed in SEEDS:
        assert {step.kind for steps in draw_schedule(seed, storage.kinds) for step in steps} >= set(storage.kinds)


@pytest.mark.parametrize("storage", STORAGES.values(), ids=STORAGES)
def test_storage_has_a_method_for_each_kind_that_it_draws(storage):
    for name in (kind.replace("-", "_") for kind in storage.kinds if kind != "long-outage"):
        assert hasattr(storage.faults, f"inject_{name}") or hasattr(storage.actions, f"run_{name}")


def test_lagging_failover_follows_the_complete_upgrade():
    for seed in SEEDS:
        kinds = [step.kind for steps in draw_schedule(seed, DATABASE_KINDS) for step in steps]
        assert kinds.index("complete-upgrade") < kinds.index("lagging-failover")


def test_short_database_schedule_is_one_round_with_a_lagging_failover():
    (steps,) = draw_short_database_schedule(1)
    assert "lagging-failover" in {step.kind for step in steps}


@pytest.mark.parametrize("draw", [draw_schedule, draw_short_schedule])
def test_kinds_that_need_root_can_be_left_out(draw):
    kinds = {step.kind for steps in draw(1) for step in steps}
    remaining = {step.kind for steps in draw(1, set(RAFT_KINDS) - DISK_KINDS) for step in steps}
    assert remaining == kinds - DISK_KINDS - {"backlog"} != kinds


@pytest.mark.parametrize(("selected", "faults"), [(["pause"], {"pause"}), (["burst"], set(QUORUM_FAULTS))])
def test_long_outage_has_the_selected_faults_or_else_any_that_stop_the_quorum(selected, faults):
    rounds = [steps for seed in SEEDS for steps in draw_schedule(seed, [*selected, "long-outage"])]
    assert {step.kind for steps in rounds for step in steps if step.verb == "inject"} == faults


def test_rolling_restart_does_not_wait_for_a_node_with_a_wrong_clock():
    kinds = ["clock-step", "restart-safe-nodes"]
    assert [step.verb for step in draw_schedule(1, kinds)[0]] == ["inject", "heal", "run"]


def test_upgrade_has_only_faults_that_the_earlier_release_tolerates():
    for steps in (steps for seed in SEEDS for steps in draw_schedule(seed)):
        if any(step.kind in UPGRADE_ACTIONS for step in steps):
            assert {step.kind for step in steps if step.verb == "inject"} <= set(RELEASE_FAULTS)


@pytest.mark.parametrize("draw", [draw_schedule, draw_short_schedule, partial(draw_schedule, kinds=POSTGRESQL_KINDS)])
def test_faults_overlap_and_heal_and_actions_have_the_nodes_that_they_need(draw):
    overlaps = set()
    for steps in (steps for seed in SEEDS for steps in draw(seed)):
        faults = set()
        for step in steps:
            down = [role for kind, role in faults if kind in OUTAGES + IMPAIRMENTS + SLOWDOWNS]
            overlaps.add((step.verb, len(down)))
            if step.verb == "inject":
                assert step.role not in down
                assert not (down and step.kind == "stale-peers-json")
                faults.add((step.kind, step.role))
            elif step.verb == "heal":
                faults.remove((step.kind, step.role))
            elif any(kind in DATABASE_OUTAGES for kind, _ in faults):
                assert (step.kind, down) == ("long-outage", [])
            else:
                assert step.role not in down
                assert len(down) == 2 if step.kind == "long-outage" else len(down) <= (step.kind in QUORUM_ACTIONS)
        assert not faults
    assert overlaps >= {("run", 1), ("heal", 2)}
