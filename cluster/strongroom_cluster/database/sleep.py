"""An interruptible sleep."""

import asyncio


async def sleep_unless_woken(wakeup: asyncio.Event, timeout_seconds: float) -> None:
    """Clear the event, then wait up to `timeout_seconds` for it to be set."""
    wakeup.clear()
    timer = asyncio.get_running_loop().call_later(timeout_seconds, wakeup.set)
    await wakeup.wait()
    timer.cancel()
