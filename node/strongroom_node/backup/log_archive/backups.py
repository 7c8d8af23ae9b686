"""Choose among the backups below one prefix, which several clusters, their copies and their schedules may share."""

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap
from strongroom_node.backup.log_archive.selection import RecoveryPlan, RecoveryTarget, find_plans
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import Series, StoredSnapshot, list_snapshots
from strongroom_node.sdk.parsing.timestamps import format_rfc3339, seconds_to_micros

_LISTED_BACKUPS_MAX: Final = 50
_FLAT_SUFFIX: Final = re.compile(r"-\d{8}T\d{6}Z-\d+\.snap$")


@dataclass(frozen=True, slots=True)
class Backup:
    """The objects of one schedule of one running cluster. The times are those of its first and last snapshot.

    `is_superseded` means that a copy of the cluster has started a later series.
    """

    name: str
    series: Series | None
    first_time: int
    last_time: int
    is_superseded: bool = False

    async def iter_plans(self, store: ObjectStore, target: RecoveryTarget) -> AsyncGenerator[RecoveryPlan]:
        """Yield the plans that reach the target, latest snapshot first. Raises ArchiveGap."""
        async with aclosing(find_plans(store, self.series, target)) as plans:
            async for plan in plans:
                if _get_backup_name(plan.snapshot) == self.name:
                    yield plan


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A backup, the time that it reaches according to its objects' names, and why that is not the target."""

    backup: Backup
    time: float
    gap: ArchiveGap | None = None


async def choose_backup(store: ObjectStore, target: RecoveryTarget, name_part: str = "") -> tuple[Backup, list[str]]:
    """Return the backup to use, and warnings. Raises ArchiveError, also if only the operator can choose.

    Among the backups whose name contains `name_part`, a recovered copy supersedes a source that had stopped before it.
    Among the schedules of one running cluster, the one that gets closest to the target is used.
    """
    backups = _select_by_name(store, _group_snapshots(await list_snapshots(store)), name_part)
    if len({backup.series.cluster_id if backup.series else backup.name for backup in backups}) > 1:
        raise _build_choice_error(f"{store.url} has backups that may be of different clusters", backups)
    usable = [backup for backup in backups if target.includes(0, seconds_to_micros(backup.first_time))]
    if not usable:
        earliest = format_rfc3339(min(backup.first_time for backup in backups))
        raise ArchiveError(f"{store.url} has no snapshot that precedes the target; the earliest is of {earliest}")
    if len(usable) == 1:
        return usable[0], []
    candidates = [await _assess_backup(store, backup, target) for backup in usable]
    youngest_id = max(map(_get_series_id, usable))
    schedules = [candidate for candidate in candidates if _get_series_id(candidate.backup) == youngest_id]
    start_time = min(candidate.backup.first_time for candidate in schedules)
    others = [candidate for candidate in candidates if candidate not in schedules]
    if any(target.index is not None or int(other.time) > start_time for other in others):
        raise _build_choice_error(f"{store.url} has backups of several copies of this cluster", usable)
    best = max(schedules, key=lambda each: (target.index is not None and each.gap is None, each.time))
    return best.backup, [
        f"the backup {other.backup.name} was not used: {other.gap}"
        for other in schedules
        if other.gap is not None and other is not best and target.index is None
    ]


def _get_backup_name(snapshot: StoredSnapshot) -> str:
    series = snapshot.series
    if series is None:
        return _FLAT_SUFFIX.sub("", snapshot.name)
    return f"{series.cluster_id}/{series.schedule}/{series.series_id}"


def _get_series_id(backup: Backup) -> str:
    return backup.series.series_id if backup.series else ""


def _group_snapshots(snapshots: list[StoredSnapshot]) -> list[Backup]:
    groups: dict[str, list[StoredSnapshot]] = {}
    for snapshot in snapshots:
        groups.setdefault(_get_backup_name(snapshot), []).append(snapshot)
    all_series = sorted({snapshot.series for snapshot in snapshots if snapshot.series}, key=attrgetter("series_id"))
    youngest_ids = {series.cluster_id: series.series_id for series in all_series}
    backups = []
    for name, group in sorted(groups.items()):
        series = group[0].series
        is_superseded = series is not None and series.series_id != youngest_ids[series.cluster_id]
        backups.append(Backup(name, series, group[0].started_at, group[-1].started_at, is_superseded))
    return backups


def _select_by_name(store: ObjectStore, backups: list[Backup], name_part: str) -> list[Backup]:
    if not backups:
        raise ArchiveError(f"{store.url} has no scheduled snapshot: specify the schedule's path_prefix")
    matches = [backup for backup in backups if backup.name == name_part]
    matches = matches or [backup for backup in backups if name_part in backup.name]
    if not matches:
        raise _build_choice_error(f"no backup in {store.url} has {name_part[:200]!r} in its name", backups)
    return matches


async def _assess_backup(store: ObjectStore, backup: Backup, target: RecoveryTarget) -> _Candidate:
    try:
        async with aclosing(backup.iter_plans(store, target)) as plans:
            plan = await anext(plans)
    except ArchiveGap as gap:
        return _Candidate(backup, gap.reachable_time or 0.0, gap)
    return _Candidate(backup, plan.segments[-1].time if plan.segments else plan.snapshot.started_at)


def _build_choice_error(problem: str, backups: list[Backup]) -> ArchiveError:
    lines = [
        f"\n  -backup={backup.name} "
        f"(snapshots {format_rfc3339(backup.first_time)} to {format_rfc3339(backup.last_time)})"
        for backup in backups[:_LISTED_BACKUPS_MAX]
    ]
    return ArchiveError(f"{problem}. Choose one:{''.join(lines)}")
