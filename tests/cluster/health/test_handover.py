"""A leader hands over only to nodes that are healthier, and rarely."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.health.conditions import HEALTHY, Condition, NodeConditions
from strongroom_cluster.health.handover import (
    CUT_OFF_COOLDOWN_SECONDS,
    CUT_OFF_SECONDS,
    HandoverPolicy,
    NodeReport,
    can_take_over,
    is_clearly_faster,
)


def report(*conditions, latency=0.0, age=0.0):
    return NodeReport(NodeConditions(conditions), latency, age)


FAST = report()
SLOW = report(Condition.SLOW)
CUT_OFF = report(Condition.FORWARDING_FAILING)
HUNG = report(Condition.DISK_HUNG, latency=5.0)
AUDIT = report(Condition.AUDIT_FAILING)

reports = st.builds(
    NodeReport, st.builds(NodeConditions, st.sets(st.sampled_from(Condition), max_size=3)), st.floats(0, 10)
)


def list_handovers(own, peers, quorum=1, seconds=12):
    policy = HandoverPolicy()
    return {now: names for now in range(seconds) if (names := policy.select_successors(own, peers, quorum, now))}


@given(st.lists(reports, min_size=2, max_size=5), st.integers(1, 3))
def test_leadership_never_circles_and_reaches_only_nodes_that_can_take_over(nodes, quorum):
    leaders = [0]
    while handovers := list_handovers(
        nodes[leaders[-1]], {name: node for name, node in enumerate(nodes) if name != leaders[-1]}, quorum
    ):
        successor = handovers[min(handovers)][0]
        assert successor not in leaders
        assert can_take_over(nodes[leaders[-1]].conditions, nodes[successor].conditions)
        leaders.append(successor)


@given(st.floats(5, 100), st.floats(0, 2), st.floats(0, 10))
def test_disks_that_hang_together_are_not_clearly_faster(hung_seconds, detection_delay, report_age):
    peer = report(latency=max(hung_seconds - detection_delay - report_age, 0.0), age=report_age)
    assert not is_clearly_faster(report(Condition.DISK_HUNG, latency=hung_seconds), peer)


@pytest.mark.parametrize(
    ("own", "peer", "is_better"),
    [
        (report(latency=3.0), FAST, False),  # its peers decide whether that is slow
        (SLOW, FAST, True),
        (SLOW, SLOW, False),
        (SLOW, report(age=3.1), False),
        (SLOW, report(Condition.READS_FAILING), True),
        (SLOW, AUDIT, False),
        (HUNG, report(latency=None), True),
        (HUNG, report(latency=None, age=3.1), False),
        (HUNG, report(Condition.DISK_HUNG), False),
        (HUNG, report(Condition.QUARANTINED), False),
        (report(Condition.DISK_HUNG, latency=7.0), report(latency=3.0, age=0.5), True),
        (AUDIT, AUDIT, False),
        (AUDIT, report(latency=None), True),
        (AUDIT, report(Condition.CLOCK_WRONG), True),
        (AUDIT, report(Condition.DISK_LOW), False),
        (AUDIT, report("of_a_later_version"), False),
        (AUDIT, report(Condition.READS_FAILING), False),
        (report(Condition.QUARANTINED), report(Condition.READS_FAILING), True),  # it is why the peer cannot read
        (report(Condition.DISK_FULL), report(Condition.READS_FAILING), True),
        (report(Condition.DISK_LOW), AUDIT, True),  # which can then disable its audit device
        (report(Condition.DISK_FULL), report(Condition.DISK_LOW), False),
        (report(Condition.DISK_LOW, Condition.QUARANTINED), report(Condition.DISK_LOW), True),
        (report(Condition.READS_FAILING), FAST, False),
    ],
)
def test_peer_is_better_only_by_a_recent_report_and_a_wide_margin(own, peer, is_better):
    assert bool(list_handovers(own, {"b": peer})) is is_better


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 400)), max_size=6))
def test_cut_off_leader_hands_over_only_after_the_full_period_and_at_most_once_per_cooldown(phases):
    policy = HandoverPolicy()
    cut_off_by_second = [is_cut_off for is_cut_off, seconds in phases for _ in range(seconds)]
    handovers = [
        second
        for second, is_cut_off in enumerate(cut_off_by_second)
        if policy.select_successors(FAST, {"b": CUT_OFF if is_cut_off else FAST}, 1, second)
    ]
    period = int(CUT_OFF_SECONDS)
    assert all(second >= period and all(cut_off_by_second[second - period : second + 1]) for second in handovers)
    assert all(later - earlier >= CUT_OFF_COOLDOWN_SECONDS for earlier, later in pairwise(handovers))
    assert handovers or not any(is_cut_off and seconds > period for is_cut_off, seconds in phases)


@pytest.mark.parametrize(("own", "peer"), [(FAST, CUT_OFF), (AUDIT, FAST)])
def test_time_without_checks_does_not_count(own, peer):
    policy = HandoverPolicy()
    assert not policy.select_successors(own, {"b": peer}, 1, 0)
    assert not policy.select_successors(own, {"b": peer}, 1, 60)


def test_slow_leader_hands_over_although_its_checks_are_rare_and_soon_retries():
    policy = HandoverPolicy()
    assert [now for now in range(0, 12, 2) if policy.select_successors(SLOW, {"b": FAST}, 1, now)] == [4, 10]


@pytest.mark.parametrize("shared", [Condition.CERTIFICATE_INVALID, Condition.AUDIT_FAILING])
def test_slow_leader_hands_over_although_all_nodes_share_another_condition(shared):
    assert list_handovers(report(shared, Condition.SLOW), {"b": report(shared)})
    assert not list_handovers(report(shared), {"b": report(shared, Condition.SLOW)})


def test_hung_leader_hands_over_at_once_if_enough_peers_are_faster():
    peers = {"b": FAST, "c": HUNG}
    assert list_handovers(HUNG, peers, 2) == {}
    assert list_handovers(HUNG, peers, 1, 4) == {0: ["b"], 2: ["b"]}


def test_leader_that_still_commits_needs_one_healthier_peer_and_waits_before_each_attempt():
    peers = {"b": report(Condition.CLOCK_WRONG), "c": NodeReport(HEALTHY), "d": HUNG, "e": HUNG}
    assert list_handovers(AUDIT, peers, 3, 20) == {3: ["c"], 13: ["c"]}


def test_leader_without_descriptors_hands_over_rarely_and_only_if_the_election_needs_no_vote_from_it():
    own = report(Condition.DESCRIPTORS_EXHAUSTED)
    assert list_handovers(own, {"b": FAST}, 2) == {}
    assert list(list_handovers(own, {"b": FAST, "c": FAST}, 2, 70)) == [3, 63]


def test_urgent_handover_waits_for_a_peer_that_has_only_just_recovered():
    policy = HandoverPolicy()
    full = report(Condition.DISK_FULL)
    assert not policy.select_successors(full, {"b": full}, 1, 0)
    assert [policy.select_successors(full, {"b": FAST}, 1, now) for now in (1, 2, 3)] == [[], [], ["b"]]


@pytest.mark.parametrize(
    ("other", "successors"),
    [
        (FAST, []),
        (CUT_OFF, ["a", "b"]),
        (report(Condition.FORWARDING_FAILING, Condition.AUDIT_FAILING), ["a"]),
        (report(Condition.FORWARDING_FAILING, Condition.SLOW), ["a"]),
    ],
)
def test_leader_hands_over_once_if_a_quorum_cannot_forward_to_it(other, successors):
    handovers = list_handovers(FAST, {"a": CUT_OFF, "b": other}, quorum=2, seconds=int(CUT_OFF_COOLDOWN_SECONDS))
    assert handovers == ({CUT_OFF_SECONDS: successors} if successors else {})
