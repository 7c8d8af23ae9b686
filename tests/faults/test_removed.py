"""Nodes return after they were removed while down, or left out of a recovery with `peers.json`."""

import json
import time
from pathlib import Path

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, STATIC_SEAL, running_cluster
from support.servers.released import RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

# The leader replicates to a removed node for this long, which would inform it through the log.
REPLICATION_DELAY_SECONDS_MAX = 11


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


def start_unsealed(cluster, node):
    cluster.start(node)
    if not cluster.seal:
        cluster.unseal(node)


def recover_and_revoke_token(cluster, survivor):
    """Kill all nodes and recover one with this version. Return a token that only the others still consider valid."""
    token = cluster.root(survivor, "POST", "auth/token/create", {}).body["auth"]["client_token"]
    for node in cluster:
        assert look_up(node, token) == 200
    for node in cluster:
        cluster.kill(node)
    peers = [{"id": survivor.name, "address": f"{survivor.host}:{survivor.cluster_port}"}]
    (survivor.data / "peers.json").write_text(json.dumps(peers))
    cluster.binary = BINARY
    start_unsealed(cluster, survivor)
    cluster.root(cluster.leader(), "POST", "auth/token/revoke", {"token": token})
    return token


def look_up(node, token):
    return node.request("GET", "auth/token/lookup-self", token=token, seconds=60).status


@pytest.mark.parametrize("seal", [STATIC_SEAL, SHAMIR], ids=["auto-unseal", "shamir"])
def test_lost_nodes_reject_a_revoked_token_and_can_rejoin_empty(tmp_path, seal):
    with running_cluster(tmp_path, seal=seal, environment=PATIENT) as cluster:
        survivor, *lost = cluster
        token = recover_and_revoke_token(cluster, survivor)

        def start_lost_nodes():
            for node in lost:
                start_unsealed(cluster, node)
            cluster.wait(lambda: all(cluster.health(node) == 530 for node in lost), "the lost nodes are fenced")
            assert look_up(lost[0], token) == 503

        start_lost_nodes()
        assert all("move its storage directory aside" in node.log for node in lost)
        cluster.root(survivor, "PUT", "cubbyhole/after", {"v": 1})
        for node in cluster:
            cluster.kill(node)
        start_lost_nodes()

        start_unsealed(cluster, survivor)
        for node in lost:
            cluster.stop(node)
            cluster.wipe(node)
            cluster.start(node)
            cluster.unseal(node)
            assert cluster.root(node, "GET", "cubbyhole/after").data == {"v": 1}
            assert look_up(node, token) == 403
        cluster.wait(lambda: cluster.voters() == set(cluster.nodes), "all nodes vote again")


def test_lost_nodes_of_a_release_without_fencing_are_rejected(tmp_path):
    try:
        released = unpack(tmp_path, RELEASE_COMMITS["0.5.0"])
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with running_cluster(tmp_path / "nodes", binary=released, environment=PATIENT) as cluster:
        survivor, *lost = cluster
        token = recover_and_revoke_token(cluster, survivor)
        cluster.binary = released
        for node in lost:
            cluster.start(node)
        cluster.wait(lambda: any(cluster.health(node) == 200 for node in lost), "the lost nodes elect a leader")
        cluster.stop(survivor)
        cluster.binary = BINARY
        cluster.start(survivor)
        cluster.unseal(survivor)
        cluster.root(survivor, "PUT", "cubbyhole/after", {"v": 1})
        assert look_up(survivor, token) == 403
        cluster.wait(lambda: "cluster connection rejected" in survivor.log, "a lost node has tried to connect")
