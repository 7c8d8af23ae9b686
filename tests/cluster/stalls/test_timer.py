"""A stepped timeout fires on time, and a stall uses up only one of its steps."""

import asyncio
import time

from strongroom_cluster.stalls.timer import StallTolerantTimer


async def test_timeout_fires_unless_it_is_cancelled():
    cancelled, fired = asyncio.Event(), asyncio.Event()
    StallTolerantTimer(0.001, cancelled.set).cancel()
    start_time = time.monotonic()
    StallTolerantTimer(0.01, fired.set, step_seconds=0.002)
    await fired.wait()
    assert time.monotonic() - start_time > 0.005
    assert not cancelled.is_set()


async def test_timer_does_not_fire_after_an_event_loop_stall_longer_than_its_timeout():
    fired = asyncio.Event()
    timer = StallTolerantTimer(0.02, fired.set, step_seconds=0.001)
    time.sleep(0.03)
    for _ in range(5):
        await asyncio.sleep(0)
    timer.cancel()
    assert not fired.is_set()
