"""A restore keeps credentials only if the cluster descends from the snapshot. Any other snapshot needs -exact."""

import asyncio
import shutil
from contextlib import asynccontextmanager

import pytest
from support.harness.clusters.restores import RestoringNode
from support.harness.polling import wait_until
from support.harness.raft_node import Body

from strongroom_cluster.errors import ProposalRejected
from strongroom_node.backup import lineage
from strongroom_node.runtime.eras import EraRecorder
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.entry import FIRST_DATA_KEY, FLAGS_OFFSET
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration

CURRENT_ERA = f"{lineage.PREFIX}current"


@pytest.fixture
def node(root_node):
    return root_node


@asynccontextmanager
async def running_backup(node, folder):
    """Start a node on a copy of another node's files, as a clone or a backup of the disk would."""
    copy = RestoringNode(folder)
    await copy.core.start()
    try:
        copy.token, copy.share = node.token, node.share
        await copy.unseal()
        await wait_until(lambda: "expiration" in copy.core.duties)
        yield copy
    finally:
        await copy.core.stop()


async def back_up_disk(node, folder):
    await node.store.group_commit.drain()
    return shutil.copytree(node.store.directory, folder)


async def elect_again(node) -> None:
    await node.core.seal_manager.seal()
    await node.unseal_again()


def read_credentials(node) -> dict:
    records = node.store.backend.scan_records(FIRST_DATA_KEY)(1 << 20)
    return {key: record[FLAGS_OFFSET:] for key, record in records if not key.startswith((b"core/", b"counters/"))}


async def assert_rejected(node, archive, **options) -> None:
    before = read_credentials(node)
    with pytest.raises(BadRequest, match=r"does not descend from it.* use -exact.* curl .*\?exact=true"):
        await node.restore(archive, **options)
    assert read_credentials(node) == before


@pytest.mark.parametrize("later_writes", [0, 30], ids=["lower index", "higher index"])
@pytest.mark.parametrize("force", [False, True])
async def test_snapshot_that_is_newer_than_a_backup_of_the_storage_needs_exact(node, tmp_path, force, later_writes):
    leaked = await node.create_token()
    older = await node.save()
    backup = await back_up_disk(node, tmp_path / "backup")
    await node.write("auth/token/revoke", body={"token": leaked})
    issued = await node.create_token()
    newer = await node.save()
    async with running_backup(node, backup) as returned:
        for number in range(later_writes):
            await returned.put("padding", str(number))
        await assert_rejected(returned, newer, force=force)
        await returned.restore(older, force=force)
        assert "on hold" in await returned.restore(newer, force=force, exact=True)
        assert [await returned.accepts(token) for token in (leaked, issued)] == [False, True]


async def test_snapshot_with_a_single_write_where_the_backup_has_its_election_needs_exact(node, tmp_path):
    await node.core.duties.stop()
    backup = await back_up_disk(node, tmp_path / "backup")
    await node.put("k", "lost")
    newer = await node.save()
    async with running_backup(node, backup) as returned:
        await assert_rejected(returned, newer)


@pytest.mark.parametrize("elections", [1, 2])
async def test_cluster_and_its_clone_reject_each_others_snapshots(node, tmp_path, elections):
    backup = await back_up_disk(node, tmp_path / "clone")
    await elect_again(node)
    async with running_backup(node, backup) as clone:
        archives = [await clone.save(), await node.save()]
        for each, archive in zip((node, clone), archives, strict=True):
            for number in range(10):
                await each.put("padding", str(number))
            for _ in range(elections - 1):
                await elect_again(each)
            await assert_rejected(each, archive)


async def test_snapshot_ahead_of_the_current_era_needs_exact(node, monkeypatch):
    """A virtual machine that returns to a snapshot of its memory continues its era."""
    await node.put("k", "v")
    positions = node.core.eras.list_positions()
    await node.put("k", "lost")
    archive = await node.save()
    monkeypatch.setattr(node.core.eras, "list_positions", lambda: positions)
    await assert_rejected(node, archive)


async def test_way_back_from_an_exact_restore_needs_exact(node):
    oldest = await node.save()
    token = await node.create_token()
    earlier = await node.save()
    await node.write("auth/token/revoke", body={"token": token})
    later = await node.save()
    await node.restore(earlier, exact=True)
    since = await node.save()
    await assert_rejected(node, later)
    for archive in (earlier, since, oldest):
        assert "on hold" not in await node.restore(archive)
    assert "on hold" in await node.restore(later, exact=True)
    assert not await node.accepts(token)


async def test_own_snapshot_whose_key_a_forced_restore_has_discarded_needs_exact(node):
    token = await node.create_token()
    earlier, earlier_share = await node.save(), node.share
    await node.rekey()
    later = await node.save()
    await node.write("auth/token/revoke", body={"token": token})
    await node.restore(earlier, force=True)
    await node.unseal_again(earlier_share)
    await assert_rejected(node, later, force=True)
    assert not await node.accepts(token)


async def test_snapshots_of_earlier_eras_and_from_before_the_first_one_keep_credentials(tmp_path, monkeypatch):
    node = RestoringNode(tmp_path)
    await node.core.start()
    try:
        archives = []
        with monkeypatch.context() as previous_release:
            previous_release.setattr(EraRecorder, "_start_era", lambda _self: None)
            await node.init()
            token = await node.create_token()
            archives.append(await node.save())
        await elect_again(node)
        archives.append(await node.save())
        with monkeypatch.context() as rollback:
            rollback.setattr(EraRecorder, "_start_era", lambda _self: None)
            await elect_again(node)
            await node.put("k", "v")
            archives.append(await node.save())
        await elect_again(node)
        await node.write("auth/token/revoke", body={"token": token})
        for archive in archives:
            assert "on hold" not in await node.restore(archive)
            assert not await node.accepts(token)
    finally:
        await node.core.stop()


@pytest.mark.parametrize("is_written", [False, True])
async def test_snapshot_from_before_a_new_leaders_duties_keeps_credentials(node, is_written):
    await node.core.active_duties.stop()
    await node.cluster.leave()
    await node.cluster.on_unsealed()
    await wait_until(lambda: node.store.log.is_active)
    if is_written:
        await node.put("k", "v")
    archive = await node.save()
    await node.core.active_duties.start()
    await node.put("k", "later")
    assert "on hold" not in await node.restore(archive)


async def test_era_is_the_first_write_even_if_its_first_attempt_is_rejected(node, monkeypatch):
    await node.core.duties.stop()
    await node.put("k", "v")
    view = node.store.barrier.root_view
    era = view.get(CURRENT_ERA)

    def reject(_command):
        future = asyncio.get_running_loop().create_future()
        future.set_exception(ProposalRejected("no quorum"))
        return future

    node.core.eras._require_era()
    with monkeypatch.context() as patch:
        patch.setattr(node.store.log, "propose", reject)
        with pytest.raises(StorageError):
            await node.put("k", "rejected")
    assert view.get(CURRENT_ERA) == era
    await node.put("k", "v")
    assert view.get(CURRENT_ERA) != era


async def test_corrupt_era_stops_no_write_and_makes_its_snapshots_need_exact(node):
    await node.put("k", "saved")
    archive = await node.save()
    record = node.store.backend.get(CURRENT_ERA.encode())
    node.store.backend.apply([(CURRENT_ERA.encode(), record[:-1])])
    node.store.barrier.record_cache.clear()
    node.core.eras._require_era()
    await node.put("k", "v")
    with pytest.raises(BadRequest, match="does not descend"):
        await node.restore(archive)


async def test_snapshot_of_an_era_that_is_no_longer_retained_needs_exact(node, monkeypatch):
    monkeypatch.setattr(lineage, "ERAS_MAX", 2)
    archive = await node.save()
    for _ in range(3):
        node.core.eras._require_era()
        await node.put("k", "v")
    await assert_rejected(node, archive)


async def test_dry_run_has_the_restores_verdict_and_changes_nothing(node):
    earlier = await node.save()
    await node.put("k", "v")
    later = await node.save()
    await node.restore(earlier, exact=True)
    await wait_until(lambda: node.core.active_duties.is_running)
    with pytest.raises(BadRequest, match="does not descend"):
        await node.preview(later)
    for archive, exact, effects in (
        (later, True, (False, True)),
        (earlier, True, (False, False)),
        (earlier, False, (True, False)),
    ):
        data = (
            await node.request("update", "sys/storage/raft/snapshot-preview", upload=Body(archive), exact=exact)
        ).data
        assert (data["keeps_credentials"], data["starts_on_hold"]) == effects
    assert (await node.get("k"), node.core.components.takeover_hold.is_on_hold()) == (None, False)
