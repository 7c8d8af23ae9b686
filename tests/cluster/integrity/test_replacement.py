"""A kill at any step of a store's replacement loses nothing, even if a power cut also tears the live store."""

from collections.abc import AsyncIterator
from contextlib import closing

import pytest
from cluster.raft.conftest import Cluster
from cluster.raft.disk.test_watermark import fill_through_leader
from cluster.raft.restore.test_restore import STAGE, build_archive, stage
from cluster.raft.test_store import ROOT_KEY, read, start_cluster
from support.harness.faults.corruption import find_file, flip_after
from support.harness.faults.kill_points import record_kill_points, restore_image
from support.harness.polling import wait_until

from strongroom_cluster.replicas.repair import ChangeBuffer, ReplicaRepairer

pytestmark = [
    pytest.mark.integration,
    pytest.mark.parametrize("is_power_cut", [False, True], ids=["kill", "power cut"]),
]

WRITE_COUNT = 5
STEPS_MIN = 8  # fewer would mean that the steps are not recorded


@pytest.fixture
async def cluster(tmp_path) -> AsyncIterator[Cluster]:
    nodes = Cluster(tmp_path)
    try:
        await start_cluster(nodes)
        leader = await fill_through_leader(nodes, WRITE_COUNT)
        await wait_until(lambda: all(store.applied_index >= leader.applied_index for store in nodes.stores.values()))
        yield nodes
    finally:
        await nodes.close()


async def find_standby(cluster: Cluster) -> str:
    leader = await cluster.leader()
    return next(name for name, store in cluster.stores.items() if store is not leader)


async def restart_from_each(cluster: Cluster, name: str, images: list, is_power_cut: bool) -> AsyncIterator:
    """Start a member from each image, and yield it once it has caught up."""
    assert len(images) >= STEPS_MIN
    index = (await cluster.leader()).applied_index
    for image in images:
        await cluster.kill(name)
        restore_image(image, cluster.folder / name, is_power_cut=is_power_cut)
        store = await cluster.start(name)
        await wait_until(lambda store=store: store.applied_index >= index)
        assert not store.local_repair_count
        assert (await store.checker.check()) == ((), True)
        yield store


async def test_rebuild_from_local_files(node, is_power_cut: bool) -> None:
    flip_after(find_file(node.directory, "store"), b"k/before")
    with record_kill_points(node.directory) as images:
        assert (await node.store.checker.check()).is_intact
    assert len(images) >= STEPS_MIN
    for image in images:
        await node.stop()
        restore_image(image, node.directory, is_power_cut=is_power_cut)
        await node.start()
        await node.assert_intact()


@pytest.mark.parametrize("node", ["raft"], indirect=True)
async def test_restore(node, is_power_cut: bool) -> None:
    archive = build_archive(node.store)
    restored = dict(node.expected)
    await node.put("after the snapshot")
    previous = node.expected
    with record_kill_points(node.directory) as images:
        await stage(node.store, archive)
        await node.store.log.restore(STAGE)
        await wait_until(lambda: len(list(node.directory.glob("checkpoint-*"))) == 1)
    outcomes = []
    for image in images:
        await node.stop()
        restore_image(image, node.directory, is_power_cut=is_power_cut)
        await node.start()
        outcomes.append(node.store.barrier.view("k/").get("after the snapshot") is None)
        assert not node.store.local_repair_count
        node.expected = restored if outcomes[-1] else previous
        await node.assert_intact()
    assert outcomes == sorted(outcomes)
    assert outcomes.count(False) >= STEPS_MIN <= outcomes.count(True)


async def test_snapshot_from_the_leader(cluster, is_power_cut: bool) -> None:
    name = await find_standby(cluster)
    await cluster.kill(name)
    leader = await fill_through_leader(cluster, 1, start=WRITE_COUNT)
    await stage(leader, build_archive(leader))
    index = await leader.log.restore(STAGE)  # a node that has missed a restore needs a snapshot
    store = await cluster.start(name)
    with record_kill_points(store.directory) as images:
        await wait_until(lambda: store.applied_index >= index and not (store.directory / "new-snapshot").exists())
    assert any((image / "installing").exists() for image in images)
    async for store in restart_from_each(cluster, name, images, is_power_cut):
        assert all(read(store, number) for number in range(WRITE_COUNT + 1))


async def test_repair_from_a_peer(cluster, is_power_cut: bool) -> None:
    leader = await cluster.leader()
    name = await find_standby(cluster)
    store = cluster.stores[name]
    store.barrier.unseal(ROOT_KEY)
    store.backend.apply([(b"logical/x/k1", None)])
    store.quarantine.enter("differs from the majority")

    async def load_from_leader(draft, _index) -> None:
        with closing(leader.backend.open_read_view()) as view:
            draft.append(list(view.items()))

    with record_kill_points(store.directory) as images, closing(ChangeBuffer(store.replica.machine)) as changes:
        await ReplicaRepairer(store.replica).repair(load_from_leader, changes, None)
    async for store in restart_from_each(cluster, name, images, is_power_cut):
        assert store.quarantine.is_active or read(store, 1)
        assert all(read(store, number) for number in range(2, WRITE_COUNT))
    assert not store.quarantine.is_active
