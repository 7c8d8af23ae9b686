"""Joining, statuses and snapshot restore in a cluster with nodes of the previous release and of this version."""

import http.client
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from cryptography import x509
from support.harness.clusters.cluster import PATIENT, Cluster, Node, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.servers.released import FIRST, PREVIOUS, RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, ServerDidNotStart

from strongroom_cluster.formats import PREVIOUS_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

STEADY_SECONDS = 15  # longer than a status takes to expire, or a node to count as slow


@pytest.fixture
def commit() -> str:
    return PREVIOUS


@pytest.fixture
def released(tmp_path: Path, commit: str) -> Path:
    folder = tmp_path / "released"
    folder.mkdir()
    try:
        return unpack(folder, commit)
    except ReleaseMissing as error:
        pytest.skip(str(error))


@pytest.fixture
def cluster(tmp_path: Path, released: Path) -> Iterator[Cluster]:
    """Yield a cluster with one node of the release."""
    cluster = Cluster(tmp_path / "cluster", 1, binary=released)
    cluster.patience = 120
    try:
        cluster.bootstrap()
        cluster.root(cluster["n0"], "POST", "sys/mounts/kv", {"type": "kv"})
        yield cluster
    finally:
        cluster.close()


def join(cluster: Cluster, binary: Path) -> Node:
    node = cluster.add()
    cluster.binary = binary
    cluster.start(node)
    cluster.unseal(node)
    cluster.wait(lambda: node.name in cluster.voters(), f"{node.name} votes")
    return node


def restart_with(cluster: Cluster, node: Node, binary: Path) -> None:
    assert cluster.stop(node) == 0
    cluster.binary = binary
    cluster.start(node)
    cluster.unseal(node)


def request_snapshot(cluster: Cluster, method: str, body: bytes | None = None) -> tuple[int, bytes]:
    leader = cluster.leader()
    with closing(http.client.HTTPConnection(leader.host, leader.port, timeout=60)) as connection:
        connection.request(method, "/v1/sys/storage/raft/snapshot", body, {"X-Vault-Token": cluster.token})
        response = connection.getresponse()
        return response.status, response.read()


def assert_restore_works(cluster: Cluster) -> None:
    """Check that a restore discards later writes on all nodes, and that all nodes accept new writes."""
    _, archive = request_snapshot(cluster, "GET")
    cluster.root(cluster.leader(), "PUT", "kv/later", {"v": 1})
    assert request_snapshot(cluster, "POST", archive)[0] == 204
    for node in cluster:
        cluster.wait(
            lambda node=node: node.request("GET", "kv/later", token=cluster.token).status == 404, "it is restored"
        )
        cluster.root(node, "PUT", f"kv/{node.name}", {"v": node.name})
        assert all(cluster.root(other, "GET", f"kv/{node.name}").data == {"v": node.name} for other in cluster)


def test_mixed_version_cluster_restores_snapshots_under_an_old_leader(cluster: Cluster) -> None:
    join(cluster, BINARY)
    assert_restore_works(cluster)


@pytest.mark.parametrize("commit", [FIRST, RELEASE_COMMITS["0.8.0"]])
def test_older_release_can_neither_join_an_upgraded_cluster_nor_open_its_storage(
    cluster: Cluster, released: Path
) -> None:
    restart_with(cluster, cluster["n0"], BINARY)
    late = cluster.add()
    cluster.binary = released
    cluster.start(late)
    cluster.wait(
        lambda: "runs an older version than the cluster" in late.log, "an older node is told why it is refused"
    )
    cluster.stop(late)
    with pytest.raises(ServerDidNotStart, match=r"MembersInvalid|upgrade this node"):
        restart_with(cluster, cluster["n0"], released)


def test_old_node_can_join_under_a_new_leader(cluster: Cluster, released: Path) -> None:
    join(cluster, released)
    restart_with(cluster, cluster["n0"], BINARY)
    cluster.activate(cluster["n0"])
    join(cluster, released)
    assert cluster.format() == PREVIOUS_FORMAT
    assert_restore_works(cluster)


def wait_for_true_statuses(cluster: Cluster, steady_seconds: float = 0) -> None:
    """Wait until the statuses of three nodes show which are running, and check that they stay so."""
    leader = cluster.leader()
    running = cluster.running()

    def are_true() -> bool:
        nodes = cluster.root(leader, "GET", "sys/ha-status").body["nodes"]
        problems = cluster.root(leader, "GET", "sys/problems").data["problems"]
        reports = {
            each["api_address"]: (each["active_node"], each["conditions"], each["safe_to_stop"]) for each in nodes
        }
        has_spare = len(running) == 3 or cluster.storage != "raft"
        node_codes = [problem["code"] for problem in problems if problem["code"].startswith("node_")]
        return node_codes == ["node_unreachable"] * (3 - len(running)) and all(
            reports.get(node.address) == (node is leader, [], has_spare) and cluster.health(node) in {200, 429}
            for node in running
        )

    cluster.wait(are_true, "the statuses are true")
    deadline = time.monotonic() + steady_seconds
    while time.monotonic() < deadline:
        time.sleep(0.5)
        assert are_true()


@pytest.mark.parametrize("storage", ["raft", "postgresql"])
def test_mixed_cluster_has_true_statuses_under_either_leader_and_rolls_back(
    tmp_path: Path, released: Path, storage: str
) -> None:
    options = {"binary": released, "environment": PATIENT | {"VAULT_WORKERS": "0"}}
    with running_storage(storage) as stanza, running_cluster(tmp_path, storage=stanza, **options) as cluster:
        old = cluster.leader()
        upgraded = cluster.standbys()
        for node in upgraded:
            restart_with(cluster, node, BINARY)
        for leader, standby, binary in ((old, upgraded[0], BINARY), (upgraded[0], old, released)):
            cluster.activate(leader)
            wait_for_true_statuses(cluster, STEADY_SECONDS)
            cluster.root(standby, "PUT", f"cubbyhole/{standby.name}", {"v": 1})
            cluster.kill(standby)
            wait_for_true_statuses(cluster)
            cluster.binary = binary
            cluster.start(standby)
            wait_for_true_statuses(cluster)
        for node in upgraded:
            restart_with(cluster, node, released)
        wait_for_true_statuses(cluster)
        for node in cluster:
            assert set(cluster.root(node, "LIST", "cubbyhole").data["keys"]) == {old.name, upgraded[0].name}
            cluster.root(node, "PUT", f"cubbyhole/{old.name}", {"v": 2})


def test_old_node_follows_a_restore_that_keeps_the_keys_and_crl_numbers(cluster: Cluster, released: Path) -> None:
    old = join(cluster, released)
    new = cluster["n0"]
    restart_with(cluster, new, BINARY)
    cluster.activate(new)
    cluster.root(new, "POST", "sys/mounts/pki", {"type": "pki"})
    cluster.root(new, "POST", "pki/root/generate/internal", {"common_name": "ca", "key_type": "ec"})
    _, archive = request_snapshot(cluster, "GET")
    cluster.root(new, "GET", "pki/crl/rotate")
    latest_crl = cluster.root(new, "GET", "pki/crl").raw
    cluster.root(new, "POST", "sys/rotate")
    nonce = cluster.root(new, "PUT", "sys/rekey/init", {}).body["nonce"]
    share = {"key": cluster.recovery_shares[0], "nonce": nonce}
    assert cluster.root(new, "PUT", "sys/rekey/update", share).body["complete"]
    term = cluster.root(new, "GET", "sys/key-status").data["term"]
    assert request_snapshot(cluster, "POST", archive)[0] == 204
    assert cluster.root(old, "GET", "pki/crl").raw == latest_crl
    cluster.root(new, "GET", "pki/crl/rotate")
    crl = x509.load_der_x509_crl(cluster.root(old, "GET", "pki/crl").raw)
    assert crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number == 3
    restart_with(cluster, old, released)
    cluster.activate(old)
    assert cluster.root(old, "GET", "sys/key-status").data["term"] == term
    upload = new.request("POST", "sys/storage/raft/snapshot", {}, cluster.token, headers={"Host": "balancer.test"})
    assert upload.status == 400  # the old leader has received the forwarded upload


@pytest.mark.parametrize("commit", [FIRST])
def test_first_release_rejects_a_snapshot_of_a_newer_format(cluster: Cluster, released: Path, tmp_path: Path) -> None:
    restart_with(cluster, cluster["n0"], BINARY)
    _, archive = request_snapshot(cluster, "GET")
    other = Cluster(tmp_path / "other", 1, binary=released)
    try:
        other.bootstrap()
        status, body = request_snapshot(other, "POST", archive)
    finally:
        other.close()
    assert status == 400
    assert b"a newer one" in body  # the old release's text
