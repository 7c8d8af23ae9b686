"""The problems of backups and of replication to another site."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.problem import Alert, ProblemType
from strongroom_node.problems.trends import DAY_SECONDS, HOUR_SECONDS

_OF_SCHEDULE: Final = "{{ with $labels.snapshot_config_name }} of the schedule {{ . }}{{ end }}"

BACKUP_FAILING: Final = ProblemType(
    "backup_failing",
    "warning",
    'The schedule "{subject}" cannot save its snapshots',
    f"Correct the cause of this error. Until then, save a snapshot elsewhere with {commands.SAVE_SNAPSHOT}.",
    Alert(
        "StrongroomBackupFailing",
        "the schedule {{ $labels.snapshot_config_name }} cannot save or upload its snapshots",
        "max by (job, snapshot_config_name) (vault_autosnapshots_consecutive_errors) > 0",
        duration="15m",
        comment="A failed snapshot is retried within five minutes, so this takes at least three failures.",
    ),
)

ARCHIVE_BEHIND: Final = ProblemType(
    "archive_behind",
    "warning",
    'The log archive of the schedule "{subject}" is {period} behind',
    f"{commands.READ_SCHEDULE_STATUS} shows any error of its uploads. Losing all nodes would lose these writes.",
    Alert(
        "StrongroomArchiveBehind",
        "the log archive of the schedule {{ $labels.snapshot_config_name }} is {{ $value | humanizeDuration }} behind",
        "max by (job, snapshot_config_name) (vault_autosnapshots_archive_lag) > $threshold",
        duration="1m",
        expression_delay_seconds=240,
    ),
    threshold=240,
    causes=("backup_failing",),
)

BACKUP_CHECK_FAILING: Final = ProblemType(
    "backup_check_failing",
    "warning",
    'The backups of the schedule "{subject}" cannot be listed or repaired',
    f"Save a snapshot elsewhere with {commands.SAVE_SNAPSHOT}, and correct the cause of this error.",
    Alert(
        "StrongroomBackupCheckFailing",
        "the backups of the schedule {{ $labels.snapshot_config_name }} cannot be listed or repaired",
        "max by (job, snapshot_config_name) (vault_autosnapshots_check_failing) > 0",
        duration="15m",
    ),
    causes=("backup_failing",),
)

BACKUP_DEFECT: Final = ProblemType(
    "backup_defect",
    "warning",
    'The backups of the schedule "{subject}" have or recently had a defect',
    f"{commands.READ_SCHEDULE_STATUS} shows which times are still recoverable. If files were changed or deleted, find"
    " out by what.",
    Alert(
        "StrongroomBackupDefect",
        "the backups of the schedule {{ $labels.snapshot_config_name }} have or recently had a defect",
        "time() - max by (job, snapshot_config_name) (vault_autosnapshots_last_defect_time) < 3600\n"
        "or max by (job, snapshot_config_name) (vault_autosnapshots_check_gaps) > 0",
        comment="A repair can finish between two scrapes, so this fires for an hour after the defect was found.",
    ),
)

BACKUP_UNVERIFIED: Final = ProblemType(
    "backup_unverified",
    "warning",
    'The latest snapshot of the schedule "{subject}" has not passed verification',
    'It may not restore. Check it with "strongroom operator raft snapshot verify FILE" (needs create and update on'
    " sys/storage/raft/snapshot-verify).",
    Alert(
        "StrongroomBackupUnverified",
        "the latest snapshot of the schedule {{ $labels.snapshot_config_name }} has not passed verification",
        "max by (job, snapshot_config_name) (vault_autosnapshots_last_success_time)\n"
        "> max by (job, snapshot_config_name) (vault_autosnapshots_last_verified_time)",
        duration="1h",
        comment="Every node reports the same replicated times. An hour is the timeout of a verification.",
    ),
)

RECOVERY_DRILL_FAILED: Final = ProblemType(
    "recovery_drill_failed",
    "warning",
    'The last recovery drill of the schedule "{subject}" failed',
    f"Repair what it found, and repeat it outside the cluster with {commands.DRILL_RECOVERY}.",
    Alert(
        "StrongroomRecoveryDrillFailed",
        f"the last recovery drill{_OF_SCHEDULE} failed",
        "max by (job, snapshot_config_name) (vault_autosnapshots_drill_schedule_failed) > 0\n"
        "or (max by (job) (vault_autosnapshots_drill_failed) > 0\n"
        "unless on (job) vault_autosnapshots_drill_schedule_failed)",
        duration="1m",
        comment="Version 0.6 has only one result for all schedules.",
    ),
)

REPLICATION_LAG: Final = ProblemType(
    "replication_lag",
    "warning",
    'Replication between this site and "{subject}" is behind or interrupted',
    'A disaster now would lose writes. On the secondary, "strongroom replication status" (needs read on'
    " sys/replication/dr/status) shows the error.",
    Alert(
        "StrongroomReplicationLag",
        "the secondary site is {{ $value | humanizeDuration }} behind its primary",
        "min by (job) (vault_replication_lag_seconds) > $threshold",
        duration="2m",
        comment="Standbys add their own delay, so the lowest value is the site's.",
        expression_delay_seconds=60,
    ),
    threshold=60,
    delay_seconds=10,
)

BACKUP_MISSING: Final = ProblemType(
    "backup_missing",
    "warning",
    "The cluster has no recent backup",
    f"Schedule backups with {commands.SCHEDULE_BACKUPS}, or save a snapshot now with {commands.SAVE_SNAPSHOT}.",
    Alert(
        "StrongroomBackupMissing",
        "no backup was saved in the last 36 hours",
        "time() - max(vault_autosnapshots_last_success_time or strongroom_backup_success_time) > $threshold\n"
        "or absent(vault_autosnapshots_last_success_time or strongroom_backup_success_time) and on()"
        " vault_core_active == 1",
        duration="10m",
        shared_labels="",
    ),
    threshold=36 * HOUR_SECONDS,
    causes=("backup_failing",),
)

SCHEDULED_BACKUP_REMEDY: Final = (
    f"{commands.READ_SCHEDULE_STATUS} shows when a schedule runs next, and any error. Save a snapshot now with"
    f" {commands.SAVE_SNAPSHOT}."
)
"""Replaces the remedy of `backup_missing` if a schedule exists."""

RECOVERY_DRILL_OVERDUE: Final = ProblemType(
    "recovery_drill_overdue",
    "warning",
    'No recovery drill of the schedule "{subject}" has run in the last 35 days',
    f"Outside the cluster, run {commands.DRILL_RECOVERY}, and schedule it monthly.",
    Alert(
        "StrongroomRecoveryDrillOverdue",
        f"no recovery drill{_OF_SCHEDULE} has run in the last 35 days",
        "time() - max by (job, snapshot_config_name) (vault_autosnapshots_drill_schedule_last_time) > $threshold\n"
        "or (time() - max by (job) (vault_autosnapshots_drill_last_time) > $threshold\n"
        "unless on (job) vault_autosnapshots_drill_schedule_last_time)",
        duration="1d",
        comment="A monthly drill may be a few days late, and a new archive has a day for its first.",
    ),
    threshold=35 * DAY_SECONDS,
    delay_seconds=DAY_SECONDS,
)
