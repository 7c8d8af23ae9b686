"""Reduce a schedule's settings and status to one result, and format it. No I/O.

The server's `recovery_result` says only that the stored objects recover their last archived write. A backup is `good`
here if it also keeps up with new writes, has no gap, and would outlast the node's storage directory.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.backups.settings import LOCAL, format_destination
from strongroom_node.cli.formats.go_format import format_seconds

GOOD: Final = "good"
WARNING: Final = "warning"
UNKNOWN: Final = "unknown"
BAD: Final = "bad"
_RESULTS_BY_SEVERITY: Final = (GOOD, WARNING, UNKNOWN, BAD)

OVERDUE_SECONDS: Final = 3600
"""A snapshot may wait this long for another schedule's verification, which has that timeout."""
RECENT_DEFECT_SECONDS: Final = 3600
"""A repaired defect is reported for as long as by `operator health`."""

_HOLD_ERROR: Final = "while the cluster is on hold"
_GAPS_MAX: Final = 3
_LABEL_WIDTH: Final = len("Recoverable:  ")
_HEADLINES: Final = {
    GOOD: "good",
    WARNING: "recoverable, but needs attention",
    UNKNOWN: "not confirmed, so a recovery may fail",
    BAD: "bad, do not rely on it",
}
_IN_STORAGE_DIRECTORY: Final = (
    "the backups are inside the server's storage directory, and would be lost with it:"
    " copy them to another machine, or schedule them to another disk or a bucket"
)


def is_pending(status: Body) -> bool:
    """Return whether the server is still saving, verifying or checking the latest snapshot, and has had no error."""
    if status["last_snapshot_error"]:
        return False
    if archive_error := status.get("last_archive_error"):
        return _HOLD_ERROR in archive_error  # it outlasts the activation until the next upload
    return status.get("recovery_result") == "not_verified" and status["verified_result"] in {"", GOOD}


def is_paused(status: Body) -> bool:
    """Return whether the hold stops the schedule."""
    return _HOLD_ERROR in status["last_snapshot_error"]


def assess_schedule(name: str, config: Body, status: Body, drill_problem: str, now: float) -> Body:
    """Return the report of one schedule. `now` is in Unix seconds, and `drill_problem` is "" if no drill failed."""
    problems = list(dict.fromkeys(filter(None, (*_list_problems(status, now), drill_problem))))
    recovery_result = status.get("recovery_result")
    is_recoverable = recovery_result == GOOD and not drill_problem
    if is_recoverable:
        result = WARNING if problems else GOOD
    else:
        result = BAD if recovery_result == BAD or not (status["last_snapshot_url"] or is_pending(status)) else UNKNOWN
    return {
        "name": name,
        "result": result,
        "problems": problems,
        "destination": format_destination(config),
        "recoverable_until": status["recoverable_until"] if is_recoverable else None,
        "recovery_command": status.get("recovery_command") or None,
        "config": config,
        "status": status,
    }


def combine_results(reports: Iterable[Body]) -> str:
    """Return the worst result. Having no schedule is bad."""
    return max((str(report["result"]) for report in reports), key=_RESULTS_BY_SEVERITY.index, default=BAD)


def _list_problems(status: Body, now: float) -> Iterator[str]:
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
        yield f"a defect was found at {status['last_defect_time']}: {status['last_defect']}"
    if status.get("in_storage_directory"):
        yield _IN_STORAGE_DIRECTORY


def _compute_age(timestamp: str, now: float) -> float:
    return now - datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0


def describe_report(report: Body) -> Iterator[str]:
    """Yield a schedule's result, and then one line for each fact."""
    yield f"{report['name']}: {_HEADLINES[report['result']]}"
    for label, text in _list_rows(report):
        yield f"  {f'{label}:':<{_LABEL_WIDTH}}{text}"


def _list_rows(report: Body) -> Iterator[tuple[str, str]]:
    config = report["config"]
    status = report["status"]
    yield from (("Problem", problem) for problem in report["problems"])
    # The server only lists the objects of an earlier period, and a corrupt one may be the reason why that period ended.
    for position, text in enumerate(reversed(_describe_periods(config, status.get("recoverable_periods", [])))):
        yield "Recoverable" if report["recoverable_until"] and not position else "Unconfirmed", text
    yield "Stored in", report["destination"] + (", on the active node" if config["storage_type"] == LOCAL else "")
    latest = status["last_snapshot_end"] or "none"
    yield (
        "Snapshots",
        f"every {format_seconds(config['interval'])}; latest {latest}, next {status['next_snapshot_start']}",
    )
    if checked_time := status.get("recovery_checked_time"):
        yield "Checked", checked_time
    if error := status.get("last_retention_error"):  # no problem, because a bucket may deny deletions on purpose
        yield "Note", f"expired backups were not deleted: {error}"
    if report["recovery_command"]:
        yield "To recover", report["recovery_command"]


def _describe_periods(config: Body, periods: list[Body]) -> list[str]:
    if not periods:
        return []
    if not config.get("archive_log"):
        earlier = f", or an earlier one since {periods[0]['from']}" if len(periods) > 1 else ""
        return [f"the snapshot of {periods[-1]['to']}{earlier}, but no write after it"]
    texts = [
        period["to"] if period["from"] == period["to"] else f"any time from {period['from']} to {period['to']}"
        for period in periods
    ]
    return [*texts[:-1], f"{texts[-1]} (the last archived write)"]
