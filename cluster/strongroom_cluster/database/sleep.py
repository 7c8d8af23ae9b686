"""An interruptible sleep."""

import asyncio


async def sleep_unless_woken(woken: asyncio.Event, seconds: float) -> None:
    """Clear the event, then wait up to `seconds` for it to be set."""
    woken.clear()
    timer = asyncio.get_running_loop().call_later(seconds, woken.set)
    await woken.wait()
    timer.cancel()
