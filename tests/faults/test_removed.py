"""A server that was removed from its cluster while it was down finds that out, says so and answers nothing."""

import time
from pathlib import Path

import pytest
from support.harness.clusters.cluster import running_cluster

# For so long the active node would still tell it, by its log.
TOLD_SECONDS = 11


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_removed_while_it_was_down(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as cluster:
        leader = cluster.leader()
        gone = cluster.standbys()[0]
        cluster.kill(gone)
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": gone.name})
        removed_at = time.monotonic()
        cluster.wait(lambda: time.monotonic() > removed_at + TOLD_SECONDS, "it will not be told any more")
        cluster.start(gone, joins=False)
        cluster.wait(lambda: cluster.health(gone) == 530, "it says that it was removed")
        health = gone.request("GET", "sys/health")
        assert health.body["removed_from_cluster"] is True
        assert gone.log.count("peers report that this node was removed") == 1
        assert gone.request("GET", "sys/mounts", token=cluster.token, seconds=20).status == 503
        assert gone.is_running
        assert cluster.health(leader) == 200
