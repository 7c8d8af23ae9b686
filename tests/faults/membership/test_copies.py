"""Copies of a cluster's machines run beside it, or an operator gives `peers.json` to one node of a working cluster."""

import asyncio
import json
import shutil
from contextlib import contextmanager
from itertools import count

import asyncpg
import pytest
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.database_cluster import DatabaseCluster, running_database, running_database_cluster
from support.harness.polling import wait_until
from support.servers.databases.postgres import DATABASE
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY

from strongroom_cluster.raft.store import RaftSettings, open_raft_store

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DUPLICATE = "several nodes have the same ID"


@contextmanager
def copied_machines(production, folder):
    """Yield stopped copies of all nodes, at new addresses. Their `retry_join` lists only each other."""
    copies = Cluster(folder, len(production.nodes), environment=PATIENT)
    copies.seal, copies.token, copies.patience = production.seal, production.token, 60
    for node in production:
        production.pause(node)
        shutil.copytree(node.data, copies[node.name].data, dirs_exist_ok=True)
        production.resume(node)
    try:
        yield copies
    finally:
        copies.close(is_graceful=False)


def find_conflict(node):
    health = node.request("GET", "sys/health?standbyok=true")
    return health.body.get("cluster_conflict") if health.status == 503 else None


def look_up(node, token):
    return node.request("GET", "auth/token/lookup-self", token=token, seconds=60).status


def create_token(cluster):
    return cluster.root(cluster.leader(), "POST", "auth/token/create", {}).body["auth"]["client_token"]


def list_addresses(cluster):
    return {name: server["address"] for name, server in cluster.servers().items()}


def unpack_release(folder):
    try:
        return unpack(folder, PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))


@pytest.mark.parametrize("release", ["current", "previous in production", "previous on the copies"])
def test_production_keeps_its_writes_and_members_beside_copies_of_all_machines(tmp_path, release):
    binary = BINARY if release == "current" else unpack_release(tmp_path)
    with running_cluster(tmp_path / "production", binary=binary, environment=PATIENT) as production:
        token = create_token(production)
        addresses = list_addresses(production)
        with copied_machines(production, tmp_path / "copies") as copies:
            if release == "previous on the copies":
                copies.binary, production.binary = binary, BINARY
                for node in production:
                    production.stop(node)
                    production.start(node)
                    production.unseal(node)
            production.root(production.leader(), "POST", "auth/token/revoke", {"token": token})
            for node in copies:
                copies.start(node)
            numbers = count()

            def write_until_reported():
                path = f"cubbyhole/{next(numbers)}"
                production.root(production["n0"], "POST", path, {"v": 1})
                assert all(production.root(node, "GET", path).data == {"v": 1} for node in production)
                return all(DUPLICATE in node.log for node in production) and all(map(find_conflict, copies))

            copies.wait(write_until_reported, "the copies are reported")
            assert all(DUPLICATE in node.log and "peer connected" not in node.log for node in copies)
            assert {find_conflict(node) for node in copies} == {"duplicate_node"}
            assert look_up(copies["n0"], token) == 503
            assert [look_up(node, token) for node in production] == [403] * 3
            assert list_addresses(production) == addresses
            production.verify_replicas()


@pytest.mark.parametrize("release", ["current", "previous in production"])
def test_peers_file_on_a_stale_node_changes_nothing_and_names_the_leader(tmp_path, release):
    binary = BINARY if release == "current" else unpack_release(tmp_path)
    with running_cluster(tmp_path / "nodes", binary=binary, environment=PATIENT) as cluster:
        cluster.patience = 60
        token = create_token(cluster)
        stale, leader = cluster.standbys()[0], cluster.leader()
        assert look_up(stale, token) == 200
        cluster.stop(stale)
        cluster.root(leader, "POST", "auth/token/revoke", {"token": token})
        peers_file = stale.data / "peers.json"
        peers_file.write_text(json.dumps([{"id": stale.name, "address": f"{stale.host}:{stale.cluster_port}"}]))
        stale.binary = BINARY
        cluster.start(stale)
        cluster.wait(lambda: find_conflict(stale) or cluster.health(leader) == 530, "the node has decided")
        assert (find_conflict(stale), look_up(stale, token), look_up(leader, token)) == ("quorum_not_lost", 503, 403)
        assert f"leader={leader.name}" in stale.log.partition("quorum recovery not started")[2]
        cluster.stop(stale)
        peers_file.unlink()
        cluster.start(stale)
        cluster.unseal(stale)
        assert look_up(stale, token) == 403
        cluster.verify_replicas()


@pytest.mark.parametrize("outage", ["kill", "stop", "pause"])
@pytest.mark.parametrize("role", ["leader", "standby"])
def test_copy_that_starts_while_its_original_is_away_stays_out(tmp_path, outage, role):
    with (
        running_cluster(tmp_path / "production", environment=PATIENT) as production,
        copied_machines(production, tmp_path / "copies") as copies,
    ):
        addresses = list_addresses(production)
        token = create_token(production)
        assert [look_up(node, token) for node in production] == [200] * 3
        original = production.leader() if role == "leader" else production.standbys()[0]
        getattr(production, outage)(original)
        copy = copies[original.name]
        copies.start(copy)
        copies.wait(lambda: DUPLICATE in copy.log, "the copy is rejected")
        (production.resume if outage == "pause" else production.start)(original)
        production.unseal(original)
        production.root(original, "POST", "auth/token/revoke", {"token": token})
        assert (find_conflict(copy), list_addresses(production)) == ("duplicate_node", addresses)
        assert "peer connected" not in copy.log
        production.verify_replicas()


def test_copies_with_productions_cluster_addr_stay_out(tmp_path):
    with (
        running_cluster(tmp_path / "production", environment=PATIENT) as production,
        copied_machines(production, tmp_path / "copies") as copies,
    ):
        for node in copies:
            node.relay_port = production[node.name].cluster_port
            copies.start(node)
        copies.wait(lambda: all(map(find_conflict, copies)), "the copies stay out")
        metrics = production["n0"].request("GET", "sys/metrics", token=production.token).body
        assert "vault.ha.duplicate_node" in json.dumps(metrics)
        production.verify_replicas()


def test_recovered_node_fences_a_majority_that_kept_running_while_it_was_cut_off(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        cluster.patience = 60
        survivor, leader = cluster.standbys()[0], cluster.leader()
        cluster.stop(survivor)
        cluster.wait(lambda: "peer unreachable" in leader.log, "the others have served alone for several seconds")
        (survivor.data / "peers.json").write_text(json.dumps([{"id": survivor.name, "address": f"{survivor.host}:1"}]))
        recover_offline(survivor)
        cluster.start(survivor)
        expected = [200 if node is survivor else 530 for node in cluster]
        cluster.wait(lambda: [cluster.health(node) for node in cluster] == expected, "the majority is fenced")
        cluster.root(survivor, "POST", "cubbyhole/recovered", {"v": 1})


def recover_offline(node):
    """Run the recovery without a cluster port, as on a machine that is cut off."""

    async def recover():
        store = open_raft_store(node.data, RaftSettings(node.name, node.host, 0, f"{node.host}:1"))
        await store.start_raft(None)
        await wait_until(lambda: store.log.is_active and not (node.data / "rescue").exists())
        await store.close()

    asyncio.run(recover())


def copy_database(server):
    """Copy the database of a stopped cluster, and return the copy's URL."""

    async def copy():
        connection = await asyncpg.connect(server.url.replace(f"/{DATABASE}?", "/template1?"))
        await connection.execute(f"CREATE DATABASE rehearsal TEMPLATE {DATABASE}")
        await connection.close()

    asyncio.run(copy())
    return server.url.replace(f"/{DATABASE}?", "/rehearsal?")


def test_node_of_a_copied_database_gets_no_connection_to_production(tmp_path):
    with (
        running_database("postgresql") as server,
        running_database_cluster(tmp_path / "production", server.url, 2) as production,
    ):
        leader = production.leader()
        production.wait(lambda: len(production.root(leader, "GET", "sys/ha-status").body["nodes"]) == 2, "both echo")
        production.close()
        copies = DatabaseCluster(tmp_path / "copies", copy_database(server), 1)
        copies.seal, copies.token = production.seal, production.token
        shutil.copytree(production["n0"].data, copies["n0"].data, dirs_exist_ok=True)
        for node in production:
            production.start(node)
            production.unseal(node)
        try:
            copies.start(copies["n0"])
            production.wait(lambda: DUPLICATE in production["n1"].log, "production rejects the copy", 60)
            copies.root(copies.leader(), "POST", "cubbyhole/rehearsal", {"v": 1})
            assert production["n1"].request("GET", "cubbyhole/rehearsal", token=production.token).status == 404
        finally:
            copies.close(is_graceful=False)
