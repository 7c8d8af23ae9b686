"""Snapshots that the cluster takes on its own never shorten the retained period."""

import os
from datetime import datetime

import pytest
from support.harness.clusters.backups import DAY, list_secrets, running_backed_up_node
from support.harness.clusters.log_archive import AUTO

from strongroom_cluster.errors import ProposalDiskFull
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.object_stores.buckets import S3Bucket
from strongroom_node.backup.snapshots.directory import SnapshotDirectory
from strongroom_node.backup.snapshots.schedule import (
    ScheduleStatus,
    SnapshotSchedule,
    count_expired,
    is_on_schedule,
    record_snapshot,
)
from strongroom_node.backup.snapshots.verdict import Verdict
from strongroom_node.sdk.errors import SystemRejected


@pytest.mark.integration
async def test_writes_before_repeated_restores_stay_recoverable_for_a_whole_interval(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        snapshot = await node.save()
        index = await node.write("a")
        for _ in range(3):
            await node.restore(snapshot)
            await node.settle(100)
        await node.settle(DAY)
        assert list_secrets(await node.recover(index=index)) == {"a"}
        await node.settle(DAY)
        assert len(node.list_objects(".snap")) == 2


@pytest.mark.integration
@pytest.mark.parametrize("cause", ["restore", "seal change", "wrong clock"])
async def test_latest_scheduled_file_outlives_unscheduled_ones(tmp_path, cause):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        snapshot = await node.save()
        scheduled_url = (await node.settle(DAY))["last_snapshot_url"]
        if cause == "restore":
            await node.restore(snapshot)
        elif cause == "seal change":
            await node.change_seal()
            assert (await node.read_status())["recovery_result"] == "not_verified"
        else:
            await node.settle(30 * DAY)
            node.clock.advance(-30 * DAY)
        latest_url = (await node.settle())["last_snapshot_url"]
    assert {f"file://{path}" for path in node.folder.glob("snapshots/daily/*")} == {scheduled_url, latest_url}


@pytest.mark.parametrize("bucket", [None, S3Bucket()])
@pytest.mark.parametrize(
    ("days", "retained"),
    [
        ([1, 1.1, 1.2], 3),
        ([1, 1.5, 2], 3),
        ([1, 1.5, 2, 3], 2),
        ([1, 2, 32, 2.1], 4),
        ([41, 42, 12, 42.1], 4),
        ([1, 2, 32, 2.1, 33], 5),
        ([41, 42, 12, 42.1, 43.2], 4),
        ([1, 8, 15, 22, 29], 3),
    ],
    ids=["unscheduled", "next interval", "expired", "ahead", "behind", "ahead twice", "corrected", "always late"],
)
def test_only_snapshots_that_end_an_interval_count_toward_retain(bucket, days, retained):
    schedule = SnapshotSchedule(interval=DAY, retain=2, bucket=bucket)
    status = ScheduleStatus()
    for day in days:
        is_scheduled = is_on_schedule(schedule, status, day * DAY)
        status = record_snapshot(schedule, status, f"file:///{day}", day * DAY, is_scheduled=is_scheduled)
    assert len(days) - count_expired({str(day): 1 for day in days}, schedule, status) == retained


@pytest.mark.parametrize(("space", "expired"), [(1000, 0), (400, 1), (250, 2), (100, 2)])
def test_snapshots_beyond_retain_leave_room_for_the_next_one(space, expired):
    schedule = SnapshotSchedule(retain=1, archive_log=True, local_max_space=space)
    assert count_expired(dict.fromkeys("abc", 100), schedule, ScheduleStatus(unscheduled_names=("c",))) == expired


@pytest.mark.parametrize(("needed_bytes", "expired"), [(200, 1), (300, 2), (301, 0)])
def test_snapshots_beyond_retain_yield_to_a_rejected_one_only_if_it_then_fits(needed_bytes, expired):
    schedule = SnapshotSchedule(retain=1, archive_log=True, local_max_space=400)
    status = ScheduleStatus(unscheduled_names=("c",))
    assert count_expired(dict.fromkeys("abc", 100), schedule, status, needed_bytes) == expired


@pytest.mark.integration
@pytest.mark.parametrize(("archive_log", "retain"), [(True, 1), (False, 2)], ids=["surplus", "retain lowered"])
async def test_schedule_resumes_after_a_larger_snapshot_exceeded_local_max_space(tmp_path, archive_log, retain):
    async with running_backed_up_node(tmp_path, archive_log=archive_log, retain=retain) as node:
        await node.put("a", os.urandom(50_000).hex())
        await node.settle(DAY)
        await node.settle(DAY)
        size_bytes = node.cluster.snapshot_services.auto_snapshots.get_status("daily").size_bytes
        await node.configure(archive_log=archive_log, retain=1, local_max_space=int(size_bytes * 3.4))
        await node.put("b", os.urandom(40_000).hex())
        assert "local_max_space" in (await node.settle(DAY))["last_snapshot_error"]
        assert (await node.settle(5))["last_snapshot_error"] == ""


@pytest.mark.parametrize(
    ("listed", "expired"),
    [("abxyc", 0), ("0abxyc", 1), ("012c", 1)],
    ids=["failed attempts", "expired too", "another node's directory"],
)
def test_files_of_failed_attempts_do_not_count_toward_retain(listed, expired):
    schedule = SnapshotSchedule(interval=DAY, retain=3)
    status = record_snapshot(schedule, ScheduleStatus(url="file:///b"), "file:///c", DAY, is_scheduled=True)
    assert count_expired(dict.fromkeys(listed, 1), schedule, status) == expired


@pytest.mark.integration
async def test_full_storage_disk_neither_repeats_a_snapshot_nor_shortens_the_period(tmp_path, monkeypatch):
    def reject(*_arguments):
        raise ProposalDiskFull("no space left")

    async with running_backed_up_node(tmp_path) as node:
        index = await node.write("a")
        with monkeypatch.context() as patch:
            patch.setattr(type(node.store.log.core), "propose", reject)
            await node.settle(DAY)
            await node.settle(300)
        assert len(node.list_objects(".snap")) == 2
        await node.restart()
        await node.write("b")
        assert (await node.settle(300))["recovery_result"] == "good"
        assert list_secrets(await node.recover(index=index)) == {"a"}
        assert list_secrets(await node.recover()) == {"a", "b"}


@pytest.mark.integration
@pytest.mark.parametrize("delay_seconds", [0.3, 5, 100])
async def test_recoverable_from_can_be_recovered_after_retention_if_snapshots_start_late(
    tmp_path, monkeypatch, delay_seconds
):
    def open_late():
        node.clock.advance(delay_seconds)
        return open_stream()

    async with running_backed_up_node(tmp_path) as node:
        streamer = node.cluster.snapshot_services.snapshots
        open_stream = streamer.open_stream
        monkeypatch.setattr(streamer, "open_stream", open_late)
        for name in "ab":
            await node.write(name)
            status = await node.settle(DAY + 0.9)
        time = datetime.fromisoformat(status["recoverable_from"]).timestamp()
        assert list_secrets(await node.recover(time=time)) == {"a"}
        assert status["recoverable_from"] == status["recoverable_periods"][0]["from"]
        with pytest.raises(ArchiveError, match=f"the earliest is of {status['recoverable_from']}$"):
            await node.recover(time=time - DAY)


@pytest.mark.integration
@pytest.mark.parametrize("denied", [".snap", ".seg", ".keys", "local file"])
async def test_status_warns_of_denied_deletions_until_they_succeed(tmp_path, monkeypatch, denied):
    async def delete_object(name):
        if name.endswith(denied):
            raise SystemRejected("access denied")
        del node.bucket.objects[name]

    def delete_file(_directory, _name):
        raise PermissionError("access denied")

    async def read_retention():
        response = await node.request("read", f"{AUTO}/status/daily")
        return list(response.warnings), response.data["last_retention_error"]

    async with running_backed_up_node(tmp_path, archive_log=denied != "local file") as node:
        with monkeypatch.context() as patch:
            patch.setattr(node.bucket, "delete", delete_object)
            patch.setattr(SnapshotDirectory, "delete", delete_file)
            for _ in range(2):
                assert (await node.settle(DAY))["recovery_result"] == "good"
        await node.restart()
        assert await read_retention() == (["expired backups were not deleted: access denied"], "access denied")
        await node.settle(DAY)
        assert await read_retention() == ([], "")


@pytest.mark.integration
async def test_status_keeps_both_a_verdict_and_a_retention_error_from_during_the_verification(tmp_path, monkeypatch):
    async def verify(*_arguments):
        node.bucket.is_down = True
        await node.service.prune("daily")
        node.bucket.is_down = False
        return Verdict()

    async with running_backed_up_node(tmp_path) as node:
        await node.take_snapshot()
        monkeypatch.setattr("support.harness.clusters.log_archive._UnverifiedDestination.verify", verify)
        await node.cluster.snapshot_services.auto_snapshots.verify_snapshot("daily")
        status = await node.read_status()
    assert (status["verified_result"], "cannot list" in status["last_retention_error"]) == ("good", True)
