"""Disk operations on threads: their results, their deadline, and the probe."""

import asyncio
import os
import threading
from contextvars import ContextVar

import pytest
from structlog.testing import capture_logs
from support.harness.faults.hung_disk import blocking, reach_deadline, run_tick, wait_for_recovery
from support.harness.faults.unexpected_errors import UnexpectedError, fail_once
from support.harness.polling import wait_until

from strongroom_cluster.disks import probe, watch
from strongroom_cluster.disks.probe import DiskProbe
from strongroom_cluster.disks.watch import DiskThread, DiskWatch
from strongroom_cluster.errors import DiskTimedOut
from strongroom_storage.files import sync_directory


@pytest.fixture
def gate(monkeypatch):
    """Return an event for operations to wait for. The event loop gives up its own waiting almost at once."""
    monkeypatch.setattr(watch, "TICK_SECONDS", 0.001)
    monkeypatch.setattr(watch, "get_deadline_seconds", lambda **_: 0.005)
    event = threading.Event()
    yield event
    event.set()


async def test_event_loop_stops_waiting_for_an_operation_that_hangs(gate):
    disk_watch = DiskWatch()
    thread = DiskThread(disk_watch, "journal")
    errors = []
    thread.start(gate.wait, lambda _seconds, error: errors.append(error), should_wait=True)
    with capture_logs() as logs:
        await wait_until(lambda: disk_watch.health.is_hung)
        assert not errors
        gate.set()
        await wait_for_recovery(disk_watch)
    assert errors == [None]
    assert [(entry["event"], entry.get("operation")) for entry in logs] == [
        ("disk is not responding; health check is failing", "journal"),
        ("disk is responding again", None),
    ]
    thread.close()


async def test_blocking_operation_times_out_and_no_other_starts_until_it_ends(gate, monkeypatch):
    thread = DiskThread(DiskWatch(), "raft state")
    with pytest.raises(DiskTimedOut, match="did not write the raft state"):
        thread.run(gate.wait)
    with pytest.raises(DiskTimedOut, match="previous write"):
        thread.run(pytest.fail)
    gate.set()
    await thread.wait_until_idle()
    monkeypatch.undo()
    with pytest.raises(OSError, match="Bad file descriptor"):
        thread.run(lambda: os.fsync(1 << 20))
    thread.close()


async def test_each_sync_of_an_operation_has_its_own_deadline(tmp_path):
    disk_watch = DiskWatch(lambda: True)
    thread = DiskThread(disk_watch, "journal")
    steps = threading.Barrier(2, timeout=60)

    def create_segment():
        steps.wait()
        sync_directory(tmp_path)
        steps.wait()
        steps.wait()

    thread.start(create_segment, lambda _seconds, _error: None)
    for _ in range(16):
        run_tick(disk_watch)
    steps.wait()
    steps.wait()
    for _ in range(16):
        run_tick(disk_watch)
    steps.wait()
    await thread.wait_until_idle()
    thread.close()
    assert not disk_watch.health.timeout_count


async def test_probe_detects_that_an_idle_disk_hangs_and_recovers(tmp_path, monkeypatch):
    monkeypatch.setattr(probe, "PROBE_INTERVAL_SECONDS", 0.001)
    disk_watch = DiskWatch(lambda: True)
    with blocking(os, "fdatasync"):
        task = asyncio.create_task(DiskProbe(disk_watch, tmp_path).run())
        await wait_until(lambda: disk_watch.health.operations)
        reach_deadline(disk_watch)
        assert disk_watch.should_leave_service
    await wait_until(lambda: not disk_watch.health.is_hung)
    task.cancel()
    await wait_until(lambda: task.done() and not disk_watch.health.operations)
    assert not list(tmp_path.iterdir())


async def test_single_node_does_not_probe(tmp_path, monkeypatch):
    monkeypatch.setattr(probe, "PROBE_INTERVAL_SECONDS", 0)
    disk_watch = DiskWatch()
    with blocking(os, "fdatasync"):
        task = asyncio.create_task(DiskProbe(disk_watch, tmp_path).run())
        for _ in range(5):
            await asyncio.sleep(0)
        assert not disk_watch.health.operations
    task.cancel()


async def test_ticks_do_not_retain_the_context_of_the_request_that_started_them(gate):
    request = ContextVar("request", default=None)
    requests_at_ticks = []
    disk_watch = DiskWatch(lambda: bool(requests_at_ticks.append(request.get())))
    thread = DiskThread(disk_watch, "journal")
    request.set("a write")
    thread.start(gate.wait, lambda _seconds, _error: None)
    await wait_until(lambda: requests_at_ticks)
    gate.set()
    await thread.wait_until_idle()
    thread.close()
    assert set(requests_at_ticks) == {None}


@pytest.mark.parametrize(("is_hung", "has_peers"), [(True, False), (False, True)])
def test_node_stays_in_service_if_its_disk_works_or_it_has_no_peers(is_hung, has_peers):
    disk_watch = DiskWatch(lambda: has_peers)
    disk_watch.health.is_hung = is_hung
    assert not disk_watch.should_leave_service


async def test_operation_runs_after_the_thread_of_an_earlier_one_could_not_start(monkeypatch):
    thread = DiskThread(DiskWatch(), "probe")
    errors = []
    fail_once(monkeypatch, threading.Thread, "start")
    with pytest.raises(UnexpectedError):
        thread.start(int, lambda _seconds, error: errors.append(error))
    thread.start(int, lambda _seconds, error: errors.append(error))
    await wait_until(lambda: errors == [None])
    thread.close()
