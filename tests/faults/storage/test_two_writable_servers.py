"""Real nodes whose URL lists two writable PostgreSQL servers. They never choose between them."""

import shutil
from contextlib import closing

import pytest
from faults.storage.test_database import SECRET, run_cli, start_and_unseal, wait_for_problem
from faults.storage.test_database_hosts import fail_over_and_start_former_primary, site, write  # noqa: F401
from support.harness.clusters.database_cluster import TABLE, DatabaseCluster, format_stanza
from support.harness.polling import wait_for
from support.servers.databases.administration import run_program
from support.servers.server import ServerDidNotStart

pytestmark = pytest.mark.slow


def run_sql(site, server, text):  # noqa: F811
    url = site.former_primary_url.replace(site.pair.primary.address, server.address)
    return run_program(server, "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url, text=text.encode())


def assert_start_fails_and_names_both_servers(site, node):  # noqa: F811
    with pytest.raises(ServerDidNotStart):
        site.cluster.start(node)
    names = " and ".join(sorted([site.pair.primary.address, site.pair.replica.address]))
    last_line = node.log.strip().splitlines()[-1]
    assert f"{names} accept writes" in last_line
    assert "remove it from connection_url" in last_line
    assert "aside" not in last_line


def test_nodes_wait_for_a_restarting_primary_instead_of_returning_to_the_former_one(site):  # noqa: F811
    cluster, former, primary = site.cluster, site.pair.primary, site.pair.replica
    write(cluster, "old")
    former.crash()
    primary.promote()
    write(cluster, "new")
    for node in cluster:
        cluster.wait(lambda node=node: node.request("GET", SECRET, token=cluster.token).status == 200, "a read")
    former.start()
    former_log = run_sql(site, former, f"SELECT max(index) FROM {TABLE}_log")
    primary.stop()
    for node in cluster:
        assert node.request("PUT", SECRET, {"state": "lost"}, cluster.token).status == 503
    assert "no_active_node" not in wait_for_problem(cluster, cluster["n0"], "database_former_primary")
    primary.start()
    write(cluster, "later")
    assert run_sql(site, former, f"SELECT max(index) FROM {TABLE}_log") == former_log
    wait_for_problem(cluster, cluster.leader(), "database_second_server", f"this node uses {primary.address}")


def test_running_fork_neither_stops_a_node_with_its_directory_nor_gains_an_empty_one(site):  # noqa: F811
    cluster = site.cluster
    forked = fail_over_and_start_former_primary(site)
    kept, emptied = cluster.running()
    for node in (kept, emptied):
        cluster.stop(node)
    for node in (forked, emptied):
        shutil.rmtree(node.data / "postgresql")
    both_hosts, cluster.storage = cluster.storage, format_stanza(site.former_primary_url)
    start_and_unseal(cluster, forked)
    write(cluster, "fork")
    cluster.storage = both_hosts
    run_sql(site, site.pair.replica, f"UPDATE {TABLE}_lead SET renewed = renewed - interval '1 minute'")  # long unused
    start_and_unseal(cluster, kept)
    wait_for(lambda: cluster.health(kept) == 200)
    assert cluster.root(kept, "GET", SECRET).data == {"state": "new"}
    assert_start_fails_and_names_both_servers(site, emptied)
    site.pair.primary.stop()
    start_and_unseal(cluster, emptied)
    assert cluster.root(emptied, "GET", SECRET).data == {"state": "new"}


@pytest.mark.parametrize("keeps_copy", [True, False])
def test_listed_staging_copy_is_reported_and_stops_a_restarted_node_until_it_is_unlisted(site, keeps_copy):  # noqa: F811
    cluster, primary, copy = site.cluster, site.pair.primary, site.pair.replica
    write(cluster, "old")
    query = f"SELECT max(index) FROM {TABLE}_log"
    wait_for(lambda: run_sql(site, copy, query) == run_sql(site, primary, query))
    copy.promote()
    staging_url = site.former_primary_url.replace(primary.address, copy.address)
    with closing(DatabaseCluster(cluster.folder / "staging", staging_url, 1)) as staging:
        staging.seal, staging.token = cluster.seal, cluster.token
        start_and_unseal(staging, staging["n0"])
        write(staging, "staging")
        write(cluster, "production")
        node = cluster.standbys()[0]
        cluster.stop(node)
        if not keeps_copy:
            shutil.rmtree(node.data / "postgresql")
        assert_start_fails_and_names_both_servers(site, node)
        diagnosis = run_cli(cluster, node, "operator", "diagnose", f"-config={node.folder}/server.hcl")
        assert "accept writes" in " ".join(diagnosis.stdout.split())
        wait_for_problem(cluster, cluster.leader(), "database_second_server", copy.address)
        write(cluster, "undisturbed")
        cluster.storage = format_stanza(site.former_primary_url)
        start_and_unseal(cluster, node)
        assert cluster.root(node, "GET", SECRET).data == {"state": "undisturbed"}


def test_nodes_report_a_split_after_the_primary_restarts_beside_a_copy_and_resume_once_that_stops(site):  # noqa: F811
    cluster, primary, copy = site.cluster, site.pair.primary, site.pair.replica
    write(cluster, "old")
    copy.promote()
    write(cluster, "production")
    for node in cluster:
        cluster.pause(node)  # while the primary is down, the copy looks like a promoted replica
    primary.stop()
    primary.start()
    for node in cluster:
        cluster.resume(node)
    assert "no_active_node" not in wait_for_problem(cluster, cluster["n0"], "database_split")
    assert copy.address not in cluster["n0"].request("GET", "sys/health").raw.decode()
    assert "accept writes" in cluster["n0"].log
    copy.stop()
    write(cluster, "later")
