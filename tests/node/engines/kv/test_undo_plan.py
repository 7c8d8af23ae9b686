"""The past state of a secret and the plan of its undo, at their boundaries."""

import pytest
from msgspec.structs import replace

from strongroom_node.engines.kv.record import DeletionPeriod, SecretMetadata, SecretVersion
from strongroom_node.engines.kv.undo_plan import (
    PastState,
    UndoProblem,
    VersionAction,
    find_past_state,
    plan_undo_to_time,
)

NOW = 100


def build_secret(*versions, current=0, **fields):
    return SecretMetadata("id", 10, 10, current_version=current or len(versions), versions=versions, **fields)


@pytest.mark.parametrize(
    ("secret", "versions_by_time"),
    [
        (build_secret(SecretVersion(10), SecretVersion(20)), {9: 0, 10: 1, 19: 1, 20: 2}),
        (build_secret(SecretVersion(10, deletion_time=20)), {19: 1, 20: 0}),
        (build_secret(SecretVersion(10, destroyed=True, destroyed_at=20)), {19: 1, 20: 0}),
        (build_secret(SecretVersion(10), deletion_periods=(DeletionPeriod(1, 20, 30),)), {19: 1, 20: 0, 29: 0, 30: 1}),
        (build_secret(SecretVersion(10), deletion_periods=(DeletionPeriod(0, 20, 30),)), {19: 1, 20: 0, 29: 0, 30: 1}),
        (build_secret(SecretVersion(10), SecretVersion(15), deletion_periods=(DeletionPeriod(1, 20, 30),)), {25: 2}),
    ],
    ids=["written", "deleted", "destroyed", "undeleted", "restored", "deletion period of another version"],
)
def test_point_in_time_state_of_a_secret_includes_changes_at_or_before_that_time(secret, versions_by_time):
    assert {time: find_past_state(secret, time, NOW).version for time in versions_by_time} == versions_by_time


def test_point_in_time_state_before_the_retained_deletion_history_is_reported_as_incomplete():
    secret = build_secret(SecretVersion(10), deletions_known_from=30)
    assert find_past_state(secret, 29, NOW) == PastState(problem=UndoProblem.HISTORY_INCOMPLETE)
    assert find_past_state(secret, 30, NOW) == PastState(1)


def test_destroyed_version_is_restored_only_from_a_snapshot_with_the_same_secret_and_version():
    destroyed = SecretVersion(20, destroyed=True, destroyed_at=50)
    live = build_secret(SecretVersion(10), destroyed, SecretVersion(40))
    snapshot_record = build_secret(SecretVersion(10), SecretVersion(20))
    plan = plan_undo_to_time(live, None, 25, NOW, snapshot_record, 30)
    assert (plan.action, plan.version, plan.is_from_snapshot) == (VersionAction.ROLL_BACK, 2, True)
    for other in (replace(snapshot_record, created=5), build_secret(SecretVersion(10))):
        assert plan_undo_to_time(live, None, 25, NOW, other, 30).problem is UndoProblem.DESTROYED


@pytest.mark.parametrize(
    ("first_live_version", "snapshot_time", "problem"), [(2, 15, None), (3, 24, UndoProblem.TRIMMED), (3, 25, None)]
)
def test_pruned_version_is_restored_from_an_earlier_snapshot_only_if_no_intermediate_version_is_missing(
    first_live_version, snapshot_time, problem
):
    live = build_secret(SecretVersion(40), current=first_live_version)
    assert plan_undo_to_time(live, None, 25, NOW, build_secret(SecretVersion(10)), snapshot_time).problem is problem
