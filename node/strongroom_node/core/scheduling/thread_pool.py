"""Thread pools for CPU-bound work, such as key generation and password hashing."""

import asyncio
import os
import threading
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from strongroom_cluster.forwarding.abandonment import ABANDON_CALLBACKS, HALF_CLOSE_SECONDS
from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_node.sdk.concurrency.fair_queue import EXPIRY_INTERVAL_SECONDS, FairQueue, Ticket
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.request import Request

QUEUED_MAX: Final = 256
"""Maximum waiting requests: about 13 s of password hashing on one CPU. Clients time out not much later."""

TENANT_QUEUED_MAX: Final = QUEUED_MAX // 2
ALL_TENANTS_QUEUED_MAX: Final = QUEUED_MAX * 3 // 4
"""The queue limits for one top-level namespace with its descendants, and for all namespaces other than root."""

UNREJECTABLE_QUEUED_MAX: Final = QUEUED_MAX
"""Maximum waiting jobs of one tenant that are never evicted, such as logins at a plugin. Further requests fail."""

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
_OVERLOAD_MESSAGE: Final = "too many password checks and key generations are queued; try again later"
_DISCONNECT_MESSAGE: Final = "the client disconnected"

NICENESS: Final = 2
"""The nice value of pool threads, which favors the event loop.

It also applies against other programs. At 2, a thread has 64 % of the normal weight, so work on a busy host takes at
most 1.6 times as long.
"""


@dataclass(slots=True, eq=False, repr=False)
class _Job:
    future: Future[Any]
    work: Callable[[], Any]
    tenant: str
    writes: RequestWrites | None  # None for background work
    ticket: Ticket[_Job] | None = None  # None if the job did not have to wait

    @property
    def is_droppable(self) -> bool:
        """Return whether the job belongs to a request in flight that has had no effect."""
        writes = self.writes
        if writes is None or writes.origin is None:
            return False
        return writes.has_no_effect and not writes.has_external_call


class ThreadPool:
    """A thread pool whose queue is fair between tenants, mounts, client addresses and callers.

    A tenant is a top-level namespace with its descendants. One tenant may use half of the threads, and one thread is
    reserved for the root namespace. With `reserves_threads=False`, which suits short work, a tenant may use every
    thread.

    `count_handled_requests` returns the number of requests that the node has handled so far. While the request rate
    is high, one thread stays idle, so that the event loop has a CPU. `record_rejection` receives the pool's name and
    the reason. A disconnect within `half_close_seconds` of a call does not drop its work.
    """

    def __init__(
        self,
        name: str,
        threads: int,
        count_handled_requests: Callable[[], int] = int,
        *,
        reserves_threads: bool = True,
        half_close_seconds: float = HALF_CLOSE_SECONDS,
        record_rejection: Callable[[str, str], None] = lambda _pool, _reason: None,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the pool. Threads start on demand."""
        self._name = name
        self._executor = ThreadPoolExecutor(threads, thread_name_prefix=name, initializer=_lower_priority)
        self._threads = threads
        self._count_requests = count_handled_requests
        self._record_rejection = record_rejection
        self._monotonic = monotonic
        self._half_close_seconds = half_close_seconds
        self._threads_per_tenant_max = max(1, threads // 2) if reserves_threads else threads
        self._all_tenants_threads_max = max(1, threads - 1) if reserves_threads else threads
        self._pending_jobs: set[_Job] = set()
        self._expiry_timer: asyncio.TimerHandle | None = None
        # The lock guards the attributes below. A thread starts the next job itself, as the event loop may be busy.
        self._lock = threading.RLock()
        self._queue: FairQueue[_Job] = FairQueue()
        self._running_by_tenant: Counter[str] = Counter()
        self._last_sample = monotonic(), count_handled_requests()
        self._threads_kept_idle = 0

    @property
    def pending_count(self) -> int:
        """Return the number of calls that are queued or running."""
        return len(self._pending_jobs)

    async def run[T](self, work: Callable[..., T], *args: Any, tenant: str = "", mount: str = "") -> T:
        """Run blocking work in a thread. Raises Unavailable, which is Overloaded if the request has had no effect."""
        task = asyncio.current_task()
        future: Future[T] = Future()
        job = _Job(future, partial(work, *args), tenant, CURRENT_WRITES.get())
        with self._lock:
            self._start_queued_jobs()
            if self._has_free_thread(tenant):
                self._start_job(job)
            else:
                self._enqueue_job(job, mount)
        self._pending_jobs.add(job)
        ABANDON_CALLBACKS[task] = partial(self._abandon_job, job, self._monotonic())
        try:
            result = await asyncio.wrap_future(future)
        except asyncio.CancelledError:
            if task is None or task.cancelling():
                raise
            raise Unavailable("this node is stopping") from None
        finally:
            ABANDON_CALLBACKS.pop(task, None)
            self._pending_jobs.remove(job)
            if job.ticket is not None:
                with self._lock:
                    self._queue.remove(job.ticket)
                job.ticket = None  # a reference cycle would keep the arguments, such as a password, in memory
        if job.writes is not None:
            job.writes.admitted_by = self._name
        return result

    def stop(self) -> None:
        """Cancel queued work and shut down without waiting for running work."""
        with self._lock:
            self._queue = FairQueue()
            self._executor.shutdown(wait=False, cancel_futures=True)
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
        for job in self._pending_jobs:
            job.future.cancel()

    # --- queueing and rejection, on the event loop

    def _enqueue_job(self, job: _Job, mount: str) -> None:
        writes = job.writes
        if writes is not None and writes.is_abandoned and job.is_droppable:
            self._reject_job(job, "disconnected")
            return
        # Rejecting a later part of a request, such as a slice of a batch, would waste the earlier parts.
        is_admitted = writes is not None and writes.admitted_by == self._name
        is_rejectable = job.is_droppable and not is_admitted
        is_background = writes is None or writes.origin is None
        is_full = self._queue.count_unrejectable(job.tenant) >= UNREJECTABLE_QUEUED_MAX
        if is_full and not is_rejectable and not is_background:
            self._reject_job(job, "full")
            return
        source = (job.tenant, mount, *_identify_client(None if writes is None else writes.origin))
        now = self._monotonic()
        job.ticket = self._queue.add(job, source, now, is_rejectable=is_rejectable)
        if (tenant := self._find_tenant_to_evict_from(job.tenant)) is not None:
            self._reject_or_requeue(self._queue.evict(now, tenant), "full")
        self._schedule_expiry()

    def _find_tenant_to_evict_from(self, tenant: str) -> str | None:
        count = self._queue.count_rejectable
        if tenant and count(tenant) > TENANT_QUEUED_MAX:
            return tenant
        if count() - count("") > ALL_TENANTS_QUEUED_MAX:
            return max(filter(None, self._queue.list_groups()), key=count)
        return max(self._queue.list_groups(), key=count) if count() > QUEUED_MAX else None

    def _schedule_expiry(self) -> None:
        if self._expiry_timer is None and self._queue.count_rejectable():
            loop = asyncio.get_running_loop()
            self._expiry_timer = loop.call_later(EXPIRY_INTERVAL_SECONDS, self._expire_jobs, context=Context())

    def _expire_jobs(self) -> None:
        self._expiry_timer = None
        with self._lock:
            for ticket in self._queue.expire(self._monotonic()):
                self._reject_or_requeue(ticket, "timeout")
            self._schedule_expiry()

    def _abandon_job(self, job: _Job, called_at: float) -> None:
        is_half_close = self._monotonic() - called_at < self._half_close_seconds
        if job.writes is not None and not is_half_close:
            job.writes.is_abandoned = True
        if job.ticket is not None:
            with self._lock:
                self._queue.record_disconnect(job.ticket, self._monotonic())
                if job.is_droppable and not is_half_close and self._queue.remove(job.ticket):
                    self._reject_job(job, "disconnected")

    def _reject_or_requeue(self, ticket: Ticket[_Job], reason: str) -> None:
        job = ticket.item
        if job.is_droppable:
            self._reject_job(job, reason)
        else:  # another task of the request has had an effect during the wait
            job.ticket = self._queue.add(job, ticket.source, ticket.queued_at, is_rejectable=False)

    def _reject_job(self, job: _Job, reason: str) -> None:
        if job.future.set_running_or_notify_cancel():
            self._record_rejection(self._name, reason)
            error_type = Overloaded if job.is_droppable else Unavailable  # clients repeat a request after Overloaded
            job.future.set_exception(error_type(_DISCONNECT_MESSAGE if reason == "disconnected" else _OVERLOAD_MESSAGE))

    # --- running, on any thread

    def _has_free_thread(self, tenant: str) -> bool:
        running = self._running_by_tenant
        total = running.total()
        if total >= self._threads - self._count_threads_to_keep_idle():
            return False
        return not tenant or (
            running[tenant] < self._threads_per_tenant_max and total - running[""] < self._all_tenants_threads_max
        )

    def _start_queued_jobs(self) -> None:
        """Start jobs within the thread limits, the tenant with the fewest threads first. Needs `_lock`."""
        while tenants := list(filter(self._has_free_thread, self._queue.list_groups())):
            self._start_job(self._queue.take(min(tenants, key=self._running_by_tenant.__getitem__)))

    def _start_job(self, job: _Job) -> None:
        self._executor.submit(self._run_job, job)
        self._running_by_tenant[job.tenant] += 1

    def _run_job(self, job: _Job) -> None:
        """Run a job on the current pool thread. It counts against its tenant even if its caller was canceled."""
        try:
            if job.future.set_running_or_notify_cancel():
                job.future.set_result(job.work())
        except BaseException as error:  # noqa: BLE001 -- the caller receives it, as from an executor
            job.future.set_exception(error)
        finally:
            with self._lock:
                _decrement(self._running_by_tenant, job.tenant)
                self._start_queued_jobs()

    def _count_threads_to_keep_idle(self) -> int:
        """Return how many threads stay idle, based on the recent request rate. Needs `_lock`."""
        sampled_at, previous_count = self._last_sample
        now = self._monotonic()
        request_count = self._count_requests()
        if now - sampled_at >= _SAMPLE_INTERVAL_SECONDS:
            self._threads_kept_idle = int(
                self._threads > 1 and request_count - previous_count > BUSY_REQUESTS_PER_SECOND * (now - sampled_at)
            )
            self._last_sample = now, request_count
        return self._threads_kept_idle


@dataclass(frozen=True, slots=True)
class PoolShare:
    """A namespace's access to a thread pool. `tenant` is its top-level namespace, or "" for root."""

    pool: ThreadPool
    tenant: str

    def run[T](self, work: Callable[..., T], *args: Any, mount: str = "") -> Awaitable[T]:
        """Run blocking work like `ThreadPool.run`. `mount` is the accessor of the mount that needs it."""
        return self.pool.run(work, *args, tenant=self.tenant, mount=mount)


def _identify_client(request: object) -> tuple[str, str]:
    """Return a request's address and caller. Without a token, the caller is the path, which names a login's user."""
    if not isinstance(request, Request):
        return "", ""
    token = request.auth
    return request.remote_address, request.path if token is None else token.entity_id or token.accessor


def _decrement(counts: Counter[str], tenant: str) -> None:
    counts[tenant] -= 1
    if not counts[tenant]:
        del counts[tenant]


def _lower_priority() -> None:
    """Lower this thread's priority. Linux tracks niceness per thread."""
    with suppress(OSError):
        os.nice(NICENESS)
