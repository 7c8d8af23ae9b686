"""Tasks that engines schedule."""

import asyncio

import pytest
from support.harness.due_work import revoke_all_due

from strongroom_node.expiration import tasks as tasks_module
from strongroom_node.expiration.schedule import RETRY_BACKOFF
from strongroom_node.expiration.tasks import build_task_key
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_node.sdk.tasks import Task

KEY = build_task_key("fake_1234", "rotate", "app/one")


class FakeEngine:
    """Returns the prepared results in order, and records the task names in `done`."""

    def __init__(self, harness, *results):
        self.harness, self.results, self.done = harness, list(results), []
        harness.run_task = self.run

    async def run(self, accessor, kind, name):
        assert (accessor, kind) == ("fake_1234", "rotate")
        self.done.append(name)
        result = self.results.pop(0) if self.results else None
        if isinstance(result, Exception):
            raise result
        return None if result is None else self.harness.clock() + result


async def schedule(harness, at, key=KEY, system=""):
    with harness.barrier.view("logical/u1/").transaction() as tx:
        tx.put("role", b"x")
        harness.tasks.put(tx, key, Task(at=at, system=system) if at else None)
    await tx.commit()


async def test_task_runs_when_due_and_is_rescheduled_for_the_due_time_that_it_returns(harness):
    engine = FakeEngine(harness, 30)
    await schedule(harness, harness.clock() + 10)
    assert await revoke_all_due(harness.worker) == pytest.approx(harness.clock() + 10, abs=0.002)
    assert engine.done == []
    harness.clock.advance(10.01)
    harness.attach()  # another node took over
    assert await revoke_all_due(harness.worker) == pytest.approx(harness.clock() + 30, abs=0.002)
    assert engine.done == ["app/one"]
    harness.clock.advance(30.01)
    assert await revoke_all_due(harness.worker) is None
    assert engine.done == ["app/one"] * 2
    assert harness.records() == []


async def test_new_due_time_reschedules_a_task_and_a_due_time_of_zero_deletes_it(harness):
    engine = FakeEngine(harness)
    await schedule(harness, harness.clock() + 10)
    await schedule(harness, harness.clock() + 50)
    harness.clock.advance(20)
    await revoke_all_due(harness.worker)
    assert (engine.done, len(harness.index.view.walk("when"))) == ([], 1)
    await schedule(harness, 0.0)
    assert harness.records() == []


async def test_failed_task_backs_off_and_an_outage_does_not_count_as_an_attempt(harness):
    engine = FakeEngine(harness, RuntimeError("refused"), RuntimeError("refused"), SystemUnreachable("away"), 1000)
    await schedule(harness, harness.clock() + 1)
    waits = []
    for _ in range(4):
        harness.clock.now = (await revoke_all_due(harness.worker)) + 0.01
        waits.append(await revoke_all_due(harness.worker) - harness.clock())
        if len(waits) == 3:
            assert harness.tasks.get(KEY) == Task(at=harness.tasks.get(KEY).at, attempts=2, error="away")
    assert [round(wait) for wait in waits] == [10, 20, 60, 1000]
    assert harness.tasks.get(KEY).attempts == 0
    assert engine.done == ["app/one"] * 4
    assert [RETRY_BACKOFF.compute_delay(attempts) for attempts in (1, 5, 9, 10, 1000)] == [10, 160, 2560, 3600, 3600]


async def test_rescheduling_a_running_task_overrides_the_due_time_that_the_task_returns(harness):
    async def run(accessor, kind, name):
        await schedule(harness, harness.clock() + 500)
        return harness.clock() + 5

    harness.run_task = run
    await schedule(harness, harness.clock() - 1)
    assert await revoke_all_due(harness.worker) == pytest.approx(harness.clock() + 500, abs=0.002)


async def test_unresponsive_external_system_delays_only_its_own_tasks(harness, monkeypatch):
    monkeypatch.setattr(tasks_module, "CONCURRENT_TASKS_MAX", 2)
    resume, done = asyncio.Event(), []

    async def run(accessor, kind, name):
        if name.startswith("slow"):
            await resume.wait()
        done.append(name)

    harness.run_task = run
    for number in range(4):
        await schedule(harness, harness.clock() - 2, build_task_key("a", "rotate", f"slow{number}"), "slow")
        await schedule(harness, harness.clock() - 1, build_task_key("a", "rotate", f"quick{number}"), f"pg{number}")
    await harness.worker.scan_due()
    while len(done) < 4:
        await asyncio.sleep(0)
    assert sorted(done) == [f"quick{number}" for number in range(4)]
    resume.set()
    await revoke_all_due(harness.worker)
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert len(done) == 8
    assert harness.records() == []
