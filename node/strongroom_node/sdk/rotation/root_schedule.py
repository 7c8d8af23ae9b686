"""Scheduled root rotation: `rotation_period`, or `rotation_schedule` with `rotation_window`, in a configuration.

An engine with a `root_rotation` (see `sdk/rotation/root.py`) stores a `RootSchedule` in its configuration, exposes it
as `root_schedule`, declares `FIELDS`, lists `TASK` in its type, and calls `schedule_root_rotation` on every write.
"""

from itertools import pairwise
from typing import Any, Final, Protocol

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Text
from strongroom_node.sdk.records import apply_request_fields, with_whole_seconds
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.rotation.cron import Schedule
from strongroom_node.sdk.rotation.password_schedule import RotationTimes, select_period_or_schedule
from strongroom_node.sdk.rotation.root import RootRotationEngine
from strongroom_node.sdk.system import SystemView
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction

PERIOD_SECONDS_MIN: Final = 600
"""Minimum rotation period. A replaced key remains for ten minutes, so keys would pile up with a shorter period."""
INTERVALS_CHECKED: Final = 12
"""How many upcoming intervals between rotations `compute_longest_interval` examines.

Twelve include the weekend gap of a weekday schedule, and every month of a monthly schedule.
"""

FIELDS: Final[dict[str, Field]] = {
    "rotation_period": Duration("Interval between root rotations, at least ten minutes; 0 for none."),
    "rotation_schedule": Text("Cron expression in UTC for root rotations, instead of rotation_period."),
    "rotation_window": Duration("How long after its scheduled time a rotation may still start; 0 for no limit."),
    "disable_automated_rotation": Bool("Suspend scheduled root rotations."),
    "rotation_policy": Ignored("a failed rotation is always retried with backoff.", default=""),
}


class RootSchedule(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """When the root credential is rotated. Durations are in seconds."""

    rotation_period: float = 0.0
    rotation_schedule: str = ""
    rotation_window: float = 0.0
    disable_automated_rotation: bool = False

    @property
    def times(self) -> RotationTimes:
        """Return the period or schedule in effect, which is empty while rotations are suspended."""
        if self.disable_automated_rotation:
            return RotationTimes()
        return RotationTimes(self.rotation_period, self.rotation_schedule, self.rotation_window)

    @property
    def is_enabled(self) -> bool:
        """Return whether any rotation is scheduled."""
        return bool(self.times.period or self.times.schedule)

    def compute_longest_interval(self, now: float) -> float:
        """Return the longest of the next `INTERVALS_CHECKED` intervals in seconds; 0 if no rotation is scheduled."""
        if not self.is_enabled:
            return 0.0
        times = [self.times.compute_next(now)]
        for _ in range(INTERVALS_CHECKED):
            times.append(self.times.compute_next(times[-1]))
        return max(later - earlier for earlier, later in pairwise(times))

    def describe(self) -> dict[str, Any]:
        """Return the fields of a read response."""
        return with_whole_seconds(msgspec.structs.asdict(self)) | {"rotation_policy": ""}


def update_root_schedule(before: RootSchedule, request: Request, now: float) -> RootSchedule:
    """Apply the request's `FIELDS` to a schedule. Raises BadRequest."""
    after = select_period_or_schedule(apply_request_fields(before, request), request)
    if request.get("rotation_window", 0) and not after.rotation_schedule:
        raise BadRequest("rotation_window requires rotation_schedule")
    if 0 < after.rotation_period < PERIOD_SECONDS_MIN:
        raise BadRequest(f"rotation_period must be {PERIOD_SECONDS_MIN} seconds or more")
    RotationTimes(after.rotation_period, after.rotation_schedule, after.rotation_window).validate(now)
    return after


def schedule_root_rotation(system: SystemView, tx: Transaction, before: RootSchedule, after: RootSchedule) -> None:
    """Reschedule or cancel the rotation task if the schedule has changed.

    Otherwise the task keeps its due time, so that a write to other settings does not postpone the rotation.
    """
    if after.times != before.times:
        system.schedule(tx, TASK.name, "root", after.times.compute_next(system.now()))


class ScheduledRotationEngine(RootRotationEngine, Protocol):
    """An engine or auth method that rotates its root credential on a schedule."""

    system: SystemView

    @property
    def root_schedule(self) -> RootSchedule:
        """Return the stored schedule."""


async def _rotate_on_schedule(engine: ScheduledRotationEngine, _name: str) -> float | None:
    times = engine.root_schedule.times
    is_window_open = not times.schedule or Schedule(times.schedule, times.window).is_in_window(engine.system.now())
    if engine.root_schedule.is_enabled and is_window_open:
        await engine.root_rotation.rotate(is_scheduled=True)
    return engine.root_schedule.times.compute_next(engine.system.now()) or None


TASK: Final = TaskType("rotate-root-on-schedule", _rotate_on_schedule)
