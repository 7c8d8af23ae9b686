"""An upgraded cluster keeps its storage format, and so its way back, until an operator finalizes the upgrade."""

import subprocess
from contextlib import ExitStack

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_database, running_database_cluster
from support.harness.clusters.next_release import NEW_ENGINE, NEXT_FORMAT, write_later_release
from support.servers.server import BINARY, ServerDidNotStart, clean_environment

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("storage", ["raft", "file", "postgresql", "mariadb"])]


@pytest.fixture
def start_cluster(tmp_path, storage):
    with ExitStack() as stack:

        def start(binary=BINARY):
            options = {"binary": binary, "environment": PATIENT, "tls": "required"}
            if storage in {"raft", "file"}:
                count = 3 if storage == "raft" else 1
                return stack.enter_context(running_cluster(tmp_path, count, storage=storage, **options))
            database = stack.enter_context(running_database(storage))
            return stack.enter_context(running_database_cluster(tmp_path, database.url, **options))

        yield start


def restart(cluster, binary, nodes):
    for node in nodes:
        if node.is_running:
            cluster.stop(node)
        node.binary = binary
        cluster.start(node)
        cluster.wait(lambda node=node: cluster.health(node) in {200, 429}, f"{node.name} serves")


def read_format(cluster):
    return cluster.root(cluster.leader(), "GET", "sys/ha-status").data["storage_format"]


def list_awaited(cluster):
    """Return the reasons without their node IDs, which are random with a database."""
    return [reason.removesuffix(reason.split()[-1]) for reason in read_format(cluster)["waiting_for"]]


def finalize(cluster, *flags):
    node = next(iter(cluster.standbys()), None) or cluster.leader()
    variables = {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token, "VAULT_CACERT": str(cluster.ca_file)}
    command = [BINARY, "operator", "finalize-upgrade", *flags]
    environment = clean_environment(cluster.folder, variables)
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def enable_new_engine(cluster):
    return cluster.leader().request("PUT", "sys/mounts/new", {"type": NEW_ENGINE}, cluster.token)


def test_upgrade_can_be_rolled_back_until_it_is_finalized(tmp_path, start_cluster):
    cluster, new = start_cluster(), write_later_release(tmp_path)
    *others, last = cluster
    restart(cluster, new, cluster)
    cluster.root(cluster.leader(), "PUT", "cubbyhole/a", {"value": "written by the new release"})
    assert "operator finalize-upgrade" in enable_new_engine(cluster).errors
    plan = finalize(cluster)
    assert (plan.returncode, "cannot be undone" in plan.stdout) == (2, True)
    assert (read_format(cluster)["current"], read_format(cluster)["rollback_possible"]) == (LATEST_FORMAT, True)

    restart(cluster, BINARY, cluster)
    assert cluster.root(cluster.leader(), "GET", "cubbyhole/a").data == {"value": "written by the new release"}

    if others:
        cluster.stop(last)
        restart(cluster, new, others[:1])
        restart(cluster, new, others[1:])
        for reason in ("the unreachable node ", "the node "):
            cluster.wait(lambda reason=reason: list_awaited(cluster) == [reason], reason)
            rejected = finalize(cluster, "-yes")
            assert (rejected.returncode, reason in rejected.stderr) == (2, True), rejected.stderr
            restart(cluster, BINARY, [last])
    restart(cluster, new, [last])
    cluster.wait(lambda: not list_awaited(cluster), "all nodes report the new format")
    assert read_format(cluster)["current"] == LATEST_FORMAT

    assert "The upgrade is final" in finalize(cluster, "-yes").stdout
    assert "Nothing was changed" in finalize(cluster, "-yes").stdout
    assert enable_new_engine(cluster).status == 204
    restart(cluster, new, cluster)
    assert (read_format(cluster)["current"], read_format(cluster)["rollback_possible"]) == (NEXT_FORMAT, False)
    with pytest.raises(ServerDidNotStart, match=f"format {NEXT_FORMAT}"):
        restart(cluster, BINARY, [last])


def test_new_cluster_starts_with_the_latest_format(tmp_path, start_cluster):
    cluster = start_cluster(write_later_release(tmp_path))
    assert enable_new_engine(cluster).status == 204


def test_upgrade_to_the_release_after_next_raises_the_format_that_it_needs(tmp_path, start_cluster):
    cluster = start_cluster()
    restart(cluster, write_later_release(tmp_path), cluster)
    restart(cluster, write_later_release(tmp_path, 2), cluster)
    assert (read_format(cluster)["current"], read_format(cluster)["rollback_possible"]) == (NEXT_FORMAT, True)
