"""Automated snapshots in a bucket: its test, verification, retention, other writers, faults and the hold."""

import asyncio
import base64
import io
import json
import re
import tarfile
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from support.fakes.object_store import MemoryObjectStore
from support.harness.polling import wait_until
from support.harness.raft_node import Body, running_raft_node
from support.samples.snapshot import create_static_seal

from strongroom_cluster.archive.unpack import read_archive_records
from strongroom_node.backup.object_stores import address
from strongroom_node.backup.snapshots import destination, opener
from strongroom_node.backup.snapshots.layout import list_snapshots
from strongroom_node.backup.snapshots.verdict import BAD, Verdict
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.sdk.errors import BadRequest, NotFound, RequestError, SystemRejected
from strongroom_node.telemetry.consensus import collect_snapshot_metrics
from strongroom_storage.errors import CommitUnknown
from strongroom_storage.transaction import Transaction

pytestmark = pytest.mark.integration

CONFIG = "sys/storage/raft/snapshot-auto/config/"
S3 = {
    "interval": "1h", "storage_type": "aws-s3", "path_prefix": "prod", "aws_s3_bucket": "backups",
    "aws_s3_region": "eu-west-1", "aws_access_key_id": "AKIA", "aws_secret_access_key": "hidden",
}  # fmt: skip
LOCAL = {"interval": "1h", "storage_type": "local", "path_prefix": "daily", "local_max_space": "1GB"}


class IndexVerifier:
    """Passes each archive that has readable metadata, without the real verifier's process."""

    async def verify_upload(self, upload):
        try:
            with tarfile.open(fileobj=io.BytesIO(b"".join([chunk async for chunk in upload]))) as archive:
                return Verdict(index=json.load(archive.extractfile("meta.json"))["index"])
        except tarfile.ReadError:
            return Verdict(result=BAD)

    async def verify_file(self, _descriptor):
        return Verdict()


@asynccontextmanager
async def running_node(directory, **options):
    """Run a node whose scheduler only the test drives, with the clock `node.clock`."""
    async with running_raft_node(directory, **options) as node:
        async with asyncio.timeout(60):
            while not node.core.active_duties.is_running:
                await asyncio.sleep(0.005)
        await node.core.duties.stop()
        node.auto = node.cluster.snapshot_services.auto_snapshots
        node.auto.run = node.cluster.snapshot_services.backup_monitor.run = (
            asyncio.Event().wait
        )  # a restore restarts the duties
        node.clock = node.core.now()
        node.auto._now = lambda: node.clock
        node.auto._verifier = IndexVerifier()
        yield node


@pytest.fixture
def bucket(monkeypatch):
    store = MemoryObjectStore()
    monkeypatch.setattr(opener, "open_bucket", lambda _bucket, _prefix: store)
    return store


@pytest.fixture
async def node(tmp_path, bucket):
    async with running_node(tmp_path / "n0") as node:
        yield node


async def configure(node, name="daily", **changes):
    return await node.request("update", CONFIG + name, **S3 | changes)


async def read_status(node, name="daily"):
    return (await node.request("read", f"sys/storage/raft/snapshot-auto/status/{name}")).data


async def run_scheduler(node, *, after_seconds=3600):
    node.clock += after_seconds
    while not await node.auto.run_next_step():
        pass


async def get_latest_name(node, bucket):
    return (await read_status(node))["last_snapshot_url"].removeprefix(bucket.url + "/")


async def test_snapshot_is_uploaded_verified_and_replaces_the_previous_one(node, bucket):
    await node.use_kv()
    assert await configure(node) is None
    assert bucket.objects == {}
    for value in ("first", "second"):
        await node.put("k", value)
        await run_scheduler(node)
    (snapshot,) = await list_snapshots(bucket)
    assert (snapshot.name, snapshot.started_at) == (await get_latest_name(node, bucket), int(node.clock))
    assert (await read_status(node))["verified_result"] == "good"
    readings = {reading.name: reading.value for reading in collect_snapshot_metrics(node.auto)}
    assert readings["autosnapshots.total.snapshot.size"] == snapshot.size
    await node.put("k", "later")
    await node.request("update", "sys/storage/raft/snapshot", upload=Body(bucket.objects[snapshot.name]))
    assert await node.get("k") == "second"
    assert node.auto.get_series("daily") == snapshot.series
    config = (await node.request("read", CONFIG + "daily")).data
    assert (config["aws_access_key_id"], "aws_secret_access_key" in config) == ("AKIA", False)


async def test_last_verified_snapshot_outlives_corrupt_missing_and_replaced_ones(node, bucket):
    await configure(node)
    await run_scheduler(node)
    ((verified_name, verified_content),) = bucket.objects.items()
    for content, result in ((b"corrupt", "bad"), (None, "not_verified"), (verified_content, "bad")):
        await node.auto.take_snapshot("daily")
        name = await get_latest_name(node, bucket)
        del bucket.objects[name]
        bucket.objects |= {} if content is None else {name: content}
        await node.auto.verify_snapshot("daily")
        assert (await read_status(node))["verified_result"] == result
        assert bucket.objects.keys() - {name} == {verified_name}
    await run_scheduler(node)
    assert list(bucket.objects) == [await get_latest_name(node, bucket)]


async def test_objects_that_others_add_do_not_displace_snapshots(node, bucket):
    await configure(node, retain=3)
    names = []
    for number in range(5):
        await run_scheduler(node)
        names.append(await get_latest_name(node, bucket))
        assert bucket.objects.keys() & names == set(names[-3:])
        (latest,) = [snapshot for snapshot in await list_snapshots(bucket) if snapshot.name == names[-1]]
        for nonce in (b"junk", b"more"):
            name = latest.series.build_snapshot_name("x", latest.started_at + 1, latest.index, nonce)
            bucket.objects[name] = b"%d" % number
    assert b"1" not in bucket.objects.values()  # they expire with the snapshots around them


async def test_local_file_with_a_future_date_does_not_displace_the_latest_snapshot(node):
    await node.request("update", CONFIG + "daily", **LOCAL)
    await run_scheduler(node)
    first = Path((await read_status(node))["last_snapshot_url"].removeprefix("file://"))
    future = first.with_name(re.sub(r"\d{8}T", "29990101T", first.name))
    future.touch()
    await run_scheduler(node)
    latest = Path((await read_status(node))["last_snapshot_url"].removeprefix("file://"))
    assert set(first.parent.iterdir()) == {latest, future}


async def test_other_clusters_schedules_and_restored_copies_keep_their_snapshots(tmp_path, bucket):
    async with (
        running_node(tmp_path / "original", seal=create_static_seal()) as original,
        running_node(tmp_path / "other", seal=create_static_seal()) as other,
    ):
        await configure(original)
        await configure(original, "daily-2")
        await run_scheduler(original)
        await original.auto.take_snapshot("daily")  # its stored status names a verified snapshot
        original_names = set(bucket.objects)
        content = bucket.objects[await get_latest_name(original, bucket)]
        await other.request("update", "sys/storage/raft/snapshot-force", upload=Body(content))
        async with asyncio.timeout(60):
            while other.store.barrier.is_sealed or not other.core.active_duties.is_running:
                await asyncio.sleep(0.005)
        await other.core.duties.stop()
        await run_scheduler(other, after_seconds=7200)
        assert bucket.objects.keys() == original_names  # on hold
        await other.request("update", "sys/takeover/activate", token=original.token)
        for _ in range(2):
            await run_scheduler(other, after_seconds=7200)
        copy_series, series = other.auto.get_series("daily"), original.auto.get_series("daily")
        assert copy_series.cluster_id == series.cluster_id
        assert len(await list_snapshots(bucket, copy_series)) == 1
        assert len(original_names) == 3
        assert original_names < bucket.objects.keys()


async def test_leader_that_cannot_commit_deletes_nothing(node, bucket, monkeypatch):
    async def fail(_transaction):
        raise CommitUnknown("leadership was lost")

    await configure(node)
    await run_scheduler(node)
    with monkeypatch.context() as patch:
        patch.setattr(Transaction, "commit", fail)
        for _ in range(2):
            await run_scheduler(node)
    assert len(bucket.objects) == 3


@pytest.mark.parametrize("action", ["list", "write", "read"])
async def test_configuration_is_rejected_with_the_missing_permission(node, bucket, action):
    bucket.denied_actions = {action}
    with pytest.raises(BadRequest, match=f"cannot {action} s3://backups/prod/write-tests/.*permission"):
        await configure(node)
    assert isinstance(await node.expect_error("read", CONFIG + "daily"), NotFound)
    assert bucket.objects == {}


async def test_immutable_bucket_and_fields_of_another_type_are_accepted_with_warnings(node, bucket):
    bucket.denied_actions = {"delete"}
    response = await configure(node, local_max_space=1, google_endpoint="", autoload_enabled=False)
    assert "cannot delete" in response.warnings[0]
    assert response.warnings[1:] == ["ignored for storage_type aws-s3: local_max_space"]
    for _ in range(2):
        await run_scheduler(node)
    assert (len(await list_snapshots(bucket)), (await read_status(node))["consecutive_errors"]) == (2, 0)
    with pytest.raises(RequestError, match=r"autoload_enabled.*not supported"):
        await configure(node, autoload_enabled=True)


async def test_bucket_names_the_missing_library(node, monkeypatch):
    monkeypatch.setattr(opener, "open_bucket", address.open_bucket)
    monkeypatch.setattr(address, "find_spec", lambda _name: None)
    with pytest.raises(BadRequest, match='optional dependency group "backup"'):
        await configure(node)


async def test_schedule_that_changes_during_the_bucket_test_is_not_overwritten(node, bucket):
    await configure(node)
    bucket.responsive.clear()
    update = asyncio.ensure_future(node.request("update", CONFIG + "daily", path_prefix="new"))
    await bucket.has_waiting_call.wait()
    await node.request("update", CONFIG + "daily", **LOCAL)
    bucket.responsive.set()
    with pytest.raises(BadRequest, match="modified concurrently"):
        await update


async def test_new_location_gets_a_snapshot_at_once_even_during_an_upload_to_the_old_one(node, bucket):
    await configure(node)
    await run_scheduler(node)
    bucket.responsive.clear()
    upload = asyncio.ensure_future(node.auto.take_snapshot("daily"))
    await bucket.has_waiting_call.wait()
    await node.request("update", CONFIG + "daily", **LOCAL)
    bucket.responsive.set()
    await upload
    await run_scheduler(node, after_seconds=0)
    assert (await read_status(node))["last_snapshot_url"].startswith("file://")


@pytest.mark.parametrize("fault", ["is_down", "is_full", "is_read_only"])
async def test_bucket_that_fails_for_an_hour_is_reported_and_retried(node, bucket, fault):
    await configure(node)
    await run_scheduler(node)
    objects = dict(bucket.objects)
    setattr(bucket, fault, True)
    await run_scheduler(node)
    for _ in range(11):
        await run_scheduler(node, after_seconds=300)
    await node.request("update", CONFIG + "daily", retain=2)
    readings = {reading.name: reading.value for reading in collect_snapshot_metrics(node.auto)}
    assert (readings["autosnapshots.consecutive.errors"], bucket.objects) == (12, objects)
    assert bucket.url in (await read_status(node))["last_snapshot_error"]
    assert not node.store.backend._read_views
    assert not (node.store.directory / "snapshots").exists()
    setattr(bucket, fault, False)
    await run_scheduler(node, after_seconds=300)
    assert (len(bucket.objects), (await read_status(node))["consecutive_errors"]) == (2, 0)


async def test_slow_bucket_delays_no_request_and_its_upload_is_aborted(node, bucket, monkeypatch):
    deadlines = []
    create_timeout, create_object = asyncio.timeout, bucket.create

    async def create_slowly(name, content):
        bucket.responsive.clear()
        await create_object(name, content)

    await configure(node)
    monkeypatch.setattr(bucket, "create", create_slowly)
    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "timeout", lambda seconds: record(deadlines, seconds, create_timeout(seconds)))
        upload = asyncio.ensure_future(node.auto.take_snapshot("daily"))
        await bucket.has_waiting_call.wait()
    await node.put("k", "written meanwhile")
    assert node.store.backend._read_views
    dict(deadlines)[destination.GRACE_SECONDS].reschedule(0)
    await upload
    assert "slower than 1 MiB/s" in (await read_status(node))["last_snapshot_error"]
    assert not node.store.backend._read_views


def record(deadlines, seconds, deadline):
    deadlines.append((seconds, deadline))
    return deadline


async def test_failing_bucket_does_not_keep_another_schedule_from_being_verified(node, bucket):
    await configure(node, "broken", interval=60)
    bucket.is_down = True
    await run_scheduler(node)
    await node.request("update", CONFIG + "daily", **LOCAL)
    for _ in range(2):
        node.clock += 300  # the retry is always due, as if each attempt timed out
        await node.auto.run_next_step()
    assert (await read_status(node))["verified_result"] == "good"


@pytest.mark.parametrize("is_recovery", [False, True])
async def test_cluster_on_hold_uploads_nothing_until_it_is_activated(node, bucket, is_recovery):
    hold = node.core.components.takeover_hold
    await hold.start({}, node.clock, is_recovery=is_recovery)
    assert "on hold" in (await configure(node)).warnings[0]
    await node.request("update", CONFIG + "local", **LOCAL)
    await run_scheduler(node)
    status = await read_status(node)
    assert (status["consecutive_errors"], "on hold" in status["last_snapshot_error"]) == (0, True)
    await node.auto.take_snapshot("daily")
    assert {action for action, _name in bucket.calls} == {"list"}
    assert bool((await read_status(node, "local"))["last_snapshot_url"]) != is_recovery
    await hold.activate(node.clock)
    await run_scheduler(node)
    assert len(bucket.objects) == 1


async def test_local_schedule_with_an_archive_has_a_series_and_its_space_limit(node):
    await node.request("update", CONFIG + "daily", **LOCAL, archive_log=True)
    for _ in range(3):
        await run_scheduler(node)
    directory = node.store.directory / "snapshots/daily" / node.auto.get_series("daily").snapshot_prefix
    earlier, file = sorted(directory.iterdir())  # an archive retains a whole interval
    await node.request("update", CONFIG + "daily", local_max_space=file.stat().st_size + 100)
    await run_scheduler(node)
    assert "local_max_space" in (await read_status(node))["last_snapshot_error"]
    assert sorted(directory.iterdir()) == [earlier, file]


async def restore(node, content, path="snapshot"):
    response = await node.request("update", f"sys/storage/raft/{path}", upload=Body(content))
    await wait_until(lambda: not node.store.barrier.is_sealed and "snapshots" in node.core.duties)
    await node.core.duties.stop()
    return response


async def save(node):
    response = await node.request("read", "sys/storage/raft/snapshot")
    return b"".join([chunk async for chunk in response.stream.pieces])


async def rekey(node):
    nonce = (await node.request("update", "sys/rekey/init", secret_shares=1, secret_threshold=1)).data["nonce"]
    await node.request("update", "sys/rekey/update", key=node.share, nonce=nonce)


@pytest.mark.parametrize("is_rekeyed", [False, True])
async def test_restore_of_an_older_snapshot_keeps_the_buckets_schedules_and_series(tmp_path, bucket, is_rekeyed):
    async with running_node(tmp_path / "n0", seal=create_static_seal()) as node:
        await configure(node, "moved", aws_s3_bucket="retired")
        content = await save(node)
        await configure(node, "moved")
        await configure(node)
        await run_scheduler(node)
        before = (dict(node.auto.iter_schedules()), node.auto.get_series("daily"), node.auto.get_status("daily"))
        if is_rekeyed:
            await rekey(node)
        assert "schedules" not in "".join((await restore(node, content)).warnings)
        assert (
            dict(node.auto.iter_schedules()),
            node.auto.get_series("daily"),
            node.auto.get_status("daily"),
        ) == before


async def test_restore_warns_of_schedules_that_it_removes_or_brings_back(tmp_path, node, bucket):
    await configure(node, "retired")
    content = await save(node)
    await node.request("delete", CONFIG + "retired")
    await node.request("update", CONFIG + "local", **LOCAL)
    assert (await restore(node, content)).warnings[1:] == [
        "Snapshot schedules that were removed: local. Snapshot schedules that run again: retired."
    ]
    async with running_node(tmp_path / "other") as other:
        await configure(other)
        response = await other.request("update", "sys/storage/raft/snapshot-force", upload=Body(content))
        assert "were removed: daily." in response.warnings[0]


async def test_read_back_that_fails_is_retried_with_growing_delays(node, bucket):
    await configure(node, interval="24h")
    await node.auto.take_snapshot("daily")
    bucket.is_down = True
    await run_scheduler(node, after_seconds=600)
    bucket.is_down = False
    await run_scheduler(node, after_seconds=599)
    assert (await read_status(node))["verified_result"] == "not_verified"
    await run_scheduler(node, after_seconds=1)
    assert ((await read_status(node))["verified_result"], len(bucket.objects)) == ("good", 1)


async def test_seal_change_is_followed_by_a_snapshot_that_the_new_seal_opens(node, bucket):
    await configure(node, interval="24h")
    await run_scheduler(node)
    new_seal = create_static_seal()
    node.core.seal_manager.stage_seal(new_seal)
    change = node.core.seal_manager.seal_change
    await change.submit_share(base64.b64decode(node.share), (await change.start())["nonce"])
    await run_scheduler(node, after_seconds=1)
    name = await get_latest_name(node, bucket)
    records = {}
    read_archive_records(io.BytesIO(bucket.objects[name]), records.update, 1 << 30, bool)
    assert await StoredKeys.from_backend(records.get).unwrap_with_seal(new_seal) == node.store.barrier.keys.root_key()
    await node.request("update", "sys/rotate")
    await run_scheduler(node, after_seconds=1)
    assert await get_latest_name(node, bucket) == name


@pytest.mark.parametrize("denied_prefix", ["", "snapshots/"])
async def test_bucket_test_warns_if_a_listing_of_the_recovery_fails(node, bucket, monkeypatch, denied_prefix):
    def list_objects(prefix="", **options):
        if prefix == denied_prefix:
            raise SystemRejected("access denied")
        return MemoryObjectStore.list(bucket, prefix, **options)

    monkeypatch.setattr(bucket, "list", list_objects)
    assert "could not find the backups: access denied" in (await configure(node)).warnings[0]
