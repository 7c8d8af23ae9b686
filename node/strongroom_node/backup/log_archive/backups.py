"""Choose among the backups below one prefix, which several clusters, their copies and their schedules may share."""

from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final

from msgspec import structs

from strongroom_node.backup.log_archive.download import read_snapshot_meta
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap
from strongroom_node.backup.log_archive.orphans import OrphanedLog, list_orphaned_logs
from strongroom_node.backup.log_archive.selection import RecoveryPlan, RecoveryTarget, find_first_anchor, find_plans
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import (
    Series,
    StoredSnapshot,
    format_timestamp,
    group_by_backup,
    list_snapshots,
)
from strongroom_node.sdk.parsing.timestamps import format_rfc3339, seconds_to_micros

_LISTED_BACKUPS_MAX: Final = 50


@dataclass(frozen=True, slots=True)
class Backup:
    """The objects of one schedule of one running cluster. The times are those of its first and last snapshot.

    `is_superseded` means that a copy of the cluster has started a later series, or that an orphaned log goes further.
    `alternatives` are the other schedules of the same running cluster that the operator's selection includes.
    """

    name: str
    series: Series | None
    first_time: int
    last_time: int
    snapshots: tuple[StoredSnapshot, ...]
    is_superseded: bool = False
    alternatives: tuple[Backup, ...] = ()

    async def iter_plans(self, store: ObjectStore, target: RecoveryTarget) -> AsyncGenerator[RecoveryPlan]:
        """Yield the best plan, and then the others and those of the alternatives, closest first. Raises ArchiveGap."""
        async with AsyncExitStack() as stack:
            sources = [
                await stack.enter_async_context(aclosing(find_plans(store, backup.snapshots, target)))
                for backup in (self, *self.alternatives)
            ]
            yield await anext(sources[0])
            next_plans = {}
            for source in sources:
                with suppress(ArchiveGap, StopAsyncIteration):
                    next_plans[source] = await anext(source)
            while next_plans:
                source = max(next_plans, key=lambda each: _get_plan_end(next_plans[each]))
                plan = next_plans.pop(source)
                yield plan if source is sources[0] else _add_alternative_warning(plan)
                with suppress(StopAsyncIteration):
                    next_plans[source] = await anext(source)


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A backup, the time and index that it reaches according to its objects' names, and why that is not the target."""

    backup: Backup
    time: float
    index: int
    gap: ArchiveGap | None = None


async def choose_backup(store: ObjectStore, target: RecoveryTarget, name_part: str = "") -> tuple[Backup, list[str]]:
    """Return the backup to use, and warnings. Raises ArchiveError, also if only the operator can choose.

    Among the backups whose name contains `name_part`, a copy supersedes its source if it has all the source's archived
    writes. Among the schedules of one running cluster, the one that gets closest to the target is used.
    """
    all_backups = _group_snapshots(await list_snapshots(store))
    orphans, warnings = await list_orphaned_logs(store, {backup.name for backup in all_backups})
    try:
        chosen, gap_warnings = await _choose_among(store, await _select_by_name(store, all_backups, name_part), target)
    except ArchiveError as error:
        raise ArchiveError("\n".join([str(error), *_describe_orphans(orphans)])) from error
    if orphans := await _select_later_orphans(store, chosen, orphans, name_part):
        cluster_id = await _read_cluster_id(store, chosen)
        if any(orphan.series.cluster_id == cluster_id for orphan in orphans):
            chosen = replace(chosen, is_superseded=True)
        warnings += await _describe_lost_writes(store, chosen, orphans, target)
    warnings += _describe_copy(chosen, all_backups, name_part) + _describe_successor(chosen, all_backups, target)
    warnings += await _describe_later_schedule(store, chosen, all_backups, target)
    if chosen.series is None and name_part not in {"", chosen.name}:  # a stored command whose own files are missing
        warnings.append(f"no backup has exactly this name: {name_part}; {chosen.name} was used instead")
    return chosen, warnings + gap_warnings


async def _choose_among(store: ObjectStore, backups: list[Backup], target: RecoveryTarget) -> tuple[Backup, list[str]]:
    backups = await _resolve_converted_schedules(store, backups, target)
    if len({backup.series.cluster_id if backup.series else backup.name for backup in backups}) > 1:
        raise await _build_choice_error(store, f"{store.url} has backups that may be of different clusters", backups)
    usable = [backup for backup in backups if target.includes(0, seconds_to_micros(backup.first_time))]
    if not usable:
        oldest = min(backups, key=lambda backup: backup.first_time)
        anchor = await find_first_anchor(store, oldest.snapshots[:1])
        earliest = format_rfc3339(anchor.time if anchor else oldest.first_time)
        raise ArchiveError(f"{store.url} has no snapshot that precedes the target; the earliest is of {earliest}")
    if len(usable) == 1:
        return usable[0], []
    candidates = [await _assess_backup(store, backup, target) for backup in usable]
    schedules = candidates if target.index is not None else _drop_continued_series(candidates)
    if len({_get_series_id(candidate.backup) for candidate in schedules}) != 1:
        problem = f"{store.url} has backups of several copies of this cluster, whose histories may differ"
        raise await _build_choice_error(store, problem, usable)
    best = max(schedules, key=lambda each: _rank_candidate(each, target))
    alternatives = tuple(other.backup for other in schedules if other is not best)
    return replace(best.backup, alternatives=alternatives), [
        f"the backup {other.backup.name} was not used: {other.gap}"
        for other in schedules
        if other.gap is not None and other is not best and target.index is None
    ]


async def _resolve_converted_schedules(
    store: ObjectStore, backups: list[Backup], target: RecoveryTarget
) -> list[Backup]:
    """Choose between a local schedule's files and the series that it started when it got `archive_log`."""
    remaining = list(backups)
    for files in (backup for backup in backups if backup.series is None):
        last = files.snapshots[-1]
        for backup in backups:
            first = backup.snapshots[0]
            if backup.series is None or first.started_at < last.started_at or first.index < last.index:
                continue
            if (await read_snapshot_meta(store, last.name)).get("cluster_id") == backup.series.cluster_id:
                unused = files if target.includes(first.index, seconds_to_micros(first.started_at)) else backup
                if backup.series.origin is None and unused in remaining:  # a copy may lack writes of the files
                    remaining.remove(unused)
    return remaining


def _rank_candidate(candidate: _Candidate, target: RecoveryTarget) -> tuple[bool, int, float]:
    return (target.index is not None and candidate.gap is None, candidate.index, candidate.time)


def _drop_continued_series(candidates: list[_Candidate]) -> list[_Candidate]:
    return [source for source in candidates if not any(_continues(copy.backup, source) for copy in candidates)]


def _continues(copy: Backup, source: _Candidate) -> bool:
    """Return whether a copy started with all the writes that another backup has."""
    if copy.series is None or (series := source.backup.series) is None:
        return False
    if (origin := copy.series.origin) is not None:
        return origin.series_tag == series.tag and source.gap is None and source.index <= origin.log_index
    # Version 0.5 recorded no origin, so only the times indicate a succession.
    return series.origin is None and copy.series.series_id > series.series_id and int(source.time) <= copy.first_time


async def _select_later_orphans(
    store: ObjectStore, chosen: Backup, orphans: list[OrphanedLog], name_part: str
) -> list[OrphanedLog]:
    """Return the logs that may have writes which the chosen backup lacks, unless `name_part` excludes their cluster."""
    if not orphans:
        return []
    cluster_id = await _read_cluster_id(store, chosen)
    end = await _assess_backup(store, chosen, RecoveryTarget())
    return [
        orphan
        for orphan in orphans
        if (orphan.series.cluster_id == cluster_id or name_part in orphan.series.name)
        and _has_other_writes(orphan, end)
    ]


def _has_other_writes(orphan: OrphanedLog, end: _Candidate) -> bool:
    """Return whether a log has writes that a backup lacks. One that ended before the retained period is obsolete."""
    backup = end.backup
    if (series := backup.series) is not None:
        if orphan.series.series_id == series.series_id:
            return orphan.last_index > end.index or (not orphan.last_index and orphan.last_time > end.time)
        if (origin := orphan.series.origin) and origin.series_tag == series.tag:  # its clock may have been behind
            return origin.log_index >= backup.snapshots[0].index or orphan.last_time >= backup.first_time
    return orphan.last_time >= backup.first_time


async def _describe_lost_writes(
    store: ObjectStore, chosen: Backup, orphans: list[OrphanedLog], target: RecoveryTarget
) -> list[str]:
    """Warn of the logs that may have writes before the target. Raises ArchiveError if no backup has its index."""
    end = await _assess_backup(store, chosen, target)
    if target.index is not None:
        if end.gap is not None:
            raise ArchiveError("\n".join([str(end.gap), *_describe_orphans(orphans)]))
        return []
    if target.time is not None:
        orphans = [orphan for orphan in orphans if _has_started_by(orphan.series, target)]
        if end.time >= target.time:
            orphans = [orphan for orphan in orphans if orphan.series.series_id != _get_series_id(chosen)]
    return _describe_orphans(orphans)


def _has_started_by(series: Series | None, target: RecoveryTarget) -> bool:
    """Return whether a series existed at a target time. Its ID begins with the second of its start."""
    return series is not None and target.time is not None and series.series_id < format_timestamp(target.time + 1)


def _describe_orphans(orphans: list[OrphanedLog]) -> list[str]:
    latest_first = sorted(orphans, key=lambda orphan: orphan.last_time, reverse=True)
    return [orphan.describe() for orphan in latest_first[:_LISTED_BACKUPS_MAX]]


async def _read_cluster_id(store: ObjectStore, backup: Backup) -> str:
    """Return the unverified ID of a backup's cluster, or "" if none of its files is readable."""
    if backup.series is not None:
        return backup.series.cluster_id
    for snapshot in reversed(backup.snapshots):
        if cluster_id := (await read_snapshot_meta(store, snapshot.name)).get("cluster_id"):
            return str(cluster_id)
    return ""


def _describe_copy(chosen: Backup, backups: list[Backup], name_part: str) -> list[str]:
    """Warn of a copy that the operator did not name. Nothing in a bucket distinguishes a successor from a test."""
    series = chosen.series
    if series is None or series.series_id in name_part:
        return []
    sources = [backup.name for backup in backups if _may_descend_from(series, backup.series)]
    if series.origin is None and not sources:
        return []
    advice = f"the original is -backup={sources[-1]}" if sources else "the original's backup is not at this address"
    return [f"{chosen.name} was written by a restored, recovered or migrated copy; if that was only a test, {advice}"]


def _describe_successor(chosen: Backup, backups: list[Backup], target: RecoveryTarget) -> list[str]:
    """Warn of a later series. A stored command still names the old one after a migration, a recovery or a clone."""
    if (series := chosen.series) is None or target.index is not None:
        return []
    successors = [
        backup
        for backup in backups
        if backup.series is not None
        and backup.series.cluster_id == series.cluster_id
        and (backup.series.series_id > series.series_id or _may_descend_from(backup.series, series))
        and not _may_descend_from(series, backup.series)  # a wrong clock can date a copy before its source
        and backup.last_time >= chosen.last_time
    ]
    usable = [backup for backup in successors if target.includes(0, seconds_to_micros(backup.first_time))]
    if (latest := max(usable, key=lambda backup: backup.last_time, default=None)) is None:
        return [
            f"the history {backup.name} has no snapshot before {format_rfc3339(backup.first_time)}; its state at the"
            " target cannot be recovered without a snapshot"
            for backup in successors
            if _has_started_by(backup.series, target)
        ][:_LISTED_BACKUPS_MAX]
    warning = (
        f"this cluster or a copy continued in another series, with a snapshot of {format_rfc3339(latest.last_time)},"
        f" whose writes are not recovered; unless that was only a test, use -backup={latest.name}"
    )
    return [warning]


async def _describe_later_schedule(
    store: ObjectStore, chosen: Backup, backups: list[Backup], target: RecoveryTarget
) -> list[str]:
    """Warn of a schedule that may have replaced the chosen one, which a stored command still names."""
    if target != RecoveryTarget():  # a target that is not reached has its own warning
        return []
    successors = [backup for backup in backups if await _may_replace_schedule(store, backup, chosen)]
    if (latest := max(successors, key=lambda backup: backup.snapshots[-1].index, default=None)) is None:
        return []
    end = await _assess_backup(store, chosen, target)
    has_same_log = latest.series is not None and chosen.series is not None
    if latest.snapshots[-1].index <= end.index and (has_same_log or latest.last_time <= end.time):
        return []
    time = format_rfc3339(latest.last_time)
    condition = "to recover any later writes" if has_same_log else "unless a copy that was only a test saved it"
    return [f"another schedule has a later snapshot, of {time}; {condition}, use -backup={latest.name}"]


async def _may_replace_schedule(store: ObjectStore, other: Backup, chosen: Backup) -> bool:
    """Return whether another schedule started after the chosen one's last snapshot, or ran when the next was overdue.

    A later snapshot alone is no evidence, because the log of an idle cluster ends before it too.
    """
    intervals = (later.started_at - earlier.started_at for earlier, later in pairwise(chosen.snapshots))
    is_overdue = other.last_time > chosen.last_time + max(intervals, default=0)
    if other.series is not None and chosen.series is not None:
        is_later = other.snapshots[0].index > chosen.snapshots[-1].index
        return (is_later or is_overdue) and other.series.series_id == chosen.series.series_id
    # The name of a local file identifies neither its cluster nor its log.
    is_later = (other.first_time, other.snapshots[0].index) > (chosen.last_time, chosen.snapshots[-1].index)
    return (is_later or is_overdue) and await _read_cluster_id(store, other) == await _read_cluster_id(store, chosen)


def _may_descend_from(copy: Series | None, source: Series | None) -> bool:
    if copy is None or source is None or copy.cluster_id != source.cluster_id:
        return False
    if copy.origin is not None:
        return copy.origin.series_tag == source.tag
    return source.origin is None and copy.series_id > source.series_id


def _get_series_id(backup: Backup) -> str:
    return backup.series.series_id if backup.series else ""


def _group_snapshots(snapshots: list[StoredSnapshot]) -> list[Backup]:
    all_series = {snapshot.series for snapshot in snapshots}
    backups = []
    for name, group in group_by_backup(snapshots).items():
        series = group[0].series
        is_superseded = any(_may_descend_from(other, series) for other in all_series)
        backups.append(Backup(name, series, group[0].started_at, group[-1].started_at, tuple(group), is_superseded))
    return backups


async def _select_by_name(store: ObjectStore, backups: list[Backup], name_part: str) -> list[Backup]:
    if not backups:
        raise ArchiveError(f"{store.url} has no scheduled snapshot: specify the schedule's path_prefix")
    matches = [backup for backup in backups if backup.name == name_part]
    matches = matches or [backup for backup in backups if name_part in backup.name]
    if not matches:
        raise await _build_choice_error(store, f"no backup in {store.url} has {name_part[:200]!r} in its name", backups)
    return matches


async def _assess_backup(store: ObjectStore, backup: Backup, target: RecoveryTarget) -> _Candidate:
    try:
        async with aclosing(backup.iter_plans(store, target)) as plans:
            plan = await anext(plans)
    except ArchiveGap as gap:
        return _Candidate(backup, gap.reachable_time or 0.0, gap.reachable_index, gap)
    index, time = _get_plan_end(plan)
    return _Candidate(backup, time, index)


def _get_plan_end(plan: RecoveryPlan) -> tuple[int, float]:
    if not plan.segments:
        return plan.snapshot.index, plan.snapshot.started_at
    return plan.segments[-1].last_index, plan.segments[-1].time


def _add_alternative_warning(plan: RecoveryPlan) -> RecoveryPlan:
    _, time = _get_plan_end(plan)
    warning = f"another schedule was used: {plan.snapshot.backup_name}, without any write after {format_rfc3339(time)}"
    return structs.replace(plan, warnings=(*plan.warnings, warning))


async def _build_choice_error(store: ObjectStore, problem: str, backups: list[Backup]) -> ArchiveError:
    lines = []
    for backup in backups[:_LISTED_BACKUPS_MAX]:
        end = await _assess_backup(store, backup, RecoveryTarget())
        details = f"{format_rfc3339(backup.first_time)} to {format_rfc3339(int(end.time))}, up to index {end.index}"
        if backup.series is not None and (origin := backup.series.origin) is not None:
            details += f"; a copy of {origin.series_tag} as of index {origin.log_index} or later"
        lines.append(f"\n  -backup={backup.name} ({details})")
    return ArchiveError(f"{problem}. Choose one:{''.join(lines)}")
