"""Duties start and stop with leadership, even when they fail."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until

from strongroom_cluster.port import LeadershipState
from strongroom_node.ha import active_duties as module
from strongroom_node.ha.active_duties import ActiveDuties
from strongroom_storage.errors import BarrierSealed, NotActive


class Log:
    def __init__(self, state: LeadershipState) -> None:
        self.state = state
        self.listeners = []

    def watch(self, listener) -> None:
        self.listeners.append(listener)
        listener(self.state)

    def become(self, state: LeadershipState) -> None:
        self.state = state
        for listener in self.listeners:
            listener(state)


class DutiesHarness:
    def __init__(self, state: LeadershipState = LeadershipState.STANDBY) -> None:
        self.log = Log(state)
        self.events = []
        self.failures = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.active_duties = ActiveDuties(self.log, self._begin, self._end)

    async def _begin(self) -> None:
        self.events.append("begin")
        await self.gate.wait()
        if self.failures:
            raise self.failures.pop(0)

    async def _end(self) -> None:
        self.events.append("end")

    async def until(self, *events: str) -> None:
        async with asyncio.timeout(60):
            while self.events != list(events):
                await asyncio.sleep(0.001)


async def test_duties_are_running_when_start_returns_on_an_active_node() -> None:
    harness = DutiesHarness(LeadershipState.ACTIVE)
    await harness.active_duties.start()
    assert harness.events == ["begin"]
    assert harness.active_duties.is_running
    await harness.active_duties.stop()
    assert harness.events == ["begin", "end"]
    await harness.active_duties.stop()


async def test_start_propagates_a_failure_of_the_duties() -> None:
    harness = DutiesHarness(LeadershipState.ACTIVE)
    harness.failures = [ValueError("broken")]
    with pytest.raises(ValueError, match="broken"):
        await harness.active_duties.start()
    await harness.active_duties.stop()
    assert not harness.active_duties.is_running


async def test_active_duties_start_and_stop_with_leadership() -> None:
    harness = DutiesHarness()
    await harness.active_duties.start()
    assert not harness.events
    harness.log.become(LeadershipState.ACTIVE)
    await harness.until("begin")
    harness.log.become(LeadershipState.STANDBY)
    await harness.until("begin", "end")
    harness.log.become(LeadershipState.ACTIVE)
    await harness.until("begin", "end", "begin")
    harness.log.become(LeadershipState.FAILED)
    await harness.until("begin", "end", "begin", "end")
    await harness.active_duties.stop()
    harness.log.become(LeadershipState.ACTIVE)
    await asyncio.sleep(0)
    assert harness.events[-1] == "end"


async def test_duties_are_retried_after_a_not_active_error_while_the_node_is_still_leader(monkeypatch) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0.01)
    harness = DutiesHarness()
    harness.failures = [NotActive("lost")]
    await harness.active_duties.start()
    harness.log.become(LeadershipState.ACTIVE)
    await harness.until("begin", "end", "begin")  # the log still reports active, so they are retried
    assert harness.active_duties.is_running
    await harness.active_duties.stop()


async def test_a_node_that_is_being_sealed_logs_no_error(monkeypatch) -> None:
    """This happens after the restore of a snapshot with other keys, and needs no operator action."""
    monkeypatch.setattr(module, "RETRY_SECONDS", 0.01)
    harness = DutiesHarness()
    harness.failures = [BarrierSealed("the barrier is sealed")]
    with capture_logs() as logs:
        await harness.active_duties.start()
        harness.log.become(LeadershipState.ACTIVE)
        await harness.until("begin", "end", "begin")
        await harness.active_duties.stop()
    assert "error" not in {entry["log_level"] for entry in logs}


async def test_stop_during_startup_cancels_the_active_duties() -> None:
    harness = DutiesHarness()
    harness.gate.clear()
    await harness.active_duties.start()
    harness.log.become(LeadershipState.ACTIVE)
    await harness.until("begin")
    await harness.active_duties.stop()
    assert harness.events == ["begin", "end"]


async def test_duties_can_be_restarted() -> None:
    harness = DutiesHarness(LeadershipState.ACTIVE)
    for _ in range(3):
        await harness.active_duties.start()
        await harness.active_duties.stop()
    assert harness.events == ["begin", "end"] * 3


@pytest.mark.parametrize("loop_iterations", range(6))
async def test_stop_completes_during_a_concurrent_state_change(loop_iterations: int) -> None:
    harness = DutiesHarness()
    await harness.active_duties.start()
    harness.failures = [NotActive("not any more")]
    harness.log.become(LeadershipState.ACTIVE)
    await harness.until("begin", "end")
    harness.active_duties._changed.set()
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    async with asyncio.timeout(60):
        await harness.active_duties.stop()


@pytest.mark.parametrize("cause", ["standby", "restart", "failed start"])
async def test_duties_are_stopped_and_started_again_after_their_stop_has_failed(monkeypatch, cause) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0)
    harness = DutiesHarness()
    errors = fail_once(monkeypatch, harness.active_duties, "_on_stop")
    harness.failures = [NotActive("not yet")] if cause == "failed start" else []
    await harness.active_duties.start()
    harness.log.become(LeadershipState.ACTIVE)
    await wait_until(lambda: harness.events)
    if cause == "standby":
        harness.log.become(LeadershipState.STANDBY)
        await harness.until("begin", "end")
        harness.log.become(LeadershipState.ACTIVE)
    elif cause == "restart":
        harness.active_duties.restart()
    await harness.until("begin", "end", "begin")
    assert errors
    assert harness.active_duties.is_running
    await harness.active_duties.stop()
