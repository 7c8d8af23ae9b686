"""Nodes of the first release and of this version in one cluster: who may come in, and whose snapshot is taken."""

import http.client
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from support.harness.clusters.cluster import Cluster, Node
from support.servers.released import ReleaseMissing, unpack
from support.servers.server import BINARY, ServerDidNotStart

from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def released(tmp_path: Path) -> Path:
    folder = tmp_path / "released"
    folder.mkdir()
    try:
        return unpack(folder)
    except ReleaseMissing as error:
        pytest.skip(str(error))


@pytest.fixture
def cluster(tmp_path: Path, released: Path) -> Iterator[Cluster]:
    """One node of the first release."""
    made = Cluster(tmp_path / "cluster", 1, binary=released)
    made.patience = 120
    try:
        made.found()
        made.root(made["n0"], "POST", "sys/mounts/kv", {"type": "kv"})
        yield made
    finally:
        made.close()


def join(cluster: Cluster, binary: Path) -> Node:
    node = cluster.add()
    cluster.binary = binary
    cluster.start(node)
    cluster.unseal(node)
    cluster.wait(lambda: node.name in cluster.voters(), f"{node.name} votes")
    return node


def change(cluster: Cluster, node: Node, binary: Path) -> None:
    assert cluster.stop(node) == 0
    cluster.binary = binary
    cluster.start(node)
    cluster.unseal(node)


def snapshot(cluster: Cluster, method: str, body: bytes | None = None) -> tuple[int, bytes]:
    leader = cluster.leader()
    with closing(http.client.HTTPConnection(leader.host, leader.port, timeout=60)) as connection:
        connection.request(method, "/v1/sys/storage/raft/snapshot", body, {"X-Vault-Token": cluster.token})
        answer = connection.getresponse()
        return answer.status, answer.read()


def require_restored(cluster: Cluster) -> None:
    """What is written after a snapshot is gone everywhere when that is restored, and nodes go on writing."""
    _, taken = snapshot(cluster, "GET")
    cluster.root(cluster.leader(), "PUT", "kv/later", {"v": 1})
    assert snapshot(cluster, "POST", taken)[0] == 204
    for node in cluster:
        cluster.wait(
            lambda node=node: node.request("GET", "kv/later", token=cluster.token).status == 404, "it is restored"
        )
        cluster.root(node, "PUT", f"kv/{node.name}", {"v": node.name})
        assert all(cluster.root(other, "GET", f"kv/{node.name}").data == {"v": node.name} for other in cluster)


def test_nodes_of_both_versions_come_in_and_restore(cluster: Cluster, released: Path) -> None:
    join(cluster, BINARY)  # the leader is of the first release
    require_restored(cluster)
    change(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    late = cluster.add()
    cluster.binary = released
    cluster.start(late)
    cluster.wait(lambda: "of an older version than the cluster" in late.log, "an older node is told why it is refused")
    cluster.stop(late)
    with pytest.raises(ServerDidNotStart, match="MembersInvalid"):
        change(cluster, cluster["n0"], released)


def test_an_old_node_joins_while_not_all_are_upgraded(cluster: Cluster, released: Path) -> None:
    join(cluster, released)
    change(cluster, cluster["n0"], BINARY)
    cluster.activate(cluster["n0"])
    join(cluster, released)
    assert cluster.format() == OLDEST_FORMAT
    require_restored(cluster)


def test_usage_is_counted_in_a_mixed_cluster_and_reported_as_incomplete(cluster: Cluster) -> None:
    cluster.extra += "workers = 0\n"
    upgraded = join(cluster, BINARY)
    cluster.root(upgraded, "PUT", "kv/db", {"v": 1})
    cluster.root(upgraded, "GET", "kv/db")
    change(cluster, upgraded, BINARY)  # its last flush is rejected, and must not disturb the shutdown
    cluster.root(upgraded, "GET", "kv/db")
    cluster.activate(upgraded)
    report = cluster.root(upgraded, "PUT", "sys/who", {"path": "kv/db"})
    assert [caller["requests"] for caller in report.data["callers"]] == [1]
    assert report.data["from"] is None
    assert "1 node(s) are missing" in report.body["warnings"][-1]
    change(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    assert cluster.root(cluster.leader(), "GET", "sys/usage/callers").data["from"]


def test_the_first_release_refuses_a_snapshot_that_it_might_misread(
    cluster: Cluster, released: Path, tmp_path: Path
) -> None:
    change(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "the node writes the newest format")
    _, taken = snapshot(cluster, "GET")
    other = Cluster(tmp_path / "other", 1, binary=released)
    try:
        other.found()
        status, said = snapshot(other, "POST", taken)
    finally:
        other.close()
    assert status == 400
    assert b"a newer one" in said  # the old release's text
