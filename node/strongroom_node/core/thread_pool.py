"""Thread pools for CPU-bound work, such as key generation and password hashing."""

import asyncio
import os
import threading
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from strongroom_node.sdk.errors import Unavailable

T = TypeVar("T")

QUEUED_MAX: Final = 256
"""Maximum pending calls: about 13 s of password hashing on one CPU. Clients time out not much later."""

TENANT_QUEUED_MAX: Final = QUEUED_MAX // 2
ALL_TENANTS_QUEUED_MAX: Final = QUEUED_MAX * 3 // 4
"""The queue limits for one top-level namespace with its descendants, and for all namespaces other than root."""

POLICY_THREADS: Final = 3
"""Threads that compile large policies. They need the GIL, so more threads improve fairness, not throughput."""

ENGINE_THREADS: Final = 4
"""Threads in each of the two engine pools (short and long work). On two cores, more would only wait for a CPU."""

LOGIN_THREADS: Final = len(os.sched_getaffinity(0))
"""Threads that verify passwords and certificates at login: one per CPU. One stays idle under high request load."""

BUSY_REQUESTS_PER_SECOND: Final = 50
"""The request rate above which one CPU is reserved for the event loop.

Even at a lower priority, pool threads on every CPU would delay the event loop by milliseconds.
"""

_SAMPLE_INTERVAL_SECONDS: Final = 0.25

NICENESS: Final = 10
"""The nice value of pool threads, so that a waking pool thread does not preempt the event loop's thread."""


class _Job(NamedTuple):
    future: Future[Any]
    work: Callable[[], Any]
    tenant: str


class ThreadPool:
    """A thread pool with a bounded queue, which no tenant can fill.

    A tenant is a top-level namespace with its descendants. One tenant may use half of the threads, and one thread is
    reserved for the root namespace. With `reserves_threads=False`, which suits short work, a tenant may use every
    thread.

    `count_handled_requests` returns the number of requests that the node has handled so far. While the request rate
    is high, one thread stays idle, so that the event loop has a CPU.
    """

    def __init__(
        self, name: str, threads: int, count_handled_requests: Callable[[], int] = int, *, reserves_threads: bool = True
    ) -> None:
        """Create the pool. Threads start on demand."""
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix=name, initializer=_lower_priority)
        self._threads = self._free_threads = threads
        self._slot_condition = threading.Condition()
        self._count_requests = count_handled_requests
        self._last_sample = time.monotonic(), count_handled_requests()
        self._threads_kept_idle = 0
        self._threads_per_tenant_max = max(1, threads // 2) if reserves_threads else threads
        self._all_tenants_threads_max = max(1, threads - 1) if reserves_threads else threads
        self._pending_by_tenant: Counter[str] = Counter()  # calls that are queued or running
        self._jobs: dict[asyncio.Task[Any] | None, Future[Any]] = {}  # keyed by the awaiting task
        self._tenant_lock = threading.Lock()  # guards the next two attributes, which pool threads also change
        self._deferred_jobs: dict[str, deque[_Job]] = {}  # the tenants' jobs that the executor has not received yet
        self._submitted_by_tenant: Counter[str] = Counter()

    @property
    def pending_count(self) -> int:
        """Return the number of calls that are queued or running."""
        return self._pending_by_tenant.total()

    async def run(self, work: Callable[..., T], *args: Any, tenant: str = "") -> T:
        """Run blocking work in a thread. Raises Unavailable if the queue is full, or after `drop_queued_work`."""
        self._require_queue_space(tenant)
        task = asyncio.current_task()
        job: Future[T] = Future()
        if tenant:
            with self._tenant_lock:
                waiting_jobs = [
                    deferred_job
                    for deferred_job in self._deferred_jobs.get(tenant, ())
                    if not deferred_job.future.cancelled()
                ]
                self._deferred_jobs[tenant] = deque([*waiting_jobs, _Job(job, partial(work, *args), tenant)])
                self._submit_deferred_jobs()
        else:
            job = self._pool.submit(self._run_in_slot, work, *args)
        self._jobs[task] = job
        self._pending_by_tenant[tenant] += 1
        try:
            return await asyncio.wrap_future(job)
        except asyncio.CancelledError:
            if task is None or task.cancelling():
                raise
            raise Unavailable("the client disconnected") from None
        finally:
            del self._jobs[task]
            _decrement(self._pending_by_tenant, tenant)

    def _require_queue_space(self, tenant: str) -> None:
        total = self.pending_count
        is_full = total >= QUEUED_MAX
        if tenant and not is_full:
            is_full = (
                self._pending_by_tenant[tenant] >= TENANT_QUEUED_MAX
                or total - self._pending_by_tenant[""] >= ALL_TENANTS_QUEUED_MAX
            )
        if is_full:
            raise Unavailable("too many password checks and key generations are queued; try again later")

    def _submit_deferred_jobs(self) -> None:
        """Submit jobs within the thread limits, the tenant with the fewest threads first. Needs `_tenant_lock`."""
        while self._deferred_jobs and self._submitted_by_tenant.total() < self._all_tenants_threads_max:
            tenant = min(self._deferred_jobs, key=self._submitted_by_tenant.__getitem__)
            if self._submitted_by_tenant[tenant] >= self._threads_per_tenant_max:
                return
            jobs = self._deferred_jobs.pop(tenant)
            job = jobs.popleft()
            if jobs:
                self._deferred_jobs[tenant] = jobs  # at the end, so that tenants are served round-robin
            self._pool.submit(self._run_tenant_job, job)
            self._submitted_by_tenant[tenant] += 1

    def _run_tenant_job(self, job: _Job) -> None:
        """Run a job on the current pool thread. It counts against its tenant even if its caller was canceled."""
        try:
            if job.future.set_running_or_notify_cancel():
                job.future.set_result(self._run_in_slot(job.work))
        except BaseException as error:  # noqa: BLE001 -- the caller receives it, as from an executor
            job.future.set_exception(error)
        finally:
            with self._tenant_lock:
                _decrement(self._submitted_by_tenant, job.tenant)
                self._submit_deferred_jobs()

    def _run_in_slot(self, work: Callable[..., T], *args: Any) -> T:
        """Run work on the current pool thread as soon as a CPU slot is free."""
        with self._slot_condition:
            self._slot_condition.wait_for(lambda: self._free_threads > self._count_threads_to_keep_idle())
            self._free_threads -= 1
        try:
            return work(*args)
        finally:
            with self._slot_condition:
                self._free_threads += 1
                self._slot_condition.notify()

    def _count_threads_to_keep_idle(self) -> int:
        """Return how many threads stay idle, based on the recent request rate. Needs `_slot_condition`."""
        sampled_at, previous_count = self._last_sample
        now = time.monotonic()
        request_count = self._count_requests()
        if now - sampled_at >= _SAMPLE_INTERVAL_SECONDS:
            self._threads_kept_idle = int(
                self._threads > 1 and request_count - previous_count > BUSY_REQUESTS_PER_SECOND * (now - sampled_at)
            )
            self._last_sample = now, request_count
        return self._threads_kept_idle

    def drop_queued_work(self, task: asyncio.Task[Any]) -> None:
        """Drop the queued work of a task whose client has disconnected, unless a thread has already started it."""
        job = self._jobs.get(task)
        if job is not None:
            job.cancel()

    def stop(self) -> None:
        """Cancel queued work and shut down without waiting for running work."""
        with self._tenant_lock:
            self._deferred_jobs.clear()
            self._pool.shutdown(wait=False, cancel_futures=True)
        for job in self._jobs.values():
            job.cancel()


@dataclass(frozen=True, slots=True)
class PoolShare:
    """A namespace's access to a thread pool. `tenant` is its top-level namespace, or "" for root."""

    pool: ThreadPool
    tenant: str

    def run(self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run blocking work in a thread. Raises Unavailable if the tenant's part of the queue is full."""
        return self.pool.run(work, *args, tenant=self.tenant)

    def drop_queued_work(self, task: asyncio.Task[Any]) -> None:
        """Drop the queued work of a task whose client has disconnected, in any namespace."""
        self.pool.drop_queued_work(task)


def _decrement(counts: Counter[str], tenant: str) -> None:
    counts[tenant] -= 1
    if not counts[tenant]:
        del counts[tenant]


def _lower_priority() -> None:
    """Lower this thread's priority. Linux tracks niceness per thread."""
    with suppress(OSError):
        os.nice(NICENESS)
