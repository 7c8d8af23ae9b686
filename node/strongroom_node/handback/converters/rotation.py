"""Passwords that are rotated, and their schedules."""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, Final

from cronsim import CronSim

from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.rotation.root_schedule import RootSchedule

_ROOT_ROTATION_REASON: Final = "its root password is no longer rotated automatically: {} is dropped"
ROOT_ROTATION_CHANGES: Final = {
    name: _ROOT_ROTATION_REASON.format(name) for name in ("rotation_period", "rotation_schedule", "rotation_window")
}
"""The `changed` fields of a struct with automated root rotation, which only Vault Enterprise has."""

_STAR_BIT: Final = 1 << 63
"""In Go's `cron.SpecSchedule`, this bit in either day field means that a date must match both of them."""
_DAYS_PER_WEEK: Final = 7
_ANY_TIME: Final = datetime.fromtimestamp(0, UTC)

Layout(Account, custom="username password")
Layout(Passwords, custom="given other next changed_at", ignored="refusals")
Layout(RootSchedule, changed=ROOT_ROTATION_CHANGES, ignored="disable_automated_rotation")


def encode_cron_schedule(expression: str) -> dict[str, Any] | None:
    """Return the `cron.SpecSchedule` that Vault stores with an expression, or None if it has `L`, `W` or `#`.

    Vault computes each rotation time from this parsed form, so with an empty one it would never rotate again.
    """
    parsed: Any = CronSim(expression.replace("?", "*"), _ANY_TIME)
    if not all(isinstance(day, int) and day >= 0 for day in (*parsed.days, *parsed.weekdays)):
        return None
    return {
        "Second": 1,
        "Minute": _to_bits(parsed.minutes),
        "Hour": _to_bits(parsed.hours),
        "Dom": _to_bits(parsed.days) | (_STAR_BIT if parsed.day_and else 0),
        "Month": _to_bits(parsed.months),
        "Dow": _to_bits(day % _DAYS_PER_WEEK for day in parsed.weekdays),
        "Location": {},  # UTC
    }


def _to_bits(values: Iterable[int]) -> int:
    return sum(1 << value for value in set(values))
