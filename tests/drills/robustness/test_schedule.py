"""A schedule depends only on its seed, covers everything, and demands only what the cluster promises."""

from drills.robustness.schedule import KINDS, OUTAGES, QUORUM_ACTIONS, draw_schedule

SEEDS = range(50)


def test_seed_determines_the_schedule():
    assert draw_schedule(1) == draw_schedule(1, set(KINDS)) != draw_schedule(2)


def test_each_seed_has_every_fault_and_action():
    for seed in SEEDS:
        assert {step.kind for steps in draw_schedule(seed) for step in steps} >= set(KINDS)


def test_faults_overlap_and_heal_and_actions_have_the_nodes_that_they_need():
    overlaps = set()
    for steps in (steps for seed in SEEDS for steps in draw_schedule(seed)):
        faults = set()
        for step in steps:
            down = [role for kind, role in faults if kind in OUTAGES]
            overlaps.add((step.verb, len(down)))
            if step.verb == "inject":
                assert step.role not in down
                faults.add((step.kind, step.role))
            elif step.verb == "heal":
                faults.remove((step.kind, step.role))
            else:
                assert step.role not in down
                assert len(down) <= (step.kind in QUORUM_ACTIONS)
        assert not faults
    assert overlaps >= {("run", 1), ("heal", 2)}
