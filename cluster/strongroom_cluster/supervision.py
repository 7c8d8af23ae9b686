"""Restart a background loop after an unexpected error.

asyncio reports a task's exception only when the task is freed, so a loop whose owner keeps the task would end silently.
Where the error leaves the log's state unknown, stop the node instead (`FailStop`).
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

RESTART_DELAY_SECONDS: Final = 1.0
"""The delay before a failed loop is restarted."""

_log = structlog.get_logger("core")


async def supervise_loop(name: str, loop: Callable[[], Awaitable[None]]) -> None:
    """Run `loop` until it returns or is cancelled. Log any error, and call `loop` again after a delay."""
    while True:
        try:
            await loop()
        except Exception as error:  # noqa: BLE001 -- a supervisor must survive any error of its task
            _log.error("background task failed", task=name, error=type(error).__name__, detail=str(error)[:200])
        else:
            return
        await asyncio.sleep(RESTART_DELAY_SECONDS)
