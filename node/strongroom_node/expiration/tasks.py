"""Scheduled tasks of engines, such as password rotations. Like leases, they survive a failover.

Below `lease/`: `task/<mount accessor>/<kind>/<name>` holds the task, and `when/<milliseconds, 16 hex digits>/<task
key>` indexes it by time (see `clock_steps.py` for its value).
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Protocol

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_node.expiration.clock_steps import ClockStepDetector, encode_write_time, iter_future_dated_entries
from strongroom_node.expiration.revocation import ERROR_CHARACTERS_MAX, OUTAGE_ERRORS, is_fatal_error
from strongroom_node.expiration.schedule import RETRY_BACKOFF
from strongroom_node.lease_index.index import LeaseIndex, build_due_key, parse_due_key
from strongroom_node.lease_index.lease import DECODE_ERRORS
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.tasks import Task
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction

TASK_DUE_INDEX: Final = "when"
"""The storage directory below `lease/` that indexes tasks by due time."""


PAGE_SIZE: Final = 256

CONCURRENT_TASKS_MAX: Final = 8
"""Maximum concurrent tasks for one external system, such as a database. Most systems serialize changes anyway."""

BUSY_RETRY_SECONDS: Final = 10.0
UNREACHABLE_RETRY_SECONDS: Final = 60.0
"""How long a task is postponed if its external system is at the concurrency limit, or is unreachable."""

FAILOVER_DELAY_SECONDS: Final = 10.0
"""How long a newly active node delays tasks.

The previous active node may still be finishing a change that it started. See `sdk/tasks.py`.
"""

HOLD_RECHECK_SECONDS: Final = 60.0
"""The interval at which a namespace with paused work is checked while the cluster is on hold.

A cluster is on hold from a takeover until its activation, and changes no external system during that time. The
interval bounds the delay of the paused work if the activation is interrupted.
"""

RunTask = Callable[[str, str, str], Awaitable[float | None]]
"""Runs a task, given its mount accessor, kind and name. Returns its next due time, or None."""

_log = structlog.get_logger("expiration")
encode_task: Final = msgpack.Encoder().encode
decode_task: Final = msgpack.Decoder(Task).decode


def build_task_key(accessor: str, kind: str, name: str) -> str:
    """Return the storage key of a task."""
    return f"{accessor}/{kind}/{name}"


class TaskStore:
    """The task store. Writes join the caller's transaction, which may be on any storage view."""

    def __init__(self, index: LeaseIndex, now: Callable[[], float]) -> None:
        self._index = index
        self._now = now
        self.view = index.view

    def get(self, key: str) -> Task | None:
        """Return the current state of a task, or None."""
        return self.view.get_cached("task/" + key, decode_task)

    def list_keys(self, accessor: str) -> list[str]:
        """Return the keys of a mount's tasks."""
        return [f"{accessor}/{name}" for name in self.view.walk(f"task/{accessor}/")]

    def count(self, tx: Transaction, accessor: str, kind: str) -> int:
        """Count a mount's tasks of one kind, including uncommitted ones."""
        return len(tx.for_view(self.view).walk(f"task/{build_task_key(accessor, kind, '')}"))

    def put(self, tx: Transaction, key: str, task: Task | None) -> None:
        """Store or replace a task. None deletes it."""
        task_tx = tx.for_view(self.view)
        old_record = task_tx.get("task/" + key)
        if old_record is not None:
            task_tx.delete(f"{TASK_DUE_INDEX}/{build_due_key(decode_task(old_record).at, key)}")
        if task is None:
            task_tx.delete("task/" + key)
            return
        task_tx.put("task/" + key, encode_task(task))
        task_tx.put(f"{TASK_DUE_INDEX}/{build_due_key(task.at, key)}", encode_write_time(self._now()))
        self._index.notify_due(task.at)

    def notify_if_scheduled(self, key: str) -> None:
        """Notify the expiration worker of a task's due time again."""
        if (task := self.get(key)) is not None:
            self._index.notify_due(task.at)


class TaskHold(Protocol):
    """The hold after a takeover, which pauses the tasks of each mount until it or the cluster is activated."""

    def is_on_hold(self) -> bool:
        """Return whether the cluster is on hold."""

    def is_mount_on_hold(self, accessor: str) -> bool:
        """Return whether a mount is on hold."""


class TaskRunner:
    """Runs due tasks through their engines. `now` returns Unix seconds, and `monotonic` measures durations."""

    def __init__(
        self,
        tasks: TaskStore,
        run: RunTask,
        now: Callable[[], float],
        monotonic: Callable[[], float],
        *,
        hold: TaskHold,
    ) -> None:
        self.running = BackgroundTasks()
        self._tasks = tasks
        self._run = run
        self._hold = hold
        self._now = now
        self._running_by_system: Counter[str] = Counter()
        self._monotonic = monotonic
        self._clock_steps = ClockStepDetector(now, monotonic)
        self._active_since = -math.inf

    def on_became_active(self, since: float | None = None) -> None:
        """Start the failover delay. `since` is the monotonic time at which this node became active; by default now."""
        if since != self._active_since:
            self._active_since = self._monotonic() if since is None else since
            self._clock_steps.reset()

    def _find_failover_delay_end(self) -> float:
        """Return when the failover delay ends by the current wall clock, or 0 if it has ended."""
        remaining_seconds = self._active_since + FAILOVER_DELAY_SECONDS - self._monotonic()
        return self._now() + remaining_seconds if remaining_seconds > 0 else 0.0

    def find_next_due(self, tx: Transaction) -> float:
        """Return when the first task may start, including uncommitted writes; infinity if there is none."""
        first_keys = tx.for_view(self._tasks.view).walk(TASK_DUE_INDEX, limit=1)
        is_on_hold = self._hold.is_on_hold()
        earliest_start = self._now() + HOLD_RECHECK_SECONDS if is_on_hold else self._find_failover_delay_end()
        return max(earliest_start, parse_due_key(first_keys[0])[0]) if first_keys else math.inf

    async def start_due_tasks(self) -> float | None:
        """Start the due tasks, and return the next due time, or None. Those of a mount on hold stay due."""
        if self._clock_steps.needs_correction():
            await self._correct_due_times()
            self._clock_steps.mark_due_times_corrected()
        if delay_end := self._find_failover_delay_end():
            return delay_end
        with self._tasks.view.transaction() as tx:
            has_unapplied_writes = bool(tx.list_unapplied_keys(TASK_DUE_INDEX))
        next_due_time = await self._start_committed_due_tasks()
        # The worker is not notified when those writes are applied, so it must check again immediately.
        return self._now() if has_unapplied_writes else next_due_time

    async def _correct_due_times(self) -> None:
        """Reschedule the tasks that were written while the clock was ahead, so that each keeps its intended delay."""
        view, count = self._tasks.view, 0
        async for entry, seconds_ahead in iter_future_dated_entries(view, f"{TASK_DUE_INDEX}/", self._now()):
            key = parse_due_key(entry)[1]
            with view.transaction() as tx, suppress(*DECODE_ERRORS):  # a corrupt record is reported when it is due
                task = tx.get_cached("task/" + key, decode_task)
                if task is not None and build_due_key(task.at, key) == entry and key not in self.running:
                    self._tasks.put(tx, key, replace(task, at=task.at - seconds_ahead))
                    count += 1
            await tx.commit()
        if count:
            _log.warning("tasks rescheduled after a backward clock step or clock skew", count=count)

    async def _start_committed_due_tasks(self) -> float | None:
        after = ""
        while entries := self._tasks.view.walk(TASK_DUE_INDEX, after, PAGE_SIZE):
            rescheduled: dict[str, Task | None] = {}
            for entry in entries:
                due_time, key = parse_due_key(entry)
                if due_time > self._now():
                    await self._reschedule_tasks(rescheduled)
                    return due_time
                if key not in self.running and not self._hold.is_mount_on_hold(key.partition("/")[0]):
                    self._start_task(entry, key, rescheduled)
            await self._reschedule_tasks(rescheduled)
            after = entries[-1]
        return None

    def _start_task(self, entry: str, key: str, rescheduled: dict[str, Task | None]) -> None:
        """Start a task, or record in `rescheduled` that its entry is postponed or stale."""
        try:
            task = self._tasks.get(key)
        except DECODE_ERRORS:
            _log.error("task record is unreadable", task=key)
            task = None
        if task is None or build_due_key(task.at, key) != entry:
            rescheduled[entry] = None
            return
        system = f"{key.split('/', 1)[0]}/{task.system}"
        if self._running_by_system[system] >= CONCURRENT_TASKS_MAX:
            rescheduled[entry] = replace(task, at=self._now() + BUSY_RETRY_SECONDS)
            return
        self._running_by_system[system] += 1
        self.running.spawn(key, self._run_task(key, task, system))

    async def _reschedule_tasks(self, rescheduled: dict[str, Task | None]) -> None:
        """Reschedule tasks. None marks a stale index entry, which is deleted."""
        if not rescheduled:
            return
        with self._tasks.view.transaction() as tx:
            for entry, task in rescheduled.items():
                if task is None:
                    tx.delete(f"{TASK_DUE_INDEX}/{entry}")
                else:
                    self._tasks.put(tx, parse_due_key(entry)[1], task)
        await tx.commit()

    async def _run_task(self, key: str, task: Task, system: str) -> None:
        accessor, kind, name = key.split("/", 2)
        try:
            next_task: Task | None
            try:
                due_time = await self._run(accessor, kind, name)
                next_task = None if due_time is None else Task(at=due_time, system=task.system)
            except OUTAGE_ERRORS as error:
                next_task = replace(
                    task, at=self._now() + UNREACHABLE_RETRY_SECONDS, error=str(error)[:ERROR_CHARACTERS_MAX]
                )
            except Exception as error:  # an engine may fail in any way; the task is retried
                if is_fatal_error(error):
                    raise
                attempts = task.attempts + 1
                _log.warning("task failed", task=key, attempts=attempts, error=type(error).__name__)
                due_time = self._now() + RETRY_BACKOFF.compute_delay(attempts)
                error_text = str(error)[:ERROR_CHARACTERS_MAX]
                next_task = replace(task, at=due_time, attempts=attempts, error=error_text)
            await self._store_outcome(key, task, next_task)
        except StorageError as error:
            _log.warning("task hit a storage error; retrying", task=key, error=type(error).__name__)
        finally:
            self._running_by_system[system] -= 1
            if not self._running_by_system[system]:
                del self._running_by_system[system]

    async def _store_outcome(self, key: str, task: Task, next_task: Task | None) -> None:
        """Store a task's outcome, unless its engine has rescheduled it in the meantime."""
        with self._tasks.view.transaction() as tx:
            if tx.get("task/" + key) == encode_task(task):
                self._tasks.put(tx, key, next_task)
        await tx.commit()
        self._tasks.notify_if_scheduled(key)  # the worker has skipped the task while it was running
