"""A node that was removed while it was down detects and logs its removal, and rejects requests."""

import time
from pathlib import Path

import pytest
from support.harness.clusters.cluster import running_cluster

# The leader replicates to a removed node for this long, which would inform it through the log.
REPLICATION_DELAY_SECONDS_MAX = 11


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_node_removed_while_down_reports_its_removal_and_rejects_requests(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as cluster:
        leader = cluster.leader()
        removed = cluster.standbys()[0]
        cluster.kill(removed)
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": removed.name})
        removed_at = time.monotonic()
        cluster.wait(
            lambda: time.monotonic() > removed_at + REPLICATION_DELAY_SECONDS_MAX, "the leader stops replicating to it"
        )
        cluster.start(removed, joins=False)
        cluster.wait(lambda: cluster.health(removed) == 530, "it says that it was removed")
        health = removed.request("GET", "sys/health")
        assert health.body["removed_from_cluster"] is True
        assert removed.log.count("peers report that this node was removed") == 1
        assert removed.request("GET", "sys/mounts", token=cluster.token, seconds=20).status == 503
        assert removed.is_running
        assert cluster.health(leader) == 200
