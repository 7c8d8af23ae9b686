import asyncio

import pytest

from strongroom_node.engines.pki.batch import BATCH_JOBS_MAX, BatchScheduler, run_unbatched


async def test_each_job_gets_its_own_result_or_exception():
    scheduler = BatchScheduler()
    results = await asyncio.gather(*(scheduler.run(int, text) for text in ("1", "x", "3")), return_exceptions=True)
    assert (results[0], type(results[1]), results[2]) == (1, ValueError, 3)


def count_steps(log, name, steps):
    for step in range(steps):
        log.append(f"{name}{step}")
        yield
    return int(name)


async def test_all_jobs_run_a_step_before_any_runs_the_next():
    scheduler, log = BatchScheduler(), []
    work = [scheduler.run_steps(count_steps(log, *item)) for item in (("1", 3), ("x", 1), ("3", 2))]
    results = await asyncio.gather(*work, return_exceptions=True)
    assert log == ["10", "x0", "30", "11", "31", "12"]
    assert (results[0], type(results[1]), results[2]) == (1, ValueError, 3)


async def test_base_exception_fails_only_its_own_job():
    class Panic(BaseException):
        pass

    def panic():
        raise Panic

    scheduler = BatchScheduler()
    work = [scheduler.run_steps(count_steps([], "1", 2)), scheduler.run(panic), scheduler.run(int, "3")]
    results = await asyncio.wait_for(asyncio.gather(*work, return_exceptions=True), 60)
    assert (results[0], type(results[1]), results[2]) == (1, Panic, 3)


def test_run_unbatched_runs_all_steps_of_a_job_and_returns_its_result():
    log = []
    assert (run_unbatched(count_steps(log, "7", 2)), log) == (7, ["70", "71"])


async def submit(scheduler, *work):
    return await scheduler.run(*work)


async def test_scheduler_yields_to_the_event_loop_between_batches():
    scheduler, done, seen = BatchScheduler(), [], []
    work = [asyncio.create_task(submit(scheduler, done.append, number)) for number in range(2 * BATCH_JOBS_MAX + 1)]
    while len(done) < len(work):
        await asyncio.sleep(0)
        seen.append(len(done))
    assert sorted(set(seen)) == [0, BATCH_JOBS_MAX, 2 * BATCH_JOBS_MAX, 2 * BATCH_JOBS_MAX + 1]
    assert done == list(range(len(work)))


async def test_cancelled_job_is_skipped():
    scheduler, done = BatchScheduler(), []
    first, second = (asyncio.create_task(submit(scheduler, done.append, number)) for number in range(2))
    await asyncio.sleep(0)
    first.cancel()
    await second
    with pytest.raises(asyncio.CancelledError):
        await first
    assert done == [1]
