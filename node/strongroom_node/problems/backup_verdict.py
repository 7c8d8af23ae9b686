"""Reduce a backup schedule's status to one result. The status endpoint and the CLI share this. No I/O.

The status's `recovery_result` says only that the stored objects recover their last archived write. A backup is `good`
here if it also keeps up with new writes, has no gap, and would outlast the node's storage directory.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, Final

GOOD: Final = "good"
WARNING: Final = "warning"
UNKNOWN: Final = "unknown"
BAD: Final = "bad"

OVERDUE_SECONDS: Final = 3600
"""A snapshot may wait this long for another schedule's verification, which has that timeout."""
RECENT_DEFECT_SECONDS: Final = 3600
"""A repaired defect is reported for as long as by `operator health`."""

_HOLD_ERROR: Final = "while the cluster is on hold"
_GAPS_MAX: Final = 3
_IN_STORAGE_DIRECTORY: Final = (
    "the backups are inside the server's storage directory, and would be lost with it:"
    " copy them to another machine, or schedule them to another disk or a bucket"
)


def is_pending(status: Mapping[str, Any]) -> bool:
    """Return whether the server is still saving, verifying or checking the latest snapshot, and has had no error."""
    if status["last_snapshot_error"]:
        return False
    if archive_error := status.get("last_archive_error"):
        return _HOLD_ERROR in archive_error  # it outlasts the activation until the next upload
    return status.get("recovery_result") == "not_verified" and status["verified_result"] in {"", GOOD}


def is_paused(status: Mapping[str, Any]) -> bool:
    """Return whether the hold stops the schedule."""
    return _HOLD_ERROR in status["last_snapshot_error"]


def judge_status(status: Mapping[str, Any], drill_problem: str, now: float) -> tuple[str, list[str]]:
    """Return the result and its reasons. `now` is in Unix seconds, and `drill_problem` is "" if no drill failed."""
    problems = list(dict.fromkeys(filter(None, (*_list_problems(status, now), drill_problem))))
    recovery_result = status.get("recovery_result")
    if recovery_result == GOOD and not drill_problem:
        return WARNING if problems else GOOD, problems
    is_bad = recovery_result == BAD or not (status["last_snapshot_url"] or is_pending(status))
    return BAD if is_bad else UNKNOWN, problems


def describe_failed_drill(end_time: str, problem: str) -> str:
    """Return the `drill_problem` of a recovery drill. Only a drill finds a lost key or an old corrupt object."""
    return f"the recovery drill of {end_time} failed: {problem}"


def _describe_earlier_defect(status: Mapping[str, Any]) -> str:
    """Describe the last defect in the past tense, because its snapshot is usually no longer the latest."""
    defect = status["last_defect"].replace("the latest snapshot", "the snapshot").replace(" is missing", " was missing")
    outcome = ", and has been repaired" if status.get("recovery_result") == GOOD else ""
    return f"a defect was found at {status['last_defect_time']}{outcome}: {defect}"


def _list_problems(status: Mapping[str, Any], now: float) -> Iterator[str]:
    yield status.get("recovery_error", "this server does not check its backups")
    if is_paused(status):
        yield f"{status['last_snapshot_error']}, which `operator activate` ends"
    elif error := status["last_snapshot_error"]:
        yield f"the last snapshot failed: {error}"
    elif _compute_age(status["next_snapshot_start"], now) > OVERDUE_SECONDS:
        yield f"a snapshot has been due since {status['next_snapshot_start']}"
    if (error := status.get("last_archive_error")) and error != status["last_snapshot_error"]:
        yield f"new writes are not archived: {error}"
    gaps = status.get("gaps", [])
    yield from gaps[:_GAPS_MAX]
    if len(gaps) > _GAPS_MAX:
        yield f"{len(gaps) - _GAPS_MAX} more gaps, which -format=json lists"
    is_defect_recent = (
        status.get("last_defect") and _compute_age(status["last_defect_time"], now) < RECENT_DEFECT_SECONDS
    )
    if is_defect_recent and status["last_defect"] != status["recovery_error"]:
        yield _describe_earlier_defect(status)
    if status.get("in_storage_directory"):
        yield _IN_STORAGE_DIRECTORY


def _compute_age(timestamp: str, now: float) -> float:
    return now - datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0
