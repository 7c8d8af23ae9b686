"""Cron schedules in UTC, such as `0 3 * * SAT`, and the window that opens at each scheduled time.

Source: crontab(5); https://developer.hashicorp.com/vault/docs/secrets/databases#schedule-based-static-role-rotation
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from cronsim import CronSim, CronSimError

WINDOW_SECONDS_MIN: Final = 3600
"""Minimum rotation window. A shorter one could be missed entirely while a node or the external system is down."""

LINE_CHARACTERS_MAX: Final = 256
"""Maximum length of a cron expression."""


class ScheduleInvalid(ValueError):
    """The cron expression is invalid or never fires. The message says why."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A cron expression, and the rotation window after each scheduled time. A window of 0 means no limit.

    Create it with `read_schedule` unless it has already been validated.
    """

    expression: str
    window_seconds: float = 0.0

    def next_time(self, after: float) -> float:
        """Return the first due time after `after`, in Unix seconds."""
        return next(self._iterate_times(after, is_reverse=False)).timestamp()

    def is_in_window(self, now: float) -> bool:
        """Return whether `now` is within a rotation window. A rotation that missed its window waits for the next."""
        if not self.window_seconds:
            return True
        latest = next(self._iterate_times(now + 1, is_reverse=True), None)  # + 1 includes the current second
        return latest is not None and now < latest.timestamp() + self.window_seconds

    def _iterate_times(self, start: float, *, is_reverse: bool) -> Iterator[datetime]:
        return CronSim(self.expression.replace("?", "*"), datetime.fromtimestamp(int(start), UTC), reverse=is_reverse)


def read_schedule(expression: str, window_seconds: float, now: float) -> Schedule:
    """Parse and validate an operator's schedule. Raises ScheduleInvalid."""
    if len(expression) > LINE_CHARACTERS_MAX or len(expression.split()) != 5:
        raise ScheduleInvalid(
            "a schedule must have five fields: minute, hour, day of the month, month, day of the week"
        )
    if window_seconds and window_seconds < WINDOW_SECONDS_MIN:
        raise ScheduleInvalid(f"rotation_window must be {WINDOW_SECONDS_MIN} seconds or more")
    schedule = Schedule(expression, window_seconds)
    try:
        schedule.next_time(now)
    except CronSimError as error:
        raise ScheduleInvalid(f"schedule {expression!r}: {str(error).lower()}") from None
    except StopIteration:
        raise ScheduleInvalid(f"schedule {expression!r}: the expression never matches a date") from None
    return schedule
