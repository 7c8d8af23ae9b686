"""What the active node uploads, and when: timelines, outages, idle periods, retention and status."""

import asyncio

import pytest
from msgspec.structs import replace
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.log_archive import (
    AUTO,
    SCHEDULE,
    read_state,
    recover,
    unwrap_known_key,
    use_object_store,
)
from support.harness.due_work import run_due_jobs
from support.harness.hold import start_hold
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_cluster.errors import ProposalRejected
from strongroom_node.backup.log_archive import archiver, backlog, writer
from strongroom_node.backup.log_archive.errors import ArchiveGap
from strongroom_node.backup.log_archive.progress import ProgressStore
from strongroom_node.backup.log_archive.service import KEEP_LOG_BYTES
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.snapshots.layout import PROGRESS_PREFIX
from strongroom_node.core.ceremonies.root_key_store import ROOT_KEY_PATH
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.telemetry.consensus import collect_archive_metrics

pytestmark = pytest.mark.integration


def format_time(seconds: float) -> str:
    return format_micros(seconds_to_micros(seconds))


def read_lag(node) -> float:
    return {reading.name: reading.value for reading in collect_archive_metrics(node.service)}[
        "autosnapshots.archive.lag"
    ]


def count_timelines(node) -> int:
    return sum("-start-" in name for name in node.list_objects(".seg"))


def truncate_log(node, monkeypatch) -> None:
    """Make the entries so far unreadable, as compaction does once they exceed the retained size."""
    history = node.store.history
    first, read_stored = node.store.applied_index + 1, history._read_stored

    async def read_retained(start, *arguments):
        return [] if start < first else await read_stored(start, *arguments)

    monkeypatch.setattr(history, "_read_stored", read_retained)
    node.store.history._machine.on_entry(first - 1, history.last_entry.term, None)


@pytest.mark.guarantee(label="G2")
async def test_duties_archive_into_a_directory_from_which_the_latest_state_is_recovered(tmp_path):
    async with running_raft_node(tmp_path / "n0") as node:
        await node.request("update", f"{AUTO}/config/daily", **SCHEDULE, archive_interval=1)
        archives = node.cluster.snapshot_services.log_archives
        await wait_until(lambda: archives.get_status("daily").archived_index)
        await node.put("secret-name", "value")
        index = node.store.applied_index
        await wait_until(lambda: archives.get_status("daily").archived_index >= index)
        barrier = node.store.barrier
        root_keys = {barrier.get_plain(ROOT_KEY_PATH): barrier.keys.root_key()}
    directory = tmp_path / "n0" / "snapshots" / "daily"
    store = open_object_store(str(directory))
    try:
        recovery = await recover(store, lambda get_plain: unwrap_known_key(root_keys, get_plain))
    finally:
        store.close()
    assert any(key.endswith(b"/secret-name") and b"value" in value for key, value in recovery.decrypt().items())
    assert len(list(directory.rglob("*.snap"))) == 1
    assert not any(b"secret-name" in path.read_bytes() for path in (directory / "log").rglob("*.*"))


async def test_status_reports_the_archived_index_and_the_recoverable_period(node):
    snapshot_time = node.clock()
    index = await node.put("a")
    await node.archive()
    status = await node.read_status()
    assert (status["archived_index"], status["archived_time"]) == (index, format_time(node.clock()))
    assert (status["recoverable_from"], status["last_archive_error"]) == (format_time(snapshot_time), "")
    assert read_lag(node) == 0


async def test_idle_cluster_uploads_nothing_although_it_counts_usage_and_records_progress(node):
    await node.request("update", "sys/namespaces/team")
    for engine in ("kv", "pki", "transit"):
        await node.request("update", f"sys/mounts/{engine}", type=engine)
        await node.request("update", f"team/sys/mounts/{engine}", type=engine)
    await node.core.periodic.run_hooks()
    await node.archive()
    node.bucket.calls.clear()
    for _ in range(3):
        before = node.store.applied_index
        await node.request("read", "team/sys/mounts")
        await node.read_status()
        await node.request("update", "sys/roll-lock", id="a", ttl=1)
        node.clock.advance(86400)
        assert await node.core.usage.flush()
        await node.core.usage.maintain_namespaces()
        await node.core.periodic.run_hooks()
        await run_due_jobs(node.core.namespaces.scheduler)
        await node.store.barrier.keyring.maintain()
        assert node.store.applied_index > before
        await node.archive()
    assert node.bucket.calls == []
    assert read_lag(node) == 0
    index = await node.put("a")
    await node.archive()
    assert (await node.recover()).state == node.states[index]


async def test_bookkeeping_is_uploaded_before_it_outgrows_the_retained_log(node, monkeypatch):
    monkeypatch.setattr(backlog, "DEFERRED_BYTES_MAX", 2000)
    count = len(node.list_objects(".seg"))
    await node.store.barrier.submit({b"counters/large": bytes(2000)})
    await node.archive()
    await node.archive()
    assert len(node.list_objects(".seg")) == count + 1


@pytest.mark.parametrize("fault", ["is_down", "is_full", "is_read_only", "loses_responses"])
async def test_failed_upload_is_reported_and_retried_without_a_gap(node, fault):
    setattr(node.bucket, fault, True)
    await node.put("a")
    await node.archive()
    node.clock.advance(3600)
    index = await node.put("b")
    await node.archive()
    assert "cannot write s3://backups/prod/log/" in (await node.read_status())["last_archive_error"]
    assert read_lag(node) == 3603
    setattr(node.bucket, fault, False)
    await node.archive()
    assert ((await node.read_status())["last_archive_error"], read_lag(node)) == ("", 0)
    recovery = await node.recover()
    assert (recovery.state, recovery.warnings) == (node.states[index], [])


async def test_bucket_that_hangs_delays_no_request_and_retention_is_bounded(node):
    await node.put("a")
    node.bucket.responsive.clear()
    upload = asyncio.ensure_future(node.archive())
    await node.bucket.has_waiting_call.wait()
    index = await node.put("b")
    assert (await node.read_status())["archived_index"] < index
    assert (read_lag(node), node.store.history.keep_bytes) == (2, KEEP_LOG_BYTES)
    node.bucket.responsive.set()
    await upload
    index = await node.put("c")
    await node.archive()
    assert (await node.recover()).state == node.states[index]


async def test_backlog_is_uploaded_in_bounded_segments_with_the_original_times(node, monkeypatch):
    monkeypatch.setattr(writer, "COMMANDS_BYTES_MAX", 1)
    indexes = [await node.put(name) for name in "abc"]
    await node.archive()
    assert len(node.list_objects(".seg")) > 3
    for index in indexes:
        assert (await node.recover(time=node.times[index])).state == node.states[index]


async def test_outage_beyond_the_retained_log_is_reported_as_a_gap_and_a_snapshot_ends_it(node, monkeypatch):
    archived = await node.put("a")
    await node.archive()
    archived_time = node.clock()
    node.bucket.is_down = True
    lost = await node.put("b")
    await node.archive()
    await node.put("c")
    truncate_log(node, monkeypatch)
    node.bucket.is_down = False
    await node.archive()
    status = await node.read_status()
    assert f"gap from {format_time(archived_time)}" in status["last_archive_error"]
    assert read_lag(node) == node.clock() - node.times[lost]
    node.clock.advance(1)
    assert await node.cluster.snapshot_services.auto_snapshots.run_next_step() == 0
    status = await node.read_status()
    assert (status["last_archive_error"], status["recoverable_from"]) == ("", format_time(node.clock()))
    assert status["last_gap_time"] == format_time(node.clock() - 1)
    index = await node.put("d")
    await node.archive()
    assert (await node.recover()).state == node.states[index]
    with pytest.raises(ArchiveGap, match="new timeline") as raised:
        await node.recover(time=node.times[lost])
    assert raised.value.reachable_time == archived_time
    assert (await node.recover(time=archived_time)).state == node.states[archived]


async def test_next_leader_continues_from_the_stored_log_without_reading_the_bucket(node):
    await node.put("a")
    await node.archive()
    index = await node.put("b")
    await node.restart()
    node.bucket.denied_actions = {"read", "list"}
    await node.archive()
    node.bucket.denied_actions = set()
    assert count_timelines(node) == 1
    assert (await node.recover(index=index)).state == node.states[index]


async def test_deposed_leader_uploads_nothing(node, monkeypatch):
    async def reject():
        raise ProposalRejected("this node is partitioned")

    await node.put("a")
    node.bucket.calls.clear()
    with monkeypatch.context() as patch:
        patch.setattr(node.store.log, "read_index", reject)
        await node.archive()
    with monkeypatch.context() as patch:
        patch.setattr(type(node.store.log), "store_generation", 99)
        await node.archive()
    assert node.bucket.calls == []


async def test_unrecorded_segment_of_a_leader_with_a_fast_clock_does_not_hide_its_successors(node):
    await node.put("a")
    node.bucket.loses_responses = True
    node.clock.advance(600)
    await node.archive()
    node.clock.advance(-600)
    node.bucket.loses_responses = False
    await node.restart()
    index = await node.put("b")
    await node.archive()
    assert (await node.recover()).state == node.states[index]


async def test_restore_starts_a_timeline_and_the_discarded_writes_stay_recoverable(node):
    snapshot = await node.save()
    discarded = await node.put("a")
    await node.archive()
    await node.restore(snapshot)
    count = len(node.bucket.objects)
    await node.archive()
    assert (len(node.bucket.objects), (await node.read_status())["last_archive_error"]) == (count, "")
    await node.cluster.snapshot_services.auto_snapshots.run_next_step()
    index = await node.put("b")
    await node.archive()
    assert count_timelines(node) == 2
    assert (await node.recover()).state == node.states[index]
    earlier = await node.recover(time=node.times[discarded])
    assert earlier.state == node.states[discarded]
    assert "another history" in earlier.warnings[0]


async def test_copy_with_the_progress_of_another_log_does_not_continue_its_timeline(node):
    key = (PROGRESS_PREFIX + "daily").encode()
    other_index = await node.put("a")
    node.store.backend.apply([(key, other_index.to_bytes(8) + node.store.backend.get(key)[8:])])
    await node.service.close()
    count = len(node.bucket.objects)
    await node.archive()
    assert len(node.bucket.objects) == count
    assert "refers to another log" in (await node.read_status())["last_archive_error"]


async def test_timeline_is_not_continued_under_a_keyring_that_lacks_its_key(node):
    progress_store = ProgressStore(node.store.barrier)
    await progress_store.put("daily", replace(progress_store.get("daily"), key_check=b"another key"))
    await node.service.close()
    await node.archive()
    assert "the keyring was replaced" in (await node.read_status())["last_archive_error"]


async def test_moved_schedule_starts_a_timeline_in_its_new_location(node):
    moved = MemoryObjectStore("s3://other/prod")
    use_object_store(node.node, moved)
    await node.configure(path_prefix="moved")
    await node.put("a")
    await node.archive()
    assert moved.objects == {}
    await node.cluster.snapshot_services.auto_snapshots.run_next_step()
    index = await node.put("b")
    await node.archive()
    assert (await recover(moved, node.create_unwrapper())).state == node.states[index]


async def test_cluster_on_hold_uploads_nothing_and_raises_no_alert(node):
    await start_hold(node)
    await node.service.close()  # a hold starts only with a restore or a start, which restart the duties
    node.bucket.calls.clear()
    await node.put("a")
    await node.archive()
    assert (node.bucket.calls, read_lag(node)) == ([], 0)
    assert "on hold" in (await node.read_status())["last_archive_error"]


async def test_snapshot_that_the_log_cannot_authenticate_fails_and_deletes_no_other(node, monkeypatch):
    await node.configure(retain=1)
    first = node.list_objects(".snap")
    create = node.bucket.create

    async def create_only_snapshots(name, content):
        node.bucket.is_full = not name.endswith(".snap")
        await create(name, content)

    monkeypatch.setattr(node.bucket, "create", create_only_snapshots)
    await node.take_snapshot()
    assert "cannot be added to the log archive" in (await node.read_status())["last_snapshot_error"]
    assert first[0] in node.bucket.objects


async def test_retain_deletes_the_log_before_the_oldest_snapshot(node):
    await node.configure(retain=2)
    indexes, snapshot_times = [], []
    for _ in range(3):
        indexes.append(await node.put("a", str(len(indexes))))
        await node.archive()
        node.clock.advance(3600)
        await node.take_snapshot()
        await node.cluster.snapshot_services.auto_snapshots.verify_snapshot("daily")
        snapshot_times.append(node.clock())
    foreign = "log/other/daily/series/" + node.list_objects(".seg")[0].split("/", 4)[4]
    node.bucket.objects[foreign] = b""
    await node.service.prune("daily")
    assert node.bucket.objects.pop(foreign) == b""
    assert [len(node.list_objects(suffix)) for suffix in (".snap", ".keys", ".seg")] == [2, 2, 5]
    assert (await node.read_status())["recoverable_from"] == format_time(snapshot_times[1] + 1e-6)
    assert (await node.recover(index=indexes[2])).state == node.states[indexes[2]]
    with pytest.raises(ArchiveGap, match="no snapshot that precedes"):
        await node.recover(index=indexes[1])


async def test_deleted_schedule_releases_the_log_and_its_progress(tmp_path):
    async with running_raft_node(tmp_path / "n0") as node:
        use_object_store(node, MemoryObjectStore(), is_manual=False)
        await node.request("update", f"{AUTO}/config/daily", **SCHEDULE)
        key = (PROGRESS_PREFIX + "daily").encode()
        await wait_until(lambda: key in read_state(node.store.backend))
        await node.request("delete", f"{AUTO}/config/daily")
        await wait_until(lambda: key not in read_state(node.store.backend) and not node.store.history.keep_bytes)
        assert list(collect_archive_metrics(node.cluster.snapshot_services.log_archives)) == []


async def test_archive_continues_after_the_restore_of_a_snapshot_from_before_its_schedule(node):
    await node.request("delete", f"{AUTO}/config/daily")
    snapshot = await node.save()
    await node.configure()
    await node.take_snapshot()
    await node.restore(snapshot)
    await node.archive()
    await node.cluster.snapshot_services.auto_snapshots.run_next_step()
    index = await node.put("a")
    await node.archive()
    assert (await node.recover()).state == node.states[index]


@pytest.mark.parametrize("cause", ["failed upload", "hung upload", "gap", "no timeline"])
async def test_lag_outlasts_restarts_but_not_the_outage(node, monkeypatch, cause):
    if cause == "no timeline":
        await node.restore(await node.save())
    node.bucket.is_down = True
    since = node.times[await node.put("a")]
    if cause == "hung upload":
        monkeypatch.setattr(archiver, "STORE_LAG_DELAY_SECONDS", 0.01)
        node.bucket.responsive.clear()
        upload = asyncio.ensure_future(node.archive())
        await wait_until(lambda: ProgressStore(node.store.barrier).get_unarchived_since("daily"))
        upload.cancel()
        node.bucket.responsive.set()
    else:
        await node.service.archive("daily")
    for _ in range(2):
        node.clock.advance(100)
        await node.restart()
        await node.service._delete_unused_progress()
        if cause == "gap":
            truncate_log(node, monkeypatch)
        await node.archive()
        assert read_lag(node) == node.clock() - since
    node.bucket.is_down = False
    await (node.archive() if "upload" in cause else node.take_snapshot())
    assert read_lag(node) == 0
    await node.restart()
    node.bucket.is_down = True
    await node.archive()
    await node.put("b")
    await node.archive()
    assert read_lag(node) == 1


async def test_disabled_archive_leaves_no_stored_lag(node):
    node.bucket.is_down = True
    await node.put("a")
    await node.archive()
    progress_store = ProgressStore(node.store.barrier)
    assert progress_store.get_unarchived_since("daily")
    await node.configure(archive_log=False)
    await node.service._delete_unused_progress()
    assert not progress_store.get_unarchived_since("daily")
