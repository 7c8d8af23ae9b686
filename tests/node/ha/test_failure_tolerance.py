"""The failure tolerance counts only voters that are healthy and connected to each other."""

from itertools import combinations
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.health.conditions import HEALTHY, Condition, NodeConditions
from strongroom_node.ha.failure_tolerance import ClusterHealth, compute_failure_tolerance
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.ha.node_status import StatusTracker, build_status, encode_echo


def connect(names, gaps=()):
    return {name: {other for other in names if name + other not in gaps} for name in names}


@pytest.mark.parametrize(("names", "tolerance"), [("a", 0), ("ab", 0), ("abc", 1), ("abcd", 1), ("abcde", 2)])
def test_tolerance_is_the_number_of_healthy_voters_beyond_the_quorum(names, tolerance):
    assert compute_failure_tolerance(connect(names), len(names) // 2 + 1) == tolerance
    assert compute_failure_tolerance(dict.fromkeys(names), len(names) // 2 + 1) == tolerance  # without reports


@pytest.mark.parametrize("gaps", [["bc"], ["cb"], ["bc", "cb"]])
def test_active_node_is_needed_if_the_standbys_cannot_reach_each_other(gaps):
    connections = connect("abc", gaps)
    assert compute_failure_tolerance(connections, 2) == 0
    assert [compute_failure_tolerance(connections, 2, without=name) for name in "abc"] == [-1, 0, 0]


@given(st.sets(st.sampled_from(["".join(pair) for pair in combinations("abcde", 2)])))
def test_any_loss_within_the_tolerance_leaves_a_node_that_reaches_a_quorum(gaps):
    connections = connect("abcde", {*gaps, *(gap[::-1] for gap in gaps)})
    tolerance = compute_failure_tolerance(connections, 3)
    for lost in combinations("abcde", tolerance) if tolerance >= 0 else ():
        assert any(len(connections[name] - set(lost)) >= 3 for name in connections if name not in lost)


def report(*conditions):
    return build_status(NodeConditions(conditions))


@pytest.mark.parametrize(
    ("own", "status", "replica_state", "is_healthy"),
    [
        (report(), build_status(HEALTHY), "match", True),
        (report(), build_status(HEALTHY), "corrupt", False),
        pytest.param(report(), None, None, False, id="no echo"),
        *((report(), report(condition), None, False) for condition in (*Condition, "of_a_later_version")),
        (report(Condition.CERTIFICATE_INVALID), report(Condition.CERTIFICATE_INVALID), None, True),
        (report(Condition.AUDIT_FAILING), report(Condition.AUDIT_FAILING), None, False),
    ],
)
def test_standby_counts_only_without_faults(own, status, replica_state, is_healthy):
    statuses = StatusTracker("a", lambda: own, lambda: 0)
    if status is not None:
        statuses.record_echo("b", encode_echo(NodeRecord(), status))
    checks = SimpleNamespace(describe_node=lambda _node_id: {"replica_state": replica_state})
    assert bool(ClusterHealth(statuses, checks, own.get_conditions).list_healthy_nodes("b")) is is_healthy


def test_slow_active_node_does_not_count():
    own = report(Condition.SLOW)
    checks = SimpleNamespace(describe_node=lambda _node_id: {"replica_state": None})
    health = ClusterHealth(StatusTracker("a", lambda: own, lambda: 0), checks, own.get_conditions)
    assert not health.list_healthy_nodes("a")


@pytest.mark.parametrize(
    ("condition", "sick", "healthy"),
    [
        (Condition.STORAGE_UNWRITABLE, "b", {"c"}),
        (Condition.STORAGE_UNWRITABLE, "bc", {"b", "c"}),
        (Condition.CLOCK_WRONG, "bc", set()),
    ],
)
def test_standbys_that_share_an_unwritable_directory_count_so_that_a_roll_can_repair_it(condition, sick, healthy):
    statuses = StatusTracker("a", report, lambda: 0)
    for name in "bc":
        statuses.record_echo(name, encode_echo(NodeRecord(), report(condition) if name in sick else report()))
    checks = SimpleNamespace(describe_node=lambda _node_id: {"replica_state": None})
    assert set(ClusterHealth(statuses, checks, lambda: HEALTHY).list_healthy_nodes("bc")) == healthy
