"""`operator health` names a node that the supplied HAProxy file no longer reaches."""

import subprocess

import pytest
from support.harness.clusters.balancers import SERVER_NAMES, running_haproxy
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.polling import wait_for
from support.harness.problems import MACHINE_CODES
from support.servers.hosts.name_server import allocate_loopback_address
from support.servers.server import BINARY, clean_environment

DETECTION_SECONDS_MAX = 90


def list_codes_and_nodes(cluster, node):
    response = node.request("GET", "sys/problems", token=cluster.token)
    return [(each["code"], each["node"]) for each in response.data["problems"]] if response.status == 200 else None


def read_first_line(cluster, address):
    variables = {"VAULT_ADDR": address, "VAULT_TOKEN": cluster.token, "VAULT_CACERT": str(cluster.ca_file)}
    environment = clean_environment(cluster.folder, variables)
    result = subprocess.run(
        [BINARY, "operator", "health"], env=environment, capture_output=True, text=True, check=False
    )
    entries = [line for line in result.stdout.splitlines() if not line.startswith(" ")]
    return next(line for line in entries if line.split()[1] not in MACHINE_CODES)


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("storage_name", ["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def test_first_line_names_the_former_leader_that_restarted_with_a_new_address(tmp_path, storage_name):
    with (
        running_storage(storage_name) as storage,
        running_cluster(tmp_path / "nodes", storage=storage, tls="optional", environment=PATIENT) as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as haproxy,
    ):
        cluster.wait(
            lambda: sum(node.log.count("use by the load balancer recorded") for node in cluster) >= 3,
            "all nodes are recorded",
            DETECTION_SECONDS_MAX,
        )
        moved = cluster.leader()
        other = cluster.standbys()[0]
        members = cluster.root(moved, "GET", "sys/ha-status").body["nodes"]
        (node_id,) = (each["node_id"] for each in members if each["active_node"])
        assert "node_not_balanced" not in dict(list_codes_and_nodes(cluster, moved))

        cluster.stop(moved)
        moved.host = allocate_loopback_address()
        cluster.start(moved)
        cluster.unseal(moved)
        entry = ("node_not_balanced", node_id)
        wait_for(
            lambda: entry in (list_codes_and_nodes(cluster, other) or ()), lambda: other.log, DETECTION_SECONDS_MAX
        )
        assert read_first_line(cluster, haproxy.address).split()[:3] == ["WARNING", *entry]

        server_name = SERVER_NAMES[list(cluster).index(moved)]
        haproxy.run_command(f"set server nodes/{server_name} addr {moved.host}")
        cluster.wait(lambda: entry not in (list_codes_and_nodes(cluster, other) or [entry]), "the entry ends")
