"""Batched certificate work: concurrent requests execute each step in lockstep."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.external_keys import SignatureScheme


class SignatureRequest(NamedTuple):
    """Data that a job needs an external key to sign."""

    data: bytes
    scheme: SignatureScheme


type Steps[T] = Generator[SignatureRequest | None, Any, T]
"""A job that yields between steps.

The job must not access the store, because it runs outside the request's task, possibly in a thread.

Only a job with an external key yields a `SignatureRequest`. `PKIEngine.run_steps` resumes it with the signature.
"""

BATCH_JOBS_MAX: Final = 32
"""Maximum jobs per batch, after which the event loop runs other work. A full batch takes 7 ms with P-256."""


class BatchScheduler:
    """A scheduler that runs the same step of many certificate jobs consecutively, for CPU cache locality.

    The code and tables for a whole certificate exceed the CPU caches, but those for one step fit. With batches of 32
    requests, a certificate takes a quarter to a third less CPU time.
    """

    def __init__(self) -> None:
        """Start with an empty queue."""
        self._queue: list[tuple[asyncio.Future[Any], Steps[Any]]] = []

    def run_steps[T](self, steps: Steps[T]) -> asyncio.Future[T]:
        """Schedule `steps` in lockstep with other requests, and return a future for the result or exception."""
        loop = asyncio.get_running_loop()
        if not self._queue:
            loop.call_soon(self._run_batch)
        future: asyncio.Future[T] = loop.create_future()
        self._queue.append((future, steps))
        return future

    def run[T](self, work: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        """Schedule a function call as a job with one step."""
        return self.run_steps(wrap_as_job(work, *args))

    def _run_batch(self) -> None:
        ready_jobs, self._queue = self._queue[:BATCH_JOBS_MAX], self._queue[BATCH_JOBS_MAX:]
        if self._queue:
            asyncio.get_running_loop().call_soon(self._run_batch)
        ready_jobs = [job for job in ready_jobs if not job[0].cancelled()]
        while ready_jobs:
            current_jobs, ready_jobs = ready_jobs, []
            for job in current_jobs:
                try:
                    next(job[1])
                except StopIteration as stop:
                    job[0].set_result(stop.value)
                except BaseException as error:  # noqa: BLE001  -- passed to the caller, including library panics
                    job[0].set_exception(error)
                else:
                    ready_jobs.append(job)


def wrap_as_job[T](work: Callable[..., T], *args: Any) -> Steps[T]:
    """Wrap a function call as a job with one step."""
    yield from ()
    return work(*args)


def run_unbatched[T](steps: Steps[T]) -> T:
    """Run all steps of a job without interleaving, for use in a thread."""
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            result: T = stop.value
            return result
