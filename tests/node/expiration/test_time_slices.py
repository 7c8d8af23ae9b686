import asyncio
import itertools

import pytest

from strongroom_node.lease_index.time_slices import SLICE_INTERVAL_SECONDS, CommitPipeline, Pacer


async def test_work_that_shares_its_turns_never_has_two_at_a_time():
    turns, began = Pacer(), []

    async def work():
        for _ in range(4):
            await turns.wait_for_slot()
            began.append(asyncio.get_running_loop().time())

    await asyncio.gather(work(), work())
    pauses = [later - earlier for earlier, later in itertools.pairwise(began)]
    assert min(pauses) >= SLICE_INTERVAL_SECONDS / 2  # the loop counts whole milliseconds


async def test_the_first_change_waits_for_nothing(harness, monkeypatch):
    pauses = []
    sleep = asyncio.sleep

    async def note(seconds):
        pauses.append(seconds)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", note)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: 100.0)
    commits = CommitPipeline(harness.index.turns)
    for number in range(3):
        await commits.wait_for_slot()
        with harness.index.view.transaction() as tx:
            if number == 0:
                tx.put("a", b"")
        commits.add(tx)
    await commits.finish()
    assert pauses == [0, pytest.approx(SLICE_INTERVAL_SECONDS), 0]  # behind a change, and behind a look


async def test_many_requests_with_one_change_each_do_not_wait_for_each_other(harness, monkeypatch):
    tokens = [entry.key for _, entry in [await harness.token() for _ in range(3)]]
    _, owner = await harness.token()
    for _ in range(3):
        await harness.lease(owner)
    pauses = []
    sleep = asyncio.sleep

    async def note(seconds):
        pauses.append(seconds)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", note)
    await asyncio.gather(*map(harness.tokens.revoke, tokens))
    await harness.leases.revoke_prefix("db")
    assert pauses
    assert not any(pauses)
