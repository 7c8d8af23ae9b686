"""Scheduled work neither stalls after the wall clock steps back, nor starts early after it steps forward."""

import asyncio

import pytest
from support.harness.due_work import revoke_all_due, run_due_jobs
from support.harness.node import running_node

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.expiration.reachability import Reachability
from strongroom_node.expiration.tasks import FAILOVER_DELAY_SECONDS
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.tasks import TaskType

STEP_SECONDS = 7200
PERIOD_SECONDS = 60


class Rotations:
    """A mount whose task repeats every `PERIOD_SECONDS`. `count` is the number of its runs."""

    def __init__(self, node, prefix):
        self.node, self.prefix, self.count = node, prefix, 0
        paths, tasks = (Path("role", update=self._write_role),), (TaskType("rotate", self._rotate),)
        kind = EngineType("rotating", "", create=Engine, paths=paths, tasks=tasks)
        node.core.namespaces.register(lambda _runtime: kind)

    async def _write_role(self, engine, request):
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, "rotate", "role", engine.system.now() + request.data["seconds"])
        await tx.commit()

    async def _rotate(self, engine, _name):
        self.count += 1
        return engine.system.now() + PERIOD_SECONDS

    async def schedule(self, seconds):
        await self.node.request("update", f"{self.prefix}db/role", seconds=seconds)

    async def count_after(self, seconds):
        self.node.time += seconds
        await revoke_all_due(self.node.core.components.expiration)
        await run_due_jobs(self.node.core.namespaces.scheduler)
        return self.count


@pytest.fixture(params=["", "team/"], ids=["root", "namespace"])
async def rotations(request, monkeypatch):
    for module in ("expiration.worker", "namespaces.scheduler"):
        monkeypatch.setattr(f"strongroom_node.{module}.SCAN_INTERVAL_SECONDS_MIN", 0.001)
    async with running_node() as node:
        rotations = Rotations(node, request.param)
        await node.request("update", "sys/namespaces/team")
        await node.request("update", f"{request.param}sys/mounts/db", type="rotating")
        await asyncio.sleep(0)  # background tasks start, and with them the failover delay
        yield rotations


async def test_task_delay_after_a_failover_is_not_extended_by_a_backward_clock_step(rotations):
    rotations.node.step_clock(-STEP_SECONDS)
    await rotations.schedule(1)
    assert await rotations.count_after(FAILOVER_DELAY_SECONDS - 1) == 0
    assert await rotations.count_after(2) == 1


async def test_task_delay_after_a_failover_is_not_shortened_by_a_forward_clock_step(rotations):
    await rotations.schedule(1)
    rotations.node.step_clock(STEP_SECONDS)
    assert await rotations.count_after(FAILOVER_DELAY_SECONDS - 1) == 0
    assert await rotations.count_after(2) == 1


async def test_task_that_was_scheduled_before_a_backward_clock_step_keeps_its_period(rotations):
    await rotations.schedule(PERIOD_SECONDS)
    assert await rotations.count_after(PERIOD_SECONDS + 1) == 1
    rotations.node.step_clock(-STEP_SECONDS)
    assert await rotations.count_after(0) == 1
    assert await rotations.count_after(PERIOD_SECONDS - 2) == 1
    assert await rotations.count_after(4) == 2


async def test_task_from_a_node_whose_clock_is_ahead_keeps_its_delay_after_a_failover(rotations):
    node = rotations.node
    await rotations.count_after(FAILOVER_DELAY_SECONDS + 1)
    node.time += STEP_SECONDS
    await rotations.schedule(PERIOD_SECONDS)
    await node.request("update", "sys/seal")
    node.time -= STEP_SECONDS  # both clocks of the next active node differ, so it detects no step
    await node.core.seal_manager.unseal(UnsealBody(key=node.share))
    await asyncio.sleep(0)
    assert await rotations.count_after(0) == 0
    assert await rotations.count_after(PERIOD_SECONDS + 2) == 1


async def test_task_scheduled_by_a_correct_clock_is_not_moved_when_a_clock_step_is_reverted(rotations):
    await rotations.schedule(2 * STEP_SECONDS)
    for seconds in (STEP_SECONDS, -STEP_SECONDS):
        rotations.node.step_clock(seconds)
        await rotations.count_after(0)
    assert await rotations.count_after(2 * STEP_SECONDS - 1) == 0
    assert await rotations.count_after(2) == 1


def test_unreachable_system_is_probed_after_a_backward_clock_step():
    system = Reachability()
    system.record_unreachable(STEP_SECONDS)
    assert [system.is_probe_due(now) for now in (STEP_SECONDS, STEP_SECONDS + 1, 0)] == [False, True, True]
