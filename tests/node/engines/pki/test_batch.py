import asyncio

import pytest

from strongroom_node.engines.pki.batch import BATCH_JOBS_MAX, BatchScheduler, run_unbatched


async def test_each_gets_what_its_own_work_gives():
    together = BatchScheduler()
    found = await asyncio.gather(*(together.run(int, text) for text in ("1", "x", "3")), return_exceptions=True)
    assert (found[0], type(found[1]), found[2]) == (1, ValueError, 3)


def counting(taken, name, steps):
    for step in range(steps):
        taken.append(f"{name}{step}")
        yield
    return int(name)


async def test_all_take_a_step_before_any_takes_the_next():
    together, taken = BatchScheduler(), []
    work = [together.run_steps(counting(taken, *each)) for each in (("1", 3), ("x", 1), ("3", 2))]
    found = await asyncio.gather(*work, return_exceptions=True)
    assert taken == ["10", "x0", "30", "11", "31", "12"]
    assert (found[0], type(found[1]), found[2]) == (1, ValueError, 3)


async def test_a_panic_of_a_library_ends_its_own_work_only():
    class Panic(BaseException):
        pass

    def panic():
        raise Panic

    together = BatchScheduler()
    work = [together.run_steps(counting([], "1", 2)), together.run(panic), together.run(int, "3")]
    found = await asyncio.wait_for(asyncio.gather(*work, return_exceptions=True), 60)
    assert (found[0], type(found[1]), found[2]) == (1, Panic, 3)


def test_steps_can_be_taken_alone():
    taken = []
    assert (run_unbatched(counting(taken, "7", 2)), taken) == (7, ["70", "71"])


async def request(together, *work):
    return await together.run(*work)


async def test_others_have_their_turn_between_many():
    together, done, seen = BatchScheduler(), [], []
    work = [asyncio.create_task(request(together, done.append, number)) for number in range(2 * BATCH_JOBS_MAX + 1)]
    while len(done) < len(work):
        await asyncio.sleep(0)
        seen.append(len(done))
    assert sorted(set(seen)) == [0, BATCH_JOBS_MAX, 2 * BATCH_JOBS_MAX, 2 * BATCH_JOBS_MAX + 1]
    assert done == list(range(len(work)))


async def test_what_nobody_waits_for_is_left_out():
    together, done = BatchScheduler(), []
    first, second = (asyncio.create_task(request(together, done.append, number)) for number in range(2))
    await asyncio.sleep(0)
    first.cancel()
    await second
    with pytest.raises(asyncio.CancelledError):
        await first
    assert done == [1]
