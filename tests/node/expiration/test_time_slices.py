import asyncio
import itertools

import pytest

from strongroom_node.lease_index.time_slices import SLICE_INTERVAL_SECONDS, CommitPipeline, TimeSliceRateLimiter


async def test_shared_pacer_enforces_its_interval_across_concurrent_tasks(monkeypatch):
    pacer, starts = TimeSliceRateLimiter(), []
    loop, sleep = asyncio.get_running_loop(), asyncio.sleep
    now = 100.0

    async def advance_clock(seconds):
        nonlocal now
        wake_time = now + seconds
        await sleep(0)
        now = max(now, wake_time)

    async def work():
        for _ in range(4):
            await pacer.wait_for_slot()
            starts.append(now)

    with monkeypatch.context() as patch:
        patch.setattr(asyncio, "sleep", advance_clock)
        patch.setattr(loop, "time", lambda: now)
        await asyncio.gather(work(), work())
    gaps = [later - earlier for earlier, later in itertools.pairwise(starts)]
    assert gaps == [pytest.approx(SLICE_INTERVAL_SECONDS)] * 7


async def test_commit_pipeline_sleeps_only_after_a_transaction_with_writes(harness, monkeypatch):
    sleeps = []
    sleep = asyncio.sleep

    async def record_sleep(seconds):
        sleeps.append(seconds)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", record_sleep)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: 100.0)
    commits = CommitPipeline(harness.index.rate_limiter)
    for number in range(3):
        await commits.wait_for_slot()
        with harness.index.view.transaction() as tx:
            if number == 0:
                tx.put("a", b"")
        commits.add(tx)
    await commits.finish()
    assert sleeps == [
        0,
        pytest.approx(SLICE_INTERVAL_SECONDS),
        0,
    ]  # the first slot, one after a write, and one after a read


async def test_concurrent_revocations_that_need_one_write_each_are_not_throttled(harness, monkeypatch):
    tokens = [entry.key for _, entry in [await harness.token() for _ in range(3)]]
    _, owner = await harness.token()
    for _ in range(3):
        await harness.lease(owner)
    sleeps = []
    sleep = asyncio.sleep

    async def record_sleep(seconds):
        sleeps.append(seconds)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", record_sleep)
    await asyncio.gather(*map(harness.tokens.revoke, tokens))
    await harness.leases.revoke_prefix("db")
    assert sleeps
    assert not any(sleeps)
