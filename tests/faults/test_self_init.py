"""Three processes with one configuration become one cluster, despite kills, pauses and lost disks."""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster, running_database
from support.samples.seal_sets import format_static_seals
from support.samples.self_init import ADMINISTRATOR, AUDIT, ENVIRONMENT, PASSWORD
from support.servers.server import BINARY, ServerDidNotStart

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

STANZAS = AUDIT.replace("FILE", "DIRECTORY/audit.log") + ADMINISTRATOR + "workers = 0\n"
FAST_PROMOTION = """
initialize "raft" {
  request "autopilot" {
    operation = "update"
    path      = "sys/storage/raft/autopilot/configuration"
    data      = { server_stabilization_time = "0s" }
  }
}
"""
STEPS = ["elected", "first request done", "requests done", "log acquired", "committed"]


@pytest.fixture
def storage():
    return "raft"


@pytest.fixture
def cluster(tmp_path, storage):
    options = {"environment": ENVIRONMENT | PATIENT}
    with ExitStack() as stack:
        if storage == "raft":
            nodes = Cluster(tmp_path, extra=FAST_PROMOTION, **options)
        else:
            nodes = DatabaseCluster(tmp_path, stack.enter_context(running_database(storage)).url, **options)
        for node in nodes:
            node.extra = STANZAS.replace("DIRECTORY", str(node.folder))
        yield stack.enter_context(closing(nodes))


def start_together(cluster, nodes):
    with ThreadPoolExecutor() as threads:
        list(threads.map(cluster.start, nodes))


def start_interrupted(cluster, node, step, signal_name):
    node.prefix = (sys.executable, str(Path(__file__).with_name("interrupted_init.py")), step, signal_name)
    with suppress(ServerDidNotStart):
        cluster.start(node)
    node.prefix = ()


def wait_for_reason(cluster, node, reason):
    cluster.wait(lambda: reason in str(node.request("GET", "sys/seal-status").body.get("warnings")), reason)
    assert cluster.health(node) == 501


def require_one_cluster(cluster):
    """Wait until all nodes serve, check that they are one configured cluster, and return its ID."""
    cluster.wait(lambda: all(cluster.health(node) in {200, 429} for node in cluster), "all nodes serve")
    (cluster_id,) = {node.request("GET", "sys/seal-status").body["cluster_id"] for node in cluster}
    login = cluster.leader().request("POST", "auth/userpass/login/admin", {"password": PASSWORD})
    cluster.token = login.body["auth"]["client_token"]
    for node in cluster:
        assert "main/" in cluster.root(node, "GET", "sys/audit").data
        assert not re.search(rf"{PASSWORD}|\b(hv)?s\.\w{{20}}", node.log)
    for accessor in cluster.root(cluster.leader(), "LIST", "auth/token/accessors").data["keys"]:
        entry = cluster.root(cluster.leader(), "POST", "auth/token/lookup-accessor", {"accessor": accessor})
        assert "root" not in entry.data["policies"]
    return cluster_id


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["raft", "postgresql"])
def test_nodes_initialize_themselves_with_several_seals(cluster):
    cluster.seal = format_static_seals("main", "other")
    start_together(cluster, cluster)
    require_one_cluster(cluster)
    cluster.kill(cluster["n0"])
    cluster.seal = format_static_seals("other")
    cluster.start(cluster["n0"])
    require_one_cluster(cluster)


@pytest.mark.parametrize(
    "storage", ["raft", *(pytest.param(name, marks=pytest.mark.slow) for name in ("postgresql", "mysql"))]
)
def test_nodes_that_start_together_form_one_cluster_and_audit_its_initialization(cluster):
    start_together(cluster, cluster)
    require_one_cluster(cluster)
    (bootstrap_node,) = [node for node in cluster if "running the initialize requests" in node.log]
    entries = map(json.loads, (bootstrap_node.folder / "audit.log").read_text().splitlines())
    assert "auth/userpass/users/admin" in [entry["request"]["path"] for entry in entries]


@pytest.mark.slow
def test_audit_log_of_the_initializing_node_passes_verification(cluster):
    start_together(cluster, cluster)
    require_one_cluster(cluster)
    environment = {"VAULT_ADDR": cluster["n0"].address, "VAULT_TOKEN": cluster.token, "HOME": str(cluster.folder)}
    command = [BINARY, "audit", "verify", cluster["n0"].folder / "audit.log"]
    run = partial(subprocess.run, command, env=environment, check=False, capture_output=True)
    cluster.wait(lambda: run().returncode == 0, "the chains from before and after the commit have anchors")


@pytest.mark.slow
def test_stanzas_on_one_node_form_one_cluster_once_all_peers_respond(cluster):
    first, second, third = cluster
    for node in (first, third):
        node.extra = node.extra.replace(ADMINISTRATOR, "")
    cluster.extra = ""
    start_together(cluster, [first, second])
    wait_for_reason(cluster, second, f"a cluster may already exist on {third.address}")
    cluster.start(third)
    require_one_cluster(cluster)
    cluster.wait(lambda: not (third.data / "awaiting-initialize").exists(), "the deferral has ended")


@pytest.mark.slow
def test_raft_nodes_wait_for_all_peers_before_they_initialize_a_cluster(cluster):
    first, second, third = cluster
    cluster.start(third)
    cluster.pause(third)
    start_together(cluster, [first, second])
    wait_for_reason(cluster, first, f"a cluster may already exist on {third.address}: the request timed out")
    cluster.resume(third)
    require_one_cluster(cluster)


@pytest.mark.slow
@pytest.mark.parametrize(
    "storage", ["raft", *(pytest.param(name, marks=pytest.mark.sweep) for name in ("postgresql", "mysql"))]
)
@pytest.mark.parametrize("step", STEPS)
def test_nodes_form_exactly_one_cluster_if_the_initializing_node_is_killed(cluster, storage, step):
    bootstrap_node, *others = cluster
    if storage == "raft":
        start_together(cluster, others)
    start_interrupted(cluster, bootstrap_node, step, "SIGKILL")
    cluster.wait(lambda: not bootstrap_node.is_running, "the bootstrap node is killed")
    assert bootstrap_node.process.returncode == -9
    start_together(cluster, [node for node in cluster if not node.is_running])
    require_one_cluster(cluster)
    assert not (bootstrap_node.data / "initialize").exists()


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["postgresql", "mysql"])
@pytest.mark.parametrize("step", ["requests done", "log acquired"])
def test_initializing_node_that_resumes_after_a_pause_does_not_overwrite_the_new_cluster(cluster, step):
    bootstrap_node, *others = cluster
    with ThreadPoolExecutor() as threads:
        starting = threads.submit(start_interrupted, cluster, bootstrap_node, step, "SIGSTOP")
        cluster.wait(lambda: "running the initialize requests" in bootstrap_node.log, "the bootstrap node leads")
        start_together(cluster, others)
        cluster.wait(lambda: 200 in map(cluster.health, others), "another node has initialized")
        cluster_id = (
            others[0].request("GET", "sys/seal-status").body.get("cluster_id")
            or others[1].request("GET", "sys/seal-status").body["cluster_id"]
        )
        cluster.resume(bootstrap_node)
        starting.result()
    assert require_one_cluster(cluster) == cluster_id


@pytest.mark.slow
def test_initializing_node_that_lost_its_disk_waits_for_its_cluster_and_rejoins(cluster):
    bootstrap_node, *others = cluster
    start_together(cluster, cluster)
    cluster_id = require_one_cluster(cluster)
    cluster.wait(lambda: len(cluster.voters()) == 3, "all nodes vote")
    for node in cluster:
        cluster.kill(node)
    cluster.wipe(bootstrap_node)
    cluster.start(bootstrap_node)
    wait_for_reason(cluster, bootstrap_node, "a cluster may already exist")
    cluster.start(others[0])
    wait_for_reason(cluster, bootstrap_node, f"{others[0].address} belongs to a cluster")
    cluster.start(others[1])
    assert require_one_cluster(cluster) == cluster_id


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["raft", "postgresql", "mysql"])
def test_wiped_node_rejoins_without_the_initial_admin_password(cluster, storage):
    start_together(cluster, cluster)
    cluster_id = require_one_cluster(cluster)
    cluster.wait(lambda: storage != "raft" or len(cluster.voters()) == 3, "all nodes vote")
    node = cluster["n0"]
    cluster.stop(node)
    cluster.wipe(node)
    del node.environment["FIRST_PASSWORD"]
    cluster.start(node)
    assert require_one_cluster(cluster) == cluster_id


@pytest.mark.slow
def test_restored_snapshot_replaces_the_initial_state_and_self_init_does_not_run_again(tmp_path):
    options = {"extra": ADMINISTRATOR + "workers = 0\n", "environment": ENVIRONMENT}
    with closing(Cluster(tmp_path, 1, **options)) as cluster:
        (node,) = cluster

        def log_in(password):
            reply = cluster.leader().request("POST", "auth/userpass/login/admin", {"password": password})
            cluster.token = reply.body["auth"]["client_token"]

        cluster.start(node)
        log_in(PASSWORD)
        cluster.root(node, "POST", "auth/userpass/users/admin/password", {"password": "changed"})
        snapshot = cluster.root(node, "GET", "sys/storage/raft/snapshot").raw
        cluster.stop(node)
        cluster.wipe(node)
        cluster.start(node)
        log_in(PASSWORD)
        cluster.root(node, "POST", "sys/storage/raft/snapshot-force", snapshot)
        cluster.stop(node)
        cluster.start(node)
        log_in("changed")
        assert node.log.count("running the initialize requests") == 2


@pytest.mark.slow
def test_failed_initialize_request_stops_the_node_and_a_corrected_stanza_succeeds(cluster):
    bootstrap_node, *others = cluster
    start_together(cluster, others)
    stanzas = bootstrap_node.extra
    bootstrap_node.extra = stanzas.replace('type = "userpass"', 'type = "odd"')
    with suppress(ServerDidNotStart):
        cluster.start(bootstrap_node)
    assert bootstrap_node.process.wait(60) == 1
    assert re.search(
        r'error initializing the server: \S+server.hcl:\d+:3: initialize "people", request "method"', bootstrap_node.log
    )
    bootstrap_node.extra = stanzas
    cluster.start(bootstrap_node)
    require_one_cluster(cluster)
