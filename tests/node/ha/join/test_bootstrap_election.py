import pytest

from strongroom_node.ha.join.bootstrap_election import BootstrapElection, ElectionDecision, NodeReport, NodeState

EMPTY, CLAIMED, MEMBER = NodeState.EMPTY, NodeState.CLAIMED, NodeState.MEMBER


def build_report(name, **changes):
    fields = {"state": EMPTY, "node_id": name, "incarnation": f"{name}1"}
    return NodeReport(**fields | {"peers": ("a", "b", "c")} | changes)


def build_poll_results(**reports):
    return {
        f"http://{name}": report for name, report in ({name: build_report(name) for name in "abc"} | reports).items()
    }


def create_election(name="a", **options):
    return BootstrapElection(name, f"{name}1", **options)


def decide_twice(election, poll_results, storage=EMPTY):
    election.decide(storage, poll_results)
    return election.decide(storage, poll_results)


def test_node_with_the_lowest_id_becomes_the_bootstrap_node_after_two_polls_of_its_peers():
    election = create_election()
    assert election.decide(EMPTY, build_poll_results()) == ElectionDecision()
    assert election.build_report(EMPTY) == build_report("a", state=CLAIMED)
    assert election.decide(EMPTY, build_poll_results(a=election.build_report(EMPTY))).is_bootstrap_node
    assert election.build_report(EMPTY).state is CLAIMED


def test_node_without_retry_join_is_the_bootstrap_node():
    assert decide_twice(create_election(), {}).is_bootstrap_node


@pytest.mark.parametrize(
    ("report", "reason"),
    [
        ("Connection refused", "a cluster may already exist on http://c: Connection refused"),
        (NodeReport(MEMBER), "http://c belongs to a cluster"),
        (build_report("c", state=CLAIMED), "node c is initializing"),
        (build_report("c", peers=("c",)), "every node must list all others"),
        (build_report("c", node_id="b"), "the same node_id"),
        (build_report("b"), "resolve to the same node"),
    ],
)
def test_bootstrap_claim_is_withdrawn_unless_every_node_is_known_to_be_uninitialized(report, reason):
    election = create_election()
    election.decide(EMPTY, build_poll_results())
    decision = election.decide(EMPTY, build_poll_results(c=report))
    assert not decision.is_bootstrap_node
    assert reason in decision.reason
    assert election.build_report(EMPTY).state is EMPTY


def test_peer_restart_between_two_polls_requires_another_poll():
    election = create_election()
    election.decide(EMPTY, build_poll_results())
    restarted = build_poll_results(c=build_report("c", incarnation="c2"))
    assert election.decide(EMPTY, restarted) == ElectionDecision()
    assert election.decide(EMPTY, restarted).is_bootstrap_node


def test_node_that_has_started_to_join_is_never_the_bootstrap_node():
    assert "started to join" in decide_twice(create_election(), build_poll_results(), MEMBER).reason


def test_node_with_a_higher_id_does_not_initialize_the_cluster_unless_its_own_log_has_entries():
    assert "node a has the lowest ID" in decide_twice(create_election("b"), build_poll_results()).reason
    assert decide_twice(create_election("b"), build_poll_results(), CLAIMED).is_bootstrap_node


def test_non_voter_is_not_the_bootstrap_node():
    assert "node b has the lowest ID" in decide_twice(create_election(is_non_voter=True), build_poll_results()).reason
    assert decide_twice(
        create_election("b"), build_poll_results(a=build_report("a", is_non_voter=True))
    ).is_bootstrap_node


@pytest.mark.parametrize("report", [build_report("a", peers=("a",)), build_report("b", peers=("a", "b"))])
def test_single_join_address_blocks_the_bootstrap_election_because_it_may_be_a_load_balancer(report):
    address = f"http://{report.node_id}"
    assert "may be a load balancer" in decide_twice(create_election(), {address: report}).reason


def test_node_without_stanzas_is_no_candidate():
    follower = create_election(has_stanzas=False)
    assert not decide_twice(follower, build_poll_results()).is_bootstrap_node
    assert not follower.build_report(EMPTY).requests_deferral
    poll_results = build_poll_results(a=follower.build_report(EMPTY))
    assert decide_twice(create_election("b"), poll_results).is_bootstrap_node


def test_undecided_node_blocks_the_election_and_is_asked_to_defer_only_while_all_nodes_respond():
    election = create_election()
    undecided = NodeReport(NodeState.UNDECIDED)
    assert "could still initialize http://b" in decide_twice(election, build_poll_results(b=undecided)).reason
    assert election.build_report(EMPTY).requests_deferral
    election.decide(EMPTY, build_poll_results(b=undecided, c="timeout"))
    assert not election.build_report(EMPTY).requests_deferral
