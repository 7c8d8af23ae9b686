"""Joining, statuses and snapshot restore in a cluster with nodes of an earlier release and of this version."""

import http.client
import re
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from cryptography import x509
from support.harness.clusters.cluster import PATIENT, Cluster, Node, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.sites import running_sites
from support.servers.released import FIRST, PREVIOUS, RELEASE_COMMITS, STORAGE_FORMATS, ReleaseMissing, unpack
from support.servers.server import BINARY, ServerDidNotStart

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

STEADY_SECONDS = 15  # longer than a status takes to expire, or a node to count as slow
EXTERNAL_CA = {"type": "pki-external-ca"}


@pytest.fixture(params=[FIRST, PREVIOUS])
def commit(request: pytest.FixtureRequest) -> str:
    return request.param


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


def test_mixed_version_cluster_restores_snapshots_and_rejects_old_nodes_after_the_upgrade(
    cluster: Cluster, released: Path
) -> None:
    join(cluster, BINARY)  # the leader is of the release
    assert_restore_works(cluster)
    restart_with(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    late = cluster.add()
    cluster.binary = released
    cluster.start(late)
    cluster.wait(
        lambda: "runs an older version than the cluster" in late.log, "an older node is told why it is refused"
    )
    cluster.stop(late)
    with pytest.raises(ServerDidNotStart, match=r"MembersInvalid|upgrade this node"):
        restart_with(cluster, cluster["n0"], released)


def test_old_node_can_join_until_all_nodes_are_upgraded(cluster: Cluster, released: Path, commit: str) -> None:
    join(cluster, released)
    restart_with(cluster, cluster["n0"], BINARY)
    cluster.activate(cluster["n0"])
    join(cluster, released)
    assert cluster.format() == STORAGE_FORMATS[commit]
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


@pytest.mark.parametrize("commit", [RELEASE_COMMITS["0.7.0"]])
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


@pytest.mark.parametrize("commit", [RELEASE_COMMITS["0.6.0"]])
def test_quota_grouping_waits_for_the_old_node_which_enforces_other_quotas(cluster: Cluster) -> None:
    old = cluster["n0"]
    new = join(cluster, BINARY)
    cluster.activate(new)
    quota = {"path": "kv/", "rate": 1, "interval": "1h"}
    grouped = quota | {"group_by": "entity_then_ip"}

    def list_blockers() -> list[str]:
        return cluster.root(new, "GET", "sys/ha-status").data["storage_format"]["waiting_for"]

    cluster.wait(lambda: list_blockers() == ["the node n0"], "the format waits for the old node, and for no setting")
    rejected = new.request("PUT", "sys/quotas/rate-limit/kv", grouped, cluster.token)
    assert "requires storage format 7" in rejected.body["errors"][0]
    cluster.root(new, "PUT", "sys/quotas/rate-limit/kv", quota)
    for node in (old, new):
        assert [node.request("GET", "kv/a", token=cluster.token).status for _ in range(2)] == [404, 429]
    cluster.activate(old)
    assert cluster.root(old, "GET", "sys/usage/denials").data["denials"] == [], "it skips the new kind of counter"
    restart_with(cluster, old, BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    cluster.root(cluster.leader(), "PUT", "sys/quotas/rate-limit/kv", grouped)


def assert_external_ca_waits(cluster: Cluster, node: Node, blocker: str) -> None:
    for prefix in ("", "team/"):
        reply = node.request("POST", f"{prefix}sys/mounts/public", EXTERNAL_CA, cluster.token)
        assert reply.status == 400
        assert re.fullmatch(
            f"the pki-external-ca engine requires storage format 8, .*: {blocker}", *reply.body["errors"]
        )


@pytest.mark.parametrize("commit", [RELEASE_COMMITS["0.8.0"]])
def test_external_ca_engine_waits_for_the_old_node_and_then_for_the_limit(cluster: Cluster) -> None:
    old = cluster["n0"]
    new = join(cluster, BINARY)
    cluster.activate(new)
    cluster.root(new, "POST", "sys/namespaces/team")

    def wait_for_blocker(blocker: str) -> None:
        cluster.wait(
            lambda: cluster.root(new, "GET", "sys/ha-status").data["storage_format"]["waiting_for"] == [blocker],
            f"the format waits only for {blocker}",
        )

    wait_for_blocker("the node n0")
    for node in (new, old):
        assert_external_ca_waits(cluster, node, "the node n0")
    cluster.root(new, "POST", "team/sys/mounts/pki", {"type": "pki"})
    assert "pki/" in cluster.root(old, "GET", "team/sys/mounts").data
    old.extra = "max_storage_format = 7\n"
    restart_with(cluster, old, BINARY)
    cluster.activate(new)
    wait_for_blocker("max_storage_format on n0")
    assert_external_ca_waits(cluster, new, "max_storage_format on n0")
    old.extra = ""
    restart_with(cluster, old, BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    for prefix in ("", "team/"):
        cluster.root(cluster.leader(), "POST", f"{prefix}sys/mounts/public", EXTERNAL_CA)


@pytest.mark.parametrize("commit", [RELEASE_COMMITS["0.8.0"]])
def test_external_ca_engine_waits_for_an_old_secondary_site(tmp_path: Path, released: Path) -> None:
    east, west = (Cluster(tmp_path / name, 1, binary=released, environment=PATIENT) for name in ("east", "west"))
    with running_sites(east, west) as sites:
        sites.link()
        sites.succeed(east, "sys/namespaces/team")

        def upgrade(site: Cluster) -> None:
            assert site.stop(site["n0"]) == 0
            site.binary = BINARY
            site.start(site["n0"])
            site.wait(lambda: site.health(site["n0"]) in {200, 472}, "the node is unsealed")
            sites.wait_until_current(east, west)

        upgrade(east)
        east.wait(lambda: east.format() == LATEST_FORMAT, "the primary's own nodes read the newest format")
        assert_external_ca_waits(east, east["n0"], 'the linked site "west" or its max_storage_format')
        sites.succeed(east, "sys/mounts/pki", {"type": "pki"})
        sites.wait_until_current(east, west)
        upgrade(west)
        east.wait(lambda: sites.call(east, "sys/mounts/public", EXTERNAL_CA).status == 204, "the engine is enabled")
        sites.wait_until_current(east, west)


@pytest.mark.parametrize("commit", [RELEASE_COMMITS["0.5.0"]])
def test_old_node_follows_a_restore_that_keeps_the_keys_and_crl_numbers(cluster: Cluster, released: Path) -> None:
    old = join(cluster, released)
    new = cluster["n0"]
    restart_with(cluster, new, BINARY)
    cluster.activate(new)
    cluster.root(new, "POST", "sys/mounts/pki", {"type": "pki"})
    cluster.root(new, "POST", "pki/root/generate/internal", {"common_name": "ca", "key_type": "ec"})
    _, archive = request_snapshot(cluster, "GET")
    cluster.root(new, "GET", "pki/crl/rotate")
    cluster.root(new, "POST", "sys/rotate")
    nonce = cluster.root(new, "PUT", "sys/rekey/init", {}).body["nonce"]
    share = {"key": cluster.recovery_shares[0], "nonce": nonce}
    assert cluster.root(new, "PUT", "sys/rekey/update", share).body["complete"]
    term = cluster.root(new, "GET", "sys/key-status").data["term"]
    assert request_snapshot(cluster, "POST", archive)[0] == 204
    crl = x509.load_der_x509_crl(cluster.root(old, "GET", "pki/crl").raw)
    assert crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number == 3
    restart_with(cluster, old, released)
    cluster.activate(old)
    assert cluster.root(old, "GET", "sys/key-status").data["term"] == term
    upload = new.request("POST", "sys/storage/raft/snapshot", {}, cluster.token, headers={"Host": "balancer.test"})
    assert upload.status == 307  # the old leader accepts no forwarded upload


@pytest.mark.parametrize("commit", [FIRST])
def test_usage_is_counted_in_a_mixed_cluster_and_reported_as_incomplete(cluster: Cluster) -> None:
    cluster.extra += "workers = 0\n"
    upgraded = join(cluster, BINARY)
    cluster.root(upgraded, "PUT", "kv/db", {"v": 1})
    cluster.root(upgraded, "GET", "kv/db")
    restart_with(cluster, upgraded, BINARY)  # its last flush is rejected, and must not disturb the shutdown
    cluster.root(upgraded, "GET", "kv/db")
    cluster.activate(upgraded)
    report = cluster.root(upgraded, "PUT", "sys/who", {"path": "kv/db"})
    assert [caller["requests"] for caller in report.data["callers"]] == [1]
    assert report.data["from"] is None
    assert "1 node(s) are missing" in report.body["warnings"][-1]
    restart_with(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "all members read the newest format")
    assert cluster.root(cluster.leader(), "GET", "sys/usage/callers").data["from"]


@pytest.mark.parametrize("commit", [FIRST])
def test_first_release_rejects_a_snapshot_of_a_newer_format(cluster: Cluster, released: Path, tmp_path: Path) -> None:
    restart_with(cluster, cluster["n0"], BINARY)
    cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "the node writes the newest format")
    _, archive = request_snapshot(cluster, "GET")
    other = Cluster(tmp_path / "other", 1, binary=released)
    try:
        other.bootstrap()
        status, body = request_snapshot(other, "POST", archive)
    finally:
        other.close()
    assert status == 400
    assert b"a newer one" in body  # the old release's text
