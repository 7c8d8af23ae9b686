"""Real nodes on two PostgreSQL hosts, after a failover that loses a write or whose former primary returns."""

import shutil
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from faults.storage.test_database import SECRET, list_members, start_and_unseal, wait_for_problem
from support.harness.clusters.database_cluster import format_stanza, running_database_cluster
from support.harness.polling import wait_for
from support.servers import released
from support.servers.databases.administration import PostgresPair, create_account
from support.servers.server import BINARY, ServerDidNotStart

pytestmark = pytest.mark.slow


@pytest.fixture
def site(request, tmp_path):
    """Yield three nodes whose URL has the primary first. With a parameter, they run that release."""
    binary = BINARY
    if commit := getattr(request, "param", None):
        (tmp_path / "release").mkdir()
        binary = released.unpack(tmp_path / "release", commit)
    with ExitStack() as closing:
        pair = PostgresPair(closing)
        account = create_account(pair.primary)
        pair.make_asynchronous()
        url = account.url.replace(pair.primary.address, f"{pair.primary.address},{pair.replica.address}")
        cluster = closing.enter_context(running_database_cluster(tmp_path, url, binary=binary))
        wait_for(lambda: len(list_members(cluster)) == 3)
        cluster.binary = BINARY
        yield SimpleNamespace(pair=pair, cluster=cluster, former_primary_url=account.url)


def write(cluster, state):
    def is_written():
        return cluster.leader().request("PUT", SECRET, {"state": state}, cluster.token).status == 204

    cluster.wait(is_written, "a write")


def fail_over_and_start_former_primary(site):
    """Return a stopped standby. Only the new primary has the state `new`."""
    write(site.cluster, "old")
    site.pair.primary.stop()
    site.pair.replica.promote()
    write(site.cluster, "new")
    for node in site.cluster:  # one that has not used the new primary yet could not exclude the former one
        site.cluster.wait(
            lambda node=node: node.request("GET", SECRET, token=site.cluster.token).status == 200, "a read"
        )
    site.pair.primary.start()
    standby = site.cluster.standbys()[0]
    site.cluster.stop(standby)
    return standby


@pytest.mark.parametrize(
    ("site", "keeps_copy"), [(None, True), (None, False), (released.PREVIOUS, True)], indirect=["site"]
)
def test_restarted_node_starts_beside_the_former_primary_only_if_it_has_the_timeline(site, keeps_copy):
    cluster = site.cluster
    node = fail_over_and_start_former_primary(site)
    if not keeps_copy:
        shutil.rmtree(node.data / "postgresql")
        with pytest.raises(ServerDidNotStart, match="accept writes"):
            cluster.start(node)
        site.pair.primary.stop()
    start_and_unseal(cluster, node)
    assert cluster.root(node, "GET", SECRET).data == {"state": "new"}
    assert sorted(map(cluster.health, cluster)) == [200, 429, 429]
    cluster.activate(node)
    write(cluster, "later")
    assert [cluster.root(each, "GET", SECRET).data for each in cluster] == [{"state": "later"}] * 3


@pytest.mark.parametrize("site", [released.PREVIOUS], indirect=True)
def test_cluster_survives_a_failover_during_its_upgrade(site):
    cluster = site.cluster
    for number, node in enumerate(cluster):
        cluster.stop(node)
        start_and_unseal(cluster, node)
        write(cluster, number)
        if number == 0:
            site.pair.primary.crash()
            site.pair.replica.promote()
        for each in cluster:
            cluster.wait(lambda each=each: each.request("GET", SECRET, token=cluster.token).status == 200, "a read")
            assert cluster.root(each, "GET", SECRET).data == {"state": number}


def test_empty_node_that_reaches_only_the_former_primary_does_not_serve_and_says_why(site):
    cluster = site.cluster
    node = fail_over_and_start_former_primary(site)
    shutil.rmtree(node.data / "postgresql")
    cluster.storage = format_stanza(site.former_primary_url)
    start_and_unseal(cluster, node)
    wait_for_problem(cluster, node, "no_active_node", "another database server")
    for _ in range(6):  # for a moment, no peer leads
        # The only successor may have just stepped down itself.
        wait_for(lambda: cluster.leader().request("PUT", "sys/step-down", token=cluster.token).status == 204)
        write(cluster, "later")
    assert node.request("GET", SECRET, token=cluster.token).status == 503


def test_node_that_reaches_only_a_replica_blames_the_database_and_no_other_node(site):
    node = site.cluster.standbys()[0]
    site.pair.primary.stop()
    wait_for_problem(site.cluster, node, "no_active_node", "unreachable or read-only")
    (entry,) = node.request("GET", "sys/problems/public").data["problems"]
    assert entry["remedy"].startswith("\"journalctl -u strongroom -g 'database unavailable'")
    wait_for(lambda: any("database unavailable" in line and "is read-only" in line for line in node.log.splitlines()))
    errors = node.request("GET", SECRET, token=site.cluster.token).errors
    assert errors == "this node cannot confirm its state with its database and cannot serve requests"


def test_both_active_nodes_report_a_split_until_the_former_primary_stops(site):
    cluster = site.cluster
    node = fail_over_and_start_former_primary(site)
    others = cluster.running()
    shutil.rmtree(node.data / "postgresql")
    cluster.storage = format_stanza(site.former_primary_url)
    for other in others:
        cluster.pause(other)
    start_and_unseal(cluster, node)
    wait_for(lambda: cluster.health(node) == 200)
    for other in others:
        cluster.resume(other)
    for each in (node, others[0]):
        assert wait_for_problem(cluster, each, "database_split")[0] == "database_split"
    site.pair.primary.stop()
    site.pair.replica.stop()  # the others then query the forked node, and must not wait for it
    site.pair.replica.start()
    cluster.wait(lambda: sorted(map(cluster.health, others)) == [200, 429], "the nodes of the primary")
    assert cluster.root(others[0], "GET", SECRET).data == {"state": "new"}


def test_health_says_that_writes_may_be_lost_if_the_active_node_dies_with_the_primary(site):
    cluster = site.cluster
    leader = cluster.leader()
    site.pair.stop_replication()
    write(cluster, "unreplicated")
    cluster.pause(leader)
    site.pair.primary.crash()
    cluster.kill(leader)
    site.pair.fail_over()
    (former_id,) = (name for name, address in list_members(cluster).items() if address == leader.address)
    wait_for_problem(cluster, cluster.leader(), "database_writes_unconfirmed", former_id)


def test_nodes_that_wait_for_the_writes_of_another_name_it(site):
    cluster = site.cluster
    leader = cluster.leader()
    (leader_id,) = (name for name, address in list_members(cluster).items() if address == leader.address)
    standbys = cluster.standbys()
    cluster.stop(leader)
    cluster.storage = format_stanza(site.former_primary_url)  # it will not find the new primary
    start_and_unseal(cluster, leader)
    cluster.activate(leader)
    site.pair.stop_replication()
    for standby in standbys:
        cluster.pause(standby)
    cluster.root(leader, "PUT", SECRET, {"state": "unreplicated"})
    site.pair.fail_over()
    for standby in standbys:
        cluster.resume(standby)
    wait_for_problem(cluster, standbys[0], "database_diverged", f'local copy of node "{leader_id}"')
