"""The active node lists the problems of real members, and a node without a quorum explains that."""

import time

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.polling import wait_for
from support.harness.problems import MACHINE_CODES
from support.servers import released
from support.servers.server import BINARY

from strongroom_node.runtime.problems.members import SILENCE_SECONDS

IGNORED = MACHINE_CODES | {"no_audit_device", "backup_missing"}


def wait_for_problems(cluster, node, expected, path="sys/problems"):
    """Wait until the list has exactly these pairs of a code and a node, and return its entries."""
    entries = []

    def matches():
        reply = node.request("GET", path, token=cluster.token)
        entries[:] = (
            [each for each in reply.data["problems"] if each["code"] not in IGNORED] if reply.status == 200 else []
        )
        time.sleep(0.2)
        return reply.status == 200 and [(each["code"], each["node"]) for each in entries] == expected

    wait_for(matches, lambda: entries, 10 * SILENCE_SECONDS)
    return entries


@pytest.mark.integration
def test_sealed_and_dead_members_and_a_lost_quorum_are_told_apart(tmp_path):
    with running_cluster(tmp_path, seal=SHAMIR, environment=PATIENT) as cluster:
        leader = cluster.leader()
        first, second = cluster.standbys()
        wait_for_problems(cluster, first, [])
        cluster.root(first, "PUT", "sys/seal")
        wait_for_problems(cluster, second, [("node_sealed", first.name), ("no_failure_tolerance", "")])
        wait_for_problems(cluster, first, [("node_sealed", "")], "sys/problems/public")
        cluster.kill(first)
        down, _ = wait_for_problems(cluster, second, [("node_unreachable", first.name), ("no_failure_tolerance", "")])
        assert "its API port refuses connections" in down["summary"]
        cluster.pause(second)  # its connections stay open
        (lost,) = wait_for_problems(cluster, leader, [("quorum_lost", "")], "sys/problems/public")
        assert "1 of 3 voters reachable" in lost["summary"]


@pytest.mark.slow
def test_members_of_a_database_are_reported(tmp_path):
    with running_storage("postgresql") as storage, running_cluster(tmp_path, 2, storage=storage) as cluster:
        leader = cluster.leader()
        (standby,) = cluster.standbys()
        wait_for_problems(cluster, standby, [])
        (node_id,) = (
            each["node_id"]
            for each in cluster.root(leader, "GET", "sys/ha-status").body["nodes"]
            if not each["active_node"]
        )
        cluster.kill(standby)
        wait_for_problems(cluster, leader, [("node_unreachable", node_id), ("no_failure_tolerance", "")])


@pytest.mark.slow
def test_node_of_the_previous_release_is_checked_and_accepts_our_echoes(tmp_path):
    (tmp_path / "old").mkdir()
    old_binary = released.unpack(tmp_path / "old", released.PREVIOUS)
    with running_cluster(tmp_path / "nodes", binary=old_binary, environment=PATIENT) as cluster:
        old = cluster.leader()
        for node in cluster.standbys():
            cluster.stop(node)
            node.binary = BINARY
            cluster.start(node)
        cluster.wait(
            lambda: cluster.root(old, "GET", "sys/storage/raft/autopilot/state").data["failure_tolerance"], "echoes"
        )
        node = cluster.standbys()[0]
        cluster.activate(node)
        wait_for_problems(cluster, node, [])
