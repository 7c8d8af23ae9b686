"""A schedule depends only on its seed, covers everything, and demands only what the cluster promises."""

import pytest
from drills.robustness.schedule import (
    DISK_KINDS,
    IMPAIRMENTS,
    KINDS,
    OUTAGES,
    QUORUM_ACTIONS,
    QUORUM_FAULTS,
    RELEASE_FAULTS,
    UPGRADE_ACTIONS,
    draw_schedule,
    draw_short_schedule,
)

SEEDS = range(50)


def test_seed_determines_the_schedule():
    assert draw_schedule(1) == draw_schedule(1, set(KINDS)) != draw_schedule(2)


def test_each_seed_has_every_fault_and_action():
    for seed in SEEDS:
        assert {step.kind for steps in draw_schedule(seed) for step in steps} >= set(KINDS)


@pytest.mark.parametrize("draw", [draw_schedule, draw_short_schedule])
def test_kinds_that_need_root_can_be_left_out(draw):
    kinds = {step.kind for steps in draw(1) for step in steps}
    remaining = {step.kind for steps in draw(1, set(KINDS) - DISK_KINDS) for step in steps}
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


@pytest.mark.parametrize("draw", [draw_schedule, draw_short_schedule])
def test_faults_overlap_and_heal_and_actions_have_the_nodes_that_they_need(draw):
    overlaps = set()
    for steps in (steps for seed in SEEDS for steps in draw(seed)):
        faults = set()
        for step in steps:
            down = [role for kind, role in faults if kind in OUTAGES + IMPAIRMENTS]
            overlaps.add((step.verb, len(down)))
            if step.verb == "inject":
                assert step.role not in down
                assert not (down and step.kind == "stale-peers-json")
                faults.add((step.kind, step.role))
            elif step.verb == "heal":
                faults.remove((step.kind, step.role))
            else:
                assert step.role not in down
                assert len(down) == 2 if step.kind == "long-outage" else len(down) <= (step.kind in QUORUM_ACTIONS)
        assert not faults
    assert overlaps >= {("run", 1), ("heal", 2)}
