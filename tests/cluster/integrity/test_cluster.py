"""Three nodes in one process that lose their journals, or find their own stores corrupt."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from cluster.raft.conftest import Cluster
from cluster.raft.disk.test_watermark import fill_through_leader
from cluster.raft.test_store import read, start_cluster
from support.harness.faults.corruption import edit_marker, find_file, flip_after
from support.harness.polling import wait_until

from strongroom_cluster.errors import ProposalQuarantined

pytestmark = pytest.mark.integration


@pytest.fixture
async def cluster(tmp_path) -> AsyncIterator[Cluster]:
    nodes = Cluster(tmp_path)
    try:
        await start_cluster(nodes)
        leader = await fill_through_leader(nodes, 20)
        await wait_until(lambda: all(store.applied_index >= leader.applied_index for store in nodes.stores.values()))
        yield nodes
    finally:
        await nodes.close()


async def corrupt(store, *, is_repairable: bool) -> None:
    flip_after(find_file(store.directory, "store"), b"logical/x/k1")
    if not is_repairable:
        flip_after(find_file(store.directory, "journal"), b"logical/x/k1")
    assert (await store.checker.check()).is_intact is is_repairable


async def test_cluster_that_lost_all_journals_and_then_power_serves_all_writes(cluster) -> None:
    for name in cluster.addresses:
        for file in (cluster.folder / name).glob("journal/*.log"):
            file.unlink()
    await fill_through_leader(cluster, 1, start=20)
    await asyncio.gather(*map(cluster.kill, cluster.addresses))
    for name in cluster.addresses:
        edit_marker(cluster.folder / name, boot="another")
    await start_cluster(cluster)
    await fill_through_leader(cluster, 1, start=21)
    for store in cluster.stores.values():
        await wait_until(lambda store=store: read(store, 21) and not store.log.lacks_acknowledged_entries)
        assert all(read(store, number) for number in range(22))


async def test_cluster_whose_nodes_are_all_corrupt_repairs_itself(cluster) -> None:
    await asyncio.gather(*(corrupt(store, is_repairable=True) for store in cluster.stores.values()))
    await fill_through_leader(cluster, 1, start=20)
    assert all(read(store, 1) for store in cluster.stores.values())


@pytest.mark.parametrize("role", ["standby", "leader"])
async def test_node_that_cannot_repair_itself_stays_out_while_another_can_serve(cluster, role: str) -> None:
    leader = await cluster.leader()
    standby, down = (store for store in cluster.stores.values() if store is not leader)
    await cluster.kill(down.settings.node_id)
    node = leader if role == "leader" else standby
    await corrupt(node, is_repairable=False)
    await node.log.transfer_leadership()  # as `ReplicaChecks` does
    assert await fill_through_leader(cluster, 1, start=20) is not node
    with pytest.raises(ProposalQuarantined):
        await node.log.read_index()


async def test_one_node_serves_if_none_can_repair_itself_until_another_can(cluster) -> None:
    await asyncio.gather(*(corrupt(store, is_repairable=False) for store in cluster.stores.values()))
    leader = await fill_through_leader(cluster, 1, start=20)
    others = [store for store in cluster.stores.values() if store is not leader]
    assert all(store.quarantine.is_active for store in others)
    flip_after(find_file(others[0].directory, "journal"), b"logical/x/k1")
    await others[0].checker.check()
    await wait_until(lambda: leader.quarantine.is_active)
