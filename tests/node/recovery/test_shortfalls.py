"""A recovery uses whatever is intact, and warns if it returns less than was requested, or with outdated keys."""

import base64
import io
import json
import shlex
import shutil
from asyncio import to_thread

import pytest
from support.harness.clusters.log_archive import AUTO, SCHEDULE, use_object_store
from support.takeover.recovery import format_time, list_objects, open_shared_store, replace_recovery_keys, run_cli

from strongroom_node.backup.log_archive.bundle import download_backup
from strongroom_node.backup.object_stores.directory import DirectoryObjectStore
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable

pytestmark = pytest.mark.integration


async def create_backup(rig):
    """Write two snapshots, each followed by an archived write. Return the node and the last write's index."""
    async with rig.run_source() as node:
        await node.put("a")
        await node.archive()
        await node.take_snapshot()
        index = await node.put("b")
        await node.archive()
    return node, index


async def read_undo_warnings(rig, time=None):
    return (await to_thread(download_backup, str(rig.backup), "", time, io.BytesIO(), bool))[1]


def fail_reads(monkeypatch, path, error_type):
    read = DirectoryObjectStore.read

    async def fail(name):
        yield b""
        raise error_type(f"cannot read {name}")

    monkeypatch.setattr(
        DirectoryObjectStore, "read", lambda store, name: fail(name) if name.endswith(path.name) else read(store, name)
    )


async def test_target_after_the_end_of_the_log_is_reported(rig):
    node, _ = await create_backup(rig)
    assert (await rig.recover(f"-to-time={format_time(node.clock())}"))["warnings"] == []
    [warning] = (await rig.recover(f"-to-time={format_time(node.clock() + 1)}"))["warnings"]
    assert "the target was not reached" in warning
    assert await read_undo_warnings(rig, node.clock() + 1) == [warning]


async def test_snapshot_without_the_log_that_its_schedule_archives_is_reported(rig):
    await create_backup(rig)
    shutil.rmtree(rig.backup / "log")
    for source in (rig.backup, list_objects(rig.backup, ".snap")[-1]):
        assert '"daily" has archive_log=true' in (await rig.recover(source=source))["warnings"][0]


async def test_later_changes_are_incomplete_if_a_snapshot_follows_the_end_of_the_log(rig):
    node, _ = await create_backup(rig)
    for path in list_objects(rig.backup, ".seg")[2:]:
        path.unlink()
    assert not (await rig.recover(f"-to-index={min(node.times)}"))["later"]["exact"]


@pytest.mark.parametrize(
    ("suffix", "error_type"), [(".snap", SystemUnreachable), (".snap", SystemRejected), (".keys", SystemUnreachable)]
)
async def test_earlier_object_replaces_one_that_the_store_does_not_serve(rig, monkeypatch, suffix, error_type):
    _, index = await create_backup(rig)
    path = list_objects(rig.backup, suffix)[-1]
    fail_reads(monkeypatch, path, error_type)
    report = await rig.recover()
    assert report["recovered"]["index"] >= index
    for warnings in (report["warnings"], await read_undo_warnings(rig)):
        assert (path.name in str(warnings)) == (suffix == ".snap")


async def test_error_for_a_segment_that_the_store_does_not_serve_names_a_reachable_time(rig, monkeypatch):
    await create_backup(rig)
    fail_reads(monkeypatch, list_objects(rig.backup, ".seg")[-1], SystemUnreachable)
    assert "the last time that can be reached" in (await rig.command())[2]


async def test_outage_does_not_end_the_later_log(rig, monkeypatch):
    node, _ = await create_backup(rig)
    read = DirectoryObjectStore.read
    segment_name = list_objects(rig.backup, ".seg")[-2].name

    def fail(*_arguments, **_options):
        raise SystemUnreachable("the connection was refused")

    def read_until_outage(store, name):
        if name.endswith(segment_name):
            monkeypatch.setattr(DirectoryObjectStore, "list", fail)
            fail()
        return read(store, name)

    monkeypatch.setattr(DirectoryObjectStore, "read", read_until_outage)
    code, _, err = await rig.command("-yes", f"-to-index={min(node.times)}")
    assert (code, "the connection was refused" in err) == (1, True), err


async def test_snapshots_own_keys_replace_missing_key_sets(rig):
    _, index = await create_backup(rig)
    for path in list_objects(rig.backup, ".keys"):
        path.unlink()
    report = await rig.recover()
    assert (report["recovered"]["index"] >= index, "has no key set" in report["warnings"][0]) == (True, True)


async def create_backup_with_new_key_holders(rig):
    """Return the node, the index of a write, and the recovery key that was replaced after that write."""
    async with rig.run_source() as node:
        former_share = await replace_recovery_keys(node)
        index = await node.put("a")
        await node.archive()
        await replace_recovery_keys(node)
        await node.archive()
    return node, index, former_share


@pytest.mark.parametrize(("deleted", "is_latest"), [(".keys", False), (".keys", True), (".seg", True)])
async def test_current_key_holders_stay_if_either_the_key_set_or_the_log_has_them(rig, deleted, is_latest):
    old, index, _ = await create_backup_with_new_key_holders(rig)
    list_objects(rig.backup, deleted)[-1].unlink()
    report = await rig.recover(*([] if is_latest else [f"-to-index={index}"]))
    assert ("the latest key set is missing" in str(report["warnings"])) == (deleted == ".keys")
    async with rig.run_recovered(old) as new:
        await new.core.seal_manager.key_store.check_recovery_key(base64.b64decode(old.share))


@pytest.mark.parametrize("deleted", [".keys", ".seg"])
async def test_recovery_with_replaced_keys_is_reported(rig, deleted):
    _, index, former_share = await create_backup_with_new_key_holders(rig)
    list_objects(rig.backup, deleted)[-1].unlink()
    report = await rig.recover(f"-to-index={index}", "-recovery-keys", keys=[former_share])
    assert "has the former seals and key holders" in str(report["warnings"])


async def test_recovered_cluster_whose_only_snapshot_is_missing_is_named(rig):
    old, _ = await create_backup(rig)
    earlier = f"-to-time={format_time(min(old.times.values()))}"
    assert (await rig.recover(earlier))["later"]["exact"]
    with open_shared_store(rig.backup) as store:
        async with rig.run_recovered(old, before_start=lambda node: use_object_store(node, store)) as new:
            await new.request("update", "sys/takeover/activate")
            services = new.cluster.snapshot_services
            await services.auto_snapshots.take_snapshot("daily")
            await new.put("c", "value")
            await services.log_archives.archive("daily")
            series = services.auto_snapshots.get_series("daily")
    shutil.rmtree(rig.backup / series.snapshot_prefix)
    [warning] = (await rig.recover())["warnings"]
    assert (series.name in warning, "cannot be recovered" in warning) == (True, True)
    assert await read_undo_warnings(rig) == [warning]
    assert not (await rig.recover(earlier))["later"]["exact"]
    words = ["operator", "recover", "-list", f"-from={rig.backup}"]
    assert f"Problem:   {warning}" in (await to_thread(run_cli, words, {}))[1]
    intact, orphan = json.loads((await to_thread(run_cli, [*words, "-format=json"], {}))[1])["backups"]
    assert (orphan.keys(), orphan["name"]) == (intact.keys(), series.name)


async def create_two_backups(rig):
    """Write snapshots of `other`, which has no log, before and after a write that `daily` archives."""
    async with rig.run_source() as node:
        schedules = node.cluster.snapshot_services.auto_snapshots
        await node.request("update", f"{AUTO}/config/other", **SCHEDULE)
        await schedules.take_snapshot("other")
        index = await node.put("a")
        await node.archive()
        await schedules.take_snapshot("other")
        series = schedules.get_series("other")
    shutil.rmtree(rig.backup / series.log_prefix)
    return node, index, list_objects(rig.backup / series.snapshot_prefix)


@pytest.mark.parametrize(("truncated_count", "has_target"), [(1, False), (1, True), (2, False)])
async def test_log_of_another_schedule_replaces_a_truncated_snapshot(rig, truncated_count, has_target):
    node, index, snapshots = await create_two_backups(rig)
    for path in snapshots[-truncated_count:]:
        path.write_bytes(path.read_bytes()[:200])
    report = await rig.recover(*[f"-to-time={format_time(node.clock())}"] * has_target)
    assert report["recovered"]["index"] >= index
    for rejection, substitution in (report["warnings"][:2], await read_undo_warnings(rig)):
        assert (snapshots[-1].name in rejection, "/daily/" in substitution) == (True, True)


async def test_corrupt_log_is_not_replaced_by_an_older_snapshot_but_the_error_names_its_schedule(rig):
    _, index, snapshots = await create_two_backups(rig)
    snapshots[-1].unlink()
    list_objects(rig.backup, ".seg")[-1].write_bytes(b"")
    code, _, err = await rig.command("-yes")
    assert code == 1
    assert (await rig.recover(err.split()[-1]))["recovered"]["index"] < index


async def read_stored_flags(node):
    return shlex.split((await node.read_status())["recovery_command"])[4:]


@pytest.mark.parametrize("retain", [1, 2])
async def test_stored_command_of_a_local_schedule_recovers_its_later_snapshots(rig, retain):
    async with rig.run_source(archive_log=False, retain=retain) as node:
        flags = await read_stored_flags(node)
        index = await node.put("a")
        await node.take_snapshot()
    report = await rig.recover(*flags)
    assert (report["recovered"]["index"] >= index, report["warnings"]) == (True, [])


@pytest.mark.parametrize("archive_log", [False, True])
async def test_file_that_is_not_the_latest_of_its_schedule_is_reported(rig, archive_log):
    async with rig.run_source(archive_log=archive_log) as node:
        index = await node.put("a")
        await node.take_snapshot()
    first, last = list_objects(rig.backup if archive_log else node.folder / "snapshots/daily", ".snap")
    warning = (await rig.recover(source=first))["warnings"][-1]
    assert (await rig.recover(*shlex.split(warning.split(", use ")[1])))["recovered"]["index"] >= index
    last.with_name("other-20990101T000000Z-1.snap").touch()
    assert "later snapshot" not in str((await rig.recover(source=last))["warnings"])


@pytest.mark.parametrize(
    ("archive_log", "changes"),
    [(False, {"archive_log": True}), (True, {"archive_log": False}), (False, {"file_prefix": "new"})],
    ids=["archive enabled", "archive disabled", "files renamed"],
)
async def test_stored_command_warns_if_a_local_schedule_continues_under_another_name(rig, archive_log, changes):
    async with rig.run_source(archive_log=archive_log) as node:
        stored_name = (await node.read_status())["backup_name"]
        await node.request("update", f"{AUTO}/config/daily", **changes)
        index = await node.put("a")
        await node.take_snapshot()
    shutil.copytree(node.folder / "snapshots/daily", rig.backup, dirs_exist_ok=True)
    (rig.backup / "other-cluster-20990101T000000Z-999.snap").touch()
    [warning] = (await rig.recover(f"-backup={stored_name}"))["warnings"]
    report = await rig.recover(warning.split()[-1])
    assert (report["recovered"]["index"] >= index, report["warnings"]) == (True, [])
