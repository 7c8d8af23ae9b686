"""Thread pools for CPU-bound work, such as key generation and password hashing."""

import asyncio
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final, TypeVar

from strongroom_node.sdk.errors import Unavailable

T = TypeVar("T")

QUEUED_MAX: Final = 256
"""Maximum pending calls: about 13 s of password hashing on one CPU. Clients time out not much later."""

ENGINE_THREADS: Final = 4
"""Threads in each of the engines' two pools, for short and for long work. More would only queue on two cores."""

LOGIN_THREADS: Final = len(os.sched_getaffinity(0))
"""Threads that verify passwords and certificates at login: one per CPU, unless other requests need one."""

BUSY_REQUESTS_PER_SECOND: Final = 50
"""Above this rate of other requests, one CPU is reserved for them. Niceness alone delays each by milliseconds."""

_POLL_INTERVAL_SECONDS: Final = 0.25

NICENESS: Final = 10
"""A pool thread that wakes up must not preempt the event loop's thread."""


class ThreadPool:
    """A thread pool with a bounded queue.

    `others` returns the number of other requests handled so far. While their rate is high, one thread stays idle.
    """

    def __init__(self, name: str, threads: int, others: Callable[[], int] = int) -> None:
        """Create the pool. Threads start on demand."""
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix=name, initializer=_lower_priority)
        self._threads = self._free = threads
        self._turn = threading.Condition()
        self._others = others
        self._looked = time.monotonic(), others()
        self._kept = 0
        self._waiting = 0  # calls that are queued or running
        self._jobs: dict[asyncio.Task[Any] | None, Future[Any]] = {}  # keyed by the awaiting task

    async def run(self, work: Callable[..., T], *args: Any) -> T:
        """Run blocking work in a thread. Raises Unavailable if the queue is full, or after `drop_queued_work`."""
        if self._waiting >= QUEUED_MAX:
            raise Unavailable("too many password checks and key generations are queued; try again later")
        task = asyncio.current_task()
        job = self._jobs[task] = self._pool.submit(self._run_in_slot, work, *args)
        self._waiting += 1
        try:
            return await asyncio.wrap_future(job)
        except asyncio.CancelledError:
            if task is None or task.cancelling():
                raise
            raise Unavailable("the client disconnected") from None
        finally:
            del self._jobs[task]
            self._waiting -= 1

    def _run_in_slot(self, work: Callable[..., T], *args: Any) -> T:
        """Run work on the current pool thread as soon as a CPU slot is free."""
        with self._turn:
            self._turn.wait_for(lambda: self._free > self._count_reserved_threads())
            self._free -= 1
        try:
            return work(*args)
        finally:
            with self._turn:
                self._free += 1
                self._turn.notify()

    def _count_reserved_threads(self) -> int:
        """Return how many threads stay idle, based on the recent request rate. The caller must hold `_turn`."""
        (then, before), now, answered = self._looked, time.monotonic(), self._others()
        if now - then >= _POLL_INTERVAL_SECONDS:
            self._kept = int(self._threads > 1 and answered - before > BUSY_REQUESTS_PER_SECOND * (now - then))
            self._looked = now, answered
        return self._kept

    def drop_queued_work(self, task: asyncio.Task[Any]) -> None:
        """Drop the queued work of a task whose client has disconnected, unless a thread has already started it."""
        job = self._jobs.get(task)
        if job is not None:
            job.cancel()

    def stop(self) -> None:
        """Cancel queued work and shut down without waiting for running work."""
        self._pool.shutdown(wait=False, cancel_futures=True)


def _lower_priority() -> None:
    """Lower this thread's priority. Linux tracks niceness per thread."""
    with suppress(OSError):
        os.nice(NICENESS)
