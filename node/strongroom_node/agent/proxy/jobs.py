"""Background tasks that belong to cache entries, and are cancelled when their entry is evicted."""

import asyncio
from collections.abc import Callable, Coroutine

_Job = Callable[[], Coroutine[None, None, None]]


class JobGroup:
    """Background jobs that start and stop at any time, even before `run`. The owner runs `run` as a task."""

    def __init__(self) -> None:
        self._pending: dict[object, _Job] = {}
        self._running: dict[object, asyncio.Task[None]] = {}
        self._has_pending = asyncio.Event()

    def start(self, job: _Job) -> Callable[[], None]:
        """Start a job, and return a function that cancels it. Call that function even if the job has finished."""
        handle = object()
        self._pending[handle] = job
        self._has_pending.set()

        def cancel() -> None:
            self._pending.pop(handle, None)
            if (task := self._running.pop(handle, None)) is not None:
                task.cancel()

        return cancel

    async def run(self) -> None:
        """Run the jobs until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while await self._has_pending.wait():
                self._has_pending.clear()
                self._running |= {handle: tasks.create_task(job()) for handle, job in self._pending.items()}
                self._pending.clear()
