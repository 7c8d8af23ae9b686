"""Rotation settings and rotation tasks, for engines and auth methods that rotate a credential."""

import re
from typing import Final

from strongroom_node.sdk.rotation import root_schedule
from strongroom_node.sdk.rotation.password_schedule import RotatedRecord, RotationTimes
from strongroom_node.sdk.rotation.root_schedule import RootSchedule
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import NANOSECONDS_PER_SECOND
from strongroom_node.takeover.items import Item

_TIME_ZONE_PREFIX: Final = re.compile(r"(?:CRON_)?TZ=\S+\s+")


def read_rotation_times(
    corrections: Corrections, fields: JSONFields, now: float, *, is_required: bool = False
) -> RotationTimes:
    """Read and validate `rotation_period`, or `rotation_schedule` with `rotation_window`."""
    times = _read_times(fields)
    if zone := _TIME_ZONE_PREFIX.match(times.schedule):
        corrections.item.report_change("the time zone of its rotation_schedule is dropped: the schedule is in UTC")
        times = RotationTimes(0.0, times.schedule[zone.end() :], times.window)
    with corrections.omit_on_error("rotation_schedule" if times.schedule else "rotation_period"):
        times.validate(now, is_required=is_required)
    return times


def _read_times(fields: JSONFields) -> RotationTimes:
    period = _read_duration(fields, "rotation_period")
    window = _read_duration(fields, "rotation_window")
    schedule = fields.text("rotation_schedule").replace("?", "*")  # Vault's parser accepts both
    return RotationTimes(0.0, schedule, window) if schedule else RotationTimes(period)


def read_root_schedule(fields: JSONFields, now: float) -> RootSchedule:
    """Read the fields of automated root rotation, which Vault embeds in a configuration."""
    fields.ignore("last_vault_rotation", "next_vault_rotation", "rotation_id")  # the state of Vault's rotation manager
    times = _read_times(fields)
    with omit_on_error(f"its {'rotation_schedule' if times.schedule else 'rotation_period'} is not valid here"):
        times.validate(now)
    if 0 < times.period < root_schedule.PERIOD_SECONDS_MIN:
        raise Omitted(f"its rotation_period is below {root_schedule.PERIOD_SECONDS_MIN} seconds")
    return RootSchedule(
        rotation_period=times.period,
        rotation_schedule=times.schedule,
        rotation_window=times.window,
        disable_automated_rotation=fields.boolean("disable_automated_rotation"),
    )


def _read_duration(fields: JSONFields, name: str) -> float:
    """Read a duration in seconds. Vault 1.19.0 stored seconds, and other releases store nanoseconds."""
    value = fields.integer(name)
    return float(value) if value < NANOSECONDS_PER_SECOND else value / NANOSECONDS_PER_SECOND


def schedule_rotation(
    mount: SourceMount, item: Item, task: str, name: str, due_at: float, external_system: str = ""
) -> None:
    """Schedule a task and add it to the report, unless `due_at` is 0. An overdue task runs at cluster activation."""
    if due_at:
        due_at = max(due_at, mount.conversion.now)
        mount.engine.system.schedule(item.tx, task, name, due_at, external_system)
        item.report_rotation(due_at)


def schedule_root_rotation(mount: SourceMount, item: Item, schedule: RootSchedule) -> None:
    """Schedule the task of `sdk/rotation/root_schedule.py`."""
    schedule_rotation(mount, item, root_schedule.TASK.name, "root", schedule.times.compute_next(mount.conversion.now))


def compute_due_time(item: Item, record: RotatedRecord, now: float, source_due_at: float = 0.0) -> float:
    """Return the time of a password's next rotation, or 0 if there is none.

    `source_due_at` is the rotation time that the old server had scheduled, if any.
    """
    times = record.rotation_times
    if times.schedule and source_due_at and times.compute_next(source_due_at - 1) != source_due_at:
        item.report_change("rotation_schedule is now in UTC, and was in the time zone of the old server")
        source_due_at = times.compute_next(min(source_due_at, now))
    if record.passwords.pending_password:
        item.report_change("its interrupted password rotation is completed at activation")
        return now
    return source_due_at or times.compute_next(record.passwords.changed_at or now)
