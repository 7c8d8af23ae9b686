"""Combine a schedule's status with its latest check into what can be recovered now, and how. No I/O."""

import shlex
from dataclasses import dataclass, replace

from strongroom_node.backup.log_archive.status import ArchiveStatus, Period
from strongroom_node.backup.object_stores.buckets import AzureContainer, Bucket, S3Bucket
from strongroom_node.backup.snapshots.layout import parse_snapshot_url
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule
from strongroom_node.backup.snapshots.verdict import BAD, GOOD, NOT_VERIFIED


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResult:
    """What a listing showed while the snapshot at `url` was the latest one.

    `result` is `bad` for a defect that a new snapshot repairs, and `not_verified` if the listing failed. The last of
    the `periods` starts with a snapshot of the time `unbroken_since`. No repair brings back the `missing_snapshots`, so
    they are among the `gaps`.
    """

    url: str = ""
    checked_at: float = 0.0
    result: str = NOT_VERIFIED
    error: str = ""
    periods: tuple[Period, ...] = ()
    gaps: tuple[str, ...] = ()
    unbroken_since: float = 0.0
    has_other_writer: bool = False
    snapshot_etag: str = ""
    missing_snapshots: tuple[str, ...] = ()

    def is_snapshot_modified(self, status: ScheduleStatus) -> bool:
        """Return whether the snapshot was written again after it passed, possibly with the same content."""
        is_comparable = self.url == status.url and self.result == status.verified_result == GOOD
        return is_comparable and status.verified_etag not in {"", self.snapshot_etag}


def build_report(
    check: CheckResult, status: ScheduleStatus, archive: ArchiveStatus | None, *, has_old_seals: bool
) -> CheckResult:
    """Return a check that is `good` only if all else is too. Its last period includes the uploads since then."""
    if check.error:
        return check
    if check.url == status.url and check.periods and archive is not None and archive.is_current:
        last = replace(check.periods[-1], end_time=archive.archived_time, last_index=archive.archived_index)
        check = replace(check, periods=(*check.periods[:-1], last))
    if status.verified_result == BAD:
        return replace(check, result=BAD, error=status.verified_error)
    obstacles = (
        (not status.url, "no snapshot has been saved yet"),
        (status.verified_result != GOOD, status.verified_error or "the latest snapshot has not been verified yet"),
        (check.is_snapshot_modified(status), "the latest snapshot was modified after its verification"),
        (archive is not None and not archive.is_current, "the log archive waits for a snapshot"),
        (has_old_seals, "only earlier seals or keys open the backup"),
        (check.url != status.url or check.result != GOOD, "the active node has not seen the latest snapshot"),
    )
    reason = next((reason for applies, reason in obstacles if applies), "")
    return replace(check, result=NOT_VERIFIED, error=reason) if reason else check


def build_recovery_command(schedule: SnapshotSchedule, url: str) -> str:
    """Return the shell command that recovers the latest state from a snapshot's backup. It has no credentials."""
    if (snapshot := parse_snapshot_url(url)) is None:
        return ""
    words = ["strongroom", "operator", "recover", "-config=server.hcl"]
    address = url.removesuffix(f"/{snapshot.name}").removeprefix("file://")
    variables = {} if schedule.bucket is None else _build_environment(schedule.bucket)
    assignments = [f"{name}={shlex.quote(value)}" for name, value in variables.items() if value]
    return " ".join([*assignments, shlex.join([*words, f"-from={address}", f"-backup={snapshot.backup_name}"])])


def _build_environment(bucket: Bucket) -> dict[str, str]:
    if isinstance(bucket, S3Bucket):
        return {"AWS_REGION": bucket.aws_s3_region, "AWS_ENDPOINT_URL_S3": bucket.endpoint}
    if isinstance(bucket, AzureContainer):
        return {"AZURE_STORAGE_ACCOUNT_NAME": bucket.azure_account_name, "AZURE_STORAGE_ENDPOINT": bucket.endpoint}
    return {"GOOGLE_BASE_URL": bucket.endpoint}
