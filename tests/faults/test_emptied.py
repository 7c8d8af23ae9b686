"""A node with a replaced disk rejoins under its name, if the other nodes have a quorum without it."""

from pathlib import Path

import pytest
from support.harness.clusters.cluster import running_cluster


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_wiped_node_rejoins_with_its_node_id(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as cluster:
        leader = cluster.leader()
        emptied, third = cluster.standbys()
        cluster.root(leader, "POST", "sys/mounts/m", {"type": "kv"})
        cluster.root(leader, "POST", "m/a", {"value": "kept"})
        cluster.kill(third)
        cluster.kill(emptied)
        cluster.wipe(emptied)
        cluster.start(emptied)
        cluster.start(third)
        cluster.wait(lambda: cluster.health(emptied) == 429, "it is let in")
        cluster.wait(lambda: cluster.voters() == {"n0", "n1", "n2"}, "it votes")
        assert cluster.root(emptied, "GET", "m/a").data == {"value": "kept"}
        cluster.kill(third)
        cluster.root(cluster.leader(), "POST", "m/a", {"value": "decided with it"})
        for nodes, event in (
            ((leader, third), "joining node rejected"),  # either may lead after the quorum was lost
            ((emptied,), "join failed; retrying"),
            ((emptied,), "invitation is no longer valid"),
        ):
            lines = [
                (node.name, line.partition(" ")[2]) for node in nodes for line in node.log.splitlines() if event in line
            ]
            assert len(lines) == len(set(lines)) > 0, lines
