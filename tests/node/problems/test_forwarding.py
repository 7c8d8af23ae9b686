"""The entry of a standby that cannot connect to the active node."""

from support.harness.raft_node import running_raft_node

from strongroom_node.ha.peers.report import PeerReport
from strongroom_node.runtime.problems.members import MemberChecks


async def test_entry_quotes_the_dial_error_that_the_standby_has_reported(tmp_path):
    report = PeerReport(0, None, False, ("forwarding_failing",), forwarding_error="cannot resolve one.test: \x1b")
    async with running_raft_node(tmp_path) as node:
        node.cluster.statuses.record_report("b", report)
        problem = MemberChecks(node.cluster, float, float)._explain_silence("b")
    assert (problem.code, problem.node) == ("forwarding_failing", "b")
    assert "cannot resolve one.test" in problem.summary
    assert problem.summary.isprintable()
