"""Automated snapshots: the active node saves them on a schedule, verifies them, and deletes the oldest ones."""

import asyncio
import hashlib
import re
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Final, Protocol

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_node.backup.snapshots.destination import Destination
from strongroom_node.backup.snapshots.directory import DirectoryNotAllowed
from strongroom_node.backup.snapshots.flat_files import FlatFiles
from strongroom_node.backup.snapshots.layout import SCHEDULE_PREFIX, STATUS_PREFIX, Series, find_snapshot
from strongroom_node.backup.snapshots.opener import DestinationOpener
from strongroom_node.backup.snapshots.schedule import (
    SCHEDULES_MAX,
    ScheduleStatus,
    SnapshotSchedule,
    SpaceExceeded,
    apply_changes,
    compute_next_start,
    compute_next_verification,
    decode_schedule,
    decode_status,
    is_dated_in_future,
    is_on_schedule,
    list_inapplicable_fields,
    record_deletions,
    record_snapshot,
)
from strongroom_node.backup.snapshots.stream import ArchiveStream, SnapshotStreamer
from strongroom_node.backup.snapshots.verdict import BAD, GOOD, FailureReason, Verdict, VerificationFailed
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import FLAGS_OFFSET
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.snapshot")

POLL_INTERVAL_SECONDS_MAX: Final = 60.0
_SEAL_POLL_INTERVAL_SECONDS: Final = 5.0
_HOLD_POLL_INTERVAL_SECONDS: Final = 1.0
_STATUSES_IN_DOUBT_MAX: Final = 8
_ERROR_CHARACTERS_MAX: Final = 500
_NAME: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,127}")
_TIMING_FIELDS: Final = frozenset({"interval", "retain", "archive_log", "archive_interval"})
"""The fields that can be changed while the bucket is down."""
BACKUP_FAILURES: Final = (OSError, DirectoryNotAllowed, RequestError, StorageError)


@dataclass(frozen=True, slots=True)
class SnapshotAttempt:
    """A snapshot in progress."""

    started_at: float
    url: str


class SnapshotObserver(Protocol):
    """The metrics sink for automated snapshots."""

    def record_snapshot_saved(self, name: str, duration_seconds: float, size: int) -> None:
        """Record a saved snapshot."""
        ...

    def record_snapshot_failed(self, name: str) -> None:
        """Record a failed snapshot."""
        ...

    def record_snapshot_verified(self, name: str, result: str) -> None:
        """Record the result of a verification."""
        ...

    def record_snapshots_rotated(self, name: str, duration_seconds: float) -> None:
        """Record the deletion of a schedule's old snapshots."""
        ...


class AutoSnapshots:
    """Stores the schedules and runs them on the active node. `now` returns Unix seconds."""

    def __init__(
        self,
        barrier: Barrier,
        snapshots: SnapshotStreamer,
        verifier: SnapshotVerifier,
        destinations: DestinationOpener,
        observer: Callable[[], SnapshotObserver],
        list_seal_record_keys: Callable[[], Sequence[bytes]],
        now: Callable[[], float],
        node_id: str,
    ) -> None:
        self.node_id = node_id
        self._barrier = barrier
        self._list_seal_record_keys = list_seal_record_keys
        self._schedules = barrier.view(SCHEDULE_PREFIX)
        self._statuses = barrier.view(STATUS_PREFIX)
        self._snapshots = snapshots
        self._verifier = verifier
        self.destinations = destinations
        self._observer = observer
        self._now = now
        self._attempts: dict[str, SnapshotAttempt] = {}
        # A status that was not committed, e.g. because the disk is full, and then those that it replaces.
        self._unwritten_statuses: dict[str, tuple[ScheduleStatus | None, ...]] = {}
        self._defects: dict[str, tuple[str, float]] = {}  # stored with the next snapshot
        self._requested_names: set[str] = set()
        self._names_to_verify: set[str] = set()
        self._listeners: list[Callable[[str], None]] = []
        self._changed = asyncio.Event()
        self.add_to_archive: list[Callable[[str, str, ArchiveStream], Awaitable[None]]] = []
        """Receive the schedule, object name and stream of a snapshot with `archive_log`, and may fail the attempt."""
        self.usage: dict[str, tuple[int, int]] = {}
        """Each schedule's snapshot count and total bytes, as of this node's last snapshot."""

    # Configuration and status

    def list_names(self) -> list[str]:
        """Return the names of all schedules."""
        return self._schedules.list_page("", limit=SCHEDULES_MAX)

    def get_schedule(self, name: str) -> SnapshotSchedule | None:
        """Return the named schedule, or None if it does not exist."""
        return self._schedules.get_cached(name, decode_schedule) if _NAME.fullmatch(name) else None

    def get_status(self, name: str) -> ScheduleStatus:
        """Return the status of a schedule's latest attempts. A copy disregards the status that it inherited."""
        status = self._statuses.get_cached(name, decode_status)
        if status in (unwritten := self._unwritten_statuses.get(name, ())):  # otherwise another node has written one
            status = unwritten[0]
        if status is None:
            return ScheduleStatus()
        series = self.get_series(name)
        return status if status.position[0] in {"", series and series.series_id} else ScheduleStatus()

    def get_last_defect(self, name: str) -> tuple[str, float]:
        """Return the latest defect of a schedule's backups, and when it was found, even if it has been repaired."""
        status = self.get_status(name)
        return self._defects.get(name, (status.defect, status.defect_found_at))

    def get_attempt(self, name: str) -> SnapshotAttempt | None:
        """Return the schedule's snapshot in progress, if any. Only the active node has this information."""
        return self._attempts.get(name)

    def iter_schedules(self) -> Iterator[tuple[str, SnapshotSchedule]]:
        """Yield each schedule with its name."""
        for name in self.list_names():
            schedule = self.get_schedule(name)
            if schedule is not None:
                yield name, schedule

    def list_archiving_names(self) -> list[str]:
        """Return the names of the schedules with `archive_log`, which are those that a recovery drill can test."""
        return [name for name, schedule in self.iter_schedules() if schedule.archive_log]

    async def configure(self, name: str, changes: dict[str, Any]) -> list[str]:
        """Create a schedule or update the given fields, test its bucket, and return warnings. Raises BadRequest."""
        if not _NAME.fullmatch(name):
            raise BadRequest(
                "name must consist of 1 to 128 letters, digits, dots, dashes and underscores, and not start with a dot"
            )
        tested = apply_changes(self.get_schedule(name) or SnapshotSchedule(), changes)
        warnings = []
        if tested.bucket is None or not _TIMING_FIELDS.issuperset(changes):
            warnings = await self.destinations.check(tested)
        with self._schedules.transaction() as tx:
            stored = tx.get_cached(name, decode_schedule)
            if stored is None and len(tx.list_page("", limit=SCHEDULES_MAX)) >= SCHEDULES_MAX:
                raise BadRequest(f"the limit of {SCHEDULES_MAX} snapshot schedules has been reached")
            schedule = apply_changes(stored or SnapshotSchedule(), changes)
            if (schedule.location, schedule.bucket) != (tested.location, tested.bucket):
                raise BadRequest(f'the schedule "{name}" was modified concurrently; check it and retry')
            tx.put(name, msgpack.encode(schedule))
            if stored is None or _has_moved(stored, schedule):  # the new location needs its first snapshot
                tx.for_view(self._statuses).delete(name)
                self._unwritten_statuses.pop(name, None)
        await tx.commit()
        if stored is not None and stored.archive_log and not schedule.archive_log:
            self.request_snapshot(name)  # the latest one is recovered through its log, which is no longer checked
        self._changed.set()
        self._notify(name)
        if ignored := list_inapplicable_fields(schedule.storage_type, changes):
            warnings.append(f"ignored for storage_type {schedule.storage_type}: {', '.join(ignored)}")
        return warnings

    async def delete(self, name: str) -> None:
        """Delete a schedule, but not its snapshots."""
        if not _NAME.fullmatch(name):
            return
        with self._schedules.transaction() as tx:
            tx.delete(name)
            tx.for_view(self._statuses).delete(name)
        self._unwritten_statuses.pop(name, None)
        await tx.commit()
        self.usage.pop(name, None)
        self._defects.pop(name, None)
        self._notify(name)

    # For the log archive

    def get_series(self, name: str) -> Series | None:
        """Return a schedule's current series, or None if the cluster has not started one."""
        return self.destinations.get_series(name)

    async def open_destination(self, name: str) -> Destination:
        """Open the store of a schedule that has a series. Raises RequestError or StorageError."""
        schedule = self.get_schedule(name)
        if schedule is None or not schedule.has_series:
            raise BadRequest(f'the schedule "{name}" was deleted or changed')
        return await self.destinations.open_series(name, schedule)

    def report_defect(self, name: str, defect: str) -> None:
        """Record a defect of a schedule's backups for the log, the status and the metrics."""
        if self._defects.get(name, ("",))[0] != (defect := defect[:_ERROR_CHARACTERS_MAX]):
            _log.error("backup is defective", schedule=name, reason=defect)
            self._defects[name] = (defect, self._now())

    async def record_log_retention(self, name: str, schedule: SnapshotSchedule, error: str) -> None:
        """Store why the obsolete part of a schedule's log was not deleted, or "" if it was."""
        with suppress(StorageError):  # the next attempt stores it
            status = self.get_status(name)
            if status.url and status.log_retention_error != error:
                await self._store_status(name, schedule, replace(status, log_retention_error=error))

    def request_snapshot(self, name: str, defect: str = "") -> None:
        """Take a snapshot now, or after the retry delay if the last one failed. `defect` is reported."""
        if defect:
            self.report_defect(name, defect)
        self._requested_names.add(name)
        self._changed.set()

    def request_verification(self, name: str) -> None:
        """Verify a schedule's latest snapshot again."""
        self._names_to_verify.add(name)
        self._changed.set()

    def watch(self, listener: Callable[[str], None]) -> None:
        """Call `listener` with a schedule's name when this node has changed it, or saved or deleted its snapshots."""
        self._listeners.append(listener)

    def _notify(self, name: str) -> None:
        for listener in self._listeners:
            listener(name)

    # Background task on the active node

    async def run(self) -> None:
        """Save and verify snapshots one at a time until cancelled."""
        self.destinations.end_tenure()
        while True:
            self._changed.clear()
            if delay := await self.run_next_step():
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(delay, _SEAL_POLL_INTERVAL_SECONDS) if self.list_names() else delay):
                        await self._changed.wait()
            else:
                await asyncio.sleep(0)  # a step is repeated until a deletion in flight commits, and may not yield

    async def run_next_step(self) -> float:
        """Save or verify one snapshot and return 0, or return the seconds until there may be work.

        Saving comes first, then verifying, then retrying. So a bucket that times out cannot starve the other schedules.
        """
        now = self._now()
        delay = POLL_INTERVAL_SECONDS_MAX
        next_starts: list[tuple[float, str]] = []
        schedules = dict(self.iter_schedules())
        for name, schedule in schedules.items():
            if self.destinations.is_paused(schedule):
                delay = _HOLD_POLL_INTERVAL_SECONDS
                continue
            status = self.get_status(name)
            if is_dated_in_future(status, now):
                time_text = format_rfc3339(int(max(status.attempted_at, status.verified_at)))
                self.report_defect(
                    name, f"the last snapshot is dated {time_text}, in the future: a clock is or was wrong"
                )
            is_needed = name in self._requested_names or self.needs_current_seals(schedule, status)
            is_immediate = is_needed and not status.consecutive_errors
            next_starts.append((now if is_immediate else compute_next_start(schedule, status, now), name))
        due = [name for start, name in sorted(next_starts) if start <= now]
        healthy = [name for name in due if not self.get_status(name).consecutive_errors]
        unverified = [name for _, name in next_starts if compute_next_verification(self.get_status(name)) <= now]
        unverified += [name for _, name in next_starts if name in self._names_to_verify and self.get_status(name).url]
        if unverified and not healthy:
            await self.verify_snapshot(unverified[0])
        elif due:
            name = (healthy or due)[0]
            await self.take_snapshot(name, is_scheduled=is_on_schedule(schedules[name], self.get_status(name), now))
        else:
            return min([delay, *(start - now for start, _ in next_starts)])
        return 0.0

    def needs_current_seals(self, schedule: SnapshotSchedule, status: ScheduleStatus) -> bool:
        """Return whether only an earlier seal or key, which may soon be deleted, opens a schedule's backups."""
        return not schedule.archive_log and status.seal_digest not in {b"", self._compute_seal_digest()}

    def _compute_seal_digest(self) -> bytes:
        records = map(self._barrier.backend.get, self._list_seal_record_keys())
        return hashlib.sha256(msgpack.encode([record and record[FLAGS_OFFSET:] for record in records])).digest()

    async def take_snapshot(self, name: str, *, is_scheduled: bool = True) -> None:
        """Save a schedule's snapshot now and record the outcome. Only a scheduled one counts toward `retain`."""
        schedule, previous_status = self.get_schedule(name), self.get_status(name)
        if schedule is None:
            return
        self._requested_names.discard(name)
        started_at = self._now()
        seal_digest = self._compute_seal_digest()
        try:
            with closing(await self.destinations.open(name, schedule)) as target:
                previous_status = await self._store_position(name, schedule)
                url, size_bytes = await self._save(name, target, started_at)
                defect, defect_found_at = self.get_last_defect(name)
                self._defects.pop(name, None)
                status = replace(
                    record_snapshot(schedule, previous_status, url, started_at, is_scheduled=is_scheduled),
                    finished_at=self._now(),
                    seal_digest=seal_digest,
                    node_id=self.node_id,
                    size_bytes=size_bytes,
                    defect=defect,
                    defect_found_at=min(defect_found_at, self._now()),
                    verification_passed_at=min(previous_status.verification_passed_at, started_at),
                )
                if not schedule.has_series:  # first, because the status needs space on the same disk
                    status = await self._delete_expired(name, target, status)
                    self._notify(name)
                if await self._store_status(name, schedule, status) and schedule.has_series:
                    await self._rotate(name, schedule, target, status)
        except BACKUP_FAILURES as error:
            errors = previous_status.consecutive_errors + 1
            reason = describe_failure(error)
            _log.error("automatic snapshot failed", schedule=name, reason=reason, errors=errors)
            self._observer().record_snapshot_failed(name)
            failed = replace(previous_status, consecutive_errors=errors, attempted_at=started_at, error=reason)
            failed = replace(failed, verified_at=min(failed.verified_at, started_at))
            if await self._store_status(name, schedule, failed) and isinstance(error, SpaceExceeded):
                with suppress(*BACKUP_FAILURES), closing(await self.destinations.open(name, schedule)) as target:
                    await self._rotate(name, schedule, target, failed, error.size_bytes)  # or every retry would fail

    async def _store_position(self, name: str, schedule: SnapshotSchedule) -> ScheduleStatus:
        """Store the series and the index of this write, so that a cluster restored from the snapshot knows both."""
        status = self.get_status(name)
        if (series := self.get_series(name)) is not None:
            status = replace(status, series_id=series.series_id, log_index=self.destinations.get_applied_index() + 1)
            await self._store_status(name, schedule, status)
        return status

    async def verify_snapshot(self, name: str) -> None:
        """Verify a schedule's latest snapshot as it is stored, and record the result."""
        schedule, status = self.get_schedule(name), self.get_status(name)
        if schedule is None:
            return
        try:
            with closing(await self.destinations.open(name, schedule)) as target:
                snapshot = find_snapshot(await target.list_snapshots(), status.url)
                verdict = await target.verify(status.url, self._verifier)
                verified = await self._record_verdict(
                    name, schedule, status, verdict, snapshot.etag if snapshot else ""
                )
                if verified is not None and schedule.has_series:  # the previous verified one is no longer needed
                    await self._rotate(name, schedule, target, verified)
        except BACKUP_FAILURES as error:
            failure = VerificationFailed(FailureReason.IO_ERROR, describe_failure(error))
            await self._record_verdict(name, schedule, status, Verdict().with_failure(failure))
        self._names_to_verify.discard(name)

    async def _record_verdict(
        self, name: str, schedule: SnapshotSchedule, status: ScheduleStatus, verdict: Verdict, etag: str = ""
    ) -> ScheduleStatus | None:
        """Report a verdict, and return the new status if it was committed."""
        now = self._now()
        verified = replace(
            status,
            verified_at=now,
            verified_result=verdict.result,
            verified_error=verdict.error[:_ERROR_CHARACTERS_MAX],
            verified_etag=etag,
        )
        if verdict.result == BAD and status.passed_url == status.url:
            verified = replace(verified, passed_url="")  # nothing is deleted until another snapshot has passed
        if verdict.result == GOOD:
            _log.info("automatic snapshot verified", schedule=name, records=verdict.records)
            verified = replace(verified, verification_passed_at=now, passed_url=status.url)
        else:
            _log.error(
                "automatic snapshot failed verification", schedule=name, result=verdict.result, reason=verdict.error
            )
        self._observer().record_snapshot_verified(name, verdict.result)
        return verified if await self._replace_status(name, schedule, status, verified) else None

    async def _replace_status(
        self, name: str, schedule: SnapshotSchedule, expected: ScheduleStatus, status: ScheduleStatus
    ) -> bool:
        """Store a status unless the schedule was deleted and created again. The log's retention runs concurrently."""
        current = self.get_status(name)
        if current != replace(expected, log_retention_error=current.log_retention_error):
            return False
        return await self._store_status(
            name, schedule, replace(status, log_retention_error=current.log_retention_error)
        )

    async def _store_status(self, name: str, schedule: SnapshotSchedule, status: ScheduleStatus) -> bool:
        """Store a status, and return whether it was committed, which a deposed leader cannot achieve."""
        with self._statuses.transaction() as tx:
            current_schedule = tx.for_view(self._schedules).get_cached(name, decode_schedule)
            if current_schedule is None or _has_moved(schedule, current_schedule):
                return False
            tx.put(name, msgpack.encode(status))
        in_doubt = self._unwritten_statuses.get(name, ())[:_STATUSES_IN_DOUBT_MAX]  # their writes may yet be committed
        self._unwritten_statuses[name] = (status, self._statuses.get_cached(name, decode_status), *in_doubt)
        try:
            await tx.commit()
        except StorageError as error:  # keep the status in memory, so that the snapshot is not due again at once
            _log.warning("cannot store the result of an automatic snapshot", schedule=name, reason=str(error))
            return False
        self._unwritten_statuses.pop(name, None)
        return True

    async def _save(self, name: str, target: Destination | FlatFiles, started_at: float) -> tuple[str, int]:
        def record_attempt(url: str) -> None:
            self._attempts[name] = SnapshotAttempt(started_at, url)

        timer_start = time.monotonic()
        try:
            with closing(self._snapshots.open_stream()) as chunks:
                url = await target.save(chunks, started_at, record_attempt)
            if isinstance(target, Destination) and target.schedule.archive_log:
                for add_to_archive in self.add_to_archive:
                    await add_to_archive(name, url.removeprefix(f"{target.store.url}/"), chunks)
                self._requested_names.discard(name)  # the archive has the snapshot that it was waiting for
        finally:
            self._attempts.pop(name, None)
        _log.info("automatic snapshot saved", schedule=name, path=url.removeprefix("file://"), bytes=chunks.size)
        self._observer().record_snapshot_saved(name, time.monotonic() - timer_start, chunks.size)
        return url, chunks.size

    async def _rotate(
        self,
        name: str,
        schedule: SnapshotSchedule,
        target: Destination | FlatFiles,
        status: ScheduleStatus,
        needed_bytes: int = 0,
    ) -> None:
        updated = await self._delete_expired(name, target, status, needed_bytes)
        with suppress(StorageError):
            if updated != status:
                await self._replace_status(name, schedule, status, updated)
        self._notify(name)

    async def _delete_expired(
        self, name: str, target: Destination | FlatFiles, status: ScheduleStatus, needed_bytes: int = 0
    ) -> ScheduleStatus:
        """Apply retention, and return the status with its outcome."""
        deleted_paths = []
        reason = ""

        def record_deletion(path: str) -> None:
            deleted_paths.append(path)
            _log.info("old automatic snapshot deleted", schedule=name, path=path)

        timer_start = time.monotonic()
        try:
            sizes = await target.rotate(status, record_deletion, needed_bytes)
            self.usage[name] = (len(sizes), sum(sizes))
        except BACKUP_FAILURES as error:
            reason = describe_failure(error)
            _log.error("old automatic snapshots not deleted", schedule=name, reason=reason)
        if deleted_paths:
            self._observer().record_snapshots_rotated(name, time.monotonic() - timer_start)
        return replace(record_deletions(status, deleted_paths), retention_error=reason)


def _has_moved(before: SnapshotSchedule, after: SnapshotSchedule) -> bool:
    return before.location != after.location or (not after.has_series and before.file_prefix != after.file_prefix)


def describe_failure(error: Exception) -> str:
    """Return the message of one of the `BACKUP_FAILURES`, shortened for a status."""
    return ("; ".join(error.messages) if isinstance(error, RequestError) else str(error))[:_ERROR_CHARACTERS_MAX]
