"""The names of a backup's objects, relative to a schedule's `path_prefix`.

    snapshots/CLUSTER_ID/SCHEDULE/SERIES/FILE_PREFIX-20260301T091400Z-INDEX-NONCE.snap
    log/CLUSTER_ID/SCHEDULE/SERIES/...

A series is what one running cluster writes. A copy of a cluster has the same cluster ID but starts its own series, and
a schedule writes and deletes only in its own. The nonce separates a deposed leader's snapshot from its successor's.
SERIES is `TIME-TAG`, or `TIME-TAG-from-TAG-INDEX` if it continues another series at a log index.

A local schedule without a log archive has no series. Its files are `FILE_PREFIX-SCHEDULE-20260301T091400Z-INDEX.snap`.
A copy adds its tag after the schedule's name.
"""

import re
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple

from strongroom_node.backup.object_stores.store import ObjectStore, StoredObject

SERIES_KEY: Final = "core/raft/snapshot-series"
"""The record with the ID of this cluster's series. Whatever creates a copy of the cluster must omit it."""

DRILL_RESULT_KEY: Final = "core/drill-recovery"  # unlike a drill's markers, a recovered cluster does not inherit it
DRILL_RESULT_PREFIX: Final = f"{DRILL_RESULT_KEY}/"
"""The records with the latest drill of each schedule. `DRILL_RESULT_KEY` has the latest of all."""

DOWNLOAD_KEY: Final = "core/raft/snapshot-download"
"""The record with the time at which a client last downloaded a snapshot."""

RESTORE_PREFIX: Final = "core/raft/restore-"
"""The records that describe the latest restore, which the next one does not take from its snapshot."""
RESTORE_REPORT_PREFIX: Final = f"{RESTORE_PREFIX}report/"

ROLL_LOCK_KEY: Final = "core/raft/roll-lock"
"""The lock of a rolling restart. It is never restored, because no command would release it."""

SCHEDULE_PREFIX: Final = "core/raft/snapshot-auto/"
STATUS_PREFIX: Final = "core/raft/snapshot-status/"

PROGRESS_PREFIX: Final = "core/raft/log-archive/"
"""The records with the progress of each schedule's log archive."""

UNARCHIVED_PREFIX: Final = ".unarchived-"
"""Below `PROGRESS_PREFIX`, the time of a lagging archive's oldest missing write. No schedule's name starts with a dot.

Version 0.6 would not update these records, and deletes them as those of unknown schedules.
"""

CLOCK_SKEW_SECONDS_MAX: Final = 5
"""How far a stored time may lie in the future, as after a failover, before a clock is considered wrong."""

_SNAPSHOTS: Final = "snapshots/"
_LOGS: Final = "log/"
_TIME_FORMAT: Final = "%Y%m%dT%H%M%SZ"
_TIME_AND_INDEX: Final = r"[^/]+-(?P<time>\d{8}T\d{6}Z)-(?P<index>\d{1,20})"
_SERIES_NAME: Final = re.compile(rf"{_SNAPSHOTS}([^/]+)/([^/]+)/([^/]+)/{_TIME_AND_INDEX}-[0-9a-f]{{8}}\.snap")
_FLAT_NAME: Final = re.compile(rf"{_TIME_AND_INDEX}\.snap")
_FLAT_SUFFIX: Final = re.compile(r"-\d{8}T\d{6}Z-\d+\.snap$")
_ORIGIN: Final = re.compile(r"-from-([0-9a-f]+)-([0-9]{1,20})$")


class Origin(NamedTuple):
    """Where a copy branched: it has at least the writes of the series with this tag up to `log_index`."""

    series_tag: str
    log_index: int


@dataclass(frozen=True, slots=True, order=True)
class Series:
    """The objects of one schedule of one running cluster. IDs start with their creation time, so they sort by age."""

    cluster_id: str
    schedule: str
    series_id: str

    @property
    def name(self) -> str:
        """Return the name that selects this backup in a recovery."""
        return f"{self.cluster_id}/{self.schedule}/{self.series_id}"

    @property
    def tag(self) -> str:
        """Return the random part of the ID, by which a copy refers to this series."""
        return parse_series_tag(self.series_id)

    @property
    def origin(self) -> Origin | None:
        """Return the branch point. The first series of a cluster has none, and neither has one of version 0.5."""
        match = _ORIGIN.search(self.series_id)
        return None if match is None else Origin(match[1], int(match[2]))

    @property
    def snapshot_prefix(self) -> str:
        """Return the prefix of the snapshots."""
        return f"{_SNAPSHOTS}{self.cluster_id}/{self.schedule}/{self.series_id}/"

    @property
    def log_prefix(self) -> str:
        """Return the prefix of the log archive."""
        return f"{_LOGS}{self.cluster_id}/{self.schedule}/{self.series_id}/"

    def build_snapshot_name(self, file_prefix: str, started_at: float, index: int, nonce: bytes) -> str:
        """Return the name of a new snapshot. `nonce` is four random bytes."""
        return f"{self.snapshot_prefix}{file_prefix}-{format_timestamp(started_at)}-{index}-{nonce.hex()}.snap"


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """A snapshot as its name describes it, which is not authenticated. `started_at` is in Unix seconds."""

    name: str
    size: int
    started_at: int
    index: int
    series: Series | None
    etag: str = field(default="", compare=False)

    @property
    def backup_name(self) -> str:
        """Return the name that selects the snapshot's backup in a recovery."""
        return _FLAT_SUFFIX.sub("", self.name) if self.series is None else self.series.name


def format_timestamp(seconds: float) -> str:
    """Format Unix seconds for a name."""
    return time.strftime(_TIME_FORMAT, time.gmtime(seconds))


def build_series_id(now: float, nonce: bytes, origin: Origin | None = None) -> str:
    """Return the ID of a new series."""
    suffix = "" if origin is None else f"-from-{origin.series_tag}-{origin.log_index}"
    return f"{format_timestamp(now)}-{nonce.hex()}{suffix}"


def parse_series_tag(series_id: str) -> str:
    """Return the random part of a series' ID."""
    return series_id.partition("-")[2].partition("-")[0]


def parse_snapshot_url(url: str) -> StoredSnapshot | None:
    """Parse the end of a snapshot's URL. The result has no size."""
    parts = url.split("/")
    return parse_snapshot(StoredObject("/".join(parts[-5:]), 0)) or parse_snapshot(StoredObject(parts[-1], 0))


def parse_snapshot(stored: StoredObject) -> StoredSnapshot | None:
    """Parse an object's name, or return None if the object is not a schedule's snapshot."""
    match = _SERIES_NAME.fullmatch(stored.name) or _FLAT_NAME.fullmatch(stored.name)
    if match is None:
        return None
    try:
        started_at = datetime.strptime(match["time"], _TIME_FORMAT).replace(tzinfo=UTC)
    except ValueError:
        return None
    series = Series(match[1], match[2], match[3]) if match.re is _SERIES_NAME else None
    return StoredSnapshot(
        stored.name, stored.size, int(started_at.timestamp()), int(match["index"]), series, stored.etag
    )


async def list_snapshots(store: ObjectStore, series: Series | None = None) -> list[StoredSnapshot]:
    """List one series' snapshots by index, or all snapshots in the store by time, oldest first."""
    objects = [stored async for stored in store.list(series.snapshot_prefix if series else _SNAPSHOTS)]
    if series is None:
        objects += [stored async for stored in store.list(is_recursive=False)]
    snapshots = [snapshot for stored in objects if (snapshot := parse_snapshot(stored))]
    if series is None:
        return sorted(snapshots, key=lambda snapshot: (snapshot.started_at, snapshot.index))
    return sorted(snapshots, key=lambda snapshot: (snapshot.index, snapshot.started_at))


async def list_archived_series(store: ObjectStore) -> list[Series]:
    """List the series that have a log directory, without listing their segments."""
    return [
        Series(cluster_id, schedule, series_id)
        for cluster_id in await store.list_directories(_LOGS)
        for schedule in await store.list_directories(f"{_LOGS}{cluster_id}/")
        for series_id in await store.list_directories(f"{_LOGS}{cluster_id}/{schedule}/")
    ]


def find_snapshot(snapshots: Iterable[StoredSnapshot], url: str) -> StoredSnapshot | None:
    """Return the snapshot at a URL, if it is listed."""
    return next((snapshot for snapshot in snapshots if url.endswith(f"/{snapshot.name}")), None)


def group_by_backup(snapshots: Iterable[StoredSnapshot]) -> dict[str, list[StoredSnapshot]]:
    """Return the snapshots of each backup in their given order, sorted by the backup's name."""
    groups: dict[str, list[StoredSnapshot]] = {}
    for snapshot in snapshots:
        groups.setdefault(snapshot.backup_name, []).append(snapshot)
    return dict(sorted(groups.items()))
