"""On real clusters, the trash survives a failover, a snapshot restore and a rollback."""

import asyncio
from concurrent.futures import ThreadPoolExecutor, as_completed
from datetime import UTC, datetime

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.released import PREVIOUS, unpack
from support.suites.credentials.cluster import running_model_cluster

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.sdk.errors import PermissionDenied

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
        assert cluster.leader().request("PUT", f"{SNAPSHOT}?exact=true", snapshot).status < 300
        cluster.eventually(lambda: list_statuses(cluster, "back/kv/db") == {404}, "the team is in the trash again")
        restore(cluster, tokens, entity_id)
        standby = cluster.standbys()[0]
        standby.put("leaked", password="x")
        for path in ("kv/metadata/leaked", "sys/trash/secrets/kv/leaked", "sys/namespaces/back"):
            cluster.root(standby, "DELETE", path)
        cluster.root(standby, "DELETE", "sys/trash/namespaces/back")
        assert standby.request("GET", "sys/trash/namespaces").data["namespaces"] == []
        cluster.verify_replicas()


KEY = "team/transit/keys/orders"


def delete_each_kind(cluster):
    """Fill the trash of the namespace `team` through a standby. Return a ciphertext of its deleted key."""
    node = cluster.standbys()[0]
    for path, body in (
        ("sys/namespaces/team", {}),
        ("team/sys/mounts/kv", {"type": "kv-v2"}),
        ("team/kv/data/db", {"data": {"k": "v"}}),
        ("team/sys/mounts/transit", {"type": "transit"}),
        (KEY, {}),
        (f"{KEY}/config", {"deletion_allowed": True}),
        ("team/sys/mounts/old", {"type": "kv"}),
        ("team/sys/auth/people", {"type": "userpass"}),
        ("team/sys/namespaces/shop", {}),
    ):
        cluster.root(node, "POST", path, body)
    ciphertext = cluster.root(node, "POST", "team/transit/encrypt/orders", {"plaintext": "YQ=="}).data["ciphertext"]
    for path in ("kv/metadata/db", "transit/keys/orders", "sys/mounts/old", "sys/auth/people", "sys/namespaces/shop"):
        cluster.root(node, "DELETE", f"team/{path}")
    cluster.eventually(lambda: len(list_api_paths(node)) == 5, "all are in the trash")
    return ciphertext


def list_api_paths(node):
    return [f"team/{entry['api_path']}" for entry in node.request("GET", "team/sys/trash/entries").data["entries"]]


def decrypts(node, ciphertext):
    return node.request("POST", "team/transit/decrypt/orders", {"ciphertext": ciphertext}).status == 200


def assert_all_are_back(cluster, ciphertext):
    for node in cluster.running():
        assert (list_api_paths(node), decrypts(node, ciphertext)) == ([], True)
        for path in ("kv/data/db", "sys/mounts/old", "sys/auth/people", "shop/sys/mounts"):
            reply = node.request("GET", f"team/{path}")
            assert (reply.status, reply.data.get("tainted")) == (200, None), path


@pytest.mark.parametrize("kind", ["raft", "postgresql"])
def test_each_kind_is_restored_or_still_in_the_trash_if_the_active_node_dies_during_the_restores(tmp_path, kind):
    with (
        running_storage(kind) as storage,
        running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, environment=PATIENT) as cluster,
        ThreadPoolExecutor(5) as threads,
    ):
        ciphertext = delete_each_kind(cluster)
        leader = cluster.leader()
        standby = cluster.standbys()[0]
        restores = [threads.submit(standby.request, "POST", path, seconds=60) for path in list_api_paths(standby)]
        next(as_completed(restores))
        cluster.kill(leader)
        assert {restore.result().status for restore in restores} <= {200, 503}
        cluster.start(leader)
        cluster.eventually(lambda: list_statuses(cluster, "team/sys/trash/entries") == {200}, "all nodes serve")
        for path in list_api_paths(standby):
            cluster.root(standby, "POST", path)
        assert_all_are_back(cluster, ciphertext)
        cluster.verify_replicas()


@pytest.mark.parametrize("storage", ["raft", "postgresql"])
async def test_restore_of_an_auth_method_is_repeated_after_a_failover_between_its_transactions(
    request, monkeypatch, storage
):
    postgres_url = request.getfixturevalue("postgres").url if storage == "postgresql" else ""
    async with running_model_cluster(1, 3, postgres_url) as cluster:
        await cluster.request("update", "sys/auth/people", type="userpass")
        await cluster.request("update", "auth/people/users/ann", password="pw")
        auth = (await cluster.request("update", LOGIN, password="pw", token="")).auth
        await cluster.request("delete", "sys/auth/people")
        has_aliases = asyncio.Event()

        async def hang(*_arguments):
            has_aliases.set()
            await asyncio.Future()

        with monkeypatch.context() as patch:
            patch.setattr(MountTable, "restore", hang)
            restoring = asyncio.create_task(cluster.request("update", "sys/trash/auth/people"))
            await has_aliases.wait()
            restoring.cancel()  # as the end of its process would
            await asyncio.wait([restoring])
            await cluster.fail_over()
        await cluster.request("update", "sys/trash/auth/people")
        assert (await cluster.request("update", LOGIN, password="pw", token="")).auth.entity_id == auth.entity_id
        with pytest.raises(PermissionDenied):
            await cluster.request("read", "auth/token/lookup-self", token=auth.client_token)


def restart(cluster, binary):
    for node in cluster:
        cluster.stop(node)
        node.binary = binary
    for node in cluster:
        cluster.start(node)
    cluster.eventually(lambda: list_statuses(cluster, "team/sys/mounts") == {200}, "all nodes serve")


def test_previous_release_neither_uses_nor_loses_a_deleted_key_and_reads_the_other_entries(tmp_path):
    (tmp_path / "released").mkdir()
    released = unpack(tmp_path / "released", PREVIOUS)
    with running_kv_cluster(tmp_path, 2, STATIC_SEAL, environment=PATIENT) as cluster:
        ciphertext = delete_each_kind(cluster)
        restart(cluster, released)
        node = cluster.leader()
        assert (node.request("GET", KEY).status, decrypts(node, ciphertext)) == (404, False)
        cluster.root(node, "POST", KEY)
        cluster.root(node, "POST", f"{KEY}/config", {"deletion_allowed": True})
        assert not decrypts(node, ciphertext)
        cluster.root(node, "DELETE", KEY)
        assert node.request("PUT", SNAPSHOT, cluster.root(node, "GET", SNAPSHOT).raw).status < 300
        cluster.eventually(lambda: list_statuses(cluster, "team/sys/mounts") == {200}, "the snapshot is restored")
        for path in ("mounts/old", "auth/people", "namespaces/shop"):
            cluster.root(node, "POST", f"team/sys/trash/{path}")
        undo = {"path": "kv/db", "to": datetime.now(UTC).isoformat(), "dry_run": True}
        assert node.request("POST", "team/sys/undo", undo).status == 404  # it has decoded the secret's entry
        restart(cluster, None)
        for path in list_api_paths(node):
            cluster.root(node, "POST", path)
        assert_all_are_back(cluster, ciphertext)
