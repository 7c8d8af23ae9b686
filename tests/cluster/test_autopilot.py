"""Autopilot's decisions: node health, learner promotion, dead server cleanup and its safety limits."""

from dataclasses import replace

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
)

CONFIG = AutopilotConfig()
CLEANUP_CONFIG = AutopilotConfig(cleanup_dead_servers=True, min_quorum=3, dead_server_seconds=60)


def build_voter(name: str, silence: float = 0.0, last_index: int = 1000) -> PeerStatus:
    return PeerStatus(name, is_voter=True, is_leader=False, seconds_since_contact=silence, last_index=last_index)


def build_learner(name: str, silence: float = 0.0, last_index: int = 1000, **options: bool) -> PeerStatus:
    return PeerStatus(
        name, is_voter=False, is_leader=False, seconds_since_contact=silence, last_index=last_index, **options
    )


LEADER = PeerStatus("n0", is_voter=True, is_leader=True, seconds_since_contact=0.0, last_index=1000)


def build_health(*peers: PeerStatus, since: float = 0.0) -> dict[str, NodeHealth]:
    return {peer.node_id: NodeHealth(peer.seconds_since_contact <= 10, since) for peer in peers}


def test_healthy_node_has_recent_contact_and_a_small_log_lag() -> None:
    peers = [
        LEADER,
        build_voter("a", 10.0),
        build_voter("b", 10.1),
        build_voter("c", last_index=1),
        build_voter("d", last_index=0),
    ]
    health_by_node = assess_health(peers, {}, CONFIG, 1001, 50.0)
    assert {name: health.is_healthy for name, health in health_by_node.items()} == {
        "n0": True,
        "a": True,
        "b": False,
        "c": True,
        "d": False,
    }
    assert all(health.changed_at == 50.0 for health in health_by_node.values())
    later = assess_health([LEADER, build_voter("a"), build_voter("b")], health_by_node, CONFIG, 1000, 60.0)
    assert (later["a"].changed_at, later["b"].changed_at) == (50.0, 60.0)
    assert set(later) == {"n0", "a", "b"}


def test_learner_is_promoted_after_the_stabilization_time() -> None:
    peers = [LEADER, build_learner("a"), build_learner("b", may_vote=False)]
    assert choose_membership_change(peers, build_health(*peers, since=90.1), CONFIG, 100.0) is None
    assert choose_membership_change(peers, build_health(*peers, since=90.0), CONFIG, 100.0) == PromoteLearner("a")
    fresh = [LEADER, build_learner("a", last_index=0)]
    assert (
        choose_membership_change(
            fresh, assess_health(fresh, {}, AutopilotConfig(stabilization_seconds=0), 5, 0.0), CONFIG, 100.0
        )
        is None
    )
    unhealthy = {**build_health(*peers), "a": NodeHealth(is_healthy=False, changed_at=0.0)}
    assert choose_membership_change(peers, unhealthy, CONFIG, 100.0) is None


def test_dead_nodes_are_removed_only_with_cleanup_enabled() -> None:
    peers = [LEADER, build_voter("a"), build_voter("b"), build_voter("c", 61)]
    assert choose_membership_change(peers, build_health(*peers), CONFIG, 0.0) is None
    assert choose_membership_change(peers, build_health(*peers), CLEANUP_CONFIG, 0.0) == RemoveDeadNode("c")
    with_dead_learner = [LEADER, build_voter("a"), build_voter("b"), build_learner("x", 61)]
    assert choose_membership_change(
        with_dead_learner, build_health(*with_dead_learner), CLEANUP_CONFIG, 0.0
    ) == RemoveDeadNode("x")


@pytest.mark.parametrize(
    "others",
    [
        [build_voter("a"), build_voter("b", 61)],  # two of three would be left
        [build_voter("a", 61), build_voter("b", 61)],
        [build_voter("a"), build_voter("b", 61), build_voter("c", 61)],  # half of them
        # The remaining voters are unhealthy too.
        [build_voter("a"), build_voter("b", 30), build_voter("c", 30), build_voter("d", 61)],
        [build_voter("a"), build_voter("b"), build_voter("c", 60)],  # not dead yet
    ],
)
def test_voter_is_not_removed_before_the_dead_threshold_or_if_too_few_healthy_voters_remain(
    others: list[PeerStatus],
) -> None:
    peers = [LEADER, *others]
    assert choose_membership_change(peers, build_health(*peers), CLEANUP_CONFIG, 0.0) is None


def test_removal_never_goes_below_min_quorum() -> None:
    peers = [LEADER, build_voter("a"), build_voter("b"), build_voter("c"), build_voter("d", 61)]
    assert choose_membership_change(peers, build_health(*peers), CLEANUP_CONFIG, 0.0) == RemoveDeadNode("d")
    strict_config = AutopilotConfig(cleanup_dead_servers=True, min_quorum=5, dead_server_seconds=60)
    assert choose_membership_change(peers, build_health(*peers), strict_config, 0.0) is None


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
def test_any_removal_leaves_a_healthy_majority(others: list[PeerStatus], min_quorum: int) -> None:
    config = AutopilotConfig(
        cleanup_dead_servers=True, min_quorum=min_quorum, dead_server_seconds=60, stabilization_seconds=1e9
    )
    peers = [LEADER, *others]
    health = assess_health(peers, {}, config, 3000, 0.0)
    decision = choose_membership_change(peers, health, config, 0.0)
    if isinstance(decision, RemoveDeadNode):
        assert next(peer for peer in peers if peer.node_id == decision.node_id).seconds_since_contact > 60
        remaining = [peer for peer in peers if peer.is_voter and peer.node_id != decision.node_id]
        was_voter = len(remaining) < sum(peer.is_voter for peer in peers)
        assert not was_voter or len(remaining) >= max(min_quorum, 3)
        assert not was_voter or sum(health[peer.node_id].is_healthy for peer in remaining) > len(remaining) // 2


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"cleanup_dead_servers": True}, "min_quorum"),
        ({"cleanup_dead_servers": True, "min_quorum": 2}, "min_quorum"),
        ({"min_quorum": -1}, "negative"),
        ({"trailing_entries_max": -1}, "negative"),
        ({"stabilization_seconds": -1.0}, "negative"),
        ({"cleanup_dead_servers": True, "min_quorum": 3, "dead_server_seconds": 59.0}, "1m"),
    ],
)
def test_invalid_config_is_rejected(changes: dict[str, object], message: str) -> None:
    assert message in AutopilotConfig(**changes).find_validation_error()
    assert not CONFIG.find_validation_error()
    assert not CLEANUP_CONFIG.find_validation_error()


def test_node_that_reports_a_condition_is_unhealthy_and_is_not_promoted() -> None:
    peers = [replace(LEADER, has_faults=True), replace(build_learner("a"), has_faults=True)]
    health = assess_health(peers, {}, CONFIG, 1000, 0.0)
    assert not any(node.is_healthy for node in health.values())
    assert choose_membership_change(peers, health, CONFIG, 100.0) is None


@pytest.mark.parametrize(
    ("last_index", "leader_index", "is_healthy"), [(1, 1001, True), (1, 1002, False), (0, 5, False)]
)
def test_node_that_lags_too_far_or_never_acknowledged_is_unhealthy(last_index, leader_index, is_healthy) -> None:
    health = assess_health([build_learner("a", last_index=last_index)], {}, CONFIG, leader_index, 0.0)
    assert health["a"].is_healthy is is_healthy


def test_permanent_non_voter_is_never_promoted() -> None:
    peers = [LEADER, build_learner("a", may_vote=False)]
    assert choose_membership_change(peers, build_health(*peers), CONFIG, 100.0) is None


def test_dead_voter_is_not_removed_if_only_half_of_the_voters_are_healthy_regardless_of_learners() -> None:
    peers = [LEADER, build_voter("a"), build_voter("b", 30), build_voter("c", 61), build_learner("x", may_vote=False)]
    assert choose_membership_change(peers, build_health(*peers), CLEANUP_CONFIG, 0.0) is None
