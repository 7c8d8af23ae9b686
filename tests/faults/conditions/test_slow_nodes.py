"""Behind the supplied HAProxy file, a slow node leaves service and is named, and a distant one stays.

Each test has its own cluster, because nodes remember who was slow.
"""

import itertools
import math
import re
import shutil
import subprocess
from contextlib import ExitStack, closing, contextmanager

import pytest
from drills.network import Network
from drills.preload import compile_library
from drills.robustness.fabric import Fabric
from drills.slow_disks import DELAY_FILE, delay_syncs
from drills.stage import Drill
from drills.stalls import count_leaderships, list_slow_events
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.database_cluster import format_stanza
from support.harness.clusters.fixed_rate_clients import FixedRateClients
from support.harness.faults.cpu_quota import starve_process_group
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("storage", ["raft", pytest.param("postgresql", marks=pytest.mark.sweep)]),
]

SERVED_SECONDS_MAX = 30
NORMAL_SECONDS_MIN = 5
SYNC_SECONDS = 0.4
DISTANT_SECONDS = 18  # a slow node is detected in about twelve


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def cluster(tmp_path):
    """Return a cluster that has not started."""
    libraries = " ".join(str(compile_library(name, tmp_path)) for name in ("disk", "source"))
    environment = PATIENT | {"VAULT_WORKERS": "0", "LD_PRELOAD": libraries}
    cluster = Cluster(tmp_path, tls="required", autopilot="2s", environment=environment)
    for node in cluster:
        (node.folder / DELAY_FILE).write_bytes(bytes(8))
        node.environment["DRILL_DISK"] = str(node.folder / DELAY_FILE)
    cluster.extra = f'audit "file" "main" {{\n  options {{ file_path = "{tmp_path}/audit.log" }}\n}}\n'
    return cluster


def create_network(cluster, stack):
    cluster.network = shutil.which("iptables") and Network.create(cluster)
    if not cluster.network:
        pytest.skip("needs root, ip and iptables: packets are dropped in the nodes' network namespaces")
    stack.callback(cluster.network.close)
    cluster.balancer_host = cluster.network.client_host
    cluster.issue_certificate()


def start_database(cluster, stack):
    """Start PostgreSQL on the load balancer's host, which the nodes also reach from network namespaces."""
    database = stack.enter_context(running_postgres(listen_addresses=cluster.balancer_host))
    database.stop()
    (database.home / "data/pg_hba.conf").write_text(f"host all all {cluster.balancer_host}/24 scram-sha-256\n")
    database.start()
    cluster.storage = format_stanza(database.url.replace("127.0.0.1", cluster.balancer_host))
    return database


def start_cluster(cluster, stack):
    stack.callback(cluster.close, is_graceful=False)
    cluster.bootstrap()
    cluster.wait(lambda: [each["safe_to_stop"] for each in list_nodes(cluster)] == [True] * 3, "all nodes are healthy")
    cluster.balancer = stack.enter_context(running_haproxy(cluster.folder, cluster.tls_endpoints))


def list_nodes(cluster):
    return cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]


def run_operator_health(cluster):
    variables = {
        "VAULT_ADDR": cluster.balancer.address,
        "VAULT_CACERT": str(cluster.ca_file),
        "VAULT_TOKEN": cluster.token,
    }
    environment = clean_environment(cluster.folder, variables)
    command = [BINARY, "operator", "health"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False).stdout


def starve_cpu(_cluster, node):
    return starve_process_group(node.pid)


@contextmanager
def slow_syncs(_cluster, node):
    delay_syncs(SYNC_SECONDS, node)
    yield
    delay_syncs(0, node)


def drop_packets(cluster, node):
    return cluster.network.drop_packets(node, 0.15)


FAULTS = {"CPU": starve_cpu, "disk": slow_syncs, "link": drop_packets}


def wait_for_normal_service(clients):
    """Return the second since which no request has failed, and at most two in twelve have been slow."""
    now = clients.elapsed_seconds
    normal_since = 0
    for second in itertools.count():
        if second >= max(normal_since, now) + NORMAL_SECONDS_MIN:
            break
        latencies = clients.wait_for_latencies(second)
        print(f"second {second}:", *(f"{latency:.2f}" for latency in latencies))
        if math.inf in latencies or latencies[-3] >= SYNC_SECONDS:
            normal_since = second + 1
            assert normal_since <= SERVED_SECONDS_MAX
    return normal_since


@pytest.mark.parametrize("role", ["active", "standby"])
@pytest.mark.parametrize("cause", FAULTS)
def test_slow_node_is_named_and_clients_are_served_normally_within_30_seconds(cluster, stack, storage, cause, role):
    if cause == "link":
        create_network(cluster, stack)
    if storage == "postgresql":
        start_database(cluster, stack)
    start_cluster(cluster, stack)
    leader = cluster.leader()
    slow_node = leader if role == "active" else cluster.standbys()[0]
    others = [node for node in cluster if node is not slow_node]
    (node_id,) = (each["node_id"] for each in list_nodes(cluster) if each["api_address"] == slow_node.address)

    with FixedRateClients(cluster, cluster.balancer.port) as clients, FAULTS[cause](cluster, slow_node):
        cluster.wait(lambda: list_slow_events([slow_node]), "the node is slow", SERVED_SECONDS_MAX)
        print(f"detected after {clients.elapsed_seconds:.0f} s")
        print(f"normal service after {wait_for_normal_service(clients)} s")
        output = run_operator_health(cluster)
        first_line = output.partition("\n")[0]
        assert first_line.split()[1:3] == ["node_slow", node_id], output
        assert re.findall(r"\b(?:CPU|disk|link)\b", first_line) == [cause], output
        assert {cluster.health(node) for node in others} == {200, 429}
        assert role == "active" or cluster.health(leader) == 200
        assert cluster.health(slow_node) in {503, None}
        assert not list_slow_events(others)
    if cause == "disk":  # the robustness test waits for the return after each cause
        assert slow_node.request("GET", "sys/health").body["slow"]
        cluster.wait(lambda: cluster.health(slow_node) == 429, "the node returns to service")


@pytest.mark.parametrize("role", ["active", "standby"])
def test_node_70_ms_away_stays_in_service_without_a_handover(cluster, stack, storage, role):
    fabric = stack.enter_context(closing(Fabric(list(cluster))))
    if storage == "postgresql":
        port = start_database(cluster, stack).port
        cluster.storage = cluster.storage.replace(f":{port}/", f":{fabric.add_server(port)}/")
    start_cluster(cluster, stack)
    drill = Drill(cluster, 1)
    leaderships = count_leaderships(drill)
    with FixedRateClients(cluster, cluster.balancer.port) as clients:
        # The peers have seen shorter round trips, which is harder than a node that was always distant.
        fabric.shape_links(cluster.leader() if role == "active" else cluster.standbys()[0], 0.07)
        for second in range(DISTANT_SECONDS):
            assert math.inf not in clients.wait_for_latencies(second)
    assert count_leaderships(drill) == leaderships
    assert not list_slow_events(cluster)
    assert "is DOWN" not in cluster.balancer.log.read_text()
