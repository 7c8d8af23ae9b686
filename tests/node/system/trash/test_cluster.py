"""On real clusters, the trash survives a failover and a snapshot restore."""

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import running_kv_cluster

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

TRASH = "sys/trash/namespaces/team"
SNAPSHOT = "sys/storage/raft/snapshot"
LOGIN = "auth/people/login/ann"


def fill(cluster):
    """Create the namespace `team` and the auth method `people`. Return the team's tokens, and the user's entity ID."""
    node = cluster.standbys()[0]
    for path, body in (
        ("sys/namespaces/team", {}),
        ("team/sys/mounts/kv", {"type": "kv"}),
        ("team/kv/db", {"password": "old"}),
        ("sys/auth/people", {"type": "userpass"}),
        ("auth/people/users/ann", {"password": "pw"}),
    ):
        cluster.root(node, "POST", path, body)
    tokens = [create_token(node, kind) for kind in ("service", "batch")]
    assert [list_statuses(cluster, "auth/token/lookup-self", token) for token in tokens] == [{200}] * 2
    return tokens, node.request("POST", LOGIN, {"password": "pw"}, "").body["auth"]["entity_id"]


def create_token(node, kind):
    body = {"type": kind, "policies": ["default"]}
    return node.request("POST", "team/auth/token/create-orphan", body).body["auth"]["client_token"]


def delete(cluster):
    node = cluster.standbys()[0]
    assert "in the trash" in cluster.root(node, "DELETE", "sys/auth/people").headers["X-Strongroom-Warning"]
    assert "in the trash" in cluster.root(node, "DELETE", "sys/namespaces/team").body["warnings"][0]
    cluster.eventually(lambda: node.request("GET", "sys/namespaces/team").status == 404, "the name is free")


def list_statuses(cluster, path, token=None):
    return {node.request("GET", path, token=token).status for node in cluster.running()}


def restore(cluster, tokens, entity_id):
    node = cluster.standbys()[0]
    cluster.eventually(lambda: node.request("POST", TRASH, {"to": "back"}).status == 200, "the team is restored")
    cluster.root(node, "POST", "sys/trash/auth/people")
    assert [each.request("GET", "back/kv/db").data for each in cluster.running()] == [{"password": "old"}] * 3
    assert [list_statuses(cluster, "auth/token/lookup-self", token) for token in tokens] == [{403}] * 2
    assert node.request("POST", LOGIN, {"password": "pw"}, "").body["auth"]["entity_id"] == entity_id


@pytest.mark.parametrize("kind", ["raft", "postgresql"])
def test_deletion_through_a_standby_is_undone_after_a_failover_and_a_snapshot_restore(tmp_path, kind):
    with (
        running_storage(kind) as storage,
        running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, environment=PATIENT) as cluster,
    ):
        tokens, entity_id = fill(cluster)
        delete(cluster)
        leader = cluster.leader()
        cluster.kill(leader)
        cluster.start(leader)
        cluster.eventually(lambda: list_statuses(cluster, "team/kv/db") == {404}, "no node serves the team")
        snapshot = cluster.root(cluster.standbys()[0], "GET", SNAPSHOT).raw
        restore(cluster, tokens, entity_id)
        assert cluster.leader().request("PUT", SNAPSHOT, snapshot).status < 300
        cluster.eventually(lambda: list_statuses(cluster, "back/kv/db") == {404}, "the team is in the trash again")
        restore(cluster, tokens, entity_id)
        standby = cluster.standbys()[0]
        standby.put("leaked", password="x")
        for path in ("kv/metadata/leaked", "sys/trash/secrets/kv/leaked", "sys/namespaces/back"):
            cluster.root(standby, "DELETE", path)
        cluster.root(standby, "DELETE", "sys/trash/namespaces/back")
        assert standby.request("GET", "sys/trash/namespaces").data["namespaces"] == []
        cluster.verify_replicas()
