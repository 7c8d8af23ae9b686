"""Batched certificate work: concurrent requests execute each step in lockstep."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final, TypeVar

T = TypeVar("T")

Steps = Generator[None, None, T]
"""A job that yields between steps. It runs outside the request's task, possibly in a thread, so it uses no store."""

BATCH_JOBS_MAX: Final = 32
"""Requests per batch before the event loop runs other work: 7 ms with P-256."""


class BatchScheduler:
    """A scheduler that runs the same step of many certificate jobs consecutively, for CPU cache locality.

    The code and tables for a whole certificate exceed the CPU caches, but those for one step fit. With batches of 32
    requests, a certificate takes a quarter to a third less CPU time.
    """

    def __init__(self) -> None:
        """Start with an empty queue."""
        self._waiting: list[tuple[asyncio.Future[Any], Steps[Any]]] = []

    def run_steps(self, steps: Steps[T]) -> asyncio.Future[T]:
        """Schedule `steps` in lockstep with other requests, and return a future for the result or exception."""
        loop = asyncio.get_running_loop()
        if not self._waiting:
            loop.call_soon(self._run_batch)
        done: asyncio.Future[T] = loop.create_future()
        self._waiting.append((done, steps))
        return done

    def run(self, work: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        """Schedule a function call as a job with one step."""
        return self.run_steps(wrap_as_job(work, *args))

    def _run_batch(self) -> None:
        now, self._waiting = self._waiting[:BATCH_JOBS_MAX], self._waiting[BATCH_JOBS_MAX:]
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._run_batch)
        now = [each for each in now if not each[0].cancelled()]
        while now:
            going, now = now, []
            for each in going:
                try:
                    next(each[1])
                except StopIteration as end:
                    each[0].set_result(end.value)
                except BaseException as error:  # noqa: BLE001  -- passed to the caller, including library panics
                    each[0].set_exception(error)
                else:
                    now.append(each)


def wrap_as_job(work: Callable[..., T], *args: Any) -> Steps[T]:
    """Wrap a function call as a job with one step."""
    yield from ()
    return work(*args)


def run_unbatched(steps: Steps[T]) -> T:
    """Run all steps of a job without interleaving, for use in a thread."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
