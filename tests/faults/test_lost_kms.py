"""The runbook StrongroomSealAway on three real nodes whose transit server is permanently lost."""

import json
import os
import re
import signal
import subprocess
from contextlib import ExitStack, closing

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment
from support.servers.transit_server import running_transit_server

pytestmark = pytest.mark.slow

TRANSIT_SEAL = (
    'seal "transit" {{ address = "{address}" token = "{token}" key_name = "unseal" mount_path = "transit" }}\n'
)


def start_transit_seal(stack):
    server = stack.enter_context(running_transit_server("openbao"))
    server.make_key("unseal")
    return server, TRANSIT_SEAL.format(address=server.address, token=server.make_token("unseal"))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture(params=["raft", "postgresql"])
def cluster(request, tmp_path, stack):
    """Return a cluster with a secret and two recovery keys in `shares`, after its transit server has stopped."""
    if request.param == "raft":
        cluster = Cluster(tmp_path, environment=PATIENT)
    else:
        cluster = DatabaseCluster(tmp_path, stack.enter_context(running_postgres()).url)
    stack.enter_context(closing(cluster))
    transit, cluster.seal = start_transit_seal(stack)

    def initialise(node):
        response = node.request("PUT", "sys/init", {"recovery_shares": 3, "recovery_threshold": 2}, seconds=60).body
        cluster.token, cluster.shares = response["root_token"], response["recovery_keys_base64"][:2]
        cluster.unseal(node)

    cluster.initialise = initialise
    cluster.bootstrap()
    leader = cluster.leader()
    cluster.wait(lambda: len(cluster.root(leader, "GET", "sys/ha-status").body["nodes"]) == 3, "all nodes are known")
    cluster.root(leader, "POST", "sys/mounts/kv", {"type": "kv"})
    cluster.root(leader, "PUT", "kv/app", {"password": "hunter2"})
    transit.stop()
    return cluster


def run_cli(cluster, node, *arguments, status=0):
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    result = subprocess.run(
        [BINARY, "operator", *arguments], env=environment, capture_output=True, text=True, timeout=120, check=False
    )
    assert result.returncode == status, result.stderr
    return result


def reload(cluster, node):
    reloads = node.log.count("configuration reloaded")
    (node.folder / "server.hcl").write_text(cluster.configuration(node))
    os.kill(node.pid, signal.SIGHUP)
    cluster.wait(lambda: node.log.count("configuration reloaded") > reloads, f"{node.name} has reloaded")


def change_seal(cluster, node, *flags):
    nonce = json.loads(run_cli(cluster, node, "change-seal", "-init", "-format=json", *flags).stdout)["nonce"]
    result = [run_cli(cluster, node, "change-seal", f"-nonce={nonce}", key) for key in cluster.shares][-1]
    assert "Success! The seal was changed." in result.stdout
    return result.stderr


def assert_serves_secret(cluster, node):
    cluster.unseal(node)
    cluster.leader()
    cluster.wait(lambda: node.request("GET", "kv/app", token=cluster.token).status == 200, f"{node.name} serves")
    assert cluster.root(node, "GET", "kv/app").data == {"password": "hunter2"}


def test_seal_change_after_a_lost_kms_unseals_every_node_and_a_restored_snapshot(cluster, stack, tmp_path):
    _, cluster.seal = start_transit_seal(stack)  # same kind, mount and key name: only the key differs
    leader, (first, second) = cluster.leader(), cluster.standbys()
    reload(cluster, leader)
    reload(cluster, first)
    assert (
        f"{second.address}: the configured seal cannot unwrap"
        in run_cli(cluster, first, "change-seal", "-init", status=2).stderr
    )
    reload(cluster, second)
    assert change_seal(cluster, first) == ""

    for node in cluster:  # no clean shutdown may be needed to make the change durable
        cluster.kill(node)
    for node in cluster:
        cluster.start(node)
    for node in cluster:
        assert_serves_secret(cluster, node)
        assert not any(share in node.log for share in cluster.shares)

    snapshot = str(tmp_path / "after.snap")
    run_cli(cluster, cluster.leader(), "raft", "snapshot", "save", snapshot)
    cluster.close()
    fresh = stack.enter_context(closing(Cluster(tmp_path / "fresh", 1, environment=PATIENT)))
    fresh.seal = cluster.seal
    fresh.bootstrap()
    run_cli(fresh, fresh["n0"], "raft", "snapshot", "restore", "-force", snapshot)
    fresh.token = cluster.token
    assert_serves_secret(fresh, fresh["n0"])


def test_node_restarted_before_the_seal_change_rejoins(cluster):
    leader, (stranded, standby) = cluster.leader(), cluster.standbys()
    cluster.stop(stranded)
    cluster.start(stranded)
    assert cluster.health(stranded) == 503
    cluster.seal = STATIC_SEAL.format(key=os.urandom(32).hex())
    reload(cluster, leader)
    reload(cluster, standby)
    error = run_cli(cluster, leader, "change-seal", "-init", status=2).stderr
    (node_id,) = re.findall(rf"(\S+) at {stranded.address}: unreachable", error)
    cluster.stop(stranded)
    assert f"skipped: {node_id}" in " ".join(change_seal(cluster, leader, f"-skip-nodes={node_id}").split())

    if not isinstance(cluster, DatabaseCluster):  # a sealed Raft node receives no entries
        cluster.wipe(stranded)
    cluster.start(stranded)
    assert_serves_secret(cluster, stranded)
    assert stranded.request("GET", "sys/seal-status").body["type"] == "static"
