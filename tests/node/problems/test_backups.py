"""Each problem of backups appears with its cause, and disappears with it."""

import asyncio

import pytest
from support.harness.clusters.backups import DAY, running_backed_up_node
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.log_archive import AUTO, SCHEDULE
from support.harness.hold import start_hold
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_node.backup.snapshots import downloads
from strongroom_node.backup.snapshots.schedule import RETRY_BACKOFF
from strongroom_node.backup.snapshots.verdict import BAD, NOT_VERIFIED, Verdict
from strongroom_node.ha.node_status import encode_echo
from strongroom_node.runtime.problems.backups import PENDING_CHECK_SECONDS_MAX
from strongroom_storage.errors import LogFull
from strongroom_storage.transaction import Transaction

pytestmark = pytest.mark.integration

HOUR = 3600
DRILL = "sys/drill/recovery"
VERIFY = "support.harness.clusters.log_archive._UnverifiedDestination.verify"


@pytest.fixture
async def node(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        await record_drill(node)
        yield node


@pytest.fixture
async def unscheduled_node(tmp_path):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        await node.request("delete", f"{AUTO}/config/daily")
        yield node


def list_problems(node) -> dict[str, str]:
    """Return the summary of each problem of the backups by its code."""
    monitor = node.core.cluster_problems
    monitor.checks = {"the backups": monitor.checks["the backups"]}
    return {problem.code: problem.summary for problem in monitor.evaluate()}


async def record_drill(node, schedule="daily", problems=()) -> None:
    marker_id = (await node.request("update", f"{DRILL}/marker")).data["id"]
    await node.request("update", DRILL, id=marker_id, schedule=schedule, recovered_with=["a"], problems=list(problems))


async def test_restart_rotation_and_restore_leave_no_problem(node):
    assert list_problems(node) == {}
    await node.restart()
    assert list_problems(node) == {}
    await node.request("update", "sys/rotate")
    await node.rekey()
    assert list_problems(node) == {}
    await node.settle()
    await node.restore(await node.save())
    assert list_problems(node) == {}
    await node.settle()
    assert list_problems(node) == {}


async def test_missing_backup_of_a_schedule_is_not_listed_on_hold_and_never_advises_another_schedule(node):
    await start_hold(node)
    node.clock.advance(2 * DAY)
    assert "backup_missing" not in list_problems(node)
    await node.request("update", "sys/takeover/activate")
    assert "backup_missing" in list_problems(node)
    (remedy,) = (each.remedy for each in node.core.cluster_problems.problems if each.code == "backup_missing")
    assert remedy.startswith('"strongroom operator backup status')


async def test_cluster_on_hold_without_a_schedule_lacks_a_backup(unscheduled_node):
    await start_hold(unscheduled_node)
    unscheduled_node.clock.advance(2 * DAY)
    assert "backup_missing" in list_problems(unscheduled_node)


async def test_failing_snapshots_are_listed_and_later_the_missing_backup(node):
    node.bucket.is_full = True
    await node.settle(DAY)
    assert "backup_failing" in list_problems(node)
    assert "backup_missing" not in list_problems(node)
    node.clock.advance(12 * HOUR)
    assert "the last one is 36 hours old" in list_problems(node)["backup_missing"]
    node.bucket.is_full = False
    await node.settle()
    assert list_problems(node) == {}


async def test_outage_lists_the_failing_check_at_once_and_the_archive_after_its_retries(node):
    node.bucket.is_down = True
    await node.write("a")
    await node.settle()
    assert list_problems(node).keys() == {"backup_check_failing"}
    await node.settle(15)
    assert list_problems(node).keys() == {"backup_check_failing", "archive_behind"}
    node.bucket.is_down = False
    await node.settle()
    assert list_problems(node) == {}


async def test_defect_is_listed_for_an_hour_and_the_check_only_while_the_repair_fails(node):
    del node.bucket.objects[node.list_objects(".keys")[-1]]
    await node.check()
    assert list_problems(node).keys() == {"backup_defect"}
    node.bucket.is_full = True
    await node.settle()
    assert list_problems(node).keys() >= {"backup_defect", "backup_check_failing", "backup_failing"}
    node.bucket.is_full = False
    await node.settle(300)
    assert list_problems(node).keys() == {"backup_defect"}
    node.clock.advance(HOUR)
    assert list_problems(node) == {}


async def test_missing_retained_snapshot_is_a_defect_until_it_is_copied_back(node):
    await node.settle(DAY)
    name = node.list_objects(".snap")[0]
    content = node.bucket.objects.pop(name)
    await node.check()
    assert f"{name} is missing" in list_problems(node)["backup_defect"]
    node.bucket.objects[name] = content
    await node.check()
    assert list_problems(node) == {}


@pytest.mark.parametrize("result", [BAD, NOT_VERIFIED])
async def test_snapshot_is_listed_if_its_verification_fails_or_takes_an_hour(node, monkeypatch, result):
    async def reject(*_arguments):
        return Verdict(result=result, error="a record is corrupt")

    await node.take_snapshot()
    node.clock.advance(HOUR)
    assert list_problems(node) == {}
    node.clock.advance(1)
    assert list_problems(node).keys() == {"backup_unverified"}
    await node.take_snapshot()
    with monkeypatch.context() as patch:
        patch.setattr(VERIFY, reject)
        await node.cluster.snapshot_services.auto_snapshots.verify_snapshot("daily")
    assert "a record is corrupt" in list_problems(node)["backup_unverified"]
    await node.settle(RETRY_BACKOFF.initial_seconds if result == NOT_VERIFIED else 0)
    assert "backup_unverified" not in list_problems(node)


async def test_listing_that_hangs_is_unknown_also_after_an_election(node):
    for has_election in (False, True):
        if has_election:
            await node.restart()
        node.bucket.responsive.clear()
        node.bucket.has_waiting_call.clear()
        checking = asyncio.ensure_future(node.check())
        await node.bucket.has_waiting_call.wait()
        node.clock.advance(PENDING_CHECK_SECONDS_MAX)
        before = list_problems(node)
        node.clock.advance(1)
        during = list_problems(node)
        node.bucket.responsive.set()
        await checking
        assert (before, during.keys(), list_problems(node)) == ({}, {"not_checked"}, {})


async def test_local_schedule_is_unknown_until_this_node_has_a_verified_snapshot(unscheduled_node, monkeypatch):
    node = unscheduled_node
    await node.configure(archive_log=False, path_prefix="other")
    assert "none has been saved yet" in list_problems(node)["backup_missing"]
    with monkeypatch.context() as patch:
        patch.setattr(node.cluster.snapshot_services.auto_snapshots, "node_id", "former")
        await node.take_snapshot()
    await node.check()
    node.clock.advance(PENDING_CHECK_SECONDS_MAX + 1)
    assert "no snapshot has been verified yet" in list_problems(node)["not_checked"]
    await node.settle()
    assert list_problems(node) == {}
    [file] = node.folder.glob("snapshots/other/*")
    file.unlink()
    monkeypatch.setattr(node.core.cluster, "list_peers", lambda: {"former": None})
    await node.check()
    assert "on the node that saved it, former" in list_problems(node)["not_checked"]
    await node.settle()
    assert list_problems(node) == {}
    assert len(list(node.folder.glob("snapshots/other/*"))) == 1


def test_new_leader_saves_a_snapshot_of_a_local_schedule_on_its_own_disk(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:

        def is_backed_up_on(node):
            status = cluster.root(node, "GET", f"{AUTO}/status/daily").data
            return status["recovery_result"] == "good" and str(node.data) in status["last_snapshot_url"]

        fields = {"interval": "24h", "retain": 2, "storage_type": "local", "local_max_space": 1 << 30}
        leader = cluster.leader()
        cluster.root(leader, "PUT", f"{AUTO}/config/daily", fields | {"path_prefix": "daily"})
        cluster.wait(lambda: is_backed_up_on(leader), "the first snapshot is verified")
        cluster.kill(leader)
        cluster.wait(lambda: is_backed_up_on(cluster.leader()), "the new leader has its own")
        problems = cluster.root(cluster.leader(), "GET", "sys/problems").data["problems"]
        assert not [problem for problem in problems if "backup" in problem["code"] + problem["subject"]]


async def test_failed_drill_is_listed_until_a_drill_of_its_schedule_passes(node):
    await node.request("update", f"{AUTO}/config/offsite", **SCHEDULE)
    await record_drill(node, "offsite", ["a key is wrong"])
    await record_drill(node, "daily")
    assert list_problems(node) == {
        "recovery_drill_failed": 'The last recovery drill of the schedule "offsite" failed: a key is wrong'
    }
    await record_drill(node, "offsite")
    assert list_problems(node) == {}


async def test_drill_is_overdue_a_day_after_the_first_snapshot_and_after_36_days(tmp_path):
    async with running_backed_up_node(tmp_path, retain=10) as node:
        await node.settle(DAY - HOUR)
        await node.restart()
        await node.settle()
        assert list_problems(node) == {}
        await node.settle(HOUR)
        assert list_problems(node).keys() == {"recovery_drill_overdue"}
        await record_drill(node)
        await node.settle(36 * DAY - HOUR)
        assert list_problems(node) == {}
        await node.settle(HOUR)
        assert '"daily"' in list_problems(node)["recovery_drill_overdue"]
        await record_drill(node)
        assert list_problems(node) == {}


async def test_complete_download_is_a_backup_for_36_hours_also_after_a_restore_and_a_restart(unscheduled_node):
    node = unscheduled_node
    stream = (await node.request("read", "sys/storage/raft/snapshot")).stream.pieces
    await anext(stream)
    stream.close()
    assert "none was downloaded" in list_problems(node)["backup_missing"]
    snapshot = await node.save()
    assert list_problems(node) == {}
    await node.cluster.snapshot_services.downloads.store()
    await node.restart()
    await node.restore(snapshot)
    node.clock.advance(36 * HOUR - 60)
    assert list_problems(node) == {}
    node.clock.advance(60)
    assert list_problems(node).keys() == {"backup_missing"}


async def test_download_dated_in_the_future_is_no_backup_and_hides_no_later_one(unscheduled_node):
    node = unscheduled_node
    node.clock.advance(365 * DAY)
    await node.save()
    await node.cluster.snapshot_services.downloads.store()
    node.clock.advance(-365 * DAY)
    assert list_problems(node).keys() == {"backup_missing"}
    await node.save()
    await node.cluster.snapshot_services.downloads.store()
    await node.restart()
    assert list_problems(node) == {}


async def test_download_in_an_echo_is_stored_as_soon_as_writes_succeed(tmp_path, monkeypatch):
    def reject(*_arguments):
        rejections.append(True)
        raise LogFull("the disk is full")

    rejections = []
    monkeypatch.setattr(downloads, "WRITE_INTERVAL_SECONDS", 0.01)
    async with running_raft_node(tmp_path / "n0") as node, running_raft_node(tmp_path / "n1") as other:
        response = await other.request("read", "sys/storage/raft/snapshot")
        assert [chunk async for chunk in response.stream.pieces]
        echo = encode_echo(other.cluster.own_record, other.cluster._build_echo_status())
        await node.cluster.store_node_record("n1", other.cluster.own_record)
        stored = downloads.SnapshotDownloads(node.store.barrier, node.core.now)
        with monkeypatch.context() as patch:
            patch.setattr(Transaction, "put", reject)
            await node.cluster.handle_echo("n1", echo)
            await wait_until(lambda: rejections)
            assert (list_problems(node), stored.get_latest_time()) == ({}, 0)
        await wait_until(stored.get_latest_time)


@pytest.mark.slow
def test_download_from_a_standby_is_a_backup_after_all_nodes_restart(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:

        def lacks_backup():
            problems = cluster.root(cluster.leader(), "GET", "sys/problems").data["problems"]
            return any(problem["code"] == "backup_missing" for problem in problems)

        assert lacks_backup()
        cluster.root(cluster.standbys()[0], "GET", "sys/storage/raft/snapshot")
        cluster.wait(lambda: not lacks_backup(), "the active node knows of the download")
        cluster.root(cluster.leader(), "PUT", "cubbyhole/later", {"commits": "after the record"})
        nodes = [cluster.leader(), *cluster.standbys()]
        for node in nodes:
            cluster.kill(node)
        for node in nodes:
            cluster.start(node)
        assert not lacks_backup()
