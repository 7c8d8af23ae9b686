"""What runs on the thread is waited for, also by who is cancelled."""

import asyncio
import io
import threading

import pytest

from strongroom_node.ha.io_thread import IOThread


async def test_results_and_errors_come_back():
    worker = IOThread("w")
    assert await worker.run(divmod, 7, 2) == (3, 1)
    with pytest.raises(ZeroDivisionError):
        await worker.run(divmod, 1, 0)
    worker.close()


@pytest.mark.parametrize("fails", [False, True])
async def test_who_is_cancelled_waits_for_the_end(fails):
    worker, go, begun, ended = IOThread("w"), threading.Event(), threading.Event(), []

    def work():
        begun.set()
        go.wait(10)
        ended.append(1)
        if fails:
            raise OSError

    running = asyncio.ensure_future(worker.run(work))
    while not begun.is_set():
        await asyncio.sleep(0)
    running.cancel()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not running.done()
    go.set()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert ended == [1]
    worker.close()


async def test_file_opened_for_a_cancelled_caller_is_closed():
    thread, file, may_return = IOThread("test"), io.BytesIO(), threading.Event()
    opening = asyncio.ensure_future(thread.run(lambda: may_return.wait() and file))
    await asyncio.sleep(0)
    opening.cancel()
    may_return.set()
    with pytest.raises(asyncio.CancelledError):
        await opening
    thread.close()
    assert file.closed
