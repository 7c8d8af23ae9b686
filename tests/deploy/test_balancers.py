"""A rolling restart behind HAProxy or nginx fails no client request, and a stalled node keeps its clients.

Without a quorum, the load balancer leads to a node that says so.
"""

import io
import re
import time
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.balanced_clients import CLIENTS, Clients
from support.harness.clusters.balancers import render_nginx_listener, running_haproxy, running_nginx
from support.harness.clusters.cluster import STATIC_SEAL, Node, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import KVCluster
from support.servers.server import free_port

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

STALL_SECONDS = 9  # longer than `tcp-ut`


@contextmanager
def running_balancer(name, nodes, directory):
    second_endpoints = [f"127.0.0.1:{free_port()}" for _ in nodes]
    if name == "nginx":
        for node, endpoint in zip(nodes, second_endpoints, strict=True):
            node.extra += render_nginx_listener(endpoint, directory, "127.0.0.1")
    nodes.bootstrap()
    with (
        running_haproxy(directory, nodes.tls_endpoints)
        if name == "haproxy"
        else running_nginx(directory, nodes.tls_endpoints, second_endpoints)
    ) as balancer:
        yield balancer


@pytest.mark.slow
@pytest.mark.parametrize("name", ["haproxy", "nginx", "nginx without its listener"])
def test_a_rolling_restart_fails_no_request(tmp_path, name):
    with (
        closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")) as nodes,
        running_balancer(name, nodes, tmp_path) as balancer,
        Clients(balancer.port, nodes) as clients,
    ):
        nodes.eventually(lambda: len(clients.greeted) == CLIENTS, "all clients are served")
        leader = nodes.leader()
        for node in [*(each for each in nodes if each is not leader), leader]:
            nodes.stop(node)
            nodes.start(node)
            nodes.unseal(node)
            nodes.eventually(
                lambda: nodes.leader().request("GET", "sys/storage/raft/autopilot/state").data["healthy"], "healthy"
            )
    count = clients.count
    print(f"{name}: {count} requests, {len(clients.failures)} failed, slowest {clients.slowest:.2f} s")
    assert clients.failures == []
    assert count > 100


@pytest.mark.slow
def test_haproxy_keeps_the_connections_of_a_stalled_node_that_it_has_marked_down(tmp_path):
    with (
        closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")) as nodes,
        running_balancer("haproxy", nodes, tmp_path) as balancer,
        Clients(balancer.port, nodes) as clients,
    ):
        nodes.eventually(lambda: len(clients.greeted) == CLIENTS, "all clients are served")
        standby = nodes.standbys()[0]
        nodes.pause(standby)
        time.sleep(STALL_SECONDS)
        nodes.eventually(
            lambda: re.search(r"nodes/\w+ is DOWN", balancer.log.read_text()), "HAProxy has marked the node down"
        )
        nodes.resume(standby)
    assert clients.slowest >= STALL_SECONDS - 1
    # The node itself may report an unknown outcome after its stall, but no connection breaks.
    assert [failure for failure in clients.failures if failure[1] != 503] == []


def run_cli(nodes, balancer, *words):
    """Return the output of a command without a token, with single spaces."""
    output = io.StringIO()
    variables = {"VAULT_ADDR": balancer.address, "VAULT_CACERT": str(nodes.ca_file), "HOME": str(nodes.folder)}
    run(list(words), variables | {"VAULT_CLIENT_TIMEOUT": "5"}, Streams(io.BytesIO(), output, output), "strongroom")
    return " ".join(output.getvalue().split())


def assert_lost_quorum_is_reported(nodes, balancer):
    nodes.wait(lambda: "quorum_lost" in run_cli(nodes, balancer, "operator", "health"), "the command names the cause")
    for _ in nodes:
        assert run_cli(nodes, balancer, "operator", "health").startswith("CRITICAL quorum_lost")
        assert "Reachable Voters 1 of 3" in run_cli(nodes, balancer, "status")


def list_usable_servers(haproxy):
    rows = [line.split(",") for line in haproxy.run_command("show stat -1 4 -1").splitlines()]  # 4: only the servers
    return {f"{row[0]}/{row[1]}" for row in rows if row[17].startswith("UP")}


@pytest.mark.slow
def test_nginx_leads_to_the_survivor_of_a_lost_quorum(tmp_path):
    with (
        closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")) as nodes,
        running_balancer("nginx", nodes, tmp_path) as balancer,
    ):
        nodes.kill(nodes["n0"])
        nodes.kill(nodes["n1"])
        assert_lost_quorum_is_reported(nodes, balancer)


@pytest.mark.slow
def test_haproxy_leads_to_the_survivor_of_a_lost_quorum_and_to_no_other_node(tmp_path):
    with (
        closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")) as nodes,
        running_balancer("haproxy", nodes, tmp_path) as balancer,
    ):
        frozen, dead, _ = nodes
        nodes.pause(frozen)
        nodes.kill(dead)
        nodes.wait(lambda: list_usable_servers(balancer) == {"fallback/three"}, "only the survivor is used")
        # A frozen voter keeps its connection, and may count as reachable.
        assert re.match("CRITICAL (no_active_node|quorum_lost)", run_cli(nodes, balancer, "operator", "health"))
        assert "Reachable Voters" in run_cli(nodes, balancer, "status")
        nodes.kill(frozen)
        assert_lost_quorum_is_reported(nodes, balancer)

        nodes.wipe(dead)
        nodes.start(dead, joins=False)
        assert nodes.health(dead) == 501
        nodes.wait(lambda: re.search(r"fallback,two,.*,L7STS,501,", balancer.run_command("show stat")), "it is checked")
        assert list_usable_servers(balancer) == {"fallback/three"}

        balancer.block_clients()
        assert re.search("closed the connection|connection reset", run_cli(nodes, balancer, "status"))
        balancer.admit_clients()
        nodes.start(frozen)
        nodes.wait(lambda: {"nodes/one", "nodes/three"} <= list_usable_servers(balancer), "the quorum is back")

        def shows_quorum():
            outputs = [run_cli(nodes, balancer, "status") for _ in nodes]
            return all("Sealed false" in output and "Reachable Voters" not in output for output in outputs)

        nodes.wait(shows_quorum, "the status shows no lost quorum")


@pytest.mark.slow
@pytest.mark.parametrize("tls", ["optional", "required"])
@pytest.mark.parametrize(("storage_name", "count"), [("raft", 3), ("postgresql", 2), ("file", 1)])
def test_each_storage_serves_through_haproxy(tmp_path, storage_name, count, tls):
    with (
        running_storage(storage_name) as storage,
        running_cluster(tmp_path, count, storage=storage, tls=tls) as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as haproxy,
    ):
        front = Node("balancer", tmp_path, haproxy.port, 0, context=cluster.create_tls_context())
        cluster.wait(lambda: cluster.health(front) in {200, 429}, "HAProxy reaches a node")
        cluster.root(front, "POST", "cubbyhole/a", {"value": "1"})
        for _ in range(2 * count):  # HAProxy rotates between idle nodes
            assert cluster.root(front, "GET", "cubbyhole/a").data == {"value": "1"}
