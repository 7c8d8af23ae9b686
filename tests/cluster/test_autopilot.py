"""Autopilot's decisions: who is healthy, who gets a vote, who is removed, and when it must not be."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.autopilot import (
    AutopilotConfig,
    NodeHealth,
    PeerStatus,
    PromoteLearner,
    RemoveDeadNode,
    assess_health,
    choose_membership_change,
    compute_failure_tolerance,
)

CONFIG = AutopilotConfig()
CLEANING = AutopilotConfig(cleanup_dead_servers=True, min_quorum=3, dead_server_seconds=60)


def voter(name: str, silence: float = 0.0, last_index: int = 1000) -> PeerStatus:
    return PeerStatus(name, is_voter=True, is_leader=False, silence_seconds=silence, last_index=last_index)


def learner(name: str, silence: float = 0.0, last_index: int = 1000, **more: bool) -> PeerStatus:
    return PeerStatus(name, is_voter=False, is_leader=False, silence_seconds=silence, last_index=last_index, **more)


LEADER = PeerStatus("n0", is_voter=True, is_leader=True, silence_seconds=0.0, last_index=1000)


def healthy(*peers: PeerStatus, since: float = 0.0) -> dict[str, NodeHealth]:
    return {peer.node_id: NodeHealth(peer.silence_seconds <= 10, since) for peer in peers}


def test_health_is_contact_and_a_log_that_is_not_far_behind() -> None:
    peers = [LEADER, voter("a", 10.0), voter("b", 10.1), voter("c", last_index=1), voter("d", last_index=0)]
    found = assess_health(peers, {}, CONFIG, 1001, 50.0)
    assert {name: health.is_healthy for name, health in found.items()} == {
        "n0": True,
        "a": True,
        "b": False,
        "c": True,
        "d": False,
    }
    assert all(health.since == 50.0 for health in found.values())
    later = assess_health([LEADER, voter("a"), voter("b")], found, CONFIG, 1000, 60.0)
    assert (later["a"].since, later["b"].since) == (50.0, 60.0)
    assert set(later) == {"n0", "a", "b"}


def test_a_learner_gets_its_vote_once_it_was_healthy_long_enough() -> None:
    peers = [LEADER, learner("a"), learner("b", may_vote=False)]
    assert choose_membership_change(peers, healthy(*peers, since=90.1), CONFIG, 100.0) is None
    assert choose_membership_change(peers, healthy(*peers, since=90.0), CONFIG, 100.0) == PromoteLearner("a")
    fresh = [LEADER, learner("a", last_index=0)]
    assert (
        choose_membership_change(
            fresh, assess_health(fresh, {}, AutopilotConfig(stabilization_seconds=0), 5, 0.0), CONFIG, 100.0
        )
        is None
    )
    ill = {**healthy(*peers), "a": NodeHealth(is_healthy=False, since=0.0)}
    assert choose_membership_change(peers, ill, CONFIG, 100.0) is None


def test_dead_nodes_stay_unless_it_is_asked_for() -> None:
    peers = [LEADER, voter("a"), voter("b"), voter("c", 61)]
    assert choose_membership_change(peers, healthy(*peers), CONFIG, 0.0) is None
    assert choose_membership_change(peers, healthy(*peers), CLEANING, 0.0) == RemoveDeadNode("c")
    gone = [LEADER, voter("a"), voter("b"), learner("x", 61)]
    assert choose_membership_change(gone, healthy(*gone), CLEANING, 0.0) == RemoveDeadNode("x")


@pytest.mark.parametrize(
    "others",
    [
        [voter("a"), voter("b", 61)],  # two of three would be left
        [voter("a", 61), voter("b", 61)],
        [voter("a"), voter("b", 61), voter("c", 61)],  # half of them
        [voter("a"), voter("b", 30), voter("c", 30), voter("d", 61)],  # the rest is not well either
        [voter("a"), voter("b"), voter("c", 60)],  # not dead yet
    ],
)
def test_what_autopilot_must_not_do(others: list[PeerStatus]) -> None:
    peers = [LEADER, *others]
    assert choose_membership_change(peers, healthy(*peers), CLEANING, 0.0) is None


def test_min_quorum_is_never_undercut() -> None:
    peers = [LEADER, voter("a"), voter("b"), voter("c"), voter("d", 61)]
    assert choose_membership_change(peers, healthy(*peers), CLEANING, 0.0) == RemoveDeadNode("d")
    five = AutopilotConfig(cleanup_dead_servers=True, min_quorum=5, dead_server_seconds=60)
    assert choose_membership_change(peers, healthy(*peers), five, 0.0) is None


PEERS = st.lists(
    st.builds(
        PeerStatus,
        st.sampled_from("abcdefg"),
        st.booleans(),
        st.just(False),
        st.sampled_from([0.0, 5.0, 30.0, 61.0]),
        st.integers(0, 3000),
        st.booleans(),
    ),
    max_size=7,
    unique_by=lambda peer: peer.node_id,
)


@pytest.mark.integration
@given(PEERS, st.integers(0, 6))
def test_whatever_is_removed_leaves_a_healthy_majority(others: list[PeerStatus], min_quorum: int) -> None:
    config = AutopilotConfig(
        cleanup_dead_servers=True, min_quorum=min_quorum, dead_server_seconds=60, stabilization_seconds=1e9
    )
    peers = [LEADER, *others]
    health = assess_health(peers, {}, config, 3000, 0.0)
    decision = choose_membership_change(peers, health, config, 0.0)
    if isinstance(decision, RemoveDeadNode):
        assert next(peer for peer in peers if peer.node_id == decision.node_id).silence_seconds > 60
        left = [peer for peer in peers if peer.is_voter and peer.node_id != decision.node_id]
        was_voter = len(left) < sum(peer.is_voter for peer in peers)
        assert not was_voter or len(left) >= max(min_quorum, 3)
        assert not was_voter or sum(health[peer.node_id].is_healthy for peer in left) > len(left) // 2
    assert 0 <= compute_failure_tolerance(peers, health) <= max(len(peers) // 2, 0)


@pytest.mark.parametrize(
    ("changes", "word"),
    [
        ({"cleanup_dead_servers": True}, "min_quorum"),
        ({"cleanup_dead_servers": True, "min_quorum": 2}, "min_quorum"),
        ({"min_quorum": -1}, "negative"),
        ({"trailing_entries_max": -1}, "negative"),
        ({"stabilization_seconds": -1.0}, "negative"),
        ({"cleanup_dead_servers": True, "min_quorum": 3, "dead_server_seconds": 59.0}, "1m"),
    ],
)
def test_settings_that_are_refused(changes: dict[str, object], word: str) -> None:
    assert word in AutopilotConfig(**changes).find_error()
    assert not CONFIG.find_error()
    assert not CLEANING.find_error()


def test_failure_tolerance() -> None:
    for count, tolerance in ((1, 0), (2, 0), (3, 1), (4, 1), (5, 2)):
        peers = [LEADER, *(voter(f"v{number}") for number in range(count - 1))]
        assert compute_failure_tolerance(peers, healthy(*peers)) == tolerance
    peers = [LEADER, voter("a"), voter("b", 30)]
    assert compute_failure_tolerance(peers, healthy(*peers)) == 0
