"""Automated snapshots: the active node saves them on a schedule, verifies them, and deletes the oldest ones."""

import asyncio
import contextlib
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Protocol

import structlog
from msgspec import Struct, field, msgpack
from msgspec.structs import replace

from strongroom_cluster.snapshots.staging import FREE_BYTES_MIN
from strongroom_node.ha.io_thread import IOThread
from strongroom_node.ha.snapshots.directory import (
    INCOMPLETE_SUFFIX,
    SUFFIX,
    AllowedDirectories,
    DirectoryNotAllowed,
    SnapshotDirectory,
    SnapshotFile,
)
from strongroom_node.ha.snapshots.stream import SnapshotStreamer
from strongroom_node.ha.snapshots.verdict import GOOD, FailureReason, Verdict, VerificationFailed
from strongroom_node.ha.snapshots.verifier import SnapshotVerifier
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.snapshot")

INTERVAL_SECONDS_MIN: Final = 60
RETAINED_MAX: Final = 1000
SCHEDULES_MAX: Final = 64
RETRY_DELAY_SECONDS: Final = 300.0
"""Retry delay after a failure, unless the schedule's interval is shorter."""

POLL_INTERVAL_SECONDS_MAX: Final = 60.0
_PREFIX_CHARACTERS_MAX: Final = 100
_ERROR_CHARACTERS_MAX: Final = 500
_NAME: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,127}")
_FILE_PREFIX: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]*")
_TIMESTAMP: Final = r"-\d{8}T\d{6}Z-\d+"


class SnapshotSchedule(Struct, frozen=True, kw_only=True):
    """A snapshot schedule, with Vault's field names. `interval` is in seconds and `local_max_space` in bytes."""

    interval: int = 0
    retain: int = 1
    path_prefix: str = ""
    file_prefix: str = "vault-snapshot"
    storage_type: str = ""
    local_max_space: int = 0

    def find_validation_error(self) -> str:
        """Return the validation error, or an empty string if the schedule is valid."""
        if self.storage_type != "local":
            return f'storage_type "{self.storage_type[:40]}" is not supported; the only supported type is "local"'
        if self.interval < INTERVAL_SECONDS_MIN:
            return f"interval is required and must be at least {INTERVAL_SECONDS_MIN} seconds"
        if not 1 <= self.retain <= RETAINED_MAX:
            return f"retain must be between 1 and {RETAINED_MAX}"
        if self.local_max_space <= 0:
            return "local_max_space is required: the maximum total size of the snapshots in bytes"
        if not _FILE_PREFIX.fullmatch(self.file_prefix) or len(self.file_prefix) > _PREFIX_CHARACTERS_MAX:
            return "file_prefix must consist of letters, digits, dots, dashes and underscores, and not start with a dot"
        return ""


class ScheduleStatus(Struct, frozen=True, kw_only=True):
    """The status of a schedule's latest attempts. Times are Unix seconds; 0 means never.

    The `verified` fields describe the snapshot at `url`, and are empty until its verification has finished.
    `verification_passed_at` is when a snapshot last passed verification.
    """

    consecutive_errors: int = field(name="errors", default=0)
    attempted_at: float = field(name="tried", default=0.0)
    started_at: float = field(name="started", default=0.0)
    finished_at: float = field(name="ended", default=0.0)
    error: str = ""
    url: str = ""
    verified_at: float = field(name="verified", default=0.0)
    verified_result: str = ""
    verified_error: str = ""
    verification_passed_at: float = field(name="passed", default=0.0)

    @property
    def is_unverified(self) -> bool:
        """Return whether the latest snapshot still awaits its verification."""
        return bool(self.url) and not self.verified_result


@dataclass(frozen=True, slots=True)
class SnapshotAttempt:
    """A snapshot in progress."""

    started_at: float
    url: str


def compute_next_start(schedule: SnapshotSchedule, status: ScheduleStatus, now: float) -> float:
    """Return when the next snapshot is due. It is due at once if the schedule is new or a run was missed."""
    if not status.attempted_at:
        return now
    delay = min(schedule.interval, RETRY_DELAY_SECONDS) if status.consecutive_errors else schedule.interval
    return status.attempted_at + delay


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
        directories: AllowedDirectories,
        observer: Callable[[], SnapshotObserver],
        now: Callable[[], float],
    ) -> None:
        self._schedules = barrier.view("core/raft/snapshot-auto/")
        self._statuses = barrier.view("core/raft/snapshot-status/")
        self._snapshots = snapshots
        self._verifier = verifier
        self._directories = directories
        self._observer = observer
        self._now = now
        self._io_thread = IOThread("auto-snapshot")
        self._attempts: dict[str, SnapshotAttempt] = {}
        self._unwritten_statuses: dict[str, ScheduleStatus] = {}  # not committed, e.g. because the disk is full
        self._changed = asyncio.Event()
        self.usage: dict[str, tuple[int, int]] = {}
        """Each schedule's file count and total bytes on this node, as of its last snapshot."""

    # Configuration and status

    def list_names(self) -> list[str]:
        """Return the names of all schedules."""
        return self._schedules.list_page("", limit=SCHEDULES_MAX)

    def get_schedule(self, name: str) -> SnapshotSchedule | None:
        """Return the named schedule, or None if it does not exist."""
        return self._schedules.get_cached(name, _decode_schedule) if _NAME.fullmatch(name) else None

    def get_status(self, name: str) -> ScheduleStatus:
        """Return the status of a schedule's latest attempts."""
        stored_status = self._statuses.get_cached(name, _decode_status) or ScheduleStatus()
        unwritten_status = self._unwritten_statuses.get(name)
        return (
            unwritten_status
            if unwritten_status is not None
            and (unwritten_status.attempted_at, unwritten_status.verified_at)
            > (stored_status.attempted_at, stored_status.verified_at)
            else stored_status
        )

    def get_attempt(self, name: str) -> SnapshotAttempt | None:
        """Return the schedule's snapshot in progress, if any. Only the active node has this information."""
        return self._attempts.get(name)

    async def configure(self, name: str, changes: dict[str, Any]) -> None:
        """Create a schedule or update the given fields. Raises BadRequest."""
        if not _NAME.fullmatch(name):
            raise BadRequest(
                "name must consist of 1 to 128 letters, digits, dots, dashes and underscores, and not start with a dot"
            )
        with self._schedules.transaction() as tx:
            stored_schedule = tx.get_cached(name, _decode_schedule)
            if stored_schedule is None and len(tx.list_page("", limit=SCHEDULES_MAX)) >= SCHEDULES_MAX:
                raise BadRequest(f"the limit of {SCHEDULES_MAX} snapshot schedules has been reached")
            schedule = replace(stored_schedule or SnapshotSchedule(), **changes)
            if validation_error := schedule.find_validation_error():
                raise BadRequest(validation_error)
            try:
                self._directories.resolve(schedule.path_prefix)
            except DirectoryNotAllowed as error:
                raise BadRequest(str(error)) from error
            tx.put(name, msgpack.encode(schedule))
        await tx.commit()
        self._changed.set()

    async def delete(self, name: str) -> None:
        """Delete a schedule, but not its snapshot files."""
        if not _NAME.fullmatch(name):
            return
        with self._schedules.transaction() as tx:
            tx.delete(name)
            tx.for_view(self._statuses).delete(name)
        self._unwritten_statuses.pop(name, None)
        await tx.commit()
        self.usage.pop(name, None)

    # Background task on the active node

    async def run(self) -> None:
        """Save and verify snapshots one at a time until cancelled. Saving a due snapshot takes priority."""
        while True:
            self._changed.clear()
            now = self._now()
            next_starts = sorted(
                (compute_next_start(schedule, self.get_status(name), now), name)
                for name, schedule in self._iter_schedules()
            )
            if next_starts and next_starts[0][0] <= now:
                await self.take_snapshot(next_starts[0][1])
                continue
            if unverified := [name for _, name in next_starts if self.get_status(name).is_unverified]:
                await self.verify_snapshot(unverified[0])
                continue
            delay = (
                min(next_starts[0][0] - now, POLL_INTERVAL_SECONDS_MAX) if next_starts else POLL_INTERVAL_SECONDS_MAX
            )
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self._changed.wait()

    def close(self) -> None:
        """Stop the I/O thread."""
        self._io_thread.close()

    def _iter_schedules(self) -> Iterator[tuple[str, SnapshotSchedule]]:
        for name in self.list_names():
            schedule = self.get_schedule(name)
            if schedule is not None:
                yield name, schedule

    async def take_snapshot(self, name: str) -> None:
        """Save a schedule's snapshot now and record the outcome."""
        schedule, previous_status = self.get_schedule(name), self.get_status(name)
        if schedule is None:
            return
        started_at = self._now()
        timer_start = time.monotonic()
        try:
            path, size = await self._save(name, schedule, started_at)
        except (OSError, DirectoryNotAllowed, RequestError, StorageError) as error:
            reason = "; ".join(error.messages) if isinstance(error, RequestError) else str(error)
            _log.error(
                "automatic snapshot failed", schedule=name, reason=reason, errors=previous_status.consecutive_errors + 1
            )
            self._observer().record_snapshot_failed(name)
            failed = replace(
                previous_status,
                consecutive_errors=previous_status.consecutive_errors + 1,
                attempted_at=started_at,
                error=reason[:_ERROR_CHARACTERS_MAX],
            )
            await self._store_status(name, failed)
            return
        finally:
            self._attempts.pop(name, None)
        _log.info("automatic snapshot saved", schedule=name, path=str(path), bytes=size)
        self._observer().record_snapshot_saved(name, time.monotonic() - timer_start, size)
        await self._rotate(name, schedule)
        await self._store_status(
            name,
            ScheduleStatus(
                attempted_at=started_at,
                started_at=started_at,
                finished_at=self._now(),
                url=f"file://{path}",
                verification_passed_at=previous_status.verification_passed_at,
            ),
        )

    async def verify_snapshot(self, name: str) -> None:
        """Verify a schedule's latest snapshot as it is on disk, and record the result."""
        schedule, status = self.get_schedule(name), self.get_status(name)
        if schedule is None:
            return
        try:
            with await self._io_thread.run(
                SnapshotDirectory, self._directories.resolve(schedule.path_prefix)
            ) as directory:
                file = await self._io_thread.run(directory.open_snapshot, status.url.rpartition("/")[2])
            with file:
                verdict = await self._verifier.verify_file(file.fileno())
        except (OSError, DirectoryNotAllowed) as error:
            message = f"the file cannot be opened on the active node; another node may have saved it: {error}"
            verdict = Verdict().with_failure(VerificationFailed(FailureReason.IO_ERROR, message))
        now = self._now()
        if verdict.result == GOOD:
            _log.info("automatic snapshot verified", schedule=name, records=verdict.records)
        else:
            _log.error(
                "automatic snapshot failed verification", schedule=name, result=verdict.result, reason=verdict.error
            )
        self._observer().record_snapshot_verified(name, verdict.result)
        if self.get_status(name) != status:  # the schedule was deleted and created again
            return
        verified = replace(
            status,
            verified_at=now,
            verified_result=verdict.result,
            verified_error=verdict.error[:_ERROR_CHARACTERS_MAX],
            verification_passed_at=now if verdict.result == GOOD else status.verification_passed_at,
        )
        await self._store_status(name, verified)

    async def _store_status(self, name: str, status: ScheduleStatus) -> None:
        with self._statuses.transaction() as tx:
            if tx.for_view(self._schedules).get(name) is None:
                return
            tx.put(name, msgpack.encode(status))
        self._unwritten_statuses[name] = status
        try:
            await tx.commit()
        except StorageError as error:  # keep the status in memory, so that the snapshot is not due again at once
            _log.warning("cannot store the result of an automatic snapshot", schedule=name, reason=str(error))
        else:
            del self._unwritten_statuses[name]

    async def _save(self, name: str, schedule: SnapshotSchedule, started_at: float) -> tuple[Path, int]:
        """Write one snapshot file atomically and return its path and size."""
        with await self._io_thread.run(SnapshotDirectory, self._directories.resolve(schedule.path_prefix)) as directory:
            for leftover in await self._io_thread.run(
                directory.list_snapshots, _build_name_pattern(name, schedule, SUFFIX + INCOMPLETE_SUFFIX)
            ):
                await self._io_thread.run(directory.delete, leftover.name)  # left by an interrupted save
            existing_bytes = sum(
                stored.size
                for stored in await self._io_thread.run(
                    directory.list_snapshots, _build_name_pattern(name, schedule, SUFFIX)
                )
            )
            chunks = self._snapshots.open_stream()
            try:
                first_chunk = await anext(chunks)
                timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(started_at))
                final_name = f"{schedule.file_prefix}-{name}-{timestamp}-{chunks.index}{SUFFIX}"
                self._attempts[name] = SnapshotAttempt(started_at, f"file://{directory.path / final_name}")
                temporary_name = final_name + INCOMPLETE_SUFFIX
                try:
                    await self._io_thread.run(directory.create, temporary_name)
                    await self._write(first_chunk, directory, schedule, existing_bytes)
                    async for chunk in chunks:
                        await self._write(chunk, directory, schedule, existing_bytes + chunks.size)
                    await self._io_thread.run(directory.finish, temporary_name, final_name)
                except FileExistsError:
                    raise  # not our file, so do not delete it
                except BaseException:
                    directory.delete(temporary_name)
                    raise
            finally:
                chunks.close()
            return directory.path / final_name, chunks.size

    async def _write(
        self, data: bytes, directory: SnapshotDirectory, schedule: SnapshotSchedule, total_bytes: int
    ) -> None:
        if total_bytes > schedule.local_max_space:
            raise OSError(f"the snapshots would exceed local_max_space, {schedule.local_max_space} bytes")
        if directory.free_bytes() < FREE_BYTES_MIN:
            raise OSError(f"less than {FREE_BYTES_MIN >> 20} MiB would be left in {directory.path}")
        await self._io_thread.run(directory.write, data)

    async def _rotate(self, name: str, schedule: SnapshotSchedule) -> None:
        """Delete the oldest snapshots in excess of `retain`."""
        timer_start = time.monotonic()
        try:
            with await self._io_thread.run(
                SnapshotDirectory, self._directories.resolve(schedule.path_prefix)
            ) as directory:
                stored: list[SnapshotFile] = await self._io_thread.run(
                    directory.list_snapshots, _build_name_pattern(name, schedule, SUFFIX)
                )
                retained = stored[-schedule.retain :]
                for snapshot in stored[: -schedule.retain]:
                    await self._io_thread.run(directory.delete, snapshot.name)
                    _log.info("old automatic snapshot deleted", schedule=name, path=str(directory.path / snapshot.name))
        except (OSError, DirectoryNotAllowed) as error:
            _log.error("old automatic snapshots not deleted", schedule=name, reason=str(error))
            return
        self.usage[name] = (len(retained), sum(retained_file.size for retained_file in retained))
        if len(retained) < len(stored):
            self._observer().record_snapshots_rotated(name, time.monotonic() - timer_start)


def _build_name_pattern(name: str, schedule: SnapshotSchedule, suffix: str) -> re.Pattern[str]:
    """Return a pattern that matches this schedule's file names and no other schedule's."""
    return re.compile(re.escape(f"{schedule.file_prefix}-{name}") + _TIMESTAMP + re.escape(suffix))


def _decode_schedule(packed: bytes) -> SnapshotSchedule:
    return msgpack.decode(packed, type=SnapshotSchedule)


def _decode_status(packed: bytes) -> ScheduleStatus:
    return msgpack.decode(packed, type=ScheduleStatus)
