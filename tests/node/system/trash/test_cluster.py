"""On real clusters, the trash survives a failover, a snapshot restore, and a rollback to 0.9.0."""

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.released import RELEASE_COMMITS, unpack
from support.servers.server import BINARY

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


def restart(cluster, binary, nodes):
    cluster.binary = binary
    for node in nodes:
        cluster.stop(node)
    for node in nodes:
        cluster.start(node)
    cluster.eventually(lambda: all(node.get("nothing") is None for node in cluster), "all nodes serve")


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


def test_previous_release_neither_serves_nor_erases_the_trash(tmp_path):
    (tmp_path / "release").mkdir()
    released = unpack(tmp_path / "release", RELEASE_COMMITS["0.9.0"])
    with running_kv_cluster(tmp_path, 3, STATIC_SEAL, environment=PATIENT) as cluster:
        tokens, entity_id = fill(cluster)
        old_node = cluster.standbys()[-1]
        restart(cluster, released, [old_node])
        cluster.activate(next(node for node in cluster if node is not old_node))
        delete(cluster)
        assert list_statuses(cluster, "team/kv/db") == {404}
        cluster.eventually(
            lambda: "finish the upgrade" in cluster.leader().request("POST", TRASH, {"dry_run": True}).errors,
            "a restore is rejected",
        )

        restart(cluster, released, list(cluster))
        leader = cluster.leader()
        assert list_statuses(cluster, "team/kv/db") == {404}
        assert [list_statuses(cluster, "auth/token/lookup-self", token) for token in tokens] == [{403}] * 2
        assert leader.request("POST", LOGIN, {"password": "pw"}, "").status in {403, 404}
        for method in ("POST", "DELETE"):
            cluster.root(leader, method, "sys/namespaces/team")
        cluster.verify_replicas()
        snapshot = leader.request("GET", SNAPSHOT).raw
        assert leader.request("PUT", "sys/storage/raft/snapshot-verify", snapshot).data["result"] == "good"

        restart(cluster, BINARY, list(cluster))
        assert cluster.leader().request("PUT", "sys/storage/raft/snapshot-verify", snapshot).data["result"] == "good"
        restore(cluster, tokens, entity_id)
