import pytest
from sim.history import Violation
from sim.self_init import SelfInitWorld

from strongroom_node.ha.join.bootstrap_election import BootstrapElection, NodeReport, NodeState


def run_schedules(seeds, election_type=BootstrapElection):
    for seed in seeds:
        try:
            SelfInitWorld(seed, election_type).run()
        except Violation as error:
            raise Violation(f"seed {seed}: {error}") from error


@pytest.mark.parametrize("count", [50, pytest.param(20_000, marks=[pytest.mark.slow, pytest.mark.timeout(1800)])])
def test_nodes_form_exactly_one_cluster_despite_kills_partitions_and_lost_disks(count):
    run_schedules(range(count))


class IgnoresOtherCandidates(BootstrapElection):
    def _find_reason_to_defer(self, _storage, _others):
        return ""


class IgnoresUnreachableNodes(BootstrapElection):
    def decide(self, storage, poll_results):
        return super().decide(
            storage, {address: report for address, report in poll_results.items() if report != "timeout"}
        )


class IgnoresUndecidedNodes(BootstrapElection):
    def decide(self, storage, poll_results):
        deferred = {
            address: NodeReport(NodeState.EMPTY, address, address, has_stanzas=False)
            for address, report in poll_results.items()
            if report == NodeReport(NodeState.UNDECIDED)
        }
        return super().decide(storage, poll_results | deferred)

    def _find_ambiguity(self, _reports):
        return ""


@pytest.mark.slow
@pytest.mark.parametrize("election_type", [IgnoresOtherCandidates, IgnoresUnreachableNodes, IgnoresUndecidedNodes])
def test_simulator_detects_a_second_cluster_if_the_bootstrap_election_is_weakened(election_type):
    with pytest.raises(Violation, match="second cluster"):
        run_schedules(range(20_000), election_type)
