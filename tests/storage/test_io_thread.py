"""Work on the I/O thread is always awaited, even by a cancelled caller."""

import asyncio
import io
import threading

import pytest

from strongroom_storage.io_thread import IOThread


async def test_results_and_exceptions_are_propagated():
    worker = IOThread("w")
    assert await worker.run(divmod, 7, 2) == (3, 1)
    with pytest.raises(ZeroDivisionError):
        await worker.run(divmod, 1, 0)
    worker.close()


@pytest.mark.parametrize("fails", [False, True])
async def test_cancelled_caller_waits_for_the_work_to_finish(fails):
    worker, may_finish, started, finished = IOThread("w"), threading.Event(), threading.Event(), []

    def work():
        started.set()
        may_finish.wait(10)
        finished.append(1)
        if fails:
            raise OSError

    task = asyncio.ensure_future(worker.run(work))
    while not started.is_set():
        await asyncio.sleep(0)
    task.cancel()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not task.done()
    may_finish.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert finished == [1]
    worker.close()


async def test_file_opened_for_a_cancelled_caller_is_closed():
    thread, file, may_return = IOThread("test"), io.BytesIO(), threading.Event()
    open_task = asyncio.ensure_future(thread.run(lambda: may_return.wait() and file))
    await asyncio.sleep(0)
    open_task.cancel()
    may_return.set()
    with pytest.raises(asyncio.CancelledError):
        await open_task
    thread.close()
    assert file.closed
