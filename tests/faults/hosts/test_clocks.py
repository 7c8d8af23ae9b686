"""Real nodes whose system clocks are wrong."""

import struct
import time
from contextlib import contextmanager

import pytest
from drills.clocks import CLOCK_FILE, prepare
from drills.stage import Drill
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import DatabaseCluster
from support.harness.clusters.upgrades import upgrade_stopped
from support.harness.clusters.workers import workers, write_workers_only_command
from support.servers.databases.postgres import running_postgres
from support.servers.released import RELEASE_COMMITS, unpack

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DAY = 86_400
YEAR = 365 * DAY
CA_CREATED = "cluster CA created"


@contextmanager
def running(cluster):
    """Run a cluster whose clocks the test can set."""
    prepare(Drill(cluster, times=1))
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close(is_graceful=False)


@pytest.fixture(params=["raft", "postgresql"])
def cluster(request, tmp_path):
    if request.param == "raft":
        with running(Cluster(tmp_path)) as cluster:
            yield cluster
    else:
        with running_postgres() as database, running(DatabaseCluster(tmp_path, database.url)) as cluster:
            yield cluster


def set_clock(node, seconds):
    with (node.folder / CLOCK_FILE).open("r+b") as file:
        file.write(struct.pack("=q", seconds))


def create_token(cluster, ttl, **fields):
    response = cluster.root(cluster.leader(), "POST", "auth/token/create", {"ttl": ttl, **fields})
    return response.body["auth"]["client_token"]


def look_up(node, token):
    return node.request("GET", "auth/token/lookup-self", token=token).status


def has_wrong_clock(node):
    response = node.request("GET", "sys/health?standbyok=true")
    return response.status == 503 and response.body.get("clock_wrong", False)


def count_log_lines(cluster, event):
    return sum(node.log.count(event) for node in cluster)


def wait_for_comparison(cluster):
    def has_all_clocks():
        nodes = cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]
        return [node["clock_skew_ms"] is not None for node in nodes] == [True] * 3

    cluster.wait(has_all_clocks, "the active node has read all clocks")


def wait_until_serving(cluster, token):
    cluster.wait(
        lambda: all(cluster.health(node) in {200, 429} and look_up(node, token) == 200 for node in cluster.running()),
        "all nodes accept the token",
    )


def test_leader_whose_clock_is_a_year_ahead_destroys_nothing_and_hands_over(cluster):
    leader, token = cluster.leader(), create_token(cluster, "1h")
    wait_for_comparison(cluster)
    set_clock(leader, YEAR + 10 * DAY)
    issued_meanwhile = create_token(cluster, "1h")
    cluster.wait(lambda: has_wrong_clock(leader), "the node reports its clock")
    assert cluster.leader() is not leader
    assert [look_up(node, token) for node in cluster] == [200] * 3
    set_clock(leader, 0)
    wait_until_serving(cluster, token)
    assert cluster.root(leader, "POST", "auth/token/lookup", {"token": issued_meanwhile}).data["ttl"] <= 3600
    assert count_log_lines(cluster, CA_CREATED) == 1


def test_node_that_starts_with_a_wrong_clock_takes_the_time_of_the_only_other_node(cluster):
    token = create_token(cluster, "1h")
    wait_for_comparison(cluster)
    stopped, restarted = cluster.standbys()
    for node in (stopped, restarted):
        cluster.kill(node)
    set_clock(restarted, 20 * YEAR)
    cluster.start(restarted)
    cluster.wait(lambda: has_wrong_clock(restarted), "the node reports its clock")
    assert [look_up(node, token) for node in cluster.running()] == [200] * 2


def test_workers_of_a_standby_whose_clock_is_behind_reject_an_expired_token(tmp_path):
    with running(Cluster(tmp_path, binary=write_workers_only_command(tmp_path))) as cluster:
        standby = cluster.standbys()[0]
        cluster.wait(lambda: len(workers(standby)) == 2, "the workers have started")
        set_clock(standby, -YEAR)
        valid, expiring = (create_token(cluster, ttl, type="batch", policies="default") for ttl in ("1h", "2s"))
        cluster.wait(lambda: look_up(cluster.leader(), expiring) == 403, "the token has expired")
        assert [look_up(standby, token) for token in (valid, expiring)] == [200, 403]


@pytest.mark.parametrize("count", [1, 3])
def test_cluster_that_was_switched_off_for_a_year_serves_expires_and_rotates(tmp_path, count):
    with running(Cluster(tmp_path, count)) as cluster:
        token = create_token(cluster, "1h")
        for node in cluster:
            cluster.kill(node)
            set_clock(node, YEAR + DAY)
        for node in cluster:
            cluster.start(node)
        wait_until_serving(cluster, cluster.token)
        assert [look_up(node, token) for node in cluster] == [403] * count

        def count_tokens():
            return len(cluster.root(cluster.leader(), "LIST", "auth/token/accessors").data["keys"])

        cluster.wait(lambda: count_tokens() == 1, "the expired token is revoked")
        cluster.wait(lambda: count_log_lines(cluster, "old cluster CA retired"), "the CA is rotated")


def test_cluster_follows_all_its_clocks_without_an_election(cluster):
    leader, token = cluster.leader(), create_token(cluster, "1h")
    for node in cluster:
        set_clock(node, DAY)
    cluster.wait(lambda: all(look_up(node, token) == 403 for node in cluster), "the token has expired")
    created_at = cluster.root(leader, "POST", "auth/token/lookup", {"token": create_token(cluster, "1h")}).data
    assert created_at["creation_time"] == pytest.approx(time.time() + DAY, abs=600)
    assert cluster.leader() is leader


def test_cluster_that_a_wrong_clock_stopped_on_0_6_0_serves_after_the_upgrade(tmp_path):
    (tmp_path / "release").mkdir()
    with running(Cluster(tmp_path, binary=unpack(tmp_path / "release", RELEASE_COMMITS["0.6.0"]))) as cluster:
        leader = cluster.leader()
        cluster.root(leader, "POST", "cubbyhole/before", {"value": "kept"})
        set_clock(leader, YEAR + 10 * DAY)
        cluster.wait(lambda: "cluster certificate issued" in leader.log.rpartition(CA_CREATED)[2], "a rotation starts")
        cluster.wait(lambda: count_log_lines(cluster, "certificate is not yet valid"), "a peer is rejected")
        set_clock(leader, 0)
        for node in cluster:
            cluster.kill(node)
        rejection_count = count_log_lines(cluster, "certificate is not yet valid")
        for node in cluster:
            cluster.start(node)
        cluster.wait(lambda: count_log_lines(cluster, "certificate is not yet valid") > rejection_count, "no peers")
        cluster.wait(lambda: all(cluster.health(node) == 503 for node in cluster), "the cluster is down")

        upgrade_stopped(cluster)
        wait_until_serving(cluster, cluster.token)
        assert [cluster.root(node, "GET", "cubbyhole/before").data for node in cluster] == [{"value": "kept"}] * 3
        cluster.wait(lambda: count_log_lines(cluster, CA_CREATED) == 3, "the future-dated CA is replaced")
        cluster.root(cluster.standbys()[0], "POST", "cubbyhole/after", {"value": "written"})
