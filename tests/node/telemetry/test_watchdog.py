"""The watchdog logs and counts stalls of the event loop, with the route and the stack but without values."""

import asyncio
import threading
import time

import pytest
from structlog.testing import capture_logs
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.core.pipeline import Pipeline
from strongroom_node.telemetry import watchdog
from strongroom_node.telemetry.watchdog import (
    IDLE_AFTER_SECONDS,
    LINES_PER_WINDOW_MAX,
    WINDOW_SECONDS,
    LoopActivity,
    StallLogLimit,
    StallWatchdog,
)


def block_until(is_over):
    deadline = time.monotonic() + 20
    while not is_over():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def block_until_sampled(stall_watchdog):
    stall_watchdog._log_limit = StallLogLimit()  # on a busy machine, earlier stalls may have used up the limit
    started_at = time.monotonic()
    block_until(
        lambda: "block_until" in stall_watchdog._sample[1].get("stack", "") and time.monotonic() - started_at > 0.1
    )
    stall_watchdog.keep_sample()


@pytest.fixture
async def stall_watchdog(monkeypatch):
    stalls = []
    stall_watchdog = StallWatchdog(stalls.append)
    stall_watchdog.stalls = stalls

    def keep_sample():
        """Keep the current sample, even if a busy machine prolongs the stall until the next one."""
        sample = stall_watchdog._sample[1]
        monkeypatch.setattr(watchdog, "_describe_activity", lambda *_: sample)

    stall_watchdog.keep_sample = keep_sample
    task = asyncio.create_task(stall_watchdog.run())
    await asyncio.sleep(0)
    [thread] = (thread for thread in threading.enumerate() if thread.name == "watchdog")
    yield stall_watchdog
    task.cancel()
    await asyncio.wait([task])
    thread.join(20)
    assert not thread.is_alive()


async def wait_for_line(stall_watchdog, lines, function):
    heartbeat = stall_watchdog._heartbeat
    while stall_watchdog._heartbeat == heartbeat:
        await asyncio.sleep(0.01)
    [line] = (line for line in lines if line["event"] == "event loop stalled" and function in line.get("stack", ""))
    return line


@pytest.mark.integration
@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_stall_in_a_request_is_logged_with_route_namespace_and_stack(stall_watchdog, monkeypatch, prefix):
    async with running_node() as node:
        [namespace_id] = await create_namespaces(node, "team")
        await node.request("update", f"{prefix}sys/mounts/apps", type="kv", options={"version": "2"})
        await asyncio.sleep(2 * watchdog.HEARTBEAT_INTERVAL_SECONDS)
        monkeypatch.setattr(Pipeline, "_resolve_create_or_update", lambda *_: block_until_sampled(stall_watchdog))
        with capture_logs() as lines:
            await node.request("update", f"{prefix}apps/data/hidden-name", data={"key": "hidden-value"})
            line = await wait_for_line(stall_watchdog, lines, "block_until")
    assert (line["operation"], line["route"]) == ("update", "apps/data/{path+}")
    assert (line["namespace"], line["namespace_path"]) == (namespace_id if prefix else "root", prefix)
    assert "pipeline.py:" in line["stack"]
    assert "hidden" not in repr(line)
    assert line["duration_ms"] in map(round, stall_watchdog.stalls)


@pytest.mark.integration
async def test_stuck_event_loop_is_logged_once_before_it_resumes(stall_watchdog, monkeypatch):
    monkeypatch.setattr(watchdog, "STUCK_THRESHOLD_SECONDS", 0.1)

    async def hang():
        block_until(lambda: any("block_" in line["stack"] for line in lines))
        time.sleep(0.15)

    with capture_logs() as lines:
        await asyncio.create_task(hang(), name="expiry/hidden")
        await wait_for_line(stall_watchdog, lines, " hang <")
    assert [(line["event"], line["task"]) for line in lines if "hang" in line.get("stack", "")] == [
        ("event loop is stuck", "expiry"),
        ("event loop stalled", "expiry"),
    ]


async def test_loop_without_a_stall_is_not_reported(stall_watchdog, monkeypatch):
    monkeypatch.setattr(watchdog, "STALL_THRESHOLD_SECONDS", 20.0)
    heartbeat = stall_watchdog._heartbeat
    while stall_watchdog._heartbeat == heartbeat:
        await asyncio.sleep(0.01)
    assert stall_watchdog.stalls == []


def test_stall_logging_is_rate_limited_except_for_a_much_longer_stall():
    limit = StallLogLimit()
    assert [limit.admit(1.0, 0.2) for _ in range(LINES_PER_WINDOW_MAX + 2)] == [0] * LINES_PER_WINDOW_MAX + [None] * 2
    assert [limit.admit(2.0, seconds) for seconds in (0.39, 0.4, 0.7)] == [None, 3, None]
    assert [limit.admit(1.0 + WINDOW_SECONDS, 0.2) for _ in range(2)] == [1, 0]


@pytest.mark.integration
async def test_stall_that_starts_on_an_idle_loop_is_logged_with_its_stack(stall_watchdog, monkeypatch):
    monkeypatch.setattr(LoopActivity, "record_heartbeat", lambda *_, **__: True)
    while stall_watchdog._idle_seconds <= 0:
        await asyncio.sleep(0.01)
    with capture_logs() as lines:
        block_until_sampled(stall_watchdog)
        time.sleep(watchdog.STALL_THRESHOLD_SECONDS)
        line = await wait_for_line(stall_watchdog, lines, "block_until")
    assert line["duration_ms"] in map(round, stall_watchdog.stalls)


@pytest.mark.parametrize(
    ("cpu_seconds", "has_stalled", "is_idle"), [(0.03, False, True), (0.05, False, False), (0.0, True, False)]
)
def test_idle_loop_becomes_busy_after_a_stall_or_a_burst_of_work(cpu_seconds, has_stalled, is_idle):
    activity = LoopActivity(busy_at=0.0, window_start=0.0, window_cpu_start=0.0)
    assert not activity.record_heartbeat(IDLE_AFTER_SECONDS - 1, 0.0, has_stalled=False)
    assert activity.record_heartbeat(IDLE_AFTER_SECONDS, 0.0, has_stalled=False)
    assert activity.record_heartbeat(IDLE_AFTER_SECONDS + 0.2, cpu_seconds, has_stalled=has_stalled) is is_idle
    assert activity.record_heartbeat(IDLE_AFTER_SECONDS + 1, cpu_seconds, has_stalled=False) is is_idle
