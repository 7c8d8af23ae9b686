"""On three nodes, an approved request runs at most once, whatever happens to the active node during its unwraps."""

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster, NoResponse, running_cluster
from support.harness.clusters.upgrades import upgrade_stopped
from support.harness.clusters.workers import workers, write_workers_only_command
from support.servers.released import unpack
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

REQUESTS = 24
OPEN = 'path "kv/*" { capabilities = ["create", "read", "update"] }'
CONTROLLED = (
    OPEN.removesuffix("}") + 'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } } }'
)


def set_up(cluster, policy=CONTROLLED):
    """Return the tokens of a requester and of an approver."""
    active = cluster.leader()
    cluster.root(active, "POST", "sys/mounts/kv", {"type": "kv-v2"})
    cluster.root(active, "POST", "sys/policies/acl/requester", {"policy": policy})
    authorize = 'path "sys/control-group/authorize" { capabilities = ["update"] }'
    cluster.root(active, "POST", "sys/policies/acl/approver", {"policy": authorize})
    cluster.root(active, "POST", "auth/token/roles/people", {"allowed_entity_aliases": ["*"]})
    requester, approver = (
        cluster.root(active, "POST", "auth/token/create/people", {"entity_alias": name, "policies": [name]}).body[
            "auth"
        ]
        for name in ("requester", "approver")
    )
    cluster.root(active, "POST", "identity/group/name/g", {"member_entity_ids": [approver["entity_id"]]})
    return requester["client_token"], approver["client_token"]


def approve(node, response, approver):
    assert response.headers["X-Strongroom-Approval"] == "pending"
    pending = response.body["wrap_info"]
    assert node.request("POST", "sys/control-group/authorize", {"accessor": pending["accessor"]}, approver).data[
        "approved"
    ]
    return pending["token"]


def unwrap(node, token):
    try:
        return node.request("POST", "sys/wrapping/unwrap", None, token, seconds=60).status
    except NoResponse:
        return 503


def test_concurrent_unwraps_and_a_killed_leader_run_each_write_at_most_once(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        requester, approver = set_up(cluster)
        nodes, active = list(cluster), cluster.leader()
        for number in range(REQUESTS):
            cluster.root(active, "POST", f"kv/data/{number}", {"data": {}})
        tokens = [
            approve(node, node.request("POST", f"kv/data/{number}", {"data": {"k": "v"}}, requester), approver)
            for number, node in enumerate(nodes * (REQUESTS // 3))
        ]
        has_started = threading.Event()
        with ThreadPoolExecutor(18) as pool:
            futures = [[pool.submit(unwrap, node, token) for node in nodes * 2] for token in tokens]
            futures[REQUESTS // 3][0].add_done_callback(lambda _: has_started.set())
            assert has_started.wait(120)
            cluster.kill(active)
        active = cluster.leader()
        retries = [unwrap(active, token) for token in tokens]
        for number, token in enumerate(tokens):
            statuses = [*(future.result() for future in futures[number]), retries[number]]
            writes = cluster.root(active, "GET", f"kv/metadata/{number}").data["current_version"] - 1
            assert statuses.count(200) <= writes <= 1, statuses
            assert writes or set(statuses) - {400}, "a request may be lost only if an unwrap reports an unknown result"
            assert unwrap(active, token) == 400
        assert any(future.result() == 503 for attempts in futures for future in attempts)


def test_command_that_waits_for_approval_completes_after_a_failover(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        requester, approver = set_up(cluster)
        active, standby = cluster.leader(), cluster.standbys()[0]
        cluster.root(active, "POST", "kv/data/x", {"data": {"k": "v"}})
        environment = clean_environment(tmp_path, {"VAULT_ADDR": standby.address, "VAULT_TOKEN": requester})
        command = [BINARY, "kv", "get", "-wait-for-approval", "-field=k", "kv/x"]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                assert b"needs approval" in process.stderr.readline()
                cluster.kill(active)
                active = cluster.leader()
                (request,) = active.request("GET", "sys/control-group/pending", None, approver).data["requests"]
                active.request("POST", "sys/control-group/authorize", {"accessor": request["accessor"]}, approver)
                assert (process.communicate(timeout=120)[0], process.returncode) == (b"v", 0)
            finally:
                process.kill()


def test_workers_with_cached_acls_enforce_a_new_control_group(tmp_path):
    with running_cluster(tmp_path, count=2, seal=SHAMIR, binary=write_workers_only_command(tmp_path)) as cluster:
        requester, approver = set_up(cluster, OPEN)
        cluster.root(cluster.leader(), "POST", "kv/data/x", {"data": {"k": "v"}})
        cluster.wait(lambda: all(map(workers, cluster)), "every node has workers")
        assert all(node.request("GET", "kv/data/x", None, requester).data for node in [*cluster] * 4)
        cluster.root(cluster.leader(), "POST", "sys/policies/acl/requester", {"policy": CONTROLLED})
        for node in [*cluster] * 2:
            token = approve(node, node.request("GET", "kv/data/x", None, requester), approver)
            assert node.request("POST", "sys/wrapping/unwrap", None, token).data["data"] == {"k": "v"}
            assert unwrap(node, token) == 400


def test_control_group_stored_by_an_older_release_is_enforced_after_the_upgrade(tmp_path):
    (tmp_path / "released").mkdir()
    with closing(Cluster(tmp_path / "cluster", 3, binary=unpack(tmp_path / "released", "64e7ff1"))) as cluster:
        cluster.patience = 120
        cluster.bootstrap()
        requester, approver = set_up(cluster)
        cluster.root(cluster.leader(), "POST", "kv/data/x", {"data": {"k": "v"}})
        upgrade_stopped(cluster)
        first = cluster.standbys()[0]
        token = approve(first, first.request("GET", "kv/data/x", None, requester), approver)
        assert unwrap(first, token) == 200
