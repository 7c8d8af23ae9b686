"""A standby that cannot forward leaves service, and a leader that no standby can forward to hands over."""

from itertools import permutations

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.workers import write_patched_command

pytestmark = pytest.mark.slow

FIREWALL = """
from strongroom_cluster.forwarding.sender import ForwardSender
async def connect(sender, link, target, connect=ForwardSender._connect):
    if os.path.exists(f"block-{target[0]}"):
        raise TimeoutError
    await connect(sender, link, target)
async def forward(sender, peer, *arguments, forward=ForwardSender.forward):
    if os.path.exists(f"block-{peer}"):
        sender.abandon_peer(peer)
    return await forward(sender, peer, *arguments)
ForwardSender._connect = connect
ForwardSender.forward = forward
"""


@pytest.mark.parametrize("kind", ["raft", "postgresql"])
def test_nodes_that_pass_their_health_check_can_write_despite_a_one_way_firewall(tmp_path, kind):
    options = {"binary": write_patched_command(tmp_path, FIREWALL), "environment": PATIENT | {"VAULT_WORKERS": "0"}}
    with running_storage(kind) as storage, running_cluster(tmp_path, storage=storage, **options) as cluster:
        leader = cluster.leader()
        first, second = cluster.standbys()

        def list_problems():
            problems = cluster.root(leader, "GET", "sys/problems").data["problems"]
            return [(problem["code"], problem["node"]) for problem in problems]

        def list_node_ids():
            nodes = cluster.root(leader, "GET", "sys/ha-status").body["nodes"]
            return {node["api_address"]: node["node_id"] for node in nodes}

        cluster.wait(lambda: len(list_node_ids()) == 3, "all nodes are known")
        ids = list_node_ids()
        (first.folder / f"block-{ids[leader.address]}").touch()
        cluster.wait(lambda: cluster.health(first) == 503, "the standby leaves service")
        cluster.wait(lambda: ("forwarding_failing", ids[first.address]) in list_problems(), "the problem names it")
        cluster.wait(
            lambda: b"serves no writes: timeout" in cluster.root(leader, "GET", "sys/problems").raw, "its cause"
        )
        assert cluster.leader() is leader

        (second.folder / f"block-{ids[leader.address]}").touch()
        cluster.wait(lambda: cluster.health(leader) == 429, "the leader hands over")
        cluster.wait(lambda: set(map(cluster.health, cluster)) == {200, 429}, "all nodes are in service")
        for node in cluster:
            assert node.request("PUT", "cubbyhole/a", {"a": 1}, cluster.token).status == 204


@pytest.mark.parametrize("fault", ["partitioned leader", "standbys cannot dial"])
def test_standby_takes_over_from_a_database_leader_that_receives_no_echoes(tmp_path, fault):
    options = {"binary": write_patched_command(tmp_path, FIREWALL), "environment": PATIENT | {"VAULT_WORKERS": "0"}}
    with running_storage("postgresql") as storage, running_cluster(tmp_path, storage=storage, **options) as cluster:
        leader = cluster.leader()
        standbys = cluster.standbys()

        def list_nodes():
            return cluster.root(leader, "GET", "sys/ha-status").body["nodes"]

        cluster.wait(lambda: len(list_nodes()) == 3, "all nodes are known")
        ids = {node["api_address"]: node["node_id"] for node in list_nodes()}
        is_partitioned = fault == "partitioned leader"
        for source, target in permutations(cluster, 2):
            if leader in (source, target) if is_partitioned else source is not leader:
                (source.folder / f"block-{ids[target.address]}").touch()

        cluster.wait(lambda: 200 in map(cluster.health, standbys), "a standby takes over")
        cluster.wait(lambda: set(map(cluster.health, cluster)) == {200, 429, 503}, "two nodes are in service")
        assert (cluster.health(leader) == 503) is is_partitioned
        for node in cluster:
            if cluster.health(node) != 503:
                assert node.request("PUT", "cubbyhole/a", {"a": 1}, cluster.token).status == 204
