"""Check each schedule's backup after an election, after each snapshot and periodically, and repair its defects."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.history import LogHistory
from strongroom_node.backup.health.report import CheckResult, build_report
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.service import LogArchiveService
from strongroom_node.backup.snapshots.automated import BACKUP_FAILURES, AutoSnapshots, describe_failure
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule
from strongroom_node.backup.snapshots.verdict import BAD, GOOD, NOT_VERIFIED
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.backup.health.check import BackupChecker

_log = structlog.get_logger("core.snapshot")

CHECK_INTERVAL_SECONDS: Final = 120.0
"""Leaves three of five minutes for the new snapshot and the alert."""

CHECK_TIMEOUT_SECONDS: Final = 600.0

REFRESH_TIMEOUT_SECONDS: Final = 20.0
"""How long a request waits for a new check: well below the minute after which a client gives up."""

IMMEDIATE_REPAIRS: Final = 3
"""Further repairs wait twice as long each, so that a defect that returns cannot fill the bucket with snapshots."""

REPAIR_RESET_SECONDS: Final = 3600.0
"""After a repair has lasted this long, the next ones are immediate again."""

_CHECK_FAILURES: Final = (*BACKUP_FAILURES, ArchiveError, ClusterError)


@dataclass(slots=True)
class _ScheduleHealth:
    """The latest check of a schedule, and its recent repairs. The last one replaces the snapshot at `repaired_url`."""

    checker: BackupChecker
    result: CheckResult = field(default_factory=CheckResult)
    listing_started_at: float = 0.0
    repair_count: int = 0
    repaired_at: float = 0.0
    repaired_url: str = ""


class BackupMonitor:
    """Runs on the active node, and holds its results in memory. `now` returns Unix seconds."""

    def __init__(
        self,
        barrier: Barrier,
        log_history: LogHistory,
        schedules: AutoSnapshots,
        archives: LogArchiveService,
        now: Callable[[], float],
    ) -> None:
        self._barrier = barrier
        self._log_history = log_history
        self._schedules = schedules
        self._archives = archives
        self._now = now
        self._health: dict[str, _ScheduleHealth] = {}
        self._check_requests: dict[str, asyncio.Event] = {}
        self._awaited_checks: dict[str, asyncio.Event] = {}  # set when the schedule's next check has finished
        self._changed = asyncio.Event()
        schedules.watch(self._on_schedule_changed)

    def get_check(self, name: str) -> CheckResult:
        """Return the result of a schedule's latest listing."""
        return self._health[name].result if name in self._health else CheckResult()

    def get_listing_start(self, name: str) -> float:
        """Return when a schedule's listing in progress started, or 0 if there is none."""
        return self._health[name].listing_started_at if name in self._health else 0.0

    def build_report(self, name: str, schedule: SnapshotSchedule) -> CheckResult:
        """Return what a schedule's backup can recover now."""
        status = self._schedules.get_status(name)
        archive = self._archives.get_status(name) if schedule.archive_log else None
        has_old_seals = (
            self._schedules.needs_current_seals(schedule, status)
            if archive is None
            else self._archives.has_old_seals(name)
        )
        return build_report(self.get_check(name), status, archive, has_old_seals=has_old_seals)

    def iter_checks(self) -> Iterator[tuple[str, CheckResult]]:
        """Yield each schedule that this node has checked, with the result."""
        return ((name, health.result) for name, health in self._health.items() if health.result.checked_at)

    async def run(self) -> None:
        """Check each schedule in its own task, so that a bucket that hangs delays no other, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._changed.clear()
                    for name in self._schedules.list_names() - self._check_requests.keys():
                        self._check_requests[name] = asyncio.Event()
                        group.create_task(self._check_periodically(name))
                    await self._changed.wait()
        finally:
            self._check_requests.clear()
            self._awaited_checks.clear()
            self._health.clear()

    async def refresh(self, name: str) -> bool:
        """Wait for a check that starts after this call, and return False on a timeout. Callers share one check."""
        if name not in self._check_requests:  # the schedule has no result yet that could be outdated
            return True
        finished = self._awaited_checks.setdefault(name, asyncio.Event())
        self._check_requests[name].set()
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_TIMEOUT_SECONDS):
                await finished.wait()
        return finished.is_set()

    async def check(self, name: str) -> None:
        """Check a schedule's backup now, and request a snapshot if it has a defect."""
        schedule = self._schedules.get_schedule(name)
        status = self._schedules.get_status(name)
        if schedule is None or not status.url or self._schedules.destinations.is_paused(schedule):
            self._health.pop(name, None)
            return
        from strongroom_node.backup.health.check import BackupChecker  # noqa: PLC0415 - not needed to start a node

        health = self._health.setdefault(name, _ScheduleHealth(BackupChecker(self._barrier, self._log_history)))
        health.listing_started_at = self._now()
        try:
            result = await self._list_backup(name, schedule, status, health.checker)
        finally:
            health.listing_started_at = 0.0
        if self._schedules.get_status(name).url != status.url:
            return  # the new snapshot has requested another check
        if result.result == NOT_VERIFIED and result.error and not health.result.error:
            _log.warning("backup not checked", schedule=name, reason=result.error)
        health.result = replace(result, checked_at=self._now())
        if BAD in {result.result, status.verified_result}:
            defect = result.error or f"{status.url} failed verification: {status.verified_error}"
            self._schedules.report_defect(name, defect)
            await self._repair(name, health)
        elif result.result == NOT_VERIFIED and not result.error and not schedule.has_series:
            await self._repair(name, health)  # no defect, but the file is lost if the node that saved it is
        elif result.is_snapshot_modified(status):
            self._schedules.request_verification(name)
        elif (
            result.result == status.verified_result == GOOD and self._now() > health.repaired_at + REPAIR_RESET_SECONDS
        ):
            health.repair_count = 0

    async def _list_backup(
        self, name: str, schedule: SnapshotSchedule, status: ScheduleStatus, checker: BackupChecker
    ) -> CheckResult:
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_SECONDS):
                progress = self._archives.get_progress(name) if schedule.archive_log else None
                with closing(await self._schedules.destinations.open(name, schedule)) as target:
                    result = await checker.check(target, status, progress)
        except _CHECK_FAILURES as error:
            return CheckResult(url=status.url, error=describe_failure(error) or "the listing timed out")
        if progress is not None and not result.has_other_writer and self._archives.get_progress(name) is None:
            return CheckResult(url=status.url)  # the stored progress was obsolete, and a snapshot has been requested
        if result.result == BAD and not schedule.has_series and status.node_id != self._schedules.node_id:
            return CheckResult(url=status.url)  # the file may be on the disk of the node that saved it
        return result

    async def _repair(self, name: str, health: _ScheduleHealth) -> None:
        if health.result.has_other_writer and (series := self._schedules.get_series(name)) is not None:
            with suppress(StorageError):  # a deposed leader has seen its successor's objects, or the next check retries
                await self._schedules.destinations.leave_series(series)
            return
        delay = CHECK_INTERVAL_SECONDS * 2 ** (health.repair_count - IMMEDIATE_REPAIRS)
        is_too_soon = health.repair_count >= IMMEDIATE_REPAIRS and 0 <= self._now() - health.repaired_at < delay
        if is_too_soon or health.repaired_url == health.result.url:
            return
        health.repair_count += 1
        health.repaired_at = self._now()
        health.repaired_url = health.result.url
        if health.result.result == BAD:
            self._archives.end_timeline(name)
        self._schedules.request_snapshot(name)

    async def _check_periodically(self, name: str) -> None:
        requested = self._check_requests[name]
        while self._schedules.get_schedule(name) is not None:
            requested.clear()
            finished = self._awaited_checks.pop(name, asyncio.Event())
            await self.check(name)
            finished.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_INTERVAL_SECONDS):
                    await requested.wait()
        del self._check_requests[name]
        self._awaited_checks.pop(name, asyncio.Event()).set()
        self._health.pop(name, None)

    def _on_schedule_changed(self, name: str) -> None:
        if name in self._check_requests:
            self._check_requests[name].set()
        self._changed.set()
