"""Rate-limit log lines that would otherwise repeat every two seconds during a fault."""

from collections.abc import Callable
from typing import Any, Final

REPEAT_INTERVAL_SECONDS: Final = 60.0
TRACKED_LINES_MAX: Final = 64
"""Limit on the distinct lines tracked. Unauthenticated clients can cause lines with arbitrary node IDs."""


class LogLimiter:
    """Logs an identical line at most once a minute, with the number of suppressed repeats as `suppressed`.

    `monotonic` returns monotonic seconds.
    """

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._lines: dict[tuple[object, ...], tuple[float, int]] = {}  # time last logged, and repeats suppressed since

    def log(self, emit: Callable[..., Any], event: str, **fields: object) -> None:
        """Log a line with `emit`, unless an identical one was logged within the last minute."""
        line, current_time = (event, *fields.items()), self._monotonic()
        logged_at, suppressed = self._lines.pop(line, (current_time - REPEAT_INTERVAL_SECONDS, 0))
        if current_time - logged_at < REPEAT_INTERVAL_SECONDS:
            self._lines[line] = (logged_at, suppressed + 1)
            return
        if len(self._lines) >= TRACKED_LINES_MAX:
            del self._lines[next(iter(self._lines))]
        self._lines[line] = (current_time, 0)
        emit(event, **fields, **({"suppressed": suppressed} if suppressed else {}))
