"""Real nodes that return with new addresses find each other through `retry_join`."""

import json
import shutil
import ssl

import pytest
import trustme
from aiohttp import test_utils, web
from support.fakes.kubernetes import build_pod, running_pod_api
from support.harness.clusters.cluster import PATIENT, SHAMIR, STATIC_SEAL, running_cluster
from support.servers.server import free_port

from strongroom_node.ha.join.client import ADDRESS_PATH, JoinUnavailable, request_address_report
from strongroom_node.ha.join.targets import JoinTarget

pytestmark = pytest.mark.integration


def stop_all(cluster):
    cluster.root(cluster.leader(), "POST", "cubbyhole/before", {"value": "1"})
    for node in cluster:
        cluster.root(node, "GET", "cubbyhole/before")
    for node in cluster:
        cluster.kill(node)


def renumber(cluster):
    for number, node in enumerate(cluster, 11):
        node.host = f"127.0.0.{number}"
        node.port = free_port()
        node.cluster_port = free_port()


def swap(cluster):
    addresses = [(node.host, node.port, node.cluster_port) for node in cluster]
    for number, node in enumerate(cluster):
        node.host, node.port, node.cluster_port = addresses[number - 1]


def start(cluster, *nodes, joins=True):
    for node in nodes:
        cluster.start(node, joins=joins)
    for node in nodes:
        cluster.unseal(node)


def assert_addresses_are_stored(cluster):
    expected = {node.name: f"{node.host}:{node.cluster_port}" for node in cluster}
    cluster.wait(
        lambda: {name: server["address"] for name, server in cluster.servers().items()} == expected,
        "the new addresses are stored",
    )
    for node in cluster:
        cluster.root(node, "POST", "cubbyhole/after", {"value": "2"})
        assert cluster.root(node, "GET", "cubbyhole/before").data == {"value": "1"}


@pytest.mark.parametrize(
    ("count", "seal", "moves"),
    [
        pytest.param(3, STATIC_SEAL, [renumber], id="auto-unseal"),
        pytest.param(2, STATIC_SEAL, [swap], id="two swapped", marks=pytest.mark.slow),
        pytest.param(5, SHAMIR, [renumber, swap], id="five with Shamir, twice", marks=pytest.mark.slow),
    ],
)
def test_members_that_all_move_elect_a_leader_and_store_their_addresses(tmp_path, count, seal, moves):
    with running_cluster(tmp_path, count, seal, environment=PATIENT) as cluster:
        for move in moves:
            stop_all(cluster)
            move(cluster)
            start(cluster, *cluster)
            assert_addresses_are_stored(cluster)


@pytest.mark.slow
def test_members_find_each_other_among_pods_that_are_not_ready(tmp_path):
    with running_pod_api(tmp_path) as api, running_cluster(tmp_path, 2, environment=PATIENT) as cluster:
        stop_all(cluster)
        renumber(cluster)
        query = json.dumps(api.auto_join)
        for node in cluster:
            node.raft_settings = f'retry_join {{\n auto_join = {query}\n auto_join_scheme = "http"\n}}\n'
            cluster.start(node, joins=False)
        cluster.wait(lambda: all("0 pods" in node.log for node in cluster), "both are unsealed and search")
        assert all(node.request("GET", "sys/health?standbyok=true").status >= 400 for node in cluster)
        api.pods = [build_pod(node.name, node.port, is_ready=False, podIP=node.host) for node in cluster]
        assert_addresses_are_stored(cluster)


def join_over_https(cluster, server_name):
    """Give each node a listener that requires a client certificate, and list only those listeners in `retry_join`."""
    ca = trustme.CA()
    ca_file = cluster.folder / "ca.pem"
    key_pair_file = cluster.folder / "node.pem"
    ca.cert_pem.write_to_path(ca_file)
    ca.issue_cert("vault.test").private_key_and_cert_chain_pem.write_to_path(key_pair_file)
    addresses = {node.name: f"{node.host}:{free_port()}" for node in cluster}
    for node in cluster:
        node.extra = f"""listener "tcp" {{
            address = "{addresses[node.name]}"
            tls_cert_file = "{key_pair_file}"
            tls_key_file = "{key_pair_file}"
            tls_client_ca_file = "{ca_file}"
            tls_require_and_verify_client_cert = true
        }}\n"""
        node.raft_settings = "".join(
            f"""retry_join {{
                leader_api_addr = "https://{address}"
                leader_tls_servername = "{server_name}"
                leader_ca_cert_file = "{ca_file}"
                leader_client_cert_file = "{key_pair_file}"
                leader_client_key_file = "{key_pair_file}"
            }}\n"""
            for address in addresses.values()
        )


@pytest.mark.slow
def test_members_find_each_other_over_https_only_with_a_valid_certificate(tmp_path):
    with running_cluster(tmp_path, 2, environment=PATIENT) as cluster:
        stop_all(cluster)
        renumber(cluster)
        join_over_https(cluster, "other.test")
        for node in cluster:
            cluster.start(node, joins=False)
        cluster.wait(lambda: all("not valid for 'other.test'" in node.log for node in cluster), "the reason is logged")
        assert not any("member found at a new address" in node.log for node in cluster)
        cluster.kill(cluster["n0"])
        cluster["n0"].raft_settings = cluster["n0"].raft_settings.replace("other.test", "vault.test")
        start(cluster, cluster["n0"], joins=False)
        assert_addresses_are_stored(cluster)


@pytest.mark.slow
def test_leader_finds_a_late_member_without_retry_join_despite_a_foreign_target(tmp_path):
    with (
        running_cluster(tmp_path / "own", environment={**PATIENT, "VAULT_WORKERS": "1"}) as cluster,
        running_cluster(tmp_path / "foreign", 1) as foreign,
    ):
        stop_all(cluster)
        renumber(cluster)
        late, *others = cluster
        for node in others:
            node.raft_settings = f'  retry_join {{ leader_api_addr = "{foreign["n0"].address}" }}\n'
        start(cluster, *others)
        cluster.leader()
        start(cluster, late, joins=False)
        assert_addresses_are_stored(cluster)
        assert any("the query is not from a node of its cluster" in node.log for node in others)


@pytest.mark.slow
def test_cloned_member_is_not_dialed_until_the_copy_stops(tmp_path):
    with running_cluster(tmp_path, 2, environment=PATIENT) as cluster:
        stop_all(cluster)
        first, original = cluster
        clone = cluster.add()
        clone.name = original.name
        shutil.copytree(original.data, clone.data, dirs_exist_ok=True)
        renumber(cluster)
        for node in (original, clone, first):
            cluster.start(node)
            cluster.wait(lambda node=node: not node.request("GET", "sys/seal-status").body["sealed"], "it is unsealed")
        cluster.wait(lambda: all("several nodes have the same ID" in node.log for node in cluster), "all see the clone")
        assert not any("member found at a new address" in node.log for node in cluster)
        cluster.kill(cluster.nodes.pop("n2"))
        assert_addresses_are_stored(cluster)


def test_caller_without_the_ca_key_gets_one_error_in_every_state(tmp_path):
    bodies = [{}, *({"queries": queries} for queries in (None, 7, [], [7], ["é"], ["!"], ["AAAA" * 200]))]
    with running_cluster(tmp_path, 1, SHAMIR) as cluster:
        node = cluster["n0"]
        responses = [node.request("POST", ADDRESS_PATH, body) for body in bodies]
        cluster.root(node, "PUT", "sys/seal")
        responses += [node.request("POST", ADDRESS_PATH, body) for body in bodies]
    assert {(response.status, response.errors) for response in responses} == {
        (400, "this node is sealed, or the query is not from a node of its cluster")
    }


async def test_target_cannot_redirect_an_address_query():
    paths = []

    async def redirect(request):
        paths.append(request.path)
        return web.Response(status=307, headers={"Location": "/elsewhere"})

    async with test_utils.RawTestServer(redirect) as server:
        url = str(server.make_url("/"))
        with pytest.raises(JoinUnavailable):
            await request_address_report(JoinTarget(url), url, [], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    assert paths == [f"/v1/{ADDRESS_PATH}"]
