"""Schedule password rotations, by period or cron expression. Each record with a password has one rotation task.

`sdk/rotation/passwords.py` performs one rotation. This module stores its steps, and keeps the record's task consistent
with them:

    SCHEDULER = RotationScheduler("rotate-role", STATIC_ROLES, noun="role")

    async def rotate_role(engine: MyEngine, name: str, *, is_task: bool = False) -> None:
        async with SCHEDULER.get_lock(engine, name):
            store = partial(SCHEDULER.store_step, engine, name, is_task=is_task)
            await rotate(STATIC_ROLES.get(engine.view, name).passwords, MyTarget(engine, store), engine.system.now)

    TASK = TaskType(SCHEDULER.task, partial(SCHEDULER.run_task, partial(rotate_role, is_task=True)))

Write and delete the records with `SCHEDULER.put`.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple, Protocol, Self
from weakref import WeakValueDictionary

import msgspec
from msgspec.structs import replace

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation.cron import Schedule, ScheduleInvalid, read_schedule
from strongroom_node.sdk.rotation.passwords import Passwords
from strongroom_storage.transaction import Transaction

PERIOD_SECONDS_MIN: Final = 5

RESUME_DELAY_SECONDS: Final = 60.0
"""Delay before a task resumes a rotation that a node failure interrupted. It is longer than a rotation request."""

ROTATION_WAIT_SECONDS: Final = 2.0
"""How long a read waits for a rotation in progress, which usually takes milliseconds."""
POLL_INTERVAL_SECONDS: Final = 0.05


class RotationTimes(NamedTuple):
    """A period in seconds, or a cron expression with an optional window. With neither, nothing is scheduled."""

    period: float = 0.0
    schedule: str = ""
    window: float = 0.0

    def validate(self, now: float, *, is_required: bool = False) -> None:
        """Raise BadRequest for an invalid schedule, or for a period that is missing or too short."""
        if self.schedule:
            try:
                read_schedule(self.schedule, self.window, now)
            except ScheduleInvalid as error:
                raise BadRequest(str(error)) from None
        elif is_required and not self.period:
            raise BadRequest("rotation_period is required to create static accounts")
        elif 0 < self.period < PERIOD_SECONDS_MIN:
            raise BadRequest(f"rotation_period must be {PERIOD_SECONDS_MIN} seconds or more")

    def compute_next(self, now: float) -> float:
        """Return the time of the rotation that follows one at `now`, in Unix seconds; 0 means never."""
        if self.schedule:
            return Schedule(self.schedule, self.window).next_time(now)
        return now + self.period if self.period else 0.0

    def compute_due_time_after_step(self, passwords: Passwords, now: float) -> float:
        """Return when the task is due after a request has stored a step of a rotation."""
        return (
            now + RESUME_DELAY_SECONDS
            if passwords.pending_password or passwords.rejection_count
            else self.compute_next(now)
        )

    def compute_due_time_after_write(self, passwords: Passwords, now: float) -> float:
        """Return when the task is due after its record was written.

        A period counts from the last rotation, so repeated writes cannot postpone it.
        """
        if not passwords.changed_at:
            return now + RESUME_DELAY_SECONDS  # the request is about to set the first password
        if passwords.pending_password or passwords.rejection_count or not self.period:
            return self.compute_due_time_after_step(passwords, now)
        return max(now, self.compute_next(min(passwords.changed_at, now)))  # `changed_at` may be in the future

    def find_next_window(self, passwords: Passwords, now: float) -> float | None:
        """Return when the next rotation window opens, or None if the rotation may run now or has already started."""
        if not self.schedule or passwords.pending_password:
            return None
        schedule = Schedule(self.schedule, self.window)
        return None if schedule.is_in_window(now) else schedule.next_time(now)


def select_period_or_schedule[Struct: msgspec.Struct](record: Struct, request: Request) -> Struct:
    """Clear the period if the request sets a schedule, and vice versa. Raises BadRequest if it sets both."""
    schedule, period = request.get("rotation_schedule", ""), request.get("rotation_period", 0.0)
    if schedule and period:
        raise BadRequest("mutually exclusive fields rotation_period and rotation_schedule were both specified")
    if schedule:
        return replace(record, rotation_period=0.0)
    if period:
        return replace(record, rotation_schedule="", rotation_window=0.0)
    return record


class RotatedRecord(Protocol):
    """A stored record that holds a rotated password."""

    @property
    def passwords(self) -> Passwords:
        """Return the current and the pending password."""

    @property
    def rotation_times(self) -> RotationTimes:
        """Return when the password is rotated."""

    def with_rotation_step(self, passwords: Passwords, /) -> Self:
        """Return the record after one step of a rotation."""


def describe_rotation(record: RotatedRecord) -> dict[str, Any]:
    """Return the response fields for a static role's period or schedule, and its last rotation."""
    period, schedule, window = record.rotation_times
    times = (
        {"rotation_schedule": schedule, "rotation_window": int(window)}
        if schedule
        else {"rotation_period": int(period)}
    )
    return {**times, "last_vault_rotation": format_rfc3339(record.passwords.changed_at)}


class RotationScheduler[R: RotatedRecord]:
    """The rotation tasks of one record type. A task has the name of its record."""

    def __init__(
        self,
        task: str,
        records: Records[R],
        *,
        noun: str,
        get_system_name: Callable[[str, R], str] = lambda _name, _record: "",
        on_rotated: Callable[[Engine, Transaction, str], None] | None = None,
    ) -> None:
        """Declare the tasks. `noun` names a record in errors; `get_system_name` names its external system.

        `on_rotated` receives a record's name, in the transaction that changes the credentials that clients read.
        """
        self._on_rotated = on_rotated
        self.task = task
        self._records = records
        self._noun = noun
        self._get_system_name = get_system_name
        self._locks: WeakValueDictionary[tuple[Engine, str], asyncio.Lock] = WeakValueDictionary()

    def get_lock(self, engine: Engine, name: str) -> asyncio.Lock:
        """Return the lock for a rotation, which a request and a scheduled task may start concurrently."""
        return self._locks.setdefault((engine, self._get_key(name)), asyncio.Lock())

    def put(self, engine: Engine, tx: Transaction, name: str, record: R | None) -> None:
        """Write a record and schedule its rotation, or delete both if `record` is None.

        If its password has never been set, the caller should start a rotation next. If that fails, the task retries.
        """
        key = self._get_key(name)
        self._records.put(tx, key, self._records.get(tx, key), record)
        if record is None:
            engine.system.schedule(tx, self.task, name, 0)
        else:
            due_time = record.rotation_times.compute_due_time_after_write(record.passwords, engine.system.now())
            engine.system.schedule(tx, self.task, name, due_time, self._get_system_name(name, record))

    async def replace_existing(self, engine: Engine, name: str, record: R | None) -> None:
        """Replace or delete a record if it still exists, for example to revert a write whose rotation was rejected."""
        with engine.view.transaction() as tx:
            if self._records.get(tx, self._get_key(name)) is not None:
                self.put(engine, tx, name, record)
        await tx.commit()

    async def store_step(
        self, engine: Engine, name: str, before: Passwords, after: Passwords, *, is_task: bool
    ) -> None:
        """Store one step of a rotation. This implements `RotationTarget.store`.

        If a request runs the rotation, also reschedule the rotation task. A running task reschedules itself.
        """
        key = self._get_key(name)
        with engine.view.transaction() as tx:
            record = self._records.get(tx, key)
            if record is None or record.passwords != before:
                raise Unavailable(f"the {self._noun} was modified concurrently")
            updated_record = record.with_rotation_step(after)
            self._records.put(tx, key, record, updated_record)
            if self._on_rotated is not None and after.current_account != before.current_account:
                self._on_rotated(engine, tx, name)
            if not is_task:
                due_time = updated_record.rotation_times.compute_due_time_after_step(after, engine.system.now())
                engine.system.schedule(tx, self.task, name, due_time, self._get_system_name(name, updated_record))
        await tx.commit()

    async def run_task[E: Engine](
        self, rotate: Callable[[E, str], Awaitable[object]], engine: E, name: str
    ) -> float | None:
        """Run a due rotation, and return the next due time. A rotation that missed its window waits for the next."""
        record = self._records.get(engine.view, self._get_key(name))
        if record is None:
            return None
        if window_start := record.rotation_times.find_next_window(record.passwords, engine.system.now()):
            return window_start
        await rotate(engine, name)
        record = self._records.get(engine.view, self._get_key(name))
        return None if record is None else record.rotation_times.compute_next(engine.system.now()) or None

    async def read_after_rotation(self, engine: Engine, name: str) -> R | None:
        """Return a record. During a rotation, wait briefly, because the password is about to change."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + ROTATION_WAIT_SECONDS
        while True:
            record = self._records.get(engine.view, self._get_key(name))
            if record is None or not self._is_rotating(engine, name, record.passwords) or loop.time() > deadline:
                return record
            await asyncio.sleep(POLL_INTERVAL_SECONDS)

    def build_credentials(self, engine: Engine, name: str, record: R, **extra: Any) -> Response:
        """Build the response with a static role's credentials. Raises Unavailable until it has a password."""
        passwords = record.passwords
        if not passwords.current_account.password and (passwords.pending_password or not passwords.changed_at):
            raise Unavailable("the initial password of this role has not been set yet")
        task = engine.system.get_task(self.task, name)
        ttl = max(0.0, task.at - engine.system.now()) if task is not None else 0.0
        data = {
            "username": passwords.current_account.username,
            "password": passwords.current_account.password,
            "ttl": int(ttl),
        }
        data |= describe_rotation(record) | extra
        if not passwords.pending_password or passwords.rejection_count or passwords.inactive_account is not None:
            return Response(data=data)
        warning = "the password is being rotated: if it is rejected, use next_password or read again"
        return Response(data={**data, "next_password": passwords.pending_password}, warnings=[warning])

    def _is_rotating(self, engine: Engine, name: str, passwords: Passwords) -> bool:
        """Return whether the current password is being replaced now, as opposed to awaiting a retry after a failure."""
        if passwords.changed_at and (not passwords.pending_password or passwords.inactive_account is not None):
            return False
        task = engine.system.get_task(self.task, name)
        return task is None or not task.error

    def _get_key(self, name: str) -> str:
        """Return a record's key. A singleton has the empty key, but its task needs a name."""
        return name if self._records.prefix.endswith("/") else ""
