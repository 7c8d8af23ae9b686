"""Loads modules that take long to import on first use, without blocking the event loop."""

import asyncio
import threading
from importlib import import_module
from typing import Final

_loaded_modules: Final[set[str]] = set()
_import_lock: Final = threading.Lock()
"""Serializes the imports. Two threads that import different modules of one package can deadlock on Python's module
locks, which fails one of the imports."""


async def import_in_thread(name: str) -> None:
    """Import a module in a thread. A slow import on the event loop would stall requests and could cause a failover."""
    if name not in _loaded_modules:
        await asyncio.to_thread(_import_with_lock, name)
        _loaded_modules.add(name)


def _import_with_lock(name: str) -> None:
    with _import_lock:
        import_module(name)
