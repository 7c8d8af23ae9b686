"""`WriteFuture` resolves once, runs callbacks synchronously, and is unaffected by cancelled waiters."""

import asyncio

import pytest

from strongroom_storage.write_future import WriteFuture


async def test_resolve_runs_callbacks_in_order_and_wakes_waiters() -> None:
    future = WriteFuture()
    calls: list[int] = []
    future.add_done_callback(lambda: calls.append(1))
    future.add_done_callback(lambda: calls.append(2))
    with pytest.raises(asyncio.InvalidStateError):
        future.result()
    asyncio.get_running_loop().call_soon(future.resolve, 7)
    assert await future == 7
    assert calls == [1, 2]
    assert await future == future.result() == 7
    future.add_done_callback(lambda: calls.append(3))
    assert calls == [1, 2, 3]


async def test_failure_raises_in_every_waiter_and_causes_no_warning_if_never_awaited() -> None:
    future = WriteFuture()
    waiters = [asyncio.ensure_future(_wait(future)) for _ in range(2)]
    await asyncio.sleep(0)
    future.fail(KeyError("why"))
    for waiter in waiters:
        with pytest.raises(KeyError):
            await waiter
    WriteFuture().fail(KeyError("nobody waits for this one"))


async def test_cancelling_one_waiter_does_not_affect_others() -> None:
    future = WriteFuture()
    first, second = (asyncio.ensure_future(_wait(future)) for _ in range(2))
    await asyncio.sleep(0)
    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    future.resolve(3)
    assert await second == 3


async def _wait(future: WriteFuture) -> int:
    return await future
