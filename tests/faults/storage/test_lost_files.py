"""Real nodes whose journals are deleted, or whose stores fail their own digests."""

from contextlib import closing

import pytest
from cluster.integrity.test_servers import DENY_KEY, create_denied_token, run_verify, running_single_node
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.faults.corruption import edit_marker, find_file, flip_after, zero_leaf_pages
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def delete_journals(nodes):
    for node in nodes:
        for file in node.data.glob("journal/*.log"):
            file.unlink()


def cut_power_and_start(cluster, *, are_stores_torn):
    for node in cluster:
        cluster.kill(node)
    for node in cluster:
        edit_marker(node.data, boot="another")
        if are_stores_torn:
            find_file(node.data, "store").write_bytes(b"torn")
        cluster.start(node)
    cluster.wait(lambda: all(cluster.health(node) in {200, 429} for node in cluster), "all nodes serve")


def check_journal_loss(cluster, *, is_verified):
    leader = cluster.leader()
    cluster.root(leader, "PUT", "cubbyhole/before", {"value": "1"})
    delete_journals(cluster)
    cluster.root(leader, "PUT", "cubbyhole/after", {"value": "1"})
    if is_verified:
        result = run_verify(cluster, leader)
        assert result.returncode == 0, result.stderr
        assert result.stderr.count(".log was deleted or replaced while in use") == len(cluster.nodes)
    cut_power_and_start(cluster, are_stores_torn=is_verified)
    for node in cluster:
        assert cluster.root(node, "LIST", "cubbyhole").data["keys"] == ["after", "before"]
    cluster.root(leader, "PUT", "cubbyhole/later", {"value": "1"})


@pytest.mark.parametrize("is_verified", [False, True])
def test_cluster_survives_deleted_journals_and_a_power_failure(tmp_path, is_verified):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        cluster.verify_replicas()
        check_journal_loss(cluster, is_verified=is_verified)


@pytest.mark.parametrize("is_verified", [False, True])
@pytest.mark.parametrize("storage", ["file", "raft"])
def test_single_node_survives_a_deleted_journal_and_a_power_failure(tmp_path, storage, is_verified):
    with running_single_node(tmp_path, storage, BINARY) as (cluster, _):
        check_journal_loss(cluster, is_verified=is_verified)


def test_files_are_verified_beside_nodes_of_the_previous_release(tmp_path, tmp_path_factory):
    try:
        released = unpack(tmp_path_factory.mktemp("release"), PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with closing(Cluster(tmp_path, environment=PATIENT)) as cluster:
        old, *new = cluster
        old.binary = released
        cluster.bootstrap()
        cluster.verify_replicas()
        cluster.activate(new[0])
        delete_journals(new)
        result = run_verify(cluster, old)
        assert (result.returncode, result.stderr.count("was deleted")) == (0, 2)
        cluster.activate(old)
        cluster.verify_replicas()


@pytest.mark.parametrize("has_workers", [False, True])
def test_standby_that_fails_its_digest_forwards_although_a_node_is_down(tmp_path, has_workers):
    binary = write_workers_only_command(tmp_path) if has_workers else BINARY
    with running_cluster(tmp_path, binary=binary, environment=PATIENT) as cluster:
        cluster.verify_replicas()
        node, other = cluster.standbys()
        cluster.wait(lambda: not has_workers or len(workers(node)) == 2, "the workers serve")
        token = create_denied_token(cluster, node)
        cluster.kill(other)
        (node.data / "new-store").touch()  # prevents the rebuild
        flip_after(find_file(node.data, "store"), DENY_KEY, 0)
        result = run_verify(cluster, node)
        assert (result.returncode, f"{node.name}: " in result.stderr, "File exists" in result.stderr) == (2, True, True)
        assert {node.request("GET", "kv/payroll", token=token).status for _ in range(4)} == {403}
        assert node.request("GET", "sys/health").body["quarantined"]
        (node.data / "new-store").unlink()
        run_verify(cluster, node)
        cluster.wait(lambda: cluster.health(node) in {200, 429}, "it serves again")
        assert node.request("GET", "kv/payroll", token=token).status == 403


@pytest.mark.parametrize("key", [b"/secret-050", b"core/mounts/"])  # a worker routes before it checks its file
@pytest.mark.parametrize("storage", ["file", "raft"])
def test_corrupt_page_that_only_a_worker_reads_starts_a_repair(tmp_path, storage, key):
    with running_single_node(tmp_path, storage, write_workers_only_command(tmp_path)) as (cluster, node):
        cluster.wait(lambda: len(workers(node)) == 2, "the workers serve")
        cluster.root(node, "PUT", "sys/mounts/kv", {"type": "kv"})
        for number in range(100):
            cluster.root(node, "PUT", f"kv/secret-{number:03}", {"value": "x" * 300})
        zero_leaf_pages(find_file(node.data, "store"), key)
        for _ in workers(node):
            node.request("GET", "kv/secret-050", token=cluster.token)
        cluster.wait(lambda: "corrupt storage repaired" in node.log, "it repairs itself", 60)
        for _ in range(4):
            cluster.root(node, "GET", "kv/secret-050")
