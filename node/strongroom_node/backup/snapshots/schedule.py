"""A snapshot schedule and its status, and the rules for changing it, for its next start and for retention."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Any, Final

from msgspec import Struct, field, msgpack
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_node.backup.object_stores.buckets import BUCKET_TYPES, SECRET_FIELDS, Bucket
from strongroom_node.backup.snapshots.layout import CLOCK_SKEW_SECONDS_MAX, StoredSnapshot, parse_snapshot_url
from strongroom_node.backup.snapshots.verdict import NOT_VERIFIED
from strongroom_node.sdk.errors import BadRequest, SystemRejected

LOCAL: Final = "local"
STORAGE_TYPES: Final = (LOCAL, *BUCKET_TYPES)
SCHEDULES_MAX: Final = 64
INTERVAL_SECONDS_MIN: Final = 60
RETAINED_MAX: Final = 1000
RETRY_BACKOFF: Final = Backoff(5.0, 300.0)
"""Starts at the default `archive_interval`, because after a restore or a gap, no write is archived until a snapshot."""

_OVERDUE_SECONDS_MAX: Final = 86400
_UNSCHEDULED_NAMES_MAX: Final = 256
_GROWTH_FACTOR: Final = 1.25
"""How much larger than the latest snapshot the next one is assumed to be."""

_PREFIX_CHARACTERS_MAX: Final = 100
_FILE_PREFIX: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]*")
_BUCKET_PREFIX_CHARACTERS_MAX: Final = 512  # half of the longest object name
_BUCKET_PREFIX_SEGMENT: Final = re.compile(r"(?!\.\.?$)[A-Za-z0-9_.=+@,:-]+")
"""A segment of `path_prefix` in a bucket, with the characters that no cloud or client escapes."""
_COMMON_FIELDS: Final = ("interval", "retain", "path_prefix", "file_prefix", "storage_type")
_ARCHIVE_FIELDS: Final = ("archive_log", "archive_interval")


class SpaceExceeded(SystemRejected):
    """A snapshot of at least `size_bytes` does not fit into `local_max_space`."""

    def __init__(self, limit_bytes: int, size_bytes: int) -> None:
        super().__init__(f"the snapshots would exceed local_max_space, {limit_bytes} bytes")
        self.size_bytes = size_bytes


class SnapshotSchedule(Struct, frozen=True, kw_only=True):
    """A snapshot schedule, with Vault's field names. Intervals are in seconds and `local_max_space` in bytes."""

    interval: int = 0
    retain: int = 1
    path_prefix: str = ""
    file_prefix: str = "vault-snapshot"
    storage_type: str = ""
    local_max_space: int = 0
    bucket: Bucket | None = None
    archive_log: bool = False
    archive_interval: int = 5

    @property
    def has_series(self) -> bool:
        """Return whether the objects belong to a series; see `layout.py`."""
        return self.bucket is not None or self.archive_log

    @property
    def retained_count(self) -> int:
        """Return how many scheduled snapshots are retained. With one, an archive's period would end at each."""
        return max(self.retain, 2) if self.archive_log else self.retain

    @property
    def location(self) -> tuple[object, ...]:
        """Return the settings that decide where the snapshots are."""
        return (self.storage_type, self.has_series, self.path_prefix, self.bucket and self.bucket.address)

    def describe(self) -> dict[str, Any]:
        """Return the API's fields, without credentials."""
        values = {name: getattr(self, name) for name in (*_COMMON_FIELDS, *_ARCHIVE_FIELDS)}
        source = self.bucket or self
        names = (name for name in list_storage_fields(self.storage_type) if name not in SECRET_FIELDS)
        return values | {name: getattr(source, name) for name in names}

    def validate(self) -> None:
        """Raise BadRequest, naming the field, unless the schedule is valid."""
        if self.storage_type not in STORAGE_TYPES:
            raise BadRequest(f'storage_type "{self.storage_type[:40]}" is not one of {", ".join(STORAGE_TYPES)}')
        if self.interval < INTERVAL_SECONDS_MIN:
            raise BadRequest(f"interval is required and must be at least {INTERVAL_SECONDS_MIN} seconds")
        if not 1 <= self.retain <= RETAINED_MAX:
            raise BadRequest(f"retain must be between 1 and {RETAINED_MAX}")
        if self.bucket is None and self.local_max_space <= 0:
            raise BadRequest("local_max_space is required: the maximum total size of the snapshots in bytes")
        if not _FILE_PREFIX.fullmatch(self.file_prefix) or len(self.file_prefix) > _PREFIX_CHARACTERS_MAX:
            raise BadRequest(
                "file_prefix must consist of letters, digits, dots, dashes and underscores, and not start with a dot"
            )
        if self.archive_interval < 1:
            raise BadRequest("archive_interval must be at least 1 second")
        if self.bucket is not None:
            self.bucket.validate()
            _validate_bucket_prefix(self.path_prefix.strip("/"))


class ScheduleStatus(Struct, frozen=True, kw_only=True):
    """The status of a schedule's latest attempts. Times are Unix seconds; 0 means never.

    The `verified` fields describe the snapshot at `url`, and are empty until its verification has finished.
    `passed_url` is the last snapshot that passed verification, at `verification_passed_at`. `seal_digest` identifies
    the seals and key holders that can open the snapshot at `url`. `saved_names` has the file names of the latest
    scheduled snapshots in a bucket, where others may be able to add objects, and `local_names` those in a directory,
    which may be each node's own. `unscheduled_names` do not count toward `retain`, and the current interval started at
    `scheduled_at`. `node_id` saved the snapshot at `url`, which has `size_bytes` unless that is 0.

    A state with this record has the writes of `series_id` up to `log_index`, which tells a copy where it branched.
    `defect` is the latest reason for a repair, and was found at `defect_found_at`. `deleted_names` are those of
    `scheduled_names` that retention has deleted early, such as for lack of space. `retention_error` and
    `log_retention_error` say why its last attempt to delete snapshots or the log failed.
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
    passed_url: str = ""
    seal_digest: bytes = b""
    saved_names: tuple[str, ...] = ()
    unscheduled_names: tuple[str, ...] = ()
    scheduled_at: float = 0.0
    node_id: str = ""
    series_id: str = ""
    log_index: int = 0
    defect: str = ""
    defect_found_at: float = 0.0
    size_bytes: int = 0
    local_names: tuple[str, ...] = ()
    verified_etag: str = ""
    deleted_names: tuple[str, ...] = ()
    retention_error: str = ""
    log_retention_error: str = ""

    @property
    def scheduled_names(self) -> list[str]:
        """Return the file names of the latest scheduled snapshots, oldest first."""
        return [name for name in self.saved_names or self.local_names if name and name not in self.unscheduled_names]

    @property
    def position(self) -> tuple[str, int]:
        """Return the series' ID, or "" if it is unknown, and an index that the state has reached in its log."""
        snapshot = parse_snapshot_url(self.url)
        if snapshot is None:
            return self.series_id, self.log_index
        return snapshot.series.series_id if snapshot.series else self.series_id, max(self.log_index, snapshot.index)


def decode_status(packed: bytes) -> ScheduleStatus:
    """Decode a stored status."""
    return msgpack.decode(packed, type=ScheduleStatus)


def decode_schedule(packed: bytes) -> SnapshotSchedule:
    """Decode a stored schedule."""
    return msgpack.decode(packed, type=SnapshotSchedule)


def list_storage_fields(storage_type: str) -> tuple[str, ...]:
    """Return the API's fields that apply only to a storage type."""
    return BUCKET_TYPES[storage_type].__struct_fields__ if storage_type in BUCKET_TYPES else ("local_max_space",)


def list_inapplicable_fields(storage_type: str, changes: Mapping[str, Any]) -> list[str]:
    """Return the fields of other storage types that have a value in `changes`."""
    applicable = {*_COMMON_FIELDS, *_ARCHIVE_FIELDS, *list_storage_fields(storage_type)}
    return sorted(name for name, value in changes.items() if value and name not in applicable)


def apply_changes(stored: SnapshotSchedule, changes: Mapping[str, Any]) -> SnapshotSchedule:
    """Return a validated schedule with the API's fields changed. Raises BadRequest."""
    schedule = replace(
        stored, **{name: changes[name] for name in (*_COMMON_FIELDS, *_ARCHIVE_FIELDS) if name in changes}
    )
    storage_changes = {name: changes[name] for name in list_storage_fields(schedule.storage_type) if name in changes}
    if schedule.storage_type not in BUCKET_TYPES:
        schedule = replace(schedule, bucket=None, **storage_changes)
    elif stored.bucket is None or stored.storage_type != schedule.storage_type:
        schedule = replace(schedule, bucket=BUCKET_TYPES[schedule.storage_type](**storage_changes), local_max_space=0)
    else:
        schedule = replace(schedule, bucket=_change_bucket(stored.bucket, storage_changes))
    schedule.validate()
    return schedule


def _change_bucket(stored: Bucket, changes: dict[str, Any]) -> Bucket:
    if "aws_secret_access_key" in changes:
        changes.setdefault("aws_session_token", "")  # a session token belongs to its key
    bucket = replace(stored, **changes)
    omitted = [name for name in SECRET_FIELDS if getattr(stored, name, "") and name not in changes]
    if omitted and bucket.address != stored.address:  # the caller cannot read them, so it may not redirect them
        raise BadRequest(
            f"credentials must be provided again when the endpoint or bucket changes: {', '.join(omitted)}"
        )
    return bucket


def _validate_bucket_prefix(prefix: str) -> None:
    if len(prefix) > _BUCKET_PREFIX_CHARACTERS_MAX:
        raise BadRequest(f"path_prefix must not exceed {_BUCKET_PREFIX_CHARACTERS_MAX} characters")
    if prefix and not all(_BUCKET_PREFIX_SEGMENT.fullmatch(segment) for segment in prefix.split("/")):
        raise BadRequest(
            "path_prefix must be a path in the bucket, such as vault/prod, of letters, digits and _.-=+@,:"
        )


def compute_next_start(schedule: SnapshotSchedule, status: ScheduleStatus, now: float) -> float:
    """Return when the next snapshot is due. It is due at once if the schedule is new or a run was missed."""
    if not status.attempted_at or is_dated_in_future(status, now):
        return now
    if status.consecutive_errors:
        return status.attempted_at + min(schedule.interval, RETRY_BACKOFF.compute_delay(status.consecutive_errors))
    return (status.scheduled_at or status.attempted_at) + schedule.interval


def is_dated_in_future(status: ScheduleStatus, now: float) -> bool:
    """Return whether the clock has stepped back behind the latest attempt, or behind a verification to be retried."""
    retried_at = status.verified_at if status.verified_result == NOT_VERIFIED else 0.0
    return max(status.attempted_at, retried_at) > now + CLOCK_SKEW_SECONDS_MAX


def is_on_schedule(schedule: SnapshotSchedule, status: ScheduleStatus, now: float) -> bool:
    """Return whether a snapshot at this time ends an interval. One that is days late may be due to a wrong clock."""
    overdue_seconds = now - (status.scheduled_at or status.started_at) - schedule.interval
    was_late = status.scheduled_at == status.started_at and status.url.endswith(status.unscheduled_names[-1:])
    return not status.url or 0 <= overdue_seconds <= (math.inf if was_late else _OVERDUE_SECONDS_MAX)


def compute_next_verification(status: ScheduleStatus) -> float:
    """Return when the latest snapshot is to be verified, or infinity if it has a result.

    An attempt without a result, as in an outage, is repeated after a delay that doubles: each one reads the snapshot.
    """
    if status.url and not status.verified_result:
        return 0.0
    if status.verified_result != NOT_VERIFIED:
        return math.inf
    return status.verified_at + max(RETRY_BACKOFF.initial_seconds, status.verified_at - status.finished_at)


def record_snapshot(
    schedule: SnapshotSchedule, status: ScheduleStatus, url: str, started_at: float, *, is_scheduled: bool
) -> ScheduleStatus:
    """Return the status after a snapshot was saved at `url`. An unscheduled one does not postpone the next."""
    file_name = url.rpartition("/")[2]
    if not is_scheduled:
        status = replace(status, unscheduled_names=(*status.unscheduled_names, file_name)[-_UNSCHEDULED_NAMES_MAX:])
    elif schedule.bucket is not None:
        status = replace(status, saved_names=(*status.saved_names, file_name)[-schedule.retained_count :])
    else:
        earlier_names = status.local_names or (status.url.rpartition("/")[2],)  # version 0.5 records only the latest
        status = replace(status, local_names=(*earlier_names, file_name)[-schedule.retained_count :])
    interval_start = status.scheduled_at or status.started_at
    if is_scheduled or started_at - interval_start >= schedule.interval:
        interval_start = started_at
    elif started_at < interval_start:
        interval_start = 0.0  # the clock stepped back, so this snapshot is not late, and excuses no late successor
    return replace(
        status,
        consecutive_errors=0,
        error="",
        attempted_at=started_at,
        started_at=started_at,
        scheduled_at=interval_start,
        url=url,
        verified_at=0.0,
        verified_result="",
        verified_error="",
        verified_etag="",
    )


def record_deletions(status: ScheduleStatus, urls: Iterable[str]) -> ScheduleStatus:
    """Return the status after retention has deleted snapshots. It changes only if one would count as missing."""
    names = {url.rpartition("/")[2] for url in urls}
    if names.isdisjoint(status.scheduled_names):
        return status
    names.update(status.deleted_names)
    return replace(status, deleted_names=tuple(name for name in status.scheduled_names if name in names))


def list_missing_names(
    snapshots: Iterable[StoredSnapshot], schedule: SnapshotSchedule, status: ScheduleStatus
) -> list[str]:
    """Return the file names of the retained snapshots before the latest one that a series' listing lacks."""
    explained_names = {snapshot.name.rpartition("/")[2] for snapshot in snapshots}
    explained_names.update(status.deleted_names, [status.url.rpartition("/")[2]])
    return [name for name in status.scheduled_names[-schedule.retained_count :] if name not in explained_names]


def select_expired(
    snapshots: Sequence[StoredSnapshot], schedule: SnapshotSchedule, status: ScheduleStatus, needed_bytes: int = 0
) -> list[StoredSnapshot]:
    """Return the snapshots of a series, oldest first, that may be deleted.

    Those after the status's latest snapshot are a successor's, and do not count. The last one that passed verification
    is retained, and if it is missing, then so are all others.
    """
    names = [snapshot.name.rpartition("/")[2] for snapshot in snapshots]
    latest = status.url.rpartition("/")[2]
    passed = status.passed_url.rpartition("/")[2]
    if latest not in names or passed not in names:
        return []
    sizes = {names[position]: snapshots[position].size for position in range(names.index(latest) + 1)}
    count = count_expired(sizes, schedule, status, needed_bytes)
    return [snapshots[position] for position in range(count) if names[position] != passed]


def count_expired(
    sizes: Mapping[str, int], schedule: SnapshotSchedule, status: ScheduleStatus, needed_bytes: int = 0
) -> int:
    """Return how many snapshots precede the retained period, given their sizes by file name, oldest first.

    Only scheduled snapshots count that the status has recorded, or in a directory precede those. Otherwise failed
    attempts, or the right to add objects, would be enough to have real snapshots deleted. Those beyond `retain` yield
    to `local_max_space`, or backups would stop. `needed_bytes` is the minimum size of a snapshot that did not fit.
    """
    local_names = (*takewhile(lambda name: name not in status.local_names, sizes), *status.local_names)
    scheduled_names = set(status.saved_names or local_names).difference(status.unscheduled_names)
    positions = [position for position, name in enumerate(sizes) if name in scheduled_names]
    count = positions[-schedule.retained_count] if len(positions) >= schedule.retained_count else 0
    retained = list(sizes.values())[count:]
    limit = schedule.local_max_space or math.inf
    if needed_bytes and sum(retained[-schedule.retain :]) + max([needed_bytes, *retained[-1:]]) > limit:
        return count  # further deletions would not help
    while len(retained) > schedule.retain and sum(retained) + (needed_bytes or retained[-1] * _GROWTH_FACTOR) > limit:
        del retained[0]
    return len(sizes) - len(retained)
