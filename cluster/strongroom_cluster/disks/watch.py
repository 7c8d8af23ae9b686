"""Run disk operations on threads, and enforce their deadline from the event loop.

The event loop never syncs a file itself, because it could not return from a sync that hangs. For a fast disk it blocks
until the thread is done, which costs less than a callback, but only for one tick.
"""

import asyncio
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from queue import SimpleQueue
from time import perf_counter

import structlog

from strongroom_cluster.disks.health import TICK_SECONDS, DiskHealth, get_deadline_seconds
from strongroom_cluster.errors import DiskTimedOut
from strongroom_storage.files import set_progress_callback

_log = structlog.get_logger("strongroom.disk")

DoneCallback = Callable[[float, Exception | None], None]
"""Receives an operation's duration in seconds, and its error if it failed."""

_Job = Callable[[], object]


class DiskWatch:
    """Keeps the `health` of a node's disk current, from the operations of all its `DiskThread`s."""

    def __init__(self, has_peers: Callable[[], bool] = lambda: False) -> None:
        self.health = DiskHealth()
        self.has_peers = has_peers
        self.on_hung: list[Callable[[], None]] = []
        """Called when an operation misses its deadline, to fail the requests that wait for the disk."""
        self._progressed: set[str] = set()
        self._timer: asyncio.TimerHandle | None = None

    @property
    def should_leave_service(self) -> bool:
        """Return whether the disk hangs and clients have other nodes to go to."""
        return self.health.is_hung and self.has_peers()

    def track(self, operation: str, age_seconds: float) -> None:
        """Start enforcing the deadline of an operation in flight."""
        self._progressed.discard(operation)
        self.health.record_start(operation, age_seconds)
        if self._timer is None:
            # The ticks may go on indefinitely, so they must not retain the context of the request that is running.
            self._timer = asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick, context=Context())

    def record_progress(self, operation: str) -> None:
        """Record that one of an operation's syncs has completed, which restarts its deadline. Thread-safe."""
        self._progressed.add(operation)

    def take_progress(self, operation: str) -> bool:
        """Return whether an operation has made progress since the last call."""
        has_progressed = operation in self._progressed
        if has_progressed:
            self._progressed.remove(operation)
        return has_progressed

    def _tick(self) -> None:
        health = self.health
        for operation in health.operations:
            if self.take_progress(operation):
                health.record_end(operation)
                health.record_start(operation)
        has_changed = health.tick(has_peers=self.has_peers())
        is_needed = health.is_hung or bool(health.operations)
        self._timer = asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick) if is_needed else None
        if has_changed and health.is_hung:
            _log.error(
                "disk is not responding; health check is failing",
                operation=health.hung_operation,
                deadline_seconds=get_deadline_seconds(has_peers=self.has_peers()),
            )
            for listener in self.on_hung:
                listener()
        elif has_changed:
            _log.info("disk is responding again")


class DiskThread:
    """A thread for the operations called `name`, one at a time. Use it only on the event loop's thread.

    With `is_volatile`, the operations sync nothing, so they run on the event loop whenever it would wait for them.
    """

    def __init__(self, watch: DiskWatch, name: str, *, is_volatile: bool = False) -> None:
        self.is_busy = False
        self._watch = watch
        self._name = name
        self._is_volatile = is_volatile
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._thread: threading.Thread | None = None
        self._work: _Job = _do_nothing
        self._result: tuple[float, Exception | None] = (0.0, None)
        self._result_lock = threading.Lock()  # released while a result waits to be taken
        self._result_lock.acquire()
        self._idle_waiters: list[asyncio.Future[None]] = []
        weakref.finalize(self, self._jobs.put, None)

    def start(self, work: _Job, on_done: DoneCallback, *, should_wait: bool = False) -> None:
        """Start an operation, and call `on_done` on the event loop when it ends, however late that is.

        With `should_wait`, block for up to one tick, so that a fast operation ends before this method returns.
        If no thread can start, the operation fails at once with that error.
        """
        self._work = work
        if should_wait and self._is_volatile:
            self._run_work()
        elif self._thread is not None:
            self._jobs.put(self._run_work)
        else:
            try:
                self._submit(self._run_work)
            except RuntimeError as error:  # the caller has taken a batch, whose waiters only `on_done` can fail
                self._work = _do_nothing
                on_done(0.0, error)
                return
        if should_wait and self._result_lock.acquire(True, TICK_SECONDS):  # keywords would double the cost of the call
            self._watch.health.record_instant()
            on_done(*self._result)
        else:
            self._continue_in_background(on_done, TICK_SECONDS if should_wait else 0.0)

    def run(self, work: _Job) -> None:
        """Run an operation, block until it ends, and raise its error.

        Raises DiskTimedOut at the deadline, and the operation then continues in the background. Also raises it, without
        starting the operation, while the previous one is in flight.
        """
        if self.is_busy:
            raise DiskTimedOut(f"the previous write of the {self._name} has not completed")
        deadline_seconds = get_deadline_seconds(has_peers=self._watch.has_peers())
        self._work = work
        self._submit(self._run_work)
        age_seconds = 0.0
        while not self._result_lock.acquire(timeout=TICK_SECONDS):
            age_seconds = 0.0 if self._watch.take_progress(self._name) else age_seconds + TICK_SECONDS
            if age_seconds >= deadline_seconds:
                self._continue_in_background(self._log_late_error, age_seconds)
                raise DiskTimedOut(f"the disk did not write the {self._name} in {deadline_seconds:.0f} seconds")
        if (error := self._result[1]) is not None:
            raise error

    async def wait_until_idle(self) -> None:
        """Wait until no operation is in flight, including those that `on_done` starts."""
        while self.is_busy:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._idle_waiters.append(waiter)
            await waiter

    def close(self) -> None:
        """Stop the thread, unless an operation is in flight. A later operation starts a new thread."""
        thread = self._thread
        if thread is not None and not self.is_busy:
            self._thread = None
            self._jobs.put(None)
            thread.join()

    def _submit(self, job: _Job) -> None:
        if self._thread is None:
            arguments = (self._jobs, weakref.ref(self._watch), self._name)
            thread = threading.Thread(target=_run_jobs, args=arguments, name=self._name, daemon=True)
            thread.start()  # raises RuntimeError at the limit on tasks; the next operation then tries again
            self._thread = thread
        self._jobs.put(job)

    def _run_work(self) -> None:
        started_at = perf_counter()
        try:
            self._work()
        except Exception as error:  # noqa: BLE001  -- passed to the event loop
            self._result = (0.0, error)
        else:
            self._result = (perf_counter() - started_at, None)
        self._work = _do_nothing  # frees the data that was written
        self._result_lock.release()

    def _continue_in_background(self, on_done: DoneCallback, age_seconds: float) -> None:
        self.is_busy = True
        self._watch.track(self._name, age_seconds)
        self._call_after_work(lambda: self._finish(on_done))

    def _call_after_work(self, callback: Callable[[], None]) -> None:
        loop = asyncio.get_running_loop()

        def notify_loop() -> None:
            with suppress(RuntimeError):  # the loop was closed while the disk hung
                loop.call_soon_threadsafe(callback)

        self._submit(notify_loop)

    def _finish(self, on_done: DoneCallback) -> None:
        self._result_lock.acquire()
        self.is_busy = False
        self._watch.health.record_end(self._name)
        waiters, self._idle_waiters = self._idle_waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)
        on_done(*self._result)

    def _log_late_error(self, _duration_seconds: float, error: Exception | None) -> None:
        if error is not None:
            _log.error("disk operation failed after its deadline", operation=self._name, error=str(error))


def _do_nothing() -> None:
    pass


def _run_jobs(jobs: SimpleQueue[_Job | None], watch_reference: weakref.ref[DiskWatch], name: str) -> None:
    """Run jobs until None arrives. The thread holds no reference to its owner, so that it ends when that is freed."""

    def record_progress() -> None:
        if (watch := watch_reference()) is not None:
            watch.record_progress(name)

    set_progress_callback(record_progress)
    while (job := jobs.get()) is not None:
        job()
        del job
