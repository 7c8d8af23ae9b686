"""The command against three server processes: exit codes, consent, and the loss of the active node."""

from contextlib import closing

import pytest
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster, running_database
from support.takeover.catch_up import LiveSource
from support.takeover.cluster import run_catch_up, start_catch_up, start_on_hold

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(600)]

NAMES = ("a", "z")


def read_everywhere(cluster):
    """Return the values of the secrets on all running nodes."""
    cluster.leader()
    return {
        cluster.root(node, "GET", f"kv/data/{name}").data["data"]["value"]
        for node in cluster.running()
        for name in NAMES
    }


def test_catch_up_applies_on_all_nodes_or_none(tmp_path):
    source, file = LiveSource(), tmp_path / "backup.snap"

    def write_and_save(value):
        for name in NAMES:
            source.write_secret(name, value)
        file.write_bytes(source.save_snapshot())

    write_and_save(0)
    with closing(Cluster(tmp_path, seal=SHAMIR)) as cluster:
        start_on_hold(cluster, file, source.shares, source.root_token)
        write_and_save(1)
        standby = cluster.standbys()[0]
        assert cluster.root(standby, "POST", "kv/data/here", {"data": {"a": "b"}}).status == 200
        code, output = run_catch_up(cluster, standby, file)
        assert (code, "add -yes" in output) == (2, True), output
        code, output = run_catch_up(cluster, standby, file, "-yes")
        assert (code, "sys/takeover/writes/kv/: a client or" in output) == (1, True), output
        assert read_everywhere(cluster) == {0}
        code, output = run_catch_up(cluster, standby, file, "-yes", "-omit=sys/takeover/writes/kv/")
        assert (code, read_everywhere(cluster)) == (0, {1}), output

        # Kill the active node while it converts, and then once another node is receiving the new state.
        for value, pattern in ((2, "built"), (3, "received")):
            write_and_save(value)
            leader = cluster.leader()
            with start_catch_up(cluster, leader, file, "-yes") as process:
                while process.poll() is None and not any((node.data / "staged" / pattern).exists() for node in cluster):
                    pass  # the directory exists for milliseconds
                cluster.kill(leader)
                output = process.communicate()[0]
            values = read_everywhere(cluster)
            assert values == {value} or (values, "safe to repeat" in output) == ({value - 1}, True), output
            cluster.start(leader)
            cluster.unseal(leader)
            cluster.wait(lambda node=leader: cluster.root(node, "GET", "kv/data/a").status == 200, "it has rejoined")
            assert read_everywhere(cluster) == values
            code, output = run_catch_up(cluster, cluster.leader(), file, "-yes")
            assert (code, read_everywhere(cluster)) == (0, {value}), output


def test_cluster_on_postgresql_catches_up(tmp_path):
    source, file = LiveSource(), tmp_path / "backup.snap"
    for name in NAMES:
        source.write_secret(name, 0)
    file.write_bytes(source.save_snapshot())
    with (
        running_database("postgresql") as database,
        closing(DatabaseCluster(tmp_path, database.url, 2, SHAMIR)) as cluster,
    ):
        start_on_hold(cluster, file, source.shares, source.root_token)
        for name in NAMES:
            source.write_secret(name, 1)
            file.write_bytes(source.save_snapshot())
            code, output = run_catch_up(cluster, cluster.leader(), file, "-yes")
            assert code == 0, output
        assert (read_everywhere(cluster), "4 of 13 records needed no conversion" in output) == ({1}, True), output
