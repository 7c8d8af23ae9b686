"""Restores among real nodes: files, journals and mutual TLS, in one process."""

import asyncio

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.archive.layout import ArchiveOrigin, ChecksumAuthenticator
from strongroom_cluster.archive.unpack import RestoreContext, unpack_archive
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.snapshots import staging
from strongroom_cluster.snapshots.staging import create_staged_draft
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_storage.errors import LogBusy, NotActive, RootKeyInvalid

pytestmark = pytest.mark.integration

ROOT_KEY = bytes(range(32))
STAGE = bytes(range(16))
ORIGIN = ArchiveOrigin("1", "now", 1, "id", "name", {}, 1)


async def put(store, path, value):
    with store.barrier.view("a/").transaction() as tx:
        tx.put(path, value)
    return await tx.commit()


def get(store, path):
    if store.barrier.is_sealed:
        store.barrier.unseal(ROOT_KEY)
    return store.barrier.view("a/").get(path)


def build_archive(store, root=ROOT_KEY):
    read_view, index, term = store.open_read_view()
    data = b"".join(
        ArchiveWriter(read_view, (index, term), store.log.members, ORIGIN, ChecksumAuthenticator(root)).iter_chunks()
    )
    read_view.close()
    return data


async def stage(store, data, name=STAGE):
    """Stage an archive on a thread, as a node does, so that heartbeats continue."""

    def build():
        file = store.stages.directory / staging.UPLOAD_FILE
        file.write_bytes(data)
        draft = create_staged_draft(store.stages.directory, staging.UNPACKED_DRAFT)
        unpack_archive(file, draft, RestoreContext(ROOT_KEY, store.applied_index), lambda _get: None, is_forced=False)
        draft.finish()
        file.unlink()
        return draft

    store.stages.adopt(await asyncio.to_thread(build), name)


def watch_replacements(store):
    """Make the barrier follow store replacements, as a node does, and return the list of their epochs."""
    replacements = []

    def on_replaced():
        replacements.append(store.backend.epoch)
        if store.barrier.is_sealed:
            return
        try:
            store.barrier.on_store_replaced()
        except RootKeyInvalid:
            store.barrier.seal()

    store.on_replaced.append(on_replaced)
    return replacements


async def start_cluster(cluster):
    for name in list(cluster.addresses):
        await cluster.start(name)
    leader = await cluster.leader()
    await leader.barrier.keyring.initialize(ROOT_KEY)
    leader.barrier.unseal(ROOT_KEY)
    return leader


async def test_restore_replaces_the_state_on_every_node(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    data = build_archive(leader)
    await wait_until(lambda: all(store.applied_index == leader.applied_index for store in cluster.stores.values()))
    assert all(get(store, "k") == b"saved" for store in cluster.stores.values())
    replacements = {name: watch_replacements(store) for name, store in cluster.stores.items()}
    await put(leader, "k", b"later")
    await put(leader, "more", b"later")
    await leader.barrier.keyring.rotate()
    members = leader.log.members
    await stage(leader, data)
    index = await leader.log.restore(STAGE)
    assert index == leader.applied_index
    await wait_until(lambda: all(store.applied_index >= index for store in cluster.stores.values()))
    for store in cluster.stores.values():
        assert get(store, "k") == b"saved"
        assert get(store, "more") is None
        assert store.barrier.keyring.status().term == 1
        assert store.log.members == members
        assert store.log.store_generation == 1
    assert [len(epochs) for epochs in replacements.values()] == [1, 1, 1]
    await put(leader, "k", b"after")
    await wait_until(lambda: all(get(store, "k") == b"after" for store in cluster.stores.values()))
    for name in list(cluster.stores):
        await cluster.stores.pop(name).close()
        restarted = await cluster.start(name)
        await wait_until(lambda restarted=restarted: restarted.log.leader is not None)
        assert get(restarted, "k") == b"after"
        assert get(restarted, "more") is None
    assert not cluster.failures


async def test_node_that_was_down_receives_the_state_as_a_snapshot(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    data = build_archive(leader)
    await put(leader, "k", b"later")
    offline = next(name for name, store in cluster.stores.items() if store is not leader)
    await cluster.kill(offline)
    await stage(leader, data)
    await leader.log.restore(STAGE)
    restarted = await cluster.start(offline)
    replacements = watch_replacements(restarted)
    await wait_until(lambda: restarted.applied_index >= leader.applied_index)
    assert get(restarted, "k") == b"saved"
    assert len(replacements) == 1
    assert restarted.barrier.generation("keys") == leader.barrier.generation("keys")


async def test_barrier_generations_increase_with_every_restore(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    data = build_archive(leader)
    watch_replacements(leader)
    names = ("policy", "mounts", "identity", "quota", "config", "keys")
    with leader.barrier.view("sys/policy/").transaction() as tx:
        tx.put("x", b"later")
    await tx.commit()
    before = [leader.barrier.generation(name) % (1 << 64) for name in names]  # the stored counters
    for _ in range(2):
        await stage(leader, data)
        await leader.log.restore(STAGE)
        after = [leader.barrier.generation(name) % (1 << 64) for name in names]  # the stored counters
        assert all(new > old for old, new in zip(before, after, strict=True))
        before = after


async def test_writes_based_on_the_replaced_state_are_rejected(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    data = build_archive(leader)
    watch_replacements(leader)
    await put(leader, "k", b"later")
    await stage(leader, data)
    earlier_request = RequestWrites(store_generation=leader.log.store_generation)
    restore_task = asyncio.ensure_future(leader.log.restore(STAGE))
    outcomes = {"written": 0, "refused": 0}

    async def write(number):
        try:
            await put(leader, f"x{number}", b"x")
            outcomes["written"] += 1
        except NotActive, LogBusy:
            outcomes["refused"] += 1

    number = 0
    while not restore_task.done():
        number += 1
        await asyncio.gather(*(write(number * 100 + offset) for offset in range(20)))
    index = await restore_task
    # Writes acknowledged before the restore are gone, and later ones are present. The two states are never mixed.
    remaining_keys = leader.barrier.view("a/").walk()
    view = leader.barrier.view("a/")
    assert all(view.get_modify_index(name) > index for name in remaining_keys if name != "k")
    assert view.get("k") == b"saved"
    assert outcomes["written"] > 0
    # A request that read the replaced state must not write.
    token = CURRENT_WRITES.set(earlier_request)
    try:
        with pytest.raises(LogBusy, match="restored"):
            leader.barrier.view("a/").transaction()
    finally:
        CURRENT_WRITES.reset(token)
    await put(leader, "k", b"after")
    await leader.group_commit.drain()


async def test_restore_with_another_root_key_seals_every_barrier(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    data = build_archive(leader)
    for store in cluster.stores.values():
        await wait_until(lambda store=store: store.applied_index == leader.applied_index)
        get(store, "k")
        watch_replacements(store)
    for store in cluster.stores.values():
        # As a node does before a rekey.
        store.barrier.keys.import_root_key(leader.barrier.keys.export_root_key(ROOT_KEY[::-1]))
    await leader.barrier.keyring.rekey(ROOT_KEY[::-1])
    for store in cluster.stores.values():
        await wait_until(lambda store=store: store.applied_index == leader.applied_index)
        store.barrier.keys.refresh()
    await stage(leader, data)  # like a forced restore: the archive has the previous root key
    await leader.log.restore(STAGE)
    await wait_until(lambda: all(store.barrier.is_sealed for store in cluster.stores.values()))
    assert all(get(store, "k") == b"saved" for store in cluster.stores.values())


async def test_restore_is_rejected_on_a_follower_or_without_a_staged_state(cluster):
    leader = await start_cluster(cluster)
    follower = next(store for store in cluster.stores.values() if store is not leader)
    await put(leader, "k", b"saved")
    await wait_until(lambda: follower.applied_index == leader.applied_index)
    await stage(leader, build_archive(leader))
    with pytest.raises(ProposalRejected):
        await follower.log.restore(STAGE)
    with pytest.raises(ProposalRejected):
        await leader.log.restore(STAGE[::-1])


async def test_restore_is_aborted_when_the_leader_leaves_the_cluster(cluster):
    leader = await start_cluster(cluster)
    await put(leader, "k", b"saved")
    await stage(leader, build_archive(leader))
    for name, store in list(cluster.stores.items()):
        if store is not leader:
            await cluster.kill(name)
    restore_task = asyncio.ensure_future(leader.log.restore(STAGE))
    await asyncio.sleep(0)
    await leader.leave()
    with pytest.raises(ProposalRejected):
        await restore_task
    assert not leader.stages.has(STAGE)
    assert get(leader, "k") == b"saved"
