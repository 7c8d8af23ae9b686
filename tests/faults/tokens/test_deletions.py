"""Deleting a role or a user on three real nodes: through workers and standbys, and with a failover."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPSConnection

import pytest
from support.harness.clusters.cluster import STATIC_SEAL, NoResponse
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.namespaces import EVERYTHING

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

RECORDS = {"auth/approle/login": "auth/approle/role/a", "auth/userpass/login/a": "auth/userpass/users/a"}
CREDENTIALS = {"role_id": "a", "password": "correct-horse"}
TOKEN_COUNT = 2000
ROUNDS = 4
"""New connections for each node and token, so that both workers of a node respond."""


def call(cluster, method, path, token="", /, **body):
    reply = cluster.leader().request(method, path, body or None, token or cluster.token, seconds=60)
    assert reply.status in {200, 204}, reply.errors
    return reply


def enable_mounts(cluster):
    call(cluster, "POST", "sys/policies/acl/all", policy=EVERYTHING)
    call(cluster, "POST", "sys/mounts/ssh", type="ssh")
    call(cluster, "POST", "ssh/roles/r", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
    for method in ("approle", "userpass"):
        call(cluster, "POST", f"sys/auth/{method}", type=method)


def create_records_and_log_in(cluster):
    """Return a token of the role, and one of the user."""
    role = {"role_id": "a", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1"}
    call(cluster, "POST", "auth/approle/role/a", token_policies="all", **role)
    call(cluster, "POST", "auth/userpass/users/a", token_policies="all", password=CREDENTIALS["password"])
    return [call(cluster, "POST", path, **CREDENTIALS).body["auth"]["client_token"] for path in RECORDS]


def create_leases(cluster, tokens):
    return [call(cluster, "POST", "ssh/creds/r", token, ip="10.0.0.1").body["lease_id"] for token in tokens]


def list_leases(cluster, prefix):
    with suppress(NoResponse):
        reply = cluster.leader().request("LIST", f"sys/leases/lookup/{prefix}", token=cluster.token)
        return {prefix + key for key in reply.data["keys"]} if reply.status == 200 else None


def wait_for_removal(cluster, role_lease):
    """Wait until each login has only its new token, and only the role's lease is left."""

    def is_complete():
        counts = [len(list_leases(cluster, f"{path}/") or ()) for path in RECORDS]
        return counts == [1, 1] and list_leases(cluster, "ssh/creds/r/") == {role_lease}

    cluster.wait(is_complete, "the former tokens and the user's lease are gone", 120)


def collect_statuses(cluster, tokens):
    context = cluster.create_tls_context()
    statuses = set()
    for node in cluster.running():
        for token in tokens * ROUNDS:
            connection = HTTPSConnection("localhost", node.tls_port, context=context, timeout=30)
            connection.request("GET", "/v1/kv/data/db", headers={"X-Vault-Token": token})
            statuses.add(connection.getresponse().status)
            connection.close()
    return statuses


@pytest.fixture
def stanza(storage):
    with running_storage(storage) as stanza:
        yield stanza


@pytest.mark.parametrize("storage", ["raft", "postgresql"])
def test_no_node_accepts_a_token_after_the_deletion_and_a_failover_resumes_the_removal(tmp_path, stanza):
    cluster = KVCluster(tmp_path, seal=STATIC_SEAL, storage=stanza, tls="optional")
    cluster.binary = write_workers_only_command(tmp_path)
    try:
        cluster.bootstrap()
        cluster.wait(lambda: all(map(workers, cluster)), "every node has workers")
        enable_mounts(cluster)
        leader = cluster.leader()
        leader.put("db", password="hunter2")
        tokens = create_records_and_log_in(cluster)
        role_lease, _ = create_leases(cluster, tokens)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: leader.request("POST", "auth/approle/login", CREDENTIALS), range(TOKEN_COUNT)))
        assert collect_statuses(cluster, tokens) == {200}

        cluster.activate(cluster.standbys()[0])  # a new active node delays the removal, so the kill precedes it
        for path in RECORDS.values():
            cluster.root(cluster.standbys()[0], "DELETE", path)
        assert collect_statuses(cluster, tokens) == {403}
        cluster.kill(cluster.leader())
        new_tokens = create_records_and_log_in(cluster)
        assert (collect_statuses(cluster, tokens), collect_statuses(cluster, new_tokens)) == ({403}, {200})
        wait_for_removal(cluster, role_lease)
        assert (collect_statuses(cluster, tokens), collect_statuses(cluster, new_tokens)) == ({403}, {200})
    finally:
        cluster.close()
