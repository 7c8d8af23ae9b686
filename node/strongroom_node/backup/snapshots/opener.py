"""Open a schedule's directory or bucket, unless the cluster is on hold."""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Final, Protocol

from strongroom_node.backup.object_stores.address import open_bucket
from strongroom_node.backup.object_stores.directory import DirectoryObjectStore
from strongroom_node.backup.snapshots.destination import Destination, probe_recovery_listing, probe_store
from strongroom_node.backup.snapshots.directory import AllowedDirectories, ConfinedPath, DirectoryNotAllowed
from strongroom_node.backup.snapshots.flat_files import FlatFiles
from strongroom_node.backup.snapshots.layout import (
    PROGRESS_PREFIX,
    SERIES_KEY,
    STATUS_PREFIX,
    Origin,
    Series,
    build_series_id,
    parse_series_tag,
)
from strongroom_node.backup.snapshots.schedule import SnapshotSchedule, decode_status
from strongroom_node.backup.snapshots.tenure import WriterTenure
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold, RequestError
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import read_record_index
from strongroom_storage.errors import StorageError

PAUSED_MESSAGE: Final = "this schedule saves nothing while the cluster is on hold"


class HoldState(Protocol):
    """The state of a cluster that a takeover or a recovery created. `activated_at` is 0 while it is on hold."""

    @property
    def activated_at(self) -> float:
        """Return the time of the activation."""
        ...

    @property
    def is_recovery(self) -> bool:
        """Return whether the cluster is a copy of a Strongroom cluster."""
        ...


class DestinationOpener:
    """Opens directories and buckets, and stores the ID of the cluster's series. `now` returns Unix seconds."""

    def __init__(
        self,
        barrier: Barrier,
        directories: AllowedDirectories,
        get_cluster_id: Callable[[], str],
        get_hold_state: Callable[[], HoldState | None],
        get_applied_index: Callable[[], int],
        now: Callable[[], float],
    ) -> None:
        self.get_applied_index = get_applied_index
        self._tenure: WriterTenure | None = None
        self._barrier = barrier
        self._view = barrier.root_view
        self._directories = directories
        self._get_cluster_id = get_cluster_id
        self._get_hold_state = get_hold_state
        self._now = now

    def end_tenure(self) -> None:
        """Accept the snapshots up to the next use as this cluster's own, because another node may become active."""
        self._tenure = None

    def is_paused(self, schedule: SnapshotSchedule) -> bool:
        """Return whether the hold stops a schedule. A recovered copy would also delete the original's flat files."""
        state = self._get_hold_state()
        return state is not None and not state.activated_at and (schedule.has_series or state.is_recovery)

    def is_in_storage_directory(self, schedule: SnapshotSchedule) -> bool:
        """Return whether a schedule's backups would be lost together with this node's storage directory."""
        return schedule.bucket is None and self._directories.is_in_storage(schedule.path_prefix)

    def get_series(self, name: str) -> Series | None:
        """Return a schedule's series, or None if the cluster has not started one."""
        series_id = self._view.get(SERIES_KEY)
        return None if series_id is None else Series(self._get_cluster_id(), name, series_id.decode())

    async def check(self, schedule: SnapshotSchedule) -> list[str]:
        """Test that a schedule's directory is allowed or its bucket works, and return warnings. Raises BadRequest."""
        if schedule.bucket is None:
            self._resolve_directory(schedule)
            return []
        with closing(await asyncio.to_thread(open_bucket, schedule.bucket, schedule.path_prefix)) as store:
            try:
                warnings = await probe_store(store, may_write=not self.is_paused(schedule))
                return warnings + await probe_recovery_listing(store)
            except RequestError as error:
                raise BadRequest(f"the test of the bucket failed, so nothing was changed: {error}") from error

    async def open(self, name: str, schedule: SnapshotSchedule) -> Destination | FlatFiles:
        """Open any schedule's snapshots. The caller closes the result. Raises RequestError or StorageError."""
        if schedule.has_series:
            return await self.open_series(name, schedule)
        self._require_unpaused(schedule)
        try:
            series = await self._require_series(name)
        except StorageError:  # a full disk must not prevent a snapshot to another one
            if self._find_origin() is not None:
                raise
            return FlatFiles(self._resolve_directory(schedule), name, schedule)
        own_name = name if series.origin is None else f"{name}-{series.tag}"
        return FlatFiles(self._resolve_directory(schedule), own_name, schedule)

    async def open_series(self, name: str, schedule: SnapshotSchedule) -> Destination:
        """Open the store of a schedule that has a series, and start the series if necessary; see `open`."""
        self._require_unpaused(schedule)
        series = await self._require_series(name)
        tenure = self._tenure = self._tenure or WriterTenure(self.get_applied_index())
        if schedule.bucket is not None:
            store = await asyncio.to_thread(open_bucket, schedule.bucket, schedule.path_prefix)
            return Destination(store, series, schedule, tenure)
        directory = self._resolve_directory(schedule)
        return Destination(DirectoryObjectStore(directory.root, directory.parts), series, schedule, tenure)

    async def leave_series(self, series: Series) -> None:
        """Start a new series, because another cluster writes to this one. Where they diverged is unknown."""
        with self._view.transaction() as tx:
            if tx.get(SERIES_KEY) == series.series_id.encode():
                tx.put(SERIES_KEY, build_series_id(self._now(), random_bytes(4), Origin(series.tag, 0)).encode())
        await tx.commit()

    async def _require_series(self, name: str) -> Series:
        return self.get_series(name) or Series(self._get_cluster_id(), name, await self._start_series())

    def _find_origin(self) -> Origin | None:
        """Return where a copy branched, from the records that it inherited. A restore or a migration has no keys."""
        statuses = self._barrier.view(STATUS_PREFIX)
        positions = []
        for name in statuses.walk():
            if (status := statuses.get_cached(name, decode_status)) is not None:
                series_id, index = status.position
                progress_record = self._barrier.backend.get((PROGRESS_PREFIX + name).encode())
                positions.append((series_id, max(index, read_record_index(progress_record) if progress_record else 0)))
        series_id, index = max(positions, default=("", 0))
        return Origin(parse_series_tag(series_id), index) if series_id else None

    async def _start_series(self) -> str:
        with self._view.transaction() as tx:
            series_id = (
                tx.get(SERIES_KEY) or build_series_id(self._now(), random_bytes(4), self._find_origin()).encode()
            )
            tx.put(SERIES_KEY, series_id)  # also after a concurrent caller, in order to wait for the commit
        await tx.commit()
        return series_id.decode()

    def _require_unpaused(self, schedule: SnapshotSchedule) -> None:
        if self.is_paused(schedule):
            raise ClusterOnHold(PAUSED_MESSAGE)

    def _resolve_directory(self, schedule: SnapshotSchedule) -> ConfinedPath:
        try:
            return self._directories.resolve(schedule.path_prefix)
        except DirectoryNotAllowed as error:
            raise BadRequest(str(error)) from error
