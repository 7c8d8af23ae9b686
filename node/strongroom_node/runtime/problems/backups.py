"""The problems of snapshot schedules, log archives and recovery drills, on the active node."""

from collections.abc import Iterator
from typing import Final

from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.services import SnapshotServices
from strongroom_node.backup.snapshots.verdict import BAD, NOT_VERIFIED
from strongroom_node.problems.declared import backups
from strongroom_node.problems.problem import Problem, format_period
from strongroom_node.problems.trends import HOUR_SECONDS
from strongroom_node.runtime.core import Core

FAILING_ARCHIVE_SECONDS: Final = 15.0
"""The lag from which an archive with an error is reported. A single failed upload is retried sooner."""


def check_backups(core: Core, services: SnapshotServices) -> Iterator[Problem]:
    """Report what keeps the backups from recovering the cluster."""
    now = core.now()
    schedules = dict(services.auto_snapshots.iter_schedules())
    for name in schedules:
        yield from _check_schedule(services, name, now)
    for name, status, lag_seconds in services.log_archives.iter_lags():
        if lag_seconds > (FAILING_ARCHIVE_SECONDS if status.error else backups.ARCHIVE_BEHIND.threshold):
            yield backups.ARCHIVE_BEHIND.report(
                status.error, subject=name, since=status.unarchived_since, period=format_period(lag_seconds)
            )
    saved_at = max((services.auto_snapshots.get_status(name).finished_at for name in schedules), default=0.0)
    if not saved_at:
        yield backups.BACKUP_MISSING.report("none has been saved yet" if schedules else "no snapshots are scheduled")
    elif now > (due_at := saved_at + backups.BACKUP_MISSING.threshold):
        yield backups.BACKUP_MISSING.report(f"the last one is {format_period(now - saved_at)} old", since=due_at)
    if any(schedule.archive_log for schedule in schedules.values()):
        yield from _check_recovery_drills(RecoveryDrillStore(core.store.barrier), now)


def _check_schedule(services: SnapshotServices, name: str, now: float) -> Iterator[Problem]:
    status = services.auto_snapshots.get_status(name)
    if status.consecutive_errors:
        yield backups.BACKUP_FAILING.report(status.error, subject=name)
    if status.verified_result in {BAD, NOT_VERIFIED}:
        yield backups.BACKUP_UNVERIFIED.report(status.verified_error, subject=name, since=status.finished_at)
    elif status.verification_passed_at < status.finished_at < now - HOUR_SECONDS:
        yield backups.BACKUP_UNVERIFIED.report(subject=name, since=status.finished_at)
    check = services.backup_monitor.get_check(name)
    defect, found_at = services.auto_snapshots.get_last_defect(name)
    if check.error:
        yield backups.BACKUP_CHECK_FAILING.report(check.error, subject=name)
    elif check.gaps or now < found_at + HOUR_SECONDS:
        yield backups.BACKUP_DEFECT.report(check.gaps[0] if check.gaps else defect, subject=name, since=found_at)


def _check_recovery_drills(store: RecoveryDrillStore, now: float) -> Iterator[Problem]:
    result = store.get_result()
    if result is None:
        yield backups.RECOVERY_DRILL_OVERDUE.report()
    elif result.problems:
        yield backups.RECOVERY_DRILL_FAILED.report(result.problems[0], subject=result.schedule, since=result.end_time)
    elif now > (due_at := result.end_time + backups.RECOVERY_DRILL_OVERDUE.threshold):
        yield backups.RECOVERY_DRILL_OVERDUE.report(since=due_at)
