"""Decide what a listing can recover. The status, the drill and `operator recover -list` all report this result.

It follows from the objects' names, with the plans that a recovery uses. Only a recovery finds corrupt content.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from strongroom_node.backup.log_archive.chains import SegmentChains
from strongroom_node.backup.log_archive.errors import ArchiveGap
from strongroom_node.backup.log_archive.names import KEY_SETS, NO_PARENT, KeySetName, SegmentName, parse_key_set_name
from strongroom_node.backup.log_archive.selection import (
    RecoveryPlan,
    describe_unreachable_segment,
    find_anchor,
    iter_stored_segments,
    select_latest_plan,
)
from strongroom_node.backup.log_archive.status import Period
from strongroom_node.backup.object_stores.store import ObjectStore, StoredObject
from strongroom_node.backup.snapshots.layout import Origin, Series, StoredSnapshot, group_by_backup, list_snapshots

GAPS_MAX: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """What one backup can recover. All sequences are ordered oldest first.

    `error` says why the latest state cannot be recovered, and `gaps` which objects the retained period lacks.
    """

    snapshots: tuple[StoredSnapshot, ...]
    key_sets: tuple[KeySetName, ...]
    periods: tuple[Period, ...]
    gaps: tuple[str, ...]
    latest_plan: RecoveryPlan | None
    error: str

    @property
    def name(self) -> str:
        """Return the value for `-backup`."""
        return self.snapshots[0].backup_name

    @property
    def series(self) -> Series | None:
        """Return the series, or None for the files of a local schedule without a log archive."""
        return self.snapshots[0].series

    @property
    def origin(self) -> Origin | None:
        """Return where the history branched from another, if a copy wrote it."""
        return None if self.series is None else self.series.origin

    @property
    def last_index(self) -> int:
        """Return the last log index that can be recovered."""
        return self.periods[-1].last_index

    @property
    def last_time(self) -> float:
        """Return the time of `last_index`."""
        return self.periods[-1].end_time


def assess_history(
    snapshots: Sequence[StoredSnapshot], segments: Iterable[SegmentName], key_sets: Iterable[KeySetName]
) -> History:
    """Return what the objects of one backup can recover. There must be a snapshot."""
    snapshots = tuple(sorted(snapshots, key=lambda snapshot: (snapshot.index, snapshot.started_at)))
    key_sets = tuple(sorted(key_sets))
    chains = SegmentChains(segments)
    plan = None
    try:
        plan = select_latest_plan(chains, snapshots)
        lacks_keys = plan.segments and not key_sets
        error = f"{plan.log_prefix}{KEY_SETS} has no key set, which the log needs" if lacks_keys else ""
    except ArchiveGap as gap:
        error = str(gap)
    return History(
        snapshots=snapshots,
        key_sets=key_sets,
        periods=_build_periods(chains if key_sets else SegmentChains(()), snapshots),
        gaps=tuple(islice(_iter_gaps(chains, snapshots), GAPS_MAX)),
        latest_plan=plan,
        error=error,
    )


async def list_histories(store: ObjectStore, name_part: str = "") -> list[History]:
    """List and assess each backup whose name contains `name_part`. Raises RequestError or ArchiveError."""
    histories = []
    for name, snapshots in group_by_backup(await list_snapshots(store)).items():
        if name_part in name:
            series = snapshots[0].series
            segments = [segment async for segment, _ in iter_stored_segments(store, series, snapshots[0].started_at)]
            key_sets = {} if series is None else await list_key_sets(store, series.log_prefix)
            histories.append(assess_history(snapshots, segments, key_sets))
    return histories


async def list_key_sets(store: ObjectStore, log_prefix: str) -> dict[KeySetName, StoredObject]:
    """List a series' key sets."""
    return {
        name: stored
        async for stored in store.list(log_prefix + KEY_SETS)
        if (name := parse_key_set_name(stored.name.removeprefix(log_prefix)))
    }


def _build_periods(chains: SegmentChains, snapshots: Sequence[StoredSnapshot]) -> tuple[Period, ...]:
    periods: list[Period] = []
    for snapshot in snapshots:
        if (anchor := find_anchor(chains, snapshot)) is None:
            period = Period(snapshot.started_at, snapshot.started_at, snapshot.index, snapshot.index)
        else:
            leaf = chains.find_leaf(anchor)
            period = Period(anchor.time, leaf.time, snapshot.index, leaf.last_index)
        starts_timeline = anchor is not None and anchor.parent_id == NO_PARENT
        if not periods or starts_timeline or period.last_index > periods[-1].last_index:
            periods.append(period)
    return tuple(periods)


def _iter_gaps(chains: SegmentChains, snapshots: Sequence[StoredSnapshot]) -> Iterator[str]:
    prefix = "" if snapshots[0].series is None else snapshots[0].series.log_prefix
    anchors = {find_anchor(chains, snapshot) for snapshot in snapshots}
    for segment in sorted(chains.list_live_segments()):
        if segment.after_index < snapshots[0].index or chains.find_parent(segment) is not None:
            continue  # retention deletes what precedes the oldest snapshot
        if segment.parent_id == NO_PARENT:
            if segment not in anchors:
                yield f"the snapshot with which {prefix}{segment.path} starts a timeline is missing"
        elif segment.after_index > snapshots[0].index or find_anchor(chains, snapshots[0]) is None:
            yield describe_unreachable_segment(prefix, segment)
