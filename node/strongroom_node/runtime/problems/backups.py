"""The problems of snapshot schedules, log archives and recovery drills."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from strongroom_node.backup.health.monitor import CHECK_INTERVAL_SECONDS
from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.services import SnapshotServices
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule
from strongroom_node.backup.snapshots.verdict import BAD, NOT_VERIFIED
from strongroom_node.problems.declared import backups
from strongroom_node.problems.declared.nodes import NOT_CHECKED
from strongroom_node.problems.problem import Problem, format_period
from strongroom_node.problems.trends import HOUR_SECONDS
from strongroom_node.runtime.core import Core

FAILING_ARCHIVE_SECONDS: Final = 15.0
"""The lag from which an archive with an error is reported. A single failed upload is retried sooner."""

PENDING_CHECK_SECONDS_MAX: Final = 60.0
"""How long a listing or a first verification may take before the backup is unknown.

Every election is followed by a listing, and the largest one takes 150 requests.
"""


def check_backups(core: Core, services: SnapshotServices) -> Iterator[Problem]:
    """Report what keeps the backups from recovering the cluster."""
    now = core.now()
    schedules = dict(services.auto_snapshots.iter_schedules())
    statuses = {name: services.auto_snapshots.get_status(name) for name in schedules}
    for name, status in statuses.items():
        if status.consecutive_errors:
            yield backups.BACKUP_FAILING.report(status.error, subject=name)
        yield from _check_verification(name, status, now)
        yield from _check_listing(services, name, status, now)
        if reason := _explain_unknown(core, services, name, schedules[name]):
            yield NOT_CHECKED.report(reason, subject=f'the backups of the schedule "{name}"')
    for name, archive, lag_seconds in services.log_archives.iter_lags():
        if lag_seconds > (FAILING_ARCHIVE_SECONDS if archive.error else backups.ARCHIVE_BEHIND.threshold):
            yield backups.ARCHIVE_BEHIND.report(
                archive.error, subject=name, since=archive.unarchived_since, period=format_period(lag_seconds)
            )
    saved_at = max([services.downloads.get_latest_time(), *(status.finished_at for status in statuses.values())])
    is_paused = schedules and all(map(services.auto_snapshots.destinations.is_paused, schedules.values()))
    if not is_paused:  # otherwise `on_hold` has the cause and the remedy
        yield from _check_latest_backup(saved_at, now, has_schedule=bool(schedules))
    yield from _check_recovery_drills(RecoveryDrillStore(core.store.barrier), services, now)


def _check_latest_backup(saved_at: float, now: float, *, has_schedule: bool) -> Iterator[Problem]:
    if not saved_at:
        detail = "none has been saved yet" if has_schedule else "no snapshots are scheduled, and none was downloaded"
        problem = backups.BACKUP_MISSING.report(detail)
    elif now > (due_at := saved_at + backups.BACKUP_MISSING.threshold):
        problem = backups.BACKUP_MISSING.report(f"the last one is {format_period(now - saved_at)} old", since=due_at)
    else:
        return
    yield replace(problem, remedy=backups.SCHEDULED_BACKUP_REMEDY) if has_schedule else problem


def _check_verification(name: str, status: ScheduleStatus, now: float) -> Iterator[Problem]:
    is_overdue = status.url and not status.verified_result and now > status.finished_at + HOUR_SECONDS
    if is_overdue or status.verified_result in {BAD, NOT_VERIFIED}:
        yield backups.BACKUP_UNVERIFIED.report(status.verified_error, subject=name, since=status.finished_at)


def _check_listing(services: SnapshotServices, name: str, status: ScheduleStatus, now: float) -> Iterator[Problem]:
    check = services.backup_monitor.get_check(name)
    defect, found_at = services.auto_snapshots.get_last_defect(name)
    is_being_repaired = (
        check.result == BAD and not status.consecutive_errors and now < found_at + CHECK_INTERVAL_SECONDS
    )
    if check.error and not is_being_repaired:
        yield backups.BACKUP_CHECK_FAILING.report(check.error, subject=name)
    if check.result == BAD or (not check.gaps and now < found_at + HOUR_SECONDS):
        yield backups.BACKUP_DEFECT.report(defect, subject=name, since=found_at)
    elif check.gaps:
        yield backups.BACKUP_DEFECT.report(check.gaps[0], subject=name)


def _explain_unknown(core: Core, services: SnapshotServices, name: str, schedule: SnapshotSchedule) -> str:
    """Return why the active node cannot tell whether a schedule's backups are intact, or ""."""
    status = services.auto_snapshots.get_status(name)
    check = services.backup_monitor.get_check(name)
    pending_limit = core.now() - PENDING_CHECK_SECONDS_MAX
    if not status.url or check.error:  # there is nothing to check, or another problem has the reason
        return ""
    is_inconclusive = check.result == NOT_VERIFIED and check.url == status.url
    is_first_verification = not status.verified_result and not status.passed_url
    obstacles = (
        (services.auto_snapshots.destinations.is_paused(schedule), "the cluster is on hold"),
        (
            not check.checked_at and max(core.active_since, status.finished_at) < pending_limit,
            "no listing has finished yet",
        ),
        (0 < services.backup_monitor.get_listing_start(name) < pending_limit, "their listing has not finished"),
        (is_inconclusive and schedule.has_series, "the log archive waits for a snapshot"),
        (is_inconclusive, f"the latest snapshot is on the node that saved it, {status.node_id or 'a former leader'}"),
        (is_first_verification and status.finished_at < pending_limit, "no snapshot has been verified yet"),
    )
    return next((reason for applies, reason in obstacles if applies), "")


def _check_recovery_drills(store: RecoveryDrillStore, services: SnapshotServices, now: float) -> Iterator[Problem]:
    overdue = backups.RECOVERY_DRILL_OVERDUE
    for name, result in store.list_results(services.auto_snapshots.list_archiving_names()).items():
        if result is None:
            # The archive's age outlasts a failover, but a short retention keeps it below the delay.
            archived_since = services.log_archives.get_status(name).recoverable_from
            is_old = archived_since < now - overdue.delay_seconds
            yield overdue.report(subject=name, since=archived_since if is_old else 0.0)
            continue
        if result.problems:
            yield backups.RECOVERY_DRILL_FAILED.report(result.problems[0], subject=name, since=result.end_time)
        if now > (due_at := result.end_time + overdue.threshold):
            yield overdue.report(subject=name, since=due_at)
