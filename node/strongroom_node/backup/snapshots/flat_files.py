"""The snapshots of a local schedule without a log archive: files with the schedule's name, in one directory."""

import re
from collections.abc import Callable
from typing import Final

from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN
from strongroom_node.backup.object_stores.store import StoredObject
from strongroom_node.backup.snapshots.directory import (
    INCOMPLETE_SUFFIX,
    SUFFIX,
    ConfinedPath,
    DirectoryNotAllowed,
    SnapshotDirectory,
)
from strongroom_node.backup.snapshots.layout import StoredSnapshot, format_timestamp, parse_snapshot
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule, SpaceExceeded, count_expired
from strongroom_node.backup.snapshots.stream import ArchiveStream
from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier
from strongroom_storage.io_thread import IOThread

_TIME_AND_INDEX: Final = r"-\d{8}T\d{6}Z-\d+"


class FlatFiles:
    """Saves, verifies and deletes one schedule's files. Raises OSError, DirectoryNotAllowed or SpaceExceeded."""

    def __init__(self, location: ConfinedPath, name: str, schedule: SnapshotSchedule) -> None:
        self._location = location
        self._stem = f"{schedule.file_prefix}-{name}"
        self._schedule = schedule
        self._io_thread = IOThread("auto-snapshot")

    async def save(self, chunks: ArchiveStream, started_at: float, on_start: Callable[[str], None]) -> str:
        """Write one snapshot file atomically and return its URL, which `on_start` receives first."""
        with await self._io_thread.run(SnapshotDirectory, self._location) as directory:
            for leftover in await self._list_files(directory, SUFFIX + INCOMPLETE_SUFFIX):
                await self._io_thread.run(directory.delete, leftover.name)  # left by an interrupted save
            existing_bytes = sum(stored.size for stored in await self._list_files(directory, SUFFIX))
            first_chunk = await anext(chunks)
            final_name = f"{self._stem}-{format_timestamp(started_at)}-{chunks.index}{SUFFIX}"
            url = f"file://{directory.path / final_name}"
            on_start(url)
            temporary_name = final_name + INCOMPLETE_SUFFIX
            try:
                await self._io_thread.run(directory.create, temporary_name)
                await self._write(first_chunk, directory, existing_bytes, chunks.size)
                async for chunk in chunks:
                    await self._write(chunk, directory, existing_bytes, chunks.size)
                await self._io_thread.run(directory.finish, temporary_name, final_name)
            except FileExistsError:
                raise  # not our file, so do not delete it
            except BaseException:
                directory.delete(temporary_name)
                raise
            return url

    async def verify(self, url: str, verifier: SnapshotVerifier) -> Verdict:
        """Verify a snapshot as it is on disk."""
        try:
            with await self._io_thread.run(SnapshotDirectory, self._location) as directory:
                file = await self._io_thread.run(directory.open_snapshot, url.rpartition("/")[2])
        except (OSError, DirectoryNotAllowed) as error:
            message = f"the file cannot be opened on the active node; another node may have saved it: {error}"
            return Verdict().with_failure(VerificationFailed(FailureReason.IO_ERROR, message))
        with file:
            return await verifier.verify_file(file.fileno())

    async def rotate(
        self, status: ScheduleStatus, on_delete: Callable[[str], None], needed_bytes: int = 0
    ) -> list[int]:
        """Delete the oldest snapshots in excess of `retain`, and return the sizes of the others.

        Files that are dated after the latest snapshot do not count, or they would displace it. If a wrong
        clock made the cluster take them, they are deleted, because a recovery would take them for the latest.
        """
        with await self._io_thread.run(SnapshotDirectory, self._location) as directory:
            stored = await self._list_files(directory, SUFFIX)
            latest = status.url.rpartition("/")[2]
            sizes = {snapshot.name: snapshot.size for snapshot in stored if snapshot.name <= latest}
            expired = stored[: count_expired(sizes, self._schedule, status, needed_bytes)]
            expired += [snapshot for snapshot in stored[len(sizes) :] if snapshot.name in status.unscheduled_names]
            for snapshot in expired:
                await self._io_thread.run(directory.delete, snapshot.name)
                on_delete(str(directory.path / snapshot.name))
        return [snapshot.size for snapshot in stored if snapshot not in expired]

    async def list_snapshots(self) -> list[StoredSnapshot]:
        """List the schedule's snapshots on this node, oldest first."""
        with await self._io_thread.run(SnapshotDirectory, self._location) as directory:
            files = await self._list_files(directory, SUFFIX, includes_linked=True)
        return [snapshot for file in files if (snapshot := parse_snapshot(file))]

    def close(self) -> None:
        """Stop the I/O thread."""
        self._io_thread.close()

    async def _list_files(
        self, directory: SnapshotDirectory, suffix: str, *, includes_linked: bool = False
    ) -> list[StoredObject]:
        pattern = re.compile(re.escape(self._stem) + _TIME_AND_INDEX + re.escape(suffix))
        return await self._io_thread.run(lambda: directory.list_snapshots(pattern, includes_linked=includes_linked))

    async def _write(self, data: bytes, directory: SnapshotDirectory, existing_bytes: int, size_bytes: int) -> None:
        if existing_bytes + size_bytes > self._schedule.local_max_space:
            raise SpaceExceeded(self._schedule.local_max_space, size_bytes)
        if directory.free_bytes() < FREE_BYTES_MIN:
            raise OSError(f"less than {FREE_BYTES_MIN >> 20} MiB would be left in {directory.path}")
        await self._io_thread.run(directory.write, data)
