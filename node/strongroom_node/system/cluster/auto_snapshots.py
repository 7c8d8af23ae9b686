"""`sys/storage/raft/snapshot-auto/`: automatic snapshots, which the active node saves on a schedule."""

from typing import TYPE_CHECKING, Any

from strongroom_node.backup.health.report import CheckResult, build_recovery_command
from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.log_archive.status import ArchiveStatus
from strongroom_node.backup.snapshots.automated import AutoSnapshots
from strongroom_node.backup.snapshots.layout import parse_snapshot_url
from strongroom_node.backup.snapshots.opener import PAUSED_MESSAGE
from strongroom_node.backup.snapshots.schedule import compute_next_start
from strongroom_node.backup.snapshots.verdict import BAD, GOOD
from strongroom_node.problems.backup_verdict import describe_failed_drill, judge_status
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Text, Unsupported
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.cluster.schedule_fields import SCHEDULE_FIELDS
from strongroom_node.system.cluster.snapshots import require_snapshot_support

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def _get_auto_snapshots(engine: SystemEngine) -> AutoSnapshots:
    return require_snapshot_support(engine).auto_snapshots


async def list_configs(engine: SystemEngine, _request: Request) -> Response | None:
    """List the snapshot schedules."""
    return listing(_get_auto_snapshots(engine).list_names())


async def read_config(engine: SystemEngine, request: Request) -> Response | None:
    """Return a snapshot schedule."""
    schedule = _get_auto_snapshots(engine).get_schedule(str(request.get("name")))
    if schedule is None:
        return None
    return Response(data=schedule.describe())


async def write_config(engine: SystemEngine, request: Request) -> Response | None:
    """Create or update a snapshot schedule."""
    changes: dict[str, Any] = {
        name: int(request.get(name)) if isinstance(field, Duration) else request.get(name)
        for name, field in SCHEDULE_FIELDS.items()
        if request.has(name) and not isinstance(field, Unsupported)
    }
    if not changes:
        raise BadRequest("no configuration fields were provided")
    warnings = await _get_auto_snapshots(engine).configure(str(request.get("name")), changes)
    return Response(warnings=warnings) if warnings else None


async def delete_config(engine: SystemEngine, request: Request) -> None:
    """Delete a snapshot schedule."""
    await _get_auto_snapshots(engine).delete(str(request.get("name")))


async def read_status(engine: SystemEngine, request: Request) -> Response | None:
    """Return a schedule's latest result, its snapshot in progress and its next start time."""
    auto_snapshots = _get_auto_snapshots(engine)
    services = require_snapshot_support(engine)
    name = str(request.get("name"))
    is_check_late = request.get("check", False) and not await services.backup_monitor.refresh(name)
    schedule = auto_snapshots.get_schedule(name)
    if schedule is None:
        return None
    status = auto_snapshots.get_status(name)
    attempt = auto_snapshots.get_attempt(name)  # the snapshot in progress, if any
    check = services.backup_monitor.get_check(name)
    report = services.backup_monitor.build_report(name, schedule)
    if is_check_late and report.result != BAD:
        check = report = CheckResult(url=status.url, error="the listing of the backups has not finished in time")
    is_verdict_outdated = status.verified_result == GOOD and check.url == status.url and check.error
    snapshot = parse_snapshot_url(status.url)
    defect, defect_time = auto_snapshots.get_last_defect(name)
    retention_error = status.retention_error or status.log_retention_error
    data = {
        "consecutive_errors": status.consecutive_errors,
        "last_snapshot_start": _format_time(status.started_at),
        "last_snapshot_end": _format_time(status.finished_at),
        "last_snapshot_error": PAUSED_MESSAGE if auto_snapshots.destinations.is_paused(schedule) else status.error,
        "last_snapshot_url": status.url,
        "next_snapshot_start": _format_time(compute_next_start(schedule, status, engine.components.now())),
        "snapshot_start": _format_time(attempt.started_at if attempt is not None else 0),
        "snapshot_url": attempt.url if attempt is not None else "",
        "verified_time": _format_time(status.verified_at),
        "verified_result": check.result if is_verdict_outdated else status.verified_result,
        "verified_error": check.error if is_verdict_outdated else status.verified_error,
        "backup_name": "" if snapshot is None else snapshot.backup_name,
        "recovery_command": build_recovery_command(schedule, status.url),
        "in_storage_directory": auto_snapshots.destinations.is_in_storage_directory(schedule),
        "last_defect": defect,
        "last_defect_time": _format_time(defect_time),
        "last_retention_error": retention_error,
        **_describe_recovery(report),
        **_describe_archive(services.log_archives.get_status(name), check),
    }
    drill_problem = _find_drill_problem(engine, name)
    data["result"], data["problems"] = judge_status(data, drill_problem, engine.components.now())
    warnings = [f"expired backups were not deleted: {retention_error}"] if retention_error else []
    return Response(data=data, warnings=warnings)


def _find_drill_problem(engine: SystemEngine, name: str) -> str:
    names = _get_auto_snapshots(engine).list_archiving_names()
    drill = RecoveryDrillStore(engine.core.store.barrier).list_results(names).get(name)
    return describe_failed_drill(_format_time(drill.end_time), drill.problems[0]) if drill and drill.problems else ""


def _describe_recovery(report: CheckResult) -> dict[str, Any]:
    periods = [
        {"from": format_rfc3339(each.start_time), "to": format_rfc3339(each.end_time)} for each in report.periods
    ]
    return {
        "recovery_result": report.result,
        "recovery_error": report.error,
        "recovery_checked_time": _format_time(report.checked_at),
        "recoverable_periods": periods,
        "recoverable_until": periods[-1]["to"] if periods else "",
        "gaps": list(report.gaps),
        "missing_snapshots": list(report.missing_snapshots),
    }


def _describe_archive(status: ArchiveStatus, check: CheckResult) -> dict[str, int | str]:
    """Describe a log archive. Its times are exact, so that they are valid targets of a recovery."""
    recoverable_from = 0.0 if check.result == BAD else status.recoverable_from
    if 0 < recoverable_from < check.unbroken_since <= status.archived_time:  # earlier objects were deleted
        recoverable_from = check.periods[-1].start_time
    times = {
        "archived_time": status.archived_time,
        "recoverable_from": recoverable_from,
        "last_gap_time": status.gap_time,
    }
    return {
        "archived_index": status.archived_index,
        **{name: format_rfc3339(time) if time else "" for name, time in times.items()},
        "last_archive_error": status.error,
    }


def _format_time(timestamp: float) -> str:
    return format_rfc3339(int(timestamp)) if timestamp else ""


_NAME = {"name": Text("Name of the schedule.")}

PATHS = (
    Path(
        "storage/raft/snapshot-auto/config",
        list=list_configs,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="List the automatic snapshot schedules.",
    ),
    Path(
        "storage/raft/snapshot-auto/config/{name}",
        fields={**_NAME, **SCHEDULE_FIELDS},
        read=read_config,
        update=write_config,
        delete=delete_config,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Configure automatic snapshots.",
    ),
    Path(
        "storage/raft/snapshot-auto/status/{name}",
        fields={**_NAME, "check": Bool("Check the stored backups now, instead of reporting the last check.")},
        read=read_status,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Status of automatic snapshots.",
    ),
)
