"""A copy of a cluster neither deletes its source's backups nor silently takes their place."""

import pytest
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.backups import COPY_METHODS, DAY, list_secrets, running_backed_up_node
from support.harness.clusters.log_archive import AUTO, SCHEDULE

from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.snapshots import opener

pytestmark = pytest.mark.integration

BUCKET = {"storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1", "archive_log": False}


@pytest.fixture(params=[{}, BUCKET], ids=["archive", "snapshots"])
async def source(tmp_path, request, monkeypatch):
    monkeypatch.setattr(opener, "open_bucket", lambda *_arguments: MemoryObjectStore())
    async with running_backed_up_node(tmp_path, **request.param) as node:
        yield node


@pytest.mark.parametrize("method", COPY_METHODS)
async def test_trial_copy_deletes_nothing_and_the_recovery_shows_both_histories(source, method):
    await source.write("a")
    async with source.running_copy(method) as copy:
        for name in "bcd":
            await source.write(name)
        await source.settle(DAY)
        objects = dict(source.bucket.objects)
        await copy.write("x")
        for _ in range(2):
            status = await copy.settle(DAY)
        assert (status["recovery_result"], bool(status["last_defect"])) == ("good", method == "clone")
        assert list_secrets(await copy.recover_as_shown()) == set("ax")
    assert objects.items() <= source.bucket.objects.items()
    with pytest.raises(ArchiveError, match="several copies"):
        await source.recover()
    assert (await source.settle())["recovery_result"] == "good"
    assert list_secrets(await source.recover_as_shown()) == set("abcd")


@pytest.mark.parametrize("method", ["restore", "migrate"])
async def test_successor_with_all_archived_writes_is_recovered_with_a_warning(source, method):
    name = (await source.read_status())["backup_name"]
    if method == "migrate":
        await source.write("a")
    async with source.running_copy(method, source.bucket.objects[source.list_objects(".snap")[-1]]) as copy:
        assert (await copy.read_status())["verified_result"] == ""
        await copy.write("x")
        assert (await copy.settle())["last_gap_time"] == ""
    recovery = await source.recover()
    assert ("x" in list_secrets(recovery), f"-backup={name}" in recovery.warnings[0]) == (True, True)


async def test_snapshot_of_a_clone_stops_retention_even_before_the_next_check(source):
    async with source.running_copy("clone") as clone:
        await source.check()
        await clone.write("x")
        await clone.take_snapshot()
    objects = set(source.bucket.objects)
    for _ in range(3):
        await source.take_snapshot()
        await source.cluster.snapshot_services.auto_snapshots.verify_snapshot("daily")
    assert objects < source.bucket.objects.keys()


@pytest.mark.parametrize("own_writes", ["", "abcdef"], ids=["ahead", "behind"])
async def test_single_segment_of_a_clone_makes_the_source_start_a_new_series(tmp_path, own_writes):
    async with running_backed_up_node(tmp_path) as source:
        before = await source.read_status()
        async with source.running_copy("clone") as clone:
            await clone.write("x")
            await clone.archive()
        for name in own_writes:
            await source.write(name)
        assert "a clone of this cluster" in (await source.check())["last_defect"]
        assert (await source.settle())["backup_name"] != before["backup_name"]
        assert list_secrets(await source.recover_as_shown()) == set(own_writes)


@pytest.mark.parametrize("method", ["restore", "migrate"])
async def test_copy_and_source_retain_their_own_files_in_a_shared_directory(tmp_path, method):
    (shared := tmp_path / "shared").mkdir()
    options = {"snapshot_dirs": (str(shared),)}
    async with (
        running_backed_up_node(tmp_path, options, archive_log=False, path_prefix=str(shared)) as source,
        source.running_copy(method) as copy,
    ):
        urls = {(await node.settle(DAY))["last_snapshot_url"] for node in (source, copy)}
    assert {f"file://{path}" for path in shared.iterdir()} == urls


async def test_command_from_before_a_migration_warns_of_the_series_that_continues_it(source):
    stored_name = (await source.read_status())["backup_name"]
    target = source.clock()
    async with source.running_copy("migrate") as successor:
        await successor.write("x")
        current_name = (await successor.settle(DAY))["backup_name"]
    (warning,) = (await source.recover(stored_name)).warnings
    assert f"-backup={current_name}" in warning
    assert (await source.recover(stored_name, time=target)).warnings == []
    assert (await source.recover(current_name)).warnings == []


async def test_recovery_warns_if_another_schedule_has_replaced_the_named_one(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        await node.request("update", f"{AUTO}/config/hourly", **SCHEDULE)
        await node.write("a")
        await node.cluster.snapshot_services.auto_snapshots.take_snapshot("hourly")
        [warning] = (await node.recover_as_shown()).warnings
        assert list_secrets(await node.recover(warning.partition("-backup=")[2])) == {"a"}
        await node.archive()
        assert (await node.recover_as_shown()).warnings == []
