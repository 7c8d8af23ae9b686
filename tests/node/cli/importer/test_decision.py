"""The three-way comparison, against a model of two servers and an import that may be killed at any step."""

from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.cli.importer.decision import (
    CHANGE_STATUSES,
    UNKNOWN_FINGERPRINT,
    Baseline,
    ItemFingerprints,
    Status,
    determine_status,
)

STEPS = st.sampled_from(["edit source", "delete source", "round", "killed before write", "killed after write"])


def run_round(baseline, source, target, step="round"):
    """Return the status, the next baseline and the target's next value."""
    status = determine_status(baseline, ItemFingerprints(source, target, source, target))
    if status is Status.EQUAL or (status in CHANGE_STATUSES and step == "round"):
        return status, Baseline(source, source), source
    if status in CHANGE_STATUSES:
        return (
            status,
            Baseline(UNKNOWN_FINGERPRINT, target, (source,)),
            source if step == "killed after write" else target,
        )
    return status, baseline, target


@given(st.lists(STEPS))
def test_target_converges_without_conflicts_if_only_the_import_writes_to_it(steps):
    baseline, source, target = Baseline(), "", ""
    for number, step in enumerate([*steps, "round"]):
        if step.endswith("source"):
            source = f"s{number}" if step == "edit source" else ""
        else:
            status, baseline, target = run_round(baseline, source, target, step)
            assert status is Status.EQUAL or status in CHANGE_STATUSES
    assert target == source


@given(st.lists(STEPS | st.just("edit target")))
def test_an_edit_of_the_target_is_never_overwritten(steps):
    baseline, source, target = Baseline(), "", ""
    for number, step in enumerate(steps):
        if step == "edit target":
            target = f"t{number}"
        elif step.endswith("source"):
            source = f"s{number}" if step == "edit source" else ""
        else:
            before = target
            status, baseline, target = run_round(baseline, source, target, step)
            if before.startswith("t"):
                assert (target, status in {Status.TARGET_CHANGED, Status.CONFLICT}) == (before, True)


def test_an_item_deleted_on_the_target_is_not_created_again():
    assert determine_status(Baseline("a", "a"), ItemFingerprints("a", "", "a", "")) is Status.TARGET_CHANGED
    assert determine_status(Baseline("a", "a"), ItemFingerprints("b", "", "b", "")) is Status.CONFLICT


def test_write_is_not_repeated_if_the_target_read_it_back_differently():
    assert (
        determine_status(Baseline("a", UNKNOWN_FINGERPRINT), ItemFingerprints("a", "x", "a", "x")) is Status.DIFFERENT
    )
