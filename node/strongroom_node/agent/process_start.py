"""Start a child process without losing it to a cancellation."""

import asyncio
from asyncio.subprocess import Process
from collections.abc import Awaitable


async def complete_start(start: Awaitable[Process]) -> Process:
    """Return the started process, and defer a cancellation to the caller's next await.

    A program already runs while `create_subprocess_exec` is pending. If that call is cancelled, asyncio kills the
    program without its stop signal, and leaves the rest of its process group running.
    """
    future = asyncio.ensure_future(start)
    is_cancelled = False
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError:
            is_cancelled = True
    if is_cancelled and (task := asyncio.current_task()) is not None:
        task.uncancel()
        task.cancel()
    return future.result()
