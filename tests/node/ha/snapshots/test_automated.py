"""Automatic snapshots: when, where, how many, and what is told of them."""

import asyncio
import tarfile
from types import SimpleNamespace

import pytest
from support.harness.raft_node import Body, running_raft_node

from strongroom_cluster.snapshots import staging
from strongroom_node.ha.snapshots import automated as module
from strongroom_node.ha.snapshots.automated import ScheduleStatus, SnapshotSchedule, compute_next_start
from strongroom_node.ha.snapshots.verdict import Verdict
from strongroom_node.sdk.errors import BadRequest, NotFound, PolicyDenied
from strongroom_node.telemetry.consensus import register_raft_metrics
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
    async with running_raft_node(tmp_path / "n0", snapshot_dirs=(str(tmp_path / "backup"),)) as made:
        async with asyncio.timeout(60):
            while not made.core.activity.is_on_duty:
                await asyncio.sleep(0.005)
        await made.core.duties.stop()  # a test says when it is time
        made.clock = made.core.now()
        made.auto._now = lambda: made.clock
        made.auto._verifier = SimpleNamespace(verify_file=accept_snapshot)  # test_verifier.py has the real one
        yield made


@pytest.fixture(autouse=True)
def _short(monkeypatch):
    from support.harness.raft_node import RaftNode

    monkeypatch.setattr(RaftNode, "auto", property(lambda self: self.cluster.auto_snapshots), raising=False)


def files(node, folder="n0/snapshots/daily") -> list[str]:
    return sorted(path.name for path in (node.store.folder.parent / folder).iterdir())


async def configured(node, name="daily", **changes):
    await node.request("update", f"{AUTO}/config/{name}", **{**LOCAL, **changes})


async def status(node, name="daily"):
    return (await node.request("read", f"{AUTO}/status/{name}")).data


# When


def test_when_it_is_due():
    schedule = SnapshotSchedule(interval=3600)
    assert compute_next_start(schedule, ScheduleStatus(), 1000.0) == 1000.0
    assert compute_next_start(schedule, ScheduleStatus(tried=500.0, started=500.0), 1000.0) == 4100.0
    assert compute_next_start(schedule, ScheduleStatus(tried=500.0, errors=3), 1000.0) == 500.0 + module.RETRY_SECONDS
    assert compute_next_start(SnapshotSchedule(interval=60), ScheduleStatus(tried=500.0, errors=3), 1000.0) == 560.0


async def test_it_runs_what_is_due_and_sleeps_until_the_next(node):
    running = asyncio.ensure_future(node.auto.run())
    await configured(node)
    async with asyncio.timeout(60):
        while not (node.store.folder / "snapshots" / "daily").exists() or not node.auto.get_status("daily").ended:
            await asyncio.sleep(0.005)
    assert len(files(node)) == 1
    node.clock += 3599
    node.auto._changed.set()
    await asyncio.sleep(0.05)
    assert len(files(node)) == 1
    node.clock += 2
    node.auto._changed.set()
    async with asyncio.timeout(60):
        while len(files(node)) < 2 or any(name.endswith("incomplete") for name in files(node)):
            await asyncio.sleep(0.005)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_a_duty_of_the_active_node_does_it(node):
    await configured(node)
    node.core.duties.start("snapshots", node.auto.run)
    async with asyncio.timeout(60):
        while not node.auto.get_status("daily").ended:
            await asyncio.sleep(0.005)
    await node.core.duties.stop()


# What


async def test_a_file_can_be_restored(node):
    await node.put("k", "saved")
    await configured(node)
    await node.auto.take_snapshot("daily")
    await node.put("k", "later")
    (name,) = files(node)
    path = node.store.folder / "snapshots" / "daily" / name
    assert name.startswith("vault-snapshot-daily-")
    assert path.stat().st_mode & 0o777 == 0o600
    with tarfile.open(path) as opened:
        assert opened.getnames()[0] == "meta.json"
    await node.request("update", "sys/storage/raft/snapshot", upload=Body(path.read_bytes()))
    assert await node.get("k") == "saved"


async def test_only_so_many_are_kept_and_nothing_else_is_deleted(node):
    await configured(node, retain=2)
    await configured(node, "daily-2", retain=1)
    await node.auto.take_snapshot("daily-2")
    folder = node.store.folder / "snapshots" / "daily"
    mine = ["vault-snapshot-daily-mine.snap", "vault-snapshot-daily-20260101T000000Z-1.snap.keep", "notes", "a.snap"]
    for name in mine:
        (folder / name).write_text("precious")
    (folder / "vault-snapshot-daily-20200101T000000Z-1.snap").symlink_to(folder / "notes")
    made = []
    for _ in range(4):
        node.clock += 3600
        await node.auto.take_snapshot("daily")
        made.append((await status(node))["last_snapshot_url"].rpartition("/")[2])
    left = files(node)
    assert [name for name in left if name in made] == made[-2:]
    assert set(mine) <= set(left)
    assert sum(name.startswith("vault-snapshot-daily-2-") for name in left) == 1
    assert len(left) == 2 + len(mine) + 1 + 1
    assert (folder / "notes").read_text() == "precious"


async def test_a_folder_of_the_configuration(node, tmp_path):
    await configured(node, path_prefix=f"{tmp_path}/backup/here")
    await node.auto.take_snapshot("daily")
    assert len(files(node, "backup/here")) == 1


async def test_a_link_that_comes_later_is_not_followed(node, tmp_path):
    await configured(node)
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    (node.store.folder / "snapshots").mkdir()
    (node.store.folder / "snapshots" / "daily").symlink_to(elsewhere)
    await node.auto.take_snapshot("daily")
    assert not list(elsewhere.iterdir())
    told = await status(node)
    assert told["consecutive_errors"] == 1
    assert "links are not followed" in told["last_snapshot_error"]


async def test_more_than_is_allowed_is_not_written(node):
    await configured(node)
    await node.auto.take_snapshot("daily")
    (first,) = files(node)
    size = (node.store.folder / "snapshots" / "daily" / first).stat().st_size
    await configured(node, local_max_space=size + 100)
    node.clock += 3600
    await node.auto.take_snapshot("daily")
    assert files(node) == [first]
    told = await status(node)
    assert "local_max_space" in told["last_snapshot_error"]
    assert told["last_snapshot_url"].endswith(first)


async def test_a_disk_that_is_nearly_full_is_left_alone(node, monkeypatch):
    await configured(node)
    monkeypatch.setattr(module, "SPARE_BYTES", 1 << 60)
    await node.auto.take_snapshot("daily")
    assert files(node) == []
    assert "MiB" in (await status(node))["last_snapshot_error"]
    assert staging.SPARE_BYTES < 1 << 60


async def test_what_a_crash_left_is_cleared(node):
    await configured(node)
    folder = node.store.folder / "snapshots" / "daily"
    folder.mkdir(parents=True)
    left = folder / "vault-snapshot-daily-20260101T000000Z-7.snap.incomplete"
    left.write_text("half")
    (folder / "other.incomplete").write_text("x")
    await node.auto.take_snapshot("daily")
    assert not left.exists()
    assert "other.incomplete" in files(node)


async def test_one_that_is_broken_off_leaves_nothing(node):
    await configured(node)
    for number in range(300):
        await node.request("update", f"cubbyhole/{number}", value="x" * 400)
    taking = asyncio.ensure_future(node.auto.take_snapshot("daily"))
    while node.auto.get_attempt("daily") is None:
        await asyncio.sleep(0)
    told = await status(node)
    assert told["snapshot_url"].endswith(".snap")
    assert told["snapshot_start"]
    taking.cancel()
    with pytest.raises(asyncio.CancelledError):
        await taking
    assert files(node) == []
    assert node.auto.get_attempt("daily") is None
    assert not node.store.backend._moments


async def test_failures_are_counted_and_a_success_ends_them(node, monkeypatch):
    await configured(node)
    place = node.auto._folders.resolve

    def broken(_prefix):
        raise OSError("disk gone")

    monkeypatch.setattr(node.auto._folders, "resolve", broken)
    for _ in range(2):
        await node.auto.take_snapshot("daily")
    told = await status(node)
    assert (told["consecutive_errors"], told["last_snapshot_error"], told["last_snapshot_url"]) == (2, "disk gone", "")
    monkeypatch.setattr(node.auto._folders, "resolve", place)
    await node.auto.take_snapshot("daily")
    told = await status(node)
    assert (told["consecutive_errors"], told["last_snapshot_error"]) == (0, "")
    assert told["last_snapshot_end"]
    metrics = node.core.components.metrics
    families = {family.name: family for family in metrics.collect_families()}
    assert families["vault.autosnapshots.save.errors"].points[0].value == 2
    assert families["vault.autosnapshots.save.duration"].points[0].count == 1
    assert families["vault.autosnapshots.snapshot.size"].points[0].labels == (("snapshot_config_name", "daily"),)


async def test_the_time_of_the_last_one_is_shown_after_a_restart_too(node):
    """Else an alert says after each restart that there is no backup."""
    await configured(node)

    metrics = Metrics()
    register_raft_metrics(node.cluster, lambda: True, metrics)

    def shown():
        families = {family.name: family for family in metrics.collect_families()}
        return [point.value for point in families["vault.autosnapshots.last.success.time"].points]

    await node.auto.take_snapshot("daily")
    saved = shown()
    node.auto.usage.clear()  # what a node that was started anew, or leads for the first time, does not know
    assert saved == shown() == [int(node.clock)]


# The API


async def test_config(node):
    await configured(node)
    assert (await node.request("read", f"{AUTO}/config/daily")).data == {
        "interval": 3600, "retain": 3, "path_prefix": "daily", "file_prefix": "vault-snapshot",
        "storage_type": "local", "local_max_space": 10_000_000,
    }  # fmt: skip
    await node.request("update", f"{AUTO}/config/daily", retain=5)
    assert (await node.request("read", f"{AUTO}/config/daily")).data["retain"] == 5
    await configured(node, "other", interval=7200)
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
async def test_bad_configs_are_refused(node, change):
    assert isinstance(await node.expect_error("update", f"{AUTO}/config/x", **{**LOCAL, **change}), BadRequest)
    assert isinstance(await node.expect_error("read", f"{AUTO}/config/x"), NotFound)


async def test_bad_names_are_refused(node):
    for name in (".hidden", "a b", "a" * 200, "ä"):
        assert isinstance(await node.expect_error("update", f"{AUTO}/config/{name}", **LOCAL), BadRequest)
        assert isinstance(await node.expect_error("read", f"{AUTO}/config/{name}"), NotFound)


async def test_there_are_not_endlessly_many(node, monkeypatch):
    monkeypatch.setattr(module, "SCHEDULES_MAX", 2)
    for name in ("a", "b"):
        await configured(node, name)
    assert isinstance(await node.expect_error("update", f"{AUTO}/config/c", **LOCAL), BadRequest)
    await configured(node, "a", retain=1)


async def test_it_takes_sudo(node):
    policy = f'path "{AUTO}/*" {{ capabilities = ["create", "read", "update", "delete", "list"] }}'
    await node.request("update", "sys/policies/acl/p", policy=policy)
    token = (await node.request("update", "auth/token/create", policies=["p"])).auth.client_token
    for operation, path in (("update", "config/a"), ("read", "config/a"), ("read", "status/a"), ("list", "config")):
        assert isinstance(await node.expect_error(operation, f"{AUTO}/{path}", token=token), PolicyDenied)


async def test_the_space_may_have_a_unit(node):
    path = f"{AUTO}/config/daily"
    for text, count in (("10GB", 10**10), ("512 MiB", 512 << 20), ("4096", 4096)):
        await configured(node, local_max_space=text)
        assert (await node.request("read", path)).data["local_max_space"] == count
    error = await node.expect_error("update", path, local_max_space="much")
    assert "a size such as 10GB" in error.messages[0]
