"""Offboarding on three nodes with TLS, whose clients are all served by workers."""

import io
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPSConnection

import pytest
from support.harness.clusters.cluster import STATIC_SEAL, NoResponse
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.namespaces import EVERYTHING

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

LEASE_COUNT = 1000
ROUNDS = 4
"""New connections for each node and token, so that both workers of a node respond."""


@pytest.fixture
def cluster(tmp_path):
    running = KVCluster(tmp_path, seal=STATIC_SEAL, tls="optional")
    running.binary = write_workers_only_command(tmp_path)
    running.extra += f'audit_file_dirs = ["{tmp_path}"]\n'
    try:
        running.bootstrap()
        running.wait(lambda: all(map(workers, running)), "every node has workers")
        write(running, "sys/audit/file", type="file", options={"file_path": str(tmp_path / "audit.log")})
        write(running, "sys/namespaces/team")
        write(running, "team/sys/mounts/kv", type="kv-v2")
        write(running, "team/kv/data/db", data={"password": "hunter2"})
        for prefix in ("", "team/"):
            write(running, prefix + "sys/policies/acl/all", policy=EVERYTHING)
        write(running, "team/sys/mounts/ssh", type="ssh")
        write(running, "team/ssh/roles/r", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
        write(running, "sys/auth/userpass", type="userpass")
        yield running
    finally:
        running.close()


def write(cluster, path, token="", /, **body):
    reply = cluster.leader().request("POST", path, body, token or cluster.token)
    assert reply.status in {200, 204}, reply.errors
    return reply.body if reply.status == 200 else None


def create_tokens(cluster, name):
    """Return a person's entity ID, and a token of each kind."""
    logins = []
    for token_type in ("service", "batch"):
        write(cluster, f"auth/userpass/users/{name}", password="pw", token_policies="all", token_type=token_type)
        logins.append(write(cluster, f"auth/userpass/login/{name}", password="pw")["auth"])
    children = [
        write(cluster, prefix + "auth/token/create", logins[0]["client_token"], policies=["all"], type=kind)["auth"]
        for prefix in ("", "team/")
        for kind in ("service", "batch")
    ]
    return logins[0]["entity_id"], [auth["client_token"] for auth in (*logins, *children)]


def collect_statuses(cluster, tokens):
    context = cluster.create_tls_context()
    statuses = set()
    for node in cluster.running():
        for token in tokens * ROUNDS:
            connection = HTTPSConnection("localhost", node.tls_port, context=context, timeout=30)
            connection.request("GET", "/v1/team/kv/data/db", headers={"X-Vault-Token": token})
            statuses.add(connection.getresponse().status)
            connection.close()
    return statuses


def run_offboard(cluster, *words):
    out = io.StringIO()
    address = cluster.standbys()[0].tls_address
    environment = {"VAULT_ADDR": address, "VAULT_CACERT": str(cluster.ca_file), "VAULT_TOKEN": cluster.token}
    code = run(
        ["identity", "offboard", "-mount=userpass", *words],
        environment | {"HOME": str(cluster.folder)},
        Streams(io.BytesIO(), out, out),
    )
    print(out.getvalue())
    return code, out.getvalue()


def test_no_token_works_after_the_acknowledgement_and_a_failover_resumes_the_revocation(cluster):
    entity_id, tokens = create_tokens(cluster, "ann")
    assert run_offboard(cluster, "ann")[0] == 2
    assert collect_statuses(cluster, tokens) == {200}
    code, text = run_offboard(cluster, "-yes", "ann")
    assert collect_statuses(cluster, tokens) == {403}
    assert (code, "team/kv/data/db" in text) == (0, True)
    write(cluster, f"identity/entity/id/{entity_id}", disabled=False)
    assert collect_statuses(cluster, tokens) == {403}

    entity_id, tokens = create_tokens(cluster, "bob")
    leader, standby = cluster.leader(), cluster.standbys()[0]

    def send(node, method, path, body=None, token=cluster.token):
        with suppress(NoResponse):
            return node.request(method, path, body, token)

    def read_state():
        reply = send(standby, "GET", f"sys/offboard/{entity_id}/status")
        return reply.data["state"] if reply and reply.status == 200 else None

    with ThreadPoolExecutor(8) as pool:
        owners = tokens[:2] * (LEASE_COUNT // 2)
        list(pool.map(lambda token: send(leader, "POST", "team/ssh/creds/r", {"ip": "10.0.0.1"}, token), owners))
        plan = json.loads(run_offboard(cluster, "-dry-run", "-format=json", "bob")[1])
        assert plan["holdings"]["leases"] == LEASE_COUNT
        pool.submit(send, leader, "POST", f"sys/offboard/{entity_id}")
        while (state := read_state()) == "none":
            pass
        cluster.kill(leader)
    print("state at the kill:", state)
    cluster.wait(lambda: read_state() == "complete", "the new active node completes the offboarding", 120)
    assert collect_statuses(cluster, tokens) == {403}
    cluster.wait(
        lambda: send(standby, "LIST", "team/sys/leases/lookup/ssh/creds/r").status == 404, "no lease remains", 120
    )
