"""The periodic check finds what a recovery would miss, reports it, and repairs it with a snapshot."""

import asyncio
import os
from pathlib import Path

import pytest
from msgspec.structs import astuple, replace
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.backups import DAY, list_secrets, running_backed_up_node
from support.harness.clusters.log_archive import AUTO, SCHEDULE, use_object_store
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_node.backup.health import check, monitor, read_back
from strongroom_node.backup.log_archive import service
from strongroom_node.backup.log_archive.archiver import STALL_SECONDS
from strongroom_node.backup.log_archive.progress import ArchiveProgress, ProgressStore
from strongroom_node.backup.snapshots import opener
from strongroom_node.backup.snapshots.verdict import BAD, Verdict
from strongroom_node.telemetry.consensus import collect_backup_check_metrics, collect_snapshot_metrics

pytestmark = pytest.mark.integration


@pytest.fixture
async def node(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        yield node


def read_metric(node, name: str) -> float | None:
    cluster = node.cluster
    readings = (
        *collect_backup_check_metrics(cluster.snapshot_services.backup_monitor),
        *collect_snapshot_metrics(cluster.snapshot_services.auto_snapshots),
    )
    return {reading.name: reading.value for reading in readings}.get(f"autosnapshots.{name}")


async def write_segments(node, names: str) -> None:
    for name in names:
        await node.write(name)
        await node.archive()


@pytest.mark.parametrize(
    ("suffix", "selection"),
    [("", slice(None)), (".snap", slice(None)), (".seg", slice(None)), (".seg", slice(1)), (".seg", slice(-2, -1)),
     (".seg", slice(-1, None)), (".keys", slice(-1, None))],
    ids=["everything", "snapshot", "log", "first segment", "middle segment", "last segment", "latest key set"],
)  # fmt: skip
async def test_deleted_object_fails_the_status_after_an_election_until_a_snapshot_repairs_it(node, suffix, selection):
    await node.rekey()
    await write_segments(node, "abc")
    assert ((await node.check())["recovery_result"], read_metric(node, "last.defect.time")) == ("good", None)
    for name in node.list_objects(suffix)[selection]:
        del node.bucket.objects[name]
    await node.service.close()
    failed = await node.check()
    assert (failed["recovery_result"], failed["verified_result"], failed["recoverable_from"]) == ("bad", "bad", "")
    assert (failed["result"], failed["problems"][0]) == ("bad", failed["recovery_error"])
    assert read_metric(node, "check.failing") == 1
    status = await node.settle()
    assert status["result"] == "warning"  # the defect is recent
    assert (status["recovery_result"], status["next_snapshot_start"]) == ("good", failed["next_snapshot_start"])
    assert (read_metric(node, "check.failing"), bool(read_metric(node, "last.defect.time"))) == (0, True)
    assert node.cluster.snapshot_services.auto_snapshots.get_status("daily").defect == status["last_defect"] != ""
    assert list_secrets(await node.recover_as_shown()) == set("abc")


async def test_gap_before_the_latest_snapshot_is_found_by_a_full_check_and_shortens_the_period(node, monkeypatch):
    monkeypatch.setattr(check, "SMALL_ARCHIVE_SEGMENTS_MAX", 0)
    monkeypatch.setattr(check, "FULL_CHECK_EVERY", 5)
    await write_segments(node, "abc")
    before = await node.settle(DAY)
    del node.bucket.objects[node.list_objects(".seg")[2]]
    node.bucket.calls.clear()
    assert (await node.check())["gaps"] == []
    assert [action for action, _ in node.bucket.calls] == ["list"] * 3
    for _ in range(4):
        status = await node.check()
    assert (status["recovery_result"], len(status["gaps"]), read_metric(node, "check.gaps")) == ("good", 1, 1)
    assert before["recoverable_from"] < status["recoverable_from"] == status["recoverable_periods"][1]["from"]
    del node.bucket.objects[node.list_objects(".seg")[-1]]
    assert (await node.check())["recovery_result"] == "bad"


@pytest.mark.parametrize(("storage_type", "archive_log"), [("local", True), ("aws-s3", True), ("aws-s3", False)])
async def test_missing_retained_snapshot_is_a_gap_until_it_would_have_expired(
    tmp_path, monkeypatch, storage_type, archive_log
):
    monkeypatch.setattr(opener, "open_bucket", lambda *_arguments: MemoryObjectStore())
    monkeypatch.setattr(check, "SMALL_ARCHIVE_SEGMENTS_MAX", -1)  # a short check must notice it too
    schedule = {"storage_type": storage_type, "aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1", "retain": 2}
    async with running_backed_up_node(tmp_path, **schedule, archive_log=archive_log) as node:
        await node.settle(DAY)
        assert (await node.settle(DAY))["gaps"] == []
        oldest, latest = node.list_objects(".snap")
        del node.bucket.objects[oldest]
        url = f"{node.bucket.url}/{oldest}"
        status = await node.settle()
        assert (status["gaps"], status["missing_snapshots"]) == ([f"the retained snapshot {url} is missing"], [url])
        assert (read_metric(node, "check.gaps"), node.list_objects(".snap")) == (1, [latest])
        assert (await node.settle(DAY))["gaps"] == []


async def test_snapshot_that_retention_deleted_early_is_no_gap(tmp_path):
    async with running_backed_up_node(tmp_path, retain=3) as node:
        for _ in range(2):
            await node.settle(DAY)
        await node.configure(retain=2)
        await node.cluster.snapshot_services.auto_snapshots.verify_snapshot("daily")
        await node.configure(retain=3)
        assert ((await node.check())["gaps"], len(node.list_objects(".snap"))) == ([], 2)
        size = len(node.bucket.objects[node.list_objects(".snap")[-1]])
        await node.configure(retain=1, local_max_space=int(size * 3.2))
        await node.settle(DAY)
        await node.configure(retain=3)
        await node.restart()
        assert ((await node.check())["gaps"], len(node.list_objects(".snap"))) == ([], 1)


async def test_archive_beyond_the_memory_limit_is_assessed_from_a_later_snapshot_without_a_gap(node, monkeypatch):
    monkeypatch.setattr(check, "EARLIER_SEGMENTS_MAX", 2)
    await write_segments(node, "abc")
    status = await node.settle(DAY)
    assert (status["recovery_result"], status["gaps"], len(status["recoverable_periods"])) == ("good", [], 1)


async def test_outage_and_lost_responses_are_no_defect(node):
    node.bucket.loses_responses = True
    await write_segments(node, "a")
    node.bucket.loses_responses = False
    await node.restart()
    assert (await node.read_status())["recovery_result"] == "not_verified"
    node.bucket.is_down = True
    status = await node.settle()
    assert (status["recovery_result"], status["verified_result"]) == ("not_verified", "not_verified")
    assert read_metric(node, "check.failing") == 1
    node.bucket.is_down = False
    status = await node.settle()
    assert (status["recovery_result"], status["last_defect"], len(node.list_objects(".snap"))) == ("good", "", 1)
    assert status["recoverable_until"] == status["archived_time"]


async def test_defect_that_returns_is_repaired_with_growing_delays(node):
    results = []
    for seconds in (0, 0, 0, 0, 120, 120, 120):
        node.bucket.objects.clear()
        results.append((await node.settle(seconds))["recovery_result"])
    assert results == ["good", "good", "good", "bad", "good", "bad", "good"]


async def test_local_file_that_is_deleted_or_bad_is_replaced_and_is_no_defect_if_another_node_saved_it(
    tmp_path, monkeypatch
):
    async def verify_file(_descriptor):
        return verdicts.pop() if verdicts else Verdict()

    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        schedules = node.cluster.snapshot_services.auto_snapshots
        verdicts = [Verdict(result=BAD)]
        monkeypatch.setattr(schedules._verifier, "verify_file", verify_file)
        status = await node.settle(DAY)
        assert (status["recovery_result"], "failed verification" in status["last_defect"]) == ("good", True)
        Path(status["last_snapshot_url"].removeprefix("file://")).unlink()
        monkeypatch.setattr(schedules, "node_id", "other")
        status = await node.settle()
        assert (status["recovery_result"], "failed verification" in status["last_defect"]) == ("good", True)
        Path(status["last_snapshot_url"].removeprefix("file://")).unlink()
        status = await node.settle()
        assert (status["recovery_result"], "is missing" in status["last_defect"]) == ("good", True)


async def test_duties_refill_an_emptied_bucket_and_retry_long_before_the_archive_interval(tmp_path, monkeypatch):
    monkeypatch.setattr(monitor, "CHECK_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(service, "RETRY_DELAY_SECONDS", 0.05)
    bucket = MemoryObjectStore()
    async with running_raft_node(tmp_path / "n0") as node:
        use_object_store(node, bucket, is_manual=False)
        await node.request("update", f"{AUTO}/config/daily", **SCHEDULE, archive_interval=3600)
        cluster = node.cluster
        schedule = cluster.snapshot_services.auto_snapshots.get_schedule("daily")
        await wait_until(
            lambda: cluster.snapshot_services.backup_monitor.build_report("daily", schedule).result == "good"
        )
        bucket.objects.clear()
        await wait_until(
            lambda: (
                bucket.objects
                and cluster.snapshot_services.backup_monitor.build_report("daily", schedule).result == "good"
            )
        )
        bucket.is_full = True
        await node.request("update", f"{AUTO}/config/daily", archive_interval=3601)
        await wait_until(lambda: cluster.snapshot_services.log_archives.get_status("daily").error)
        bucket.is_full = False
        await wait_until(lambda: not cluster.snapshot_services.log_archives.get_status("daily").error)
        await node.request("delete", f"{AUTO}/config/daily")
        await wait_until(lambda: read_metric(node, "check.failing") is None)


async def test_status_with_check_is_not_good_if_the_bucket_hangs_or_was_just_emptied(tmp_path, monkeypatch):
    bucket = MemoryObjectStore()
    async with running_raft_node(tmp_path / "n0") as node:

        async def read_result(**fields) -> str:
            return (await node.request("read", f"{AUTO}/status/daily", **fields)).data["recovery_result"]

        use_object_store(node, bucket, is_manual=False)
        await node.request("update", f"{AUTO}/config/daily", **SCHEDULE, archive_interval=3600)
        services = node.cluster.snapshot_services
        schedule = services.auto_snapshots.get_schedule("daily")
        await wait_until(lambda: services.backup_monitor.build_report("daily", schedule).result == "good")
        assert await read_result(check=True) == "good"
        with monkeypatch.context() as patch:
            patch.setattr(monitor, "REFRESH_TIMEOUT_SECONDS", 0.05)
            bucket.responsive.clear()
            assert (await read_result(check=True), await read_result()) == ("not_verified", "good")
            bucket.responsive.set()
        assert await read_result(check=True) == "good"
        bucket.is_full = True  # prevents the repair
        bucket.objects.clear()
        assert await read_result(check=True) == "bad"


@pytest.mark.parametrize("event", ["shutdown", "leadership transfer", "seal", "restore"])
@pytest.mark.smoke
async def test_last_write_is_uploaded_before_the_node_stops_archiving(node, event):
    snapshot = await node.save()
    await node.write("a")
    if event == "shutdown":
        await node.core.stop()
        await node.start()
    elif event == "leadership transfer":
        await node.core.transfer_leadership()
    elif event == "seal":
        await node.request("update", "sys/seal")
        await wait_until(lambda: node.store.barrier.is_sealed)
    else:
        await node.restore(snapshot)
        assert (await node.read_status())["recovery_result"] == "not_verified"
    assert list_secrets(await node.recover()) == {"a"}


async def test_upload_without_a_response_is_reported_and_does_not_block_the_last_upload(node, monkeypatch):
    monkeypatch.setattr(service, "FLUSH_TIMEOUT_SECONDS", 0)
    await node.write("a")
    node.bucket.responsive.clear()
    upload = asyncio.ensure_future(node.archive())
    await node.bucket.has_waiting_call.wait()
    node.clock.advance(STALL_SECONDS)
    error = (await node.read_status())["last_archive_error"]
    await node.service.flush()
    node.bucket.responsive.set()
    await upload
    assert ("no response for 10 seconds" in error, (await node.read_status())["last_archive_error"]) == (True, "")


async def test_progress_that_proves_obsolete_during_the_check_is_no_defect(node):
    progress_store = ProgressStore(node.store.barrier)
    progress = progress_store.get("daily")
    await progress_store.put("daily", replace(progress, location="s3://old", segment=progress.segment._replace(term=9)))
    await node.service.close()
    node.bucket.responsive.clear()
    checking = asyncio.ensure_future(node.check())
    await node.bucket.has_waiting_call.wait()
    await node.archive()
    node.bucket.responsive.set()
    status = await checking
    assert (status["recovery_result"], status["last_defect"]) == ("not_verified", "")


@pytest.mark.parametrize(("suffix", "position"), [(".snap", -1), (".keys", -1), (".seg", 0), (".seg", -1)])
async def test_truncated_object_fails_the_status_after_an_election_until_a_snapshot_repairs_it(node, suffix, position):
    await write_segments(node, "a")
    await node.service.close()
    await write_segments(node, "bc")
    assert (await node.check())["recovery_result"] == "good"
    name = node.list_objects(suffix)[position]
    node.bucket.objects[name] = node.bucket.objects[name][:-1]
    await node.service.close()
    await node.archive()
    assert (await node.check())["recovery_result"] == "bad"
    status = await node.settle()
    assert (status["recovery_result"], "truncated or overwritten" in status["last_defect"]) == ("good", True)
    assert list_secrets(await node.recover_as_shown()) == set("abc")


async def test_truncated_segment_from_during_the_upload_of_the_snapshot_fails_the_status(node):
    await write_segments(node, "a")
    node.cluster.snapshot_services.auto_snapshots.add_to_archive.insert(
        0, lambda *_arguments: write_segments(node, "b")
    )
    assert (await node.settle(DAY))["recovery_result"] == "good"
    node.bucket.objects[node.list_objects(".seg")[-2]] = b""
    assert (await node.check())["recovery_result"] == "bad"


async def test_progress_that_an_older_leader_stored_without_sizes_is_no_defect(node):
    await write_segments(node, "a")
    progress_store = ProgressStore(node.store.barrier)
    await progress_store.put("daily", ArchiveProgress(*astuple(progress_store.get("daily"))[:6]))
    await node.service.close()
    await node.check()
    await write_segments(node, "b")
    status = await node.check()
    assert (status["recovery_result"], status["last_defect"]) == ("good", "")


async def test_truncated_local_file_is_replaced(tmp_path):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        Path((await node.read_status())["last_snapshot_url"].removeprefix("file://")).write_bytes(b"")
        assert (await node.check())["recovery_result"] == "bad"
        assert (await node.settle())["recovery_result"] == "good"


@pytest.mark.parametrize("archive_log", [False, True])
@pytest.mark.parametrize("field", ["path_prefix", "file_prefix"])
async def test_changed_prefix_is_no_defect(tmp_path, field, archive_log):
    async with running_backed_up_node(tmp_path, archive_log=archive_log) as node:
        await node.configure(archive_log=archive_log, **{field: "other"})
        status = await node.settle()
        assert (status["recovery_result"], status["last_defect"]) == ("good", "")


async def test_backup_needs_no_log_after_the_archive_is_disabled(tmp_path, monkeypatch):
    monkeypatch.setattr(opener, "open_bucket", lambda *_arguments: MemoryObjectStore())
    bucket = {"storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1"}
    async with running_backed_up_node(tmp_path, **bucket) as node:
        await write_segments(node, "ab")
        await node.configure(**bucket, archive_log=False)
        del node.bucket.objects[node.list_objects(".seg")[1]]
        assert (await node.settle())["recovery_result"] == "good"
        assert list_secrets(await node.recover_as_shown()) == set("ab")


@pytest.mark.parametrize("action", ["write", "read"])
async def test_backup_is_good_within_seconds_of_a_failed_snapshot_or_verification_after_a_restore(
    node, monkeypatch, action
):
    async def read_first_chunk(destination, _url, _verifier):
        await anext(destination.store.read("snapshot"))

    await node.restore(await node.save())
    with monkeypatch.context() as patch:
        patch.setattr("support.harness.clusters.log_archive._UnverifiedDestination.verify", read_first_chunk)
        patch.setattr(node.bucket, "denied_actions", {action})
        assert (await node.settle())["recovery_result"] == "not_verified"
    assert (await node.settle(5))["recovery_result"] == "good"


def flip_last_bit(content: bytes) -> bytes:
    return content[:-1] + bytes([content[-1] ^ 1])


@pytest.mark.parametrize(
    ("suffix", "position", "has_election"), [(".keys", -1, False), (".seg", -1, False), (".seg", 0, True)]
)
async def test_log_object_overwritten_with_the_same_size_is_repaired(node, suffix, position, has_election):
    await write_segments(node, "ab")
    assert (await node.check())["recovery_result"] == "good"
    name = node.list_objects(suffix)[position]
    node.bucket.objects[name] = flip_last_bit(node.bucket.objects[name])
    if has_election:
        await node.restart()
    assert (await node.check())["recovery_result"] == "bad"
    status = await node.settle()
    assert (status["recovery_result"], name in status["last_defect"]) == ("good", True)
    assert list_secrets(await node.recover_as_shown()) == set("ab")


@pytest.mark.parametrize("limit", ["READS_MAX", "READ_BYTES_MAX"])
async def test_objects_beyond_the_limit_of_a_check_are_read_by_the_next(node, monkeypatch, limit):
    for name in "abc":
        await node.put(name, "x" * 20_000)
        await node.archive()
    monkeypatch.setattr(read_back, limit, 2 if limit == "READS_MAX" else 30_000)
    for count in (2, 1, 0):
        node.bucket.calls.clear()
        await node.check()
        assert [action for action, _ in node.bucket.calls].count("read") == count


@pytest.mark.parametrize("archive_log", [False, True])
async def test_snapshot_overwritten_with_the_same_size_is_verified_again(tmp_path, monkeypatch, archive_log):
    async def verify(*_arguments):
        return verdicts.pop() if verdicts else Verdict()

    monkeypatch.setattr(check, "SMALL_ARCHIVE_SEGMENTS_MAX", -1)
    async with running_backed_up_node(tmp_path, archive_log=archive_log) as node:
        monkeypatch.setattr("support.harness.clusters.log_archive._UnverifiedDestination.verify", verify)
        monkeypatch.setattr(node.cluster.snapshot_services.auto_snapshots._verifier, "verify_file", verify)
        url = (await node.read_status())["last_snapshot_url"]
        for seconds, result in enumerate(["good", "bad"]):
            verdicts = [Verdict(result=result)]
            if archive_log:
                [name] = node.list_objects(".snap")
                node.bucket.objects[name] = flip_last_bit(node.bucket.objects[name])
            else:
                os.utime(url.removeprefix("file://"), (seconds, seconds))
            assert (await node.check())["recovery_result"] == "not_verified"
            await node.cluster.snapshot_services.auto_snapshots.run_next_step()
            assert (await node.check())["recovery_result"] == result
        assert node.cluster.snapshot_services.auto_snapshots.get_status("daily").passed_url == ""
        status = await node.settle()
        assert (status["recovery_result"], status["last_snapshot_url"] != url) == ("good", True)


async def test_hard_link_to_a_local_file_is_no_defect(tmp_path):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        (tmp_path / "link").hardlink_to((await node.read_status())["last_snapshot_url"].removeprefix("file://"))
        assert (await node.check())["recovery_result"] == "good"


@pytest.mark.parametrize("change", ["change_seal", "rekey"])
async def test_status_is_not_good_until_the_current_seals_are_archived(node, change):
    node.bucket.is_full = True
    await node.request("update", "sys/rotate")
    assert (await node.settle())["recovery_result"] == "good"
    await getattr(node, change)()
    await node.restart()
    assert "only earlier seals" in (await node.settle())["recovery_error"]
    node.bucket.is_full = False
    status = await node.settle()
    assert (status["recovery_result"], status["last_defect"]) == ("good", "")
