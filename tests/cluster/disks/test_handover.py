"""A leader hands over only to nodes whose disks are clearly faster, and rarely."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.disks.handover import (
    SLOW_COOLDOWN_SECONDS,
    SLOW_PERIOD_SECONDS,
    HandoverPolicy,
    PeerDisk,
    is_clearly_faster,
)
from strongroom_cluster.disks.health import DiskReport

FAST = PeerDisk(DiskReport(0.0), 0.0)
SLOW = DiskReport(3.0)
HUNG = DiskReport(5.0, is_hung=True)

reports = st.builds(DiskReport, st.floats(0, 5)) | st.builds(DiskReport, st.floats(0, 100), st.just(value=True))
ages = st.floats(0, 10)


@given(reports, reports, ages, ages)
def test_two_nodes_never_hand_over_to_each_other(first, second, first_age, second_age):
    assert not (
        is_clearly_faster(first, PeerDisk(second, second_age)) and is_clearly_faster(second, PeerDisk(first, first_age))
    )


@given(st.floats(5, 100), st.floats(0, 2), st.floats(0, 10))
def test_disks_that_hang_together_are_not_clearly_faster(hung_seconds, detection_delay, report_age):
    report = DiskReport(max(hung_seconds - detection_delay - report_age, 0.0))
    assert not is_clearly_faster(DiskReport(hung_seconds, is_hung=True), PeerDisk(report, report_age))


@pytest.mark.parametrize(
    ("own", "peer", "is_faster"),
    [
        (DiskReport(0.75), FAST, False),
        (DiskReport(1.0), FAST, True),
        (SLOW, PeerDisk(DiskReport(0.75), 0.0), True),
        (SLOW, PeerDisk(DiskReport(1.0), 0.0), False),
        (SLOW, PeerDisk(DiskReport(0.0), 3.1), False),
        (SLOW, PeerDisk(None, 0.0), False),
        (HUNG, PeerDisk(None, 0.0), True),
        (HUNG, PeerDisk(None, 3.1), False),
        (HUNG, PeerDisk(DiskReport(0.0, is_hung=True), 0.0), False),
        (DiskReport(7.0, is_hung=True), PeerDisk(SLOW, 0.5), True),
    ],
)
def test_peer_is_clearly_faster_only_by_a_recent_report_and_a_wide_margin(own, peer, is_faster):
    assert is_clearly_faster(own, peer) is is_faster


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 400)), max_size=6))
def test_slow_leader_hands_over_only_after_the_full_period_and_at_most_once_per_cooldown(phases):
    policy = HandoverPolicy()
    slow_by_second = [is_slow for is_slow, seconds in phases for _ in range(seconds)]
    handovers = [
        second
        for second, is_slow in enumerate(slow_by_second)
        if policy.select_successors(SLOW if is_slow else DiskReport(0.0), {"b": FAST}, 1, second)
    ]
    period = int(SLOW_PERIOD_SECONDS)
    assert all(second >= period and all(slow_by_second[second - period : second + 1]) for second in handovers)
    assert all(later - earlier >= SLOW_COOLDOWN_SECONDS for earlier, later in pairwise(handovers))
    assert handovers or not any(is_slow and seconds > period for is_slow, seconds in phases)


def test_time_without_checks_does_not_count_as_slow():
    policy = HandoverPolicy()
    assert not policy.select_successors(SLOW, {"b": FAST}, 1, 0)
    assert not policy.select_successors(SLOW, {"b": FAST}, 1, 60)


def test_hung_leader_hands_over_at_once_if_enough_peers_are_faster():
    policy = HandoverPolicy()
    peers = {"b": FAST, "c": PeerDisk(HUNG, 0.0)}
    assert policy.select_successors(HUNG, peers, 2, 0) == []
    assert [policy.select_successors(HUNG, peers, 1, now) for now in (0, 1, 2)] == [["b"], [], ["b"]]
