"""Supervised background loops that restart after a failure."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import structlog

from strongroom_node.sdk.concurrency.background import BackgroundTasks

RESTART_DELAY_SECONDS = 1.0
"""The delay before a failed task is restarted."""

_log = structlog.get_logger("core")


class LoopSupervisor(BackgroundTasks):
    """A supervisor of named loops. It logs and restarts a loop that fails, and cancels all loops on `stop`."""

    def start(self, name: str, loop: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a loop until `stop`."""
        self.spawn(name, _supervise_loop(name, loop))


async def _supervise_loop(name: str, loop: Callable[[], Coroutine[Any, Any, None]]) -> None:
    while True:
        try:
            await loop()
        except Exception as error:  # noqa: BLE001 -- a supervisor must survive any error of its task
            _log.error("background task failed", task=name, error=type(error).__name__, detail=str(error)[:200])
        else:
            return
        await asyncio.sleep(RESTART_DELAY_SECONDS)
