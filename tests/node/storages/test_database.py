"""The database storages in their documented configurations, with real servers."""

import json
import os
import time

import pytest
from drills.snapshots import transfer
from support.harness.clusters.cluster import SHAMIR, Cluster, Node
from support.harness.clusters.database_cluster import DatabaseCluster, running_database_cluster
from support.servers.databases.postgres import running_postgres

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.storages.database import _choose_advertised_address, create_private_directory


def reports_backup_metric(cluster: Cluster, node: Node) -> bool:
    """Return whether the node exports the metric that backup alerts use."""
    gauges = cluster.root(node, "GET", "sys/metrics").body["Gauges"]
    return any(gauge["Name"].endswith("autosnapshots.last.success.time") for gauge in gauges)


def test_three_nodes_on_one_database_replicate_back_up_and_fail_over(tmp_path, database_server):
    with running_database_cluster(tmp_path, database_server.url, table="three", seal=SHAMIR) as cluster:
        first = cluster.leader()
        cluster.root(first, "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        for number, writer in enumerate([*cluster, *cluster]):
            cluster.root(writer, "POST", "secret/data/a", {"data": {"v": number}})
            for reader in cluster:
                assert cluster.root(reader, "GET", "secret/data/a").data["data"] == {"v": number}
        nodes = cluster.root(first, "GET", "sys/ha-status").body["nodes"]
        assert [node["active_node"] for node in nodes].count(True) == 1
        cluster.wait(
            lambda: all(
                (node["disk_status"], node["lag_entries"]) == ("ok", 0)
                for node in cluster.root(first, "GET", "sys/ha-status").body["nodes"]
            ),
            "every node reports its disk and no lag",
        )
        kind = database_server.url.partition(":")[0]
        assert first.request("GET", "sys/seal-status").body["storage_type"] == kind
        metrics = cluster.root(first, "GET", "sys/metrics").body
        assert {"vault.raft.apply.writes", "vault.raft.commitTime"} <= {metric["Name"] for metric in metrics["Samples"]}
        # the name is prefixed with the host name
        assert any(metric["Name"].endswith(".raft.apply.waiting") for metric in metrics["Gauges"])
        assert any(metric["Name"].endswith(f".{kind}.log.bytes") for metric in metrics["Gauges"])
        location = {"storage_type": "local", "path_prefix": "daily", "local_max_space": 1 << 30}
        schedule = {"interval": "24h", "retain": 1, **location}
        cluster.root(first, "POST", "sys/storage/raft/snapshot-auto/config/daily", schedule)
        cluster.wait(
            lambda: all(reports_backup_metric(cluster, node) for node in cluster), "every node tells of the backup"
        )
        status_path = "sys/storage/raft/snapshot-auto/status/daily"
        cluster.wait(lambda: cluster.root(first, "GET", status_path).data["verified_result"], "the backup is verified")
        assert cluster.root(first, "GET", status_path).data["verified_result"] == "good"
        # Kill the active node, and then delete every local copy.
        cluster.kill(first)
        start_time = time.monotonic()
        second = cluster.leader()
        assert second is not first
        assert time.monotonic() - start_time < 10
        for node in cluster:
            if node is not first:
                cluster.kill(node)
            cluster.wipe(node)
            cluster.start(node)
            cluster.unseal(node)
        for reader in cluster:
            assert cluster.root(reader, "GET", "secret/data/a").data["data"] == {"v": 5}


def test_node_that_catches_up_at_startup_auto_unseals_only_once(tmp_path, postgres):
    with running_database_cluster(tmp_path, postgres.url, 1, table="catching_up") as cluster:
        node = cluster.add()
        cluster.start(node)
        cluster.unseal(node)
        cluster.root(node, "POST", "sys/mounts/secret", {"type": "kv"})
        assert "vault is sealed" not in node.log
        assert node.log.count("vault is unsealed") == 1


def test_a_raft_snapshot_can_be_restored_on_a_cluster_with_database_storage(tmp_path, database_server):
    raft = Cluster(tmp_path / "raft", 1)
    database = DatabaseCluster(tmp_path / "database", database_server.url, 1, table="restored")
    database.seal = raft.seal
    try:
        for cluster in (raft, database):
            cluster.start(cluster["n0"], joins=False)
            cluster.initialise(cluster["n0"])
        raft.root(raft["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        raft.root(raft["n0"], "POST", "secret/a", {"v": "1"})
        node = database["n0"]
        transfer(database, node, "PUT", transfer(raft, raft["n0"], "GET", b""), "snapshot-force")
        database.token = raft.token
        database.wait(lambda: node.request("GET", "secret/a", token=raft.token).status == 200, "the snapshot is served")
        assert database.root(node, "GET", "secret/a").data == {"v": "1"}
    finally:
        raft.close()
        database.close()


@pytest.mark.skipif(os.access("/vault/data", os.W_OK), reason="the nodes would use the folder of a container")
def test_two_nodes_without_a_storage_path_get_separate_state_directories_on_one_machine(tmp_path, postgres):
    cluster = DatabaseCluster(tmp_path, postgres.url, 2, table="two")
    try:
        for node in cluster:
            node.environment |= {"STATE_DIRECTORY": "", "XDG_STATE_HOME": str(tmp_path)}
            cluster.start(node)
        assert len(list(tmp_path.glob("strongroom/*/postgresql"))) == 2
    finally:
        cluster.close()


@pytest.mark.integration
def test_container_is_configured_by_vault_local_config(tmp_path):
    """A typical `VAULT_LOCAL_CONFIG`, with this machine's addresses."""

    class Container(Cluster):
        def configuration(self, node, *, joins=True):
            return ""

    with running_postgres() as database:
        cluster = Container(tmp_path, 1, SHAMIR)
        node = cluster["n0"]
        local_config = {
            "backend": {"postgresql": {"connection_url": database.url}},
            "listener": {"tcp": {"address": f"127.0.0.1:{node.port}", "tls_disable": True}},
            "ui": True,
            "log_level": "INFO",
            "default_lease_ttl": "168h",
            "max_lease_ttl": "720h",
        }
        node.environment |= {
            "VAULT_LOCAL_CONFIG": json.dumps(local_config),
            "VAULT_API_ADDR": f"http://0.0.0.0:{node.port}",
            "VAULT_DISABLE_MLOCK": "true",
            "STATE_DIRECTORY": str(node.folder / "data"),
        }
        try:
            cluster.start(node)
            cluster.initialise(node)
            cluster.root(node, "POST", "sys/mounts/secret", {"type": "kv"})
            cluster.root(node, "POST", "secret/a", {"v": "1"})
            assert cluster.root(node, "GET", "secret/a").data == {"v": "1"}
            database.stop()
            assert cluster.stop(node) == 0
        finally:
            cluster.close()


def test_world_writable_or_symlinked_directory_is_rejected(tmp_path):
    private, world_writable, link = (tmp_path / name for name in ("own", "open", "link"))
    create_private_directory(private)
    assert private.stat().st_mode & 0o777 == 0o700
    world_writable.mkdir()
    world_writable.chmod(0o777)
    link.symlink_to(private)
    for directory in (world_writable, link):
        with pytest.raises(ConfigInvalid, match="set `path` to a private directory"):
            create_private_directory(directory)


def test_invalid_api_addr_is_reported():
    with pytest.raises(ConfigInvalid, match=r"api_addr is not a URL$"):
        _choose_advertised_address(ServerConfig(api_addr="http://[::1:8200"), 8201)
