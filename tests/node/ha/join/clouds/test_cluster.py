"""Real nodes with TLS that find each other through each fake cloud."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster
from support.samples.self_init import ADMINISTRATOR, ENVIRONMENT

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(600)]


def create_cluster(directory, auto_join, **options):
    cluster = Cluster(directory, extra="workers = 0\n", environment=ENVIRONMENT | PATIENT, tls="required", **options)
    for node in cluster:
        node.port = cluster["n0"].port
        node.raft_settings = f"""retry_join {{
            auto_join = {json.dumps(auto_join)}
            auto_join_port = {node.port}
            leader_ca_cert_file = "{cluster.ca_file}"
        }}\n"""
    return cluster


def start_machines(cluster, group, first_number):
    for number, node in enumerate(cluster, first_number):
        node.host = f"127.0.0.{number}"
        group.add(number)
    cluster.issue_certificate()
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda node: cluster.start(node, joins=False), cluster))


def assert_one_cluster(cluster):
    cluster.wait(lambda: all(cluster.health(node) in {200, 429} for node in cluster), "all nodes serve")
    assert len({node.request("GET", "sys/seal-status").body["cluster_id"] for node in cluster}) == 1


def test_group_initializes_one_cluster_despite_throttling(tmp_path, group):
    group.cloud.page_size = 2
    group.cloud.inject(group.listing_pattern, status=429, times=3)
    with closing(create_cluster(tmp_path, group.auto_join)) as cluster:
        cluster["n1"].extra = cluster["n2"].extra = ADMINISTRATOR
        start_machines(cluster, group, 1)
        assert_one_cluster(cluster)
        assert sum("running the initialize requests" in node.log for node in cluster) == 1


@pytest.mark.parametrize("provider", ["aws"])
def test_manually_initialized_nodes_join_find_their_new_addresses_and_log_no_credential(tmp_path, group):
    auto_join = f"{group.auto_join} access_key_id=hunter2 secret_access_key=hunter2 session_token=hunter2"
    group.cloud.inject(group.listing_pattern, response=group.cloud.build_error(401, "hunter2 is invalid"), times=3)
    with closing(create_cluster(tmp_path, auto_join, seal=SHAMIR)) as cluster:
        cluster.extra += 'log_level = "trace"\n'
        start_machines(cluster, group, 1)
        cluster.initialise(cluster["n2"])
        cluster.unseal(cluster["n0"])
        cluster.unseal(cluster["n1"])
        cluster.wait(lambda: len(cluster.voters()) == 3, "all nodes vote")
        cluster.close(is_graceful=False)
        group.cloud.instances.clear()
        start_machines(cluster, group, 11)
        for node in cluster:
            cluster.unseal(node)
        assert_one_cluster(cluster)
        output = "".join(node.log for node in cluster)
        output += cluster.root(cluster.leader(), "GET", "sys/config/state/sanitized").raw.decode()
        assert ("AuthFailure" in output, "hunter2" in output) == (True, False)
        assert not group.cloud.find_requests(group.group_pattern)


@pytest.mark.parametrize("provider", ["aws"])
def test_join_request_discovers_nodes_but_cannot_redirect_the_machines_credentials(tmp_path, group):
    with closing(Cluster(tmp_path, 1, environment=PATIENT)) as cluster:
        cluster.bootstrap()
        group.add(1)
        node = cluster.add()
        cluster.start(node, joins=False)
        body = {"auto_join": f"{group.auto_join} endpoint={group.cloud.url}/latest/", "retry": True}
        assert "needs access_key_id" in node.request("POST", "sys/storage/raft/join", body).errors
        assert not group.cloud.requests
        body = {"auto_join": group.auto_join, "auto_join_scheme": "http", "auto_join_port": cluster["n0"].port}
        assert node.request("POST", "sys/storage/raft/join", body, seconds=120).body == {"joined": True}
        assert_one_cluster(cluster)
