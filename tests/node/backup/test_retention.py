"""Snapshots that the cluster takes on its own never shorten the retained period."""

import pytest
from support.harness.clusters.backups import DAY, list_secrets, running_backed_up_node

from strongroom_node.backup.object_stores.buckets import S3Bucket
from strongroom_node.backup.snapshots.schedule import (
    ScheduleStatus,
    SnapshotSchedule,
    count_expired,
    is_on_schedule,
    record_snapshot,
)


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
    [([1, 1.1, 1.2], 3), ([1, 1.5, 2], 3), ([1, 1.5, 2, 3], 2), ([1, 2, 32, 2.1], 4), ([1, 8, 15, 22, 29], 3)],
    ids=["unscheduled", "next interval", "expired", "wrong clock", "always late"],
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
