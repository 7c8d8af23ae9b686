"""A single thread for file I/O that always finishes a call once it has started."""

import asyncio
import io
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor


class IOThread:
    """Runs calls one at a time. Call `close` when it is no longer needed."""

    def __init__(self, name: str) -> None:
        self._executor = ThreadPoolExecutor(1, thread_name_prefix=name)

    async def run[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Run `function` on the thread and return its result or raise its error.

        A cancelled caller still waits for the call. Otherwise a file could be closed while the thread writes to it, and
        the thread would continue on whichever file reuses the descriptor.
        If the call returns a file after the caller was cancelled, that file is closed.
        """
        future = asyncio.get_running_loop().run_in_executor(self._executor, function, *arguments)
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            await asyncio.wait([future])
            if not future.cancelled() and future.exception() is None:
                result = future.result()
                if isinstance(result, io.IOBase):
                    result.close()
            raise

    def close(self) -> None:
        """Stop the thread."""
        self._executor.shutdown(wait=True)
