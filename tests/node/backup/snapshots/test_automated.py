"""Automated snapshots: schedule, location, retention and status."""

import asyncio
import tarfile
from types import SimpleNamespace

import pytest
from support.harness.raft_node import Body, running_raft_node

from strongroom_cluster.snapshots import staging
from strongroom_node.backup.snapshots import automated as module
from strongroom_node.backup.snapshots import flat_files
from strongroom_node.backup.snapshots.schedule import (
    ScheduleStatus,
    SnapshotSchedule,
    compute_next_start,
)
from strongroom_node.backup.snapshots.verdict import Verdict
from strongroom_node.sdk.errors import BadRequest, NotFound, PolicyDenied
from strongroom_node.telemetry.metrics import Metrics

pytestmark = pytest.mark.integration

AUTO = "sys/storage/raft/snapshot-auto"
LOCAL = {
    "interval": "1h", "retain": 3, "path_prefix": "daily", "storage_type": "local", "local_max_space": 10_000_000,
}  # fmt: skip


async def accept_snapshot(_descriptor):
    return Verdict()


@pytest.fixture
async def node(tmp_path):
    (tmp_path / "backup").mkdir()
    async with running_raft_node(tmp_path / "n0", snapshot_dirs=(str(tmp_path / "backup"),)) as raft_node:
        async with asyncio.timeout(60):
            while not raft_node.core.active_duties.is_running:
                await asyncio.sleep(0.005)
        await raft_node.core.duties.stop()  # each test triggers the schedule itself
        raft_node.clock = raft_node.core.now()
        raft_node.auto._now = lambda: raft_node.clock
        raft_node.auto._verifier = SimpleNamespace(verify_file=accept_snapshot)  # test_verifier.py has the real one
        yield raft_node


@pytest.fixture(autouse=True)
def _add_auto_shortcut(monkeypatch):
    from support.harness.raft_node import RaftNode

    monkeypatch.setattr(
        RaftNode, "auto", property(lambda self: self.cluster.snapshot_services.auto_snapshots), raising=False
    )


def list_files(node, directory="n0/snapshots/daily") -> list[str]:
    return sorted(path.name for path in (node.store.directory.parent / directory).iterdir())


async def configure(node, name="daily", **changes):
    await node.request("update", f"{AUTO}/config/{name}", **{**LOCAL, **changes})


async def read_status(node, name="daily"):
    return (await node.request("read", f"{AUTO}/status/{name}")).data


# Scheduling


def test_next_snapshot_is_due_after_the_interval_or_the_retry_delay():
    schedule = SnapshotSchedule(interval=3600)
    assert compute_next_start(schedule, ScheduleStatus(), 1000.0) == 1000.0
    assert compute_next_start(schedule, ScheduleStatus(attempted_at=500.0, started_at=500.0), 1000.0) == 4100.0
    failures = [ScheduleStatus(attempted_at=500.0, consecutive_errors=count) for count in (1, 3, 10_000)]
    assert [compute_next_start(schedule, status, 1000.0) for status in failures] == [505.0, 520.0, 800.0]
    assert compute_next_start(SnapshotSchedule(interval=60), failures[-1], 1000.0) == 560.0


async def test_scheduler_takes_a_snapshot_only_when_it_is_due(node):
    scheduler_task = asyncio.ensure_future(node.auto.run())
    await configure(node)
    async with asyncio.timeout(60):
        while (
            not (node.store.directory / "snapshots" / "daily").exists() or not node.auto.get_status("daily").finished_at
        ):
            await asyncio.sleep(0.005)
    assert len(list_files(node)) == 1
    node.clock += 3599
    node.auto._changed.set()
    await asyncio.sleep(0.05)
    assert len(list_files(node)) == 1
    node.clock += 2
    node.auto._changed.set()
    async with asyncio.timeout(60):
        while len(list_files(node)) < 2 or any(name.endswith("incomplete") for name in list_files(node)):
            await asyncio.sleep(0.005)
    scheduler_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await scheduler_task


async def test_scheduler_runs_as_a_background_task_of_the_active_node(node):
    await configure(node)
    node.core.duties.start("snapshots", node.auto.run)
    async with asyncio.timeout(60):
        while not node.auto.get_status("daily").finished_at:
            await asyncio.sleep(0.005)
    await node.core.duties.stop()


# Files


async def test_automated_snapshot_can_be_restored(node):
    await node.use_kv()
    await node.put("k", "saved")
    await configure(node)
    await node.auto.take_snapshot("daily")
    await node.put("k", "later")
    (name,) = list_files(node)
    path = node.store.directory / "snapshots" / "daily" / name
    assert name.startswith("vault-snapshot-daily-")
    assert path.stat().st_mode & 0o777 == 0o600
    with tarfile.open(path) as tar_file:
        assert tar_file.getnames()[0] == "meta.json"
    await node.request("update", "sys/storage/raft/snapshot", upload=Body(path.read_bytes()))
    assert await node.get("k") == "saved"


async def test_retention_deletes_only_old_snapshots_of_its_own_schedule(node):
    await configure(node, retain=2)
    await configure(node, "daily-2", retain=1)
    await node.auto.take_snapshot("daily-2")
    directory = node.store.directory / "snapshots" / "daily"
    unrelated = [
        "vault-snapshot-daily-mine.snap",
        "vault-snapshot-daily-20260101T000000Z-1.snap.keep",
        "notes",
        "a.snap",
    ]
    for name in unrelated:
        (directory / name).write_text("precious")
    (directory / "vault-snapshot-daily-20200101T000000Z-1.snap").symlink_to(directory / "notes")
    snapshot_names = []
    for _ in range(4):
        node.clock += 3600
        await node.auto.take_snapshot("daily")
        snapshot_names.append((await read_status(node))["last_snapshot_url"].rpartition("/")[2])
    remaining = list_files(node)
    assert [name for name in remaining if name in snapshot_names] == snapshot_names[-2:]
    assert set(unrelated) <= set(remaining)
    assert sum(name.startswith("vault-snapshot-daily-2-") for name in remaining) == 1
    assert len(remaining) == 2 + len(unrelated) + 1 + 1
    assert (directory / "notes").read_text() == "precious"


async def test_snapshot_is_written_to_a_configured_directory(node, tmp_path):
    await configure(node, path_prefix=f"{tmp_path}/backup/here")
    await node.auto.take_snapshot("daily")
    assert len(list_files(node, "backup/here")) == 1


async def test_symlink_created_after_configuration_is_not_followed(node, tmp_path):
    await configure(node)
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    (node.store.directory / "snapshots").mkdir()
    (node.store.directory / "snapshots" / "daily").symlink_to(elsewhere)
    await node.auto.take_snapshot("daily")
    assert not list(elsewhere.iterdir())
    snapshot_status = await read_status(node)
    assert snapshot_status["consecutive_errors"] == 1
    assert "links are not followed" in snapshot_status["last_snapshot_error"]


async def test_snapshot_above_local_max_space_is_not_written(node):
    await configure(node)
    await node.auto.take_snapshot("daily")
    (first,) = list_files(node)
    size = (node.store.directory / "snapshots" / "daily" / first).stat().st_size
    await configure(node, local_max_space=size + 100)
    node.clock += 3600
    await node.auto.take_snapshot("daily")
    assert list_files(node) == [first]
    snapshot_status = await read_status(node)
    assert "local_max_space" in snapshot_status["last_snapshot_error"]
    assert snapshot_status["last_snapshot_url"].endswith(first)


async def test_no_snapshot_is_written_to_a_nearly_full_disk(node, monkeypatch):
    await configure(node)
    monkeypatch.setattr(flat_files, "FREE_BYTES_MIN", 1 << 60)
    await node.auto.take_snapshot("daily")
    assert list_files(node) == []
    assert "MiB" in (await read_status(node))["last_snapshot_error"]
    assert staging.FREE_BYTES_MIN < 1 << 60


async def test_incomplete_snapshot_file_left_by_a_crash_is_deleted(node):
    await configure(node)
    directory = node.store.directory / "snapshots" / "daily"
    directory.mkdir(parents=True)
    incomplete = directory / "vault-snapshot-daily-20260101T000000Z-7.snap.incomplete"
    incomplete.write_text("half")
    (directory / "other.incomplete").write_text("x")
    await node.auto.take_snapshot("daily")
    assert not incomplete.exists()
    assert "other.incomplete" in list_files(node)


async def test_cancelled_snapshot_leaves_no_file(node):
    await configure(node)
    for number in range(300):
        await node.request("update", f"cubbyhole/{number}", value="x" * 400)
    snapshot_task = asyncio.ensure_future(node.auto.take_snapshot("daily"))
    while node.auto.get_attempt("daily") is None:
        await asyncio.sleep(0)
    snapshot_status = await read_status(node)
    assert snapshot_status["snapshot_url"].endswith(".snap")
    assert snapshot_status["snapshot_start"]
    snapshot_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await snapshot_task
    assert list_files(node) == []
    assert node.auto.get_attempt("daily") is None
    assert not node.store.backend._read_views


async def test_consecutive_errors_are_counted_and_reset_by_a_success(node, monkeypatch):
    await configure(node)
    resolve = node.auto.destinations._directories.resolve

    def raise_io_error(_prefix):
        raise OSError("disk gone")

    monkeypatch.setattr(node.auto.destinations._directories, "resolve", raise_io_error)
    for _ in range(2):
        await node.auto.take_snapshot("daily")
    snapshot_status = await read_status(node)
    assert (
        snapshot_status["consecutive_errors"],
        snapshot_status["last_snapshot_error"],
        snapshot_status["last_snapshot_url"],
    ) == (2, "disk gone", "")
    monkeypatch.setattr(node.auto.destinations._directories, "resolve", resolve)
    await node.auto.take_snapshot("daily")
    snapshot_status = await read_status(node)
    assert (snapshot_status["consecutive_errors"], snapshot_status["last_snapshot_error"]) == (0, "")
    assert snapshot_status["last_snapshot_end"]
    metrics = node.core.components.metrics
    families = {family.name: family for family in metrics.collect_families()}
    assert families["vault.autosnapshots.save.errors"].points[0].value == 2
    assert families["vault.autosnapshots.save.duration"].points[0].count == 1
    assert families["vault.autosnapshots.snapshot.size"].points[0].labels == (("snapshot_config_name", "daily"),)


async def test_last_success_metric_survives_a_restart(node):
    """Otherwise every restart would trigger an alert about a missing backup."""
    await configure(node)

    metrics = Metrics()
    node.cluster.register_metrics(metrics)

    def read_metric():
        families = {family.name: family for family in metrics.collect_families()}
        return [point.value for point in families["vault.autosnapshots.last.success.time"].points]

    await node.auto.take_snapshot("daily")
    saved = read_metric()
    node.auto.usage.clear()  # a restarted or newly elected node has no usage in memory
    assert saved == read_metric() == [int(node.clock)]


# The API


async def test_schedule_is_written_read_listed_and_deleted(node):
    await configure(node)
    assert (await node.request("read", f"{AUTO}/config/daily")).data == {
        "interval": 3600, "retain": 3, "path_prefix": "daily", "file_prefix": "vault-snapshot",
        "storage_type": "local", "local_max_space": 10_000_000, "archive_log": False, "archive_interval": 5,
    }  # fmt: skip
    await node.request("update", f"{AUTO}/config/daily", retain=5)
    assert (await node.request("read", f"{AUTO}/config/daily")).data["retain"] == 5
    await configure(node, "other", interval=7200)
    assert (await node.request("list", f"{AUTO}/config")).data == {"keys": ["daily", "other"]}
    assert await node.request("delete", f"{AUTO}/config/daily") is None
    for path in ("config", "status"):
        assert isinstance(await node.expect_error("read", f"{AUTO}/{path}/daily"), NotFound)
    assert (await node.request("list", f"{AUTO}/config")).data == {"keys": ["other"]}


@pytest.mark.parametrize("change", [
    {"interval": 0}, {"interval": 59}, {"retain": 0}, {"retain": 5000}, {"path_prefix": ""}, {"path_prefix": "/etc"},
    {"path_prefix": "../x"}, {"file_prefix": "../x"}, {"file_prefix": "a/b"}, {"file_prefix": ""}, {"file_prefix": ".x"},
    {"file_prefix": "a" * 200}, {"storage_type": "aws-s3"}, {"storage_type": ""}, {"local_max_space": 0},
    {"local_max_space": -5},
], ids=str)  # fmt: skip
async def test_invalid_schedule_is_rejected(node, change):
    assert isinstance(await node.expect_error("update", f"{AUTO}/config/x", **{**LOCAL, **change}), BadRequest)
    assert isinstance(await node.expect_error("read", f"{AUTO}/config/x"), NotFound)


async def test_invalid_schedule_name_is_rejected(node):
    for name in (".hidden", "a b", "a" * 200, "ä"):
        assert isinstance(await node.expect_error("update", f"{AUTO}/config/{name}", **LOCAL), BadRequest)
        assert isinstance(await node.expect_error("read", f"{AUTO}/config/{name}"), NotFound)


async def test_number_of_schedules_is_bounded(node, monkeypatch):
    monkeypatch.setattr(module, "SCHEDULES_MAX", 2)
    for name in ("a", "b"):
        await configure(node, name)
    assert isinstance(await node.expect_error("update", f"{AUTO}/config/c", **LOCAL), BadRequest)
    await configure(node, "a", retain=1)


async def test_automated_snapshot_endpoints_require_sudo(node):
    policy = f'path "{AUTO}/*" {{ capabilities = ["create", "read", "update", "delete", "list"] }}'
    await node.request("update", "sys/policies/acl/p", policy=policy)
    token = (await node.request("update", "auth/token/create", policies=["p"])).auth.client_token
    for operation, path in (("update", "config/a"), ("read", "config/a"), ("read", "status/a"), ("list", "config")):
        assert isinstance(await node.expect_error(operation, f"{AUTO}/{path}", token=token), PolicyDenied)


async def test_local_max_space_accepts_a_unit(node):
    path = f"{AUTO}/config/daily"
    for text, count in (("10GB", 10**10), ("512 MiB", 512 << 20), ("4096", 4096)):
        await configure(node, local_max_space=text)
        assert (await node.request("read", path)).data["local_max_space"] == count
    error = await node.expect_error("update", path, local_max_space="much")
    assert "a size such as 10GB" in error.messages[0]


async def test_scheduler_lets_other_tasks_run_between_steps_that_do_not_wait(node, monkeypatch):
    events = []

    async def run_step():
        events.append("step")
        if len(events) > 2:
            raise asyncio.CancelledError
        asyncio.get_running_loop().call_soon(events.append, "other")
        return 0.0

    monkeypatch.setattr(node.auto, "run_next_step", run_step)
    with pytest.raises(asyncio.CancelledError):
        await node.auto.run()
    assert events == ["step", "other", "step"]
