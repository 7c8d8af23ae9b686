"""Loads modules that take long to import on first use, without blocking the event loop."""

import asyncio
from importlib import import_module
from typing import Final

from strongroom_node.sdk.deprecation import keep_released_names

_loaded_modules: Final[set[str]] = set()


async def import_in_thread(name: str) -> None:
    """Import a module in a thread. A slow import on the event loop would stall requests and could cause a failover."""
    if name not in _loaded_modules:
        await asyncio.to_thread(import_module, name)
        _loaded_modules.add(name)


keep_released_names(__name__, load="import_in_thread")
