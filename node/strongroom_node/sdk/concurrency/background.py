"""Background tasks with an owner that awaits or cancels them."""

import asyncio
from collections import Counter
from collections.abc import Coroutine
from contextvars import Context
from typing import Any


class BackgroundTasks:
    """A set of named background tasks. The coroutines handle their own errors."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self._counts_by_name: Counter[str] = Counter()

    def __contains__(self, name: str) -> bool:
        """Return whether a task with this name is running."""
        return name in self._counts_by_name

    def spawn(self, name: str, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task in an empty context, and return it.

        A request's `contextvars` context tracks its writes and the state that they may depend on, and is valid only
        during that request. If a task inherited that context, for example from a snapshot restore request, all of the
        task's writes would be rejected.
        """
        task = asyncio.get_running_loop().create_task(work, name=name, context=Context())
        self._tasks.add(task)
        self._counts_by_name[name] += 1
        task.add_done_callback(self._remove_task)
        return task

    def _remove_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        self._counts_by_name -= Counter((task.get_name(),))

    async def join(self) -> bool:
        """Wait for all tasks to finish. Return False if there were none."""
        if not self._tasks:
            return False
        await asyncio.wait(self._tasks)
        return True

    async def stop(self) -> None:
        """Cancel all tasks and wait for them to finish."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
