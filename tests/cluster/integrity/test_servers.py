"""Real servers whose files are corrupted: a deny stays in force, and an earlier release causes no false alarm."""

import re
import subprocess
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.faults.corruption import edit_record, find_file, flip_after
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment

from strongroom_storage.backends.lmdb import LMDBBackend

pytestmark = pytest.mark.integration

DENY_KEY = b"sys/policy/acl/no-payroll"


@contextmanager
def running_single_node(folder, storage, binary):
    with closing(Cluster(folder, 1, binary=binary, storage=storage)) as cluster:
        (node,) = cluster
        cluster.start(node)
        cluster.initialise(node)
        yield cluster, node


def create_denied_token(cluster, node) -> str:
    cluster.root(node, "PUT", "sys/mounts/kv", {"type": "kv"})
    cluster.root(node, "PUT", "kv/payroll", {"value": "secret"})
    policies = {"reader": 'path "kv/*" { policy = "read" }', "no-payroll": 'path "kv/payroll" { policy = "deny" }'}
    for name, policy in policies.items():
        cluster.root(node, "PUT", f"sys/policies/acl/{name}", {"policy": policy})
    token = cluster.root(node, "PUT", "auth/token/create", {"policies": list(policies)}).body["auth"]["client_token"]
    cluster.root(node, "GET", "kv/payroll")  # the node has applied the writes
    return token


def run_verify(cluster, node):
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    command = [BINARY, "operator", "raft", "verify"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("has_workers", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("storage", ["file", "raft"])
def test_verify_rebuilds_a_single_node_or_names_the_record(tmp_path, storage, has_workers):
    binary = write_workers_only_command(tmp_path) if has_workers else BINARY
    with running_single_node(tmp_path, storage, binary) as (cluster, node):
        cluster.wait(lambda: not has_workers or len(workers(node)) == 2, "the workers serve")
        token = create_denied_token(cluster, node)
        flip_after(find_file(node.data, "store"), DENY_KEY, 0)
        node.request("GET", "kv/payroll", token=token)  # caches the wrong ACL
        result = run_verify(cluster, node)
        assert result.returncode == 0, result.stderr
        assert {node.request("GET", "kv/payroll", token=token).status for _ in range(4)} == {403}
        gauges = {
            gauge["Name"].rpartition(".store.")[2]: gauge["Value"]
            for gauge in cluster.root(node, "GET", "sys/metrics").body["Gauges"]
        }
        assert 0 < gauges["used_bytes"] < gauges["allocated_bytes"]

        cluster.root(node, "PUT", "kv/later", {"value": "1"})
        flip_after(find_file(node.data, "store"), DENY_KEY)
        flip_after(find_file(node.data, "journal"), b"/later")
        result = run_verify(cluster, node)
        assert result.returncode != 0
        assert re.search(r"no-payroll' is different.*restore a snapshot", result.stderr)


@pytest.mark.slow
@pytest.mark.parametrize("source", ["journal", "peers", "postgres"])
def test_restarted_node_never_serves_from_its_corrupt_store(tmp_path, request, source):
    if source == "postgres":
        context = running_database_cluster(tmp_path, request.getfixturevalue(source).url, table="corruption")
    else:
        context = running_cluster(tmp_path, environment=PATIENT)
    with context as cluster:
        node = cluster.standbys()[0]
        token = create_denied_token(cluster, node)
        cluster.kill(node)
        directory = node.data / "postgresql" if source == "postgres" else node.data
        edit_record(find_file(directory, "store"), DENY_KEY, None)
        if source == "peers":
            flip_after(find_file(directory, "journal"), DENY_KEY)
        cluster.start(node)

        def is_serving() -> bool:
            assert node.request("GET", "kv/payroll", token=token).status in {403, 503}
            return cluster.health(node) in {200, 429}

        cluster.wait(is_serving, "it serves again", 60)
        assert node.request("GET", "kv/payroll", token=token).status == 403
        assert ("quarantine released" in node.log) == (source == "peers")
        assert list(directory.glob("corrupt/store-*"))
        assert run_verify(cluster, node).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["file", "raft"])
def test_rollback_to_the_previous_release_causes_no_false_alarm(tmp_path, storage):
    (tmp_path / "release").mkdir()
    try:
        released = unpack(tmp_path / "release", PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    is_raft = storage == "raft"  # its second node stays on the release
    with closing(Cluster(tmp_path, 1 + is_raft, binary=released, storage=storage)) as cluster:
        node = next(iter(cluster))
        cluster.bootstrap()
        for number, cluster.binary in enumerate((BINARY, released, BINARY, BINARY)):
            cluster.root(node, "PUT", f"cubbyhole/{number}", {"value": "1"})
            (cluster.kill if number in {1, 2} else cluster.stop)(node)
            cluster.start(node)
            cluster.wait(lambda: node.request("GET", "cubbyhole/0", token=cluster.token).status == 200, "it serves", 60)
            assert len(cluster.root(node, "LIST", "cubbyhole").data["keys"]) == number + 1
        assert not re.search("corrupt|cannot be compared|checkpoint failed", node.log)


@pytest.mark.slow
def test_node_with_a_corrupt_tree_repairs_itself_while_another_is_down(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        node, other = cluster.standbys()
        token = create_denied_token(cluster, node)
        cluster.kill(other)
        flip_after(find_file(node.data, "store"), DENY_KEY, -12)  # the key is now out of order
        run_verify(cluster, node)
        cluster.wait(lambda: "corrupt storage repaired" in node.log, "it repairs itself", 60)
        assert node.request("GET", "kv/payroll", token=token).status == 403


@pytest.mark.slow
@pytest.mark.parametrize("mebibytes", [0, 4])  # within and beyond what the leader buffers for resending
def test_node_joins_a_leader_that_repairs_its_store_during_the_snapshot(tmp_path, mebibytes):
    with running_cluster(tmp_path, 1, environment=PATIENT) as cluster:
        (leader,) = cluster
        token = create_denied_token(cluster, leader)
        for number in range(4 * mebibytes):
            cluster.root(leader, "PUT", f"kv/{number}", {"value": "x" * (256 << 10)})
        snapshot = cluster.root(leader, "GET", "sys/storage/raft/snapshot").raw
        cluster.root(leader, "POST", "sys/storage/raft/snapshot", snapshot)  # a new node now needs a snapshot
        flip_after(find_file(leader.data, "store"), DENY_KEY, 0)
        node = cluster.add()
        cluster.start(node)
        cluster.wait(lambda: not leader.is_running or len(cluster.voters()) == 2, "the node votes", 40)
        assert leader.is_running, leader.log
        assert node.request("GET", "kv/payroll", token=token).status == 403


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["file", "raft"])
def test_unreadable_record_is_still_reported_after_a_restart(tmp_path, storage):
    with running_single_node(tmp_path, storage, BINARY) as (cluster, node):
        token = create_denied_token(cluster, node)
        cluster.stop(node)
        with closing(LMDBBackend(node.data / "store", has_digest=True)) as store:
            store.apply([(DENY_KEY, store.get(DENY_KEY)[:-1])])  # the digest does not show this
        for is_first_start in (True, False):
            cluster.start(node)
            cluster.leader()
            if is_first_start:
                assert node.request("GET", "kv/payroll", token=token).status == 500
            assert "unreadable" in run_verify(cluster, node).stdout
            cluster.stop(node)
