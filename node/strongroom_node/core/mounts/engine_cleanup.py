"""Closes unused engines in the background."""

import asyncio
from typing import Final

import structlog

from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.engine import Engine

CLOSE_TIMEOUT_SECONDS: Final = 5.0
"""The timeout for closing one engine.

It equals the grace period for requests at shutdown, because sealing waits until the engines are closed.
"""

_log = structlog.get_logger("core")


def close_in_background(engine: Engine, path: str, close_tasks: BackgroundTasks) -> None:
    """Start closing the engine of the mount at `path`. Engines that do not override `close` need no task."""
    if type(engine).close is not Engine.close:
        close_tasks.spawn(f"close {path}", _close_engine(engine, path))


async def _close_engine(engine: Engine, path: str) -> None:
    try:
        async with asyncio.timeout(CLOSE_TIMEOUT_SECONDS):
            await engine.close()
    except TimeoutError:
        _log.warning("closing an engine timed out", path=path)
    except Exception as error:  # noqa: BLE001  -- one engine's failure must not affect the others
        _log.error("closing an engine failed", path=path, error=type(error).__name__)
