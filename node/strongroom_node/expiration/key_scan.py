"""Iteration over any number of keys under a prefix, without blocking requests."""

import asyncio
import time
from collections.abc import AsyncIterator
from typing import Final

from strongroom_storage.view import StorageView

PAGE_SIZE: Final = 128
"""Keys read without yielding, which blocks requests for about 0.3 milliseconds."""

BACKGROUND_DELAY_FACTOR: Final = 9.0
"""The delay after each page of a background scan, as a multiple of the time that the page took."""
FOREGROUND_DELAY_FACTOR: Final = 0.0
"""The delay factor if a caller is waiting: the scan only yields between pages. A million keys take two seconds."""


async def iter_key_pages(
    view: StorageView,
    path: str,
    delay_factor: float = BACKGROUND_DELAY_FACTOR,
    *,
    page_size: int | None = None,
    after: str = "",
) -> AsyncIterator[list[str]]:
    """Yield the keys below a path in sorted pages. The delay after a page is `delay_factor` times its duration."""
    page_size = page_size or PAGE_SIZE
    while True:
        started_at = time.perf_counter()
        keys = view.walk(path, after, page_size)
        if keys:
            yield keys
        if len(keys) < page_size:
            return
        after = keys[-1]
        await asyncio.sleep((time.perf_counter() - started_at) * delay_factor)


async def count_keys(view: StorageView, path: str, delay_factor: float = BACKGROUND_DELAY_FACTOR) -> int:
    """Count the keys below a path."""
    total = 0
    async for keys in iter_key_pages(view, path, delay_factor):
        total += len(keys)
    return total
