"""Named background tasks."""

import asyncio

from strongroom_node.sdk.concurrency.background import BackgroundTasks


async def test_background_task_name_stays_registered_until_all_of_its_tasks_finish():
    running, gates = BackgroundTasks(), [asyncio.Event(), asyncio.Event()]
    for gate in gates:
        running.spawn("one", gate.wait())
    assert "one" in running
    gates[0].set()
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert "one" in running
    gates[1].set()
    assert await running.join()
    assert "one" not in running
    assert not await running.join()


async def test_stop_waits_until_cancelled_work_has_cleaned_up():
    running, ended = BackgroundTasks(), []

    async def work():
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            ended.append(True)

    running.spawn("work", work())
    await asyncio.sleep(0)
    await running.stop()
    assert ended == [True]
