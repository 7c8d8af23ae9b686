"""Inline authentication on three nodes with workers, with OpenBao's Go client."""

import subprocess

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.inline_auth import build_inline_headers, set_up_jwt, sign_jwt
from support.harness.namespaces import EVERYTHING
from support.servers.go_plugins import build_openbao_client
from support.servers.server import clean_environment

pytestmark = [pytest.mark.integration, pytest.mark.slow]

NO_FORWARDING = {"X-Vault-No-Request-Forwarding": "true"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("i")
    with running_cluster(directory, binary=write_workers_only_command(directory)) as cluster:
        leader = cluster.leader()
        set_up_jwt(lambda path, body: cluster.root(leader, "PUT", path, body), EVERYTHING)
        cluster.root(leader, "PUT", "sys/mounts/kv", {"type": "kv-v2"})
        cluster.root(leader, "PUT", "kv/data/a", {"data": {"key": "value"}})
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        yield cluster


def test_standby_forwards_a_first_login_and_a_write_and_serves_later_reads(cluster):
    standby, headers = cluster.standbys()[0], build_inline_headers("auth/jwt/login", jwt=sign_jwt("new"))
    assert standby.request("GET", "kv/data/a", headers=headers | NO_FORWARDING).status == 307
    assert standby.request("GET", "kv/data/a", headers=headers).data["data"] == {"key": "value"}
    assert standby.request("GET", "kv/data/a", headers=headers | NO_FORWARDING).data["data"] == {"key": "value"}
    assert standby.request("PUT", "kv/data/b", {"data": {}}, headers=headers).data["version"] == 1
    assert standby.request("GET", "sys/mounts", headers=headers).status == 200


def test_failed_login_sets_the_failure_header_after_forwarding(cluster):
    response = cluster.standbys()[0].request("PUT", "kv/data/b", {}, headers=build_inline_headers("auth/jwt/login"))
    assert response.status == 400
    assert {name.lower(): value for name, value in response.headers.items()}["x-vault-inline-auth-failed"] == "true"


def test_openbao_go_client_writes_and_reads(cluster, tmp_path):
    environment = clean_environment(tmp_path, {"BAO_ADDR": cluster.standbys()[0].address, "JWT": sign_jwt()})
    command = [build_openbao_client("inline")]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.stdout == "from-go\n", result.stderr
