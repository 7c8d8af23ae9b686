"""Restores among real nodes: files, journals and mutual TLS, in one process."""

import asyncio

import pytest

from strongroom_cluster.archive.layout import ArchiveOrigin, SumsSealer
from strongroom_cluster.archive.unpack import RestoreContext, unpack_archive
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.snapshots import staging
from strongroom_cluster.snapshots.staging import StageDraft
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_storage.errors import LogBusy, NotActive, RootKeyInvalid

pytestmark = pytest.mark.integration

ROOT_KEY = bytes(range(32))
STAGE = bytes(range(16))
FACTS = ArchiveOrigin("1", "now", 1, "id", "name", {}, 1)


async def put(store, path, value):
    with store.barrier.view("a/").transaction() as tx:
        tx.put(path, value)
    return await tx.commit()


def get(store, path):
    if store.barrier.is_sealed:
        store.barrier.unseal(ROOT_KEY)
    return store.barrier.view("a/").get(path)


def archive(store, root=ROOT_KEY):
    moment, index, term = store.open_read_view()
    data = b"".join(ArchiveWriter(moment, (index, term), store.log.members, FACTS, SumsSealer(root)).iter_chunks())
    moment.close()
    return data


async def stage(store, data, name=STAGE):
    """On a thread, as a node does it: whoever leads must be heard meanwhile."""

    def build():
        file = store.stages.folder / staging.UPLOAD
        file.write_bytes(data)
        draft = StageDraft(store.stages.folder, staging.BUILT)
        unpack_archive(file, draft, RestoreContext(ROOT_KEY, store.applied_index), lambda _get: None, is_forced=False)
        file.unlink()
        return draft

    store.stages.adopt(await asyncio.to_thread(build), name)


def watched(store):
    """Barriers follow, as the node has them do."""
    seen = []

    def replaced():
        seen.append(store.backend.epoch)
        if store.barrier.is_sealed:
            return
        try:
            store.barrier.on_store_replaced()
        except RootKeyInvalid:
            store.barrier.seal()

    store.on_replaced.append(replaced)
    return seen


async def begun(cluster):
    for name in list(cluster.addresses):
        await cluster.start(name)
    leader = await cluster.leader()
    await leader.barrier.keyring.initialize(ROOT_KEY)
    leader.barrier.unseal(ROOT_KEY)
    return leader


async def test_a_restore_reaches_every_node_at_once(cluster, until):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    data = archive(leader)
    await until(lambda: all(store.applied_index == leader.applied_index for store in cluster.stores.values()))
    assert all(get(store, "k") == b"saved" for store in cluster.stores.values())
    seen = {name: watched(store) for name, store in cluster.stores.items()}
    await put(leader, "k", b"later")
    await put(leader, "more", b"later")
    await leader.barrier.keyring.rotate()
    members = leader.log.members
    await stage(leader, data)
    index = await leader.log.restore(STAGE)
    assert index == leader.applied_index
    await until(lambda: all(store.applied_index >= index for store in cluster.stores.values()))
    for store in cluster.stores.values():
        assert get(store, "k") == b"saved"
        assert get(store, "more") is None
        assert store.barrier.keyring.status().term == 1
        assert store.log.members == members
        assert store.log.era == 1
    assert [len(times) for times in seen.values()] == [1, 1, 1]
    await put(leader, "k", b"after")
    await until(lambda: all(get(store, "k") == b"after" for store in cluster.stores.values()))
    for name in list(cluster.stores):
        await cluster.stores.pop(name).close()
        again = await cluster.start(name)
        await until(lambda again=again: again.log.leader is not None)
        assert get(again, "k") == b"after"
        assert get(again, "more") is None
    assert not cluster.failures


async def test_a_node_that_was_down_gets_the_state_as_a_snapshot(cluster, until):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    data = archive(leader)
    await put(leader, "k", b"later")
    away = next(name for name, store in cluster.stores.items() if store is not leader)
    await cluster.kill(away)
    await stage(leader, data)
    await leader.log.restore(STAGE)
    back = await cluster.start(away)
    seen = watched(back)
    await until(lambda: back.applied_index >= leader.applied_index)
    assert get(back, "k") == b"saved"
    assert len(seen) == 1
    assert back.barrier.generation("keys") == leader.barrier.generation("keys")


async def test_counters_of_changes_only_grow(cluster, until):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    data = archive(leader)
    watched(leader)
    names = ("policy", "mounts", "identity", "quota", "config", "keys")
    with leader.barrier.view("sys/policy/").transaction() as tx:
        tx.put("x", b"later")
    await tx.commit()
    before = [leader.barrier.generation(name) for name in names]
    for _ in range(2):
        await stage(leader, data)
        await leader.log.restore(STAGE)
        after = [leader.barrier.generation(name) for name in names]
        assert all(new > old for old, new in zip(before, after, strict=True))
        before = after


async def test_what_waited_to_be_written_is_refused(cluster):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    data = archive(leader)
    watched(leader)
    await put(leader, "k", b"later")
    await stage(leader, data)
    began = RequestWrites(era=leader.log.era)
    restoring = asyncio.ensure_future(leader.log.restore(STAGE))
    outcomes = {"written": 0, "refused": 0}

    async def write(number):
        try:
            await put(leader, f"x{number}", b"x")
            outcomes["written"] += 1
        except (NotActive, LogBusy):
            outcomes["refused"] += 1

    number = 0
    while not restoring.done():
        number += 1
        await asyncio.gather(*(write(number * 100 + more) for more in range(20)))
    index = await restoring
    # What was acknowledged before the restore is gone with it, what came after it is there: nothing is mixed.
    left = leader.barrier.view("a/").walk()
    view = leader.barrier.view("a/")
    assert all(view.index_of(name) > index for name in left if name != "k")
    assert view.get("k") == b"saved"
    assert outcomes["written"] > 0
    # A request that has read what is gone may write nothing.
    token = CURRENT_WRITES.set(began)
    try:
        with pytest.raises(LogBusy, match="restored"):
            leader.barrier.view("a/").transaction()
    finally:
        CURRENT_WRITES.reset(token)
    await put(leader, "k", b"after")
    await leader.group.drain()


async def test_other_keys_close_every_barrier(cluster, until):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    data = archive(leader)
    for store in cluster.stores.values():
        await until(lambda store=store: store.applied_index == leader.applied_index)
        get(store, "k")
        watched(store)
    for store in cluster.stores.values():
        store.barrier.keys.import_root_key(
            leader.barrier.keys.export_root_key(ROOT_KEY[::-1])
        )  # as the node has them do
    await leader.barrier.keyring.rekey(ROOT_KEY[::-1])
    for store in cluster.stores.values():
        await until(lambda store=store: store.applied_index == leader.applied_index)
        store.barrier.keys.refresh()
    await stage(leader, data)  # as forced: it is of the root key before
    await leader.log.restore(STAGE)
    await until(lambda: all(store.barrier.is_sealed for store in cluster.stores.values()))
    assert all(get(store, "k") == b"saved" for store in cluster.stores.values())


async def test_only_the_leader_restores(cluster, until):
    leader = await begun(cluster)
    follower = next(store for store in cluster.stores.values() if store is not leader)
    await put(leader, "k", b"saved")
    await until(lambda: follower.applied_index == leader.applied_index)
    await stage(leader, archive(leader))
    with pytest.raises(ProposalRejected):
        await follower.log.restore(STAGE)
    with pytest.raises(ProposalRejected):
        await leader.log.restore(STAGE[::-1])


async def test_a_restore_ends_when_the_node_leaves(cluster):
    leader = await begun(cluster)
    await put(leader, "k", b"saved")
    await stage(leader, archive(leader))
    for name, store in list(cluster.stores.items()):
        if store is not leader:
            await cluster.kill(name)
    restoring = asyncio.ensure_future(leader.log.restore(STAGE))
    await asyncio.sleep(0)
    await leader.leave()
    with pytest.raises(ProposalRejected):
        await restoring
    assert not leader.stages.has(STAGE)
    assert get(leader, "k") == b"saved"
