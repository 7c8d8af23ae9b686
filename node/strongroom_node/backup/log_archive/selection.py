"""Select the snapshot and the segments that lead to a target, from the names of the objects alone.

Nothing here is authenticated. `LogReader` verifies that a plan's objects are what their names claim.
"""

import math
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.backup.log_archive.chains import SegmentChains
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap
from strongroom_node.backup.log_archive.names import (
    NO_PARENT,
    SEGMENTS,
    SegmentName,
    build_segment_bound,
    compute_earliest_micros,
    compute_snapshot_tag,
    parse_segment_name,
)
from strongroom_node.backup.object_stores.store import ObjectStore, StoredObject
from strongroom_node.backup.snapshots.layout import CLOCK_SKEW_SECONDS_MAX, Series, StoredSnapshot
from strongroom_node.sdk.concurrency.pacing import Pacer
from strongroom_node.sdk.parsing.timestamps import format_micros, format_rfc3339, seconds_to_micros

SEGMENTS_MAX: Final = 3_000_000
"""The segments that one selection lists: half a year at the default interval, in about 2 GB of memory."""


class RecoveryTarget(msgspec.Struct, frozen=True):
    """Where a recovery stops: at a time in Unix seconds, at a log index, or without either at the latest state."""

    time: float | None = None
    index: int | None = None

    def includes(self, index: int, time_micros: int) -> bool:
        """Return whether the state at the target includes a log entry."""
        is_too_late = self.time is not None and time_micros > seconds_to_micros(self.time)
        return not is_too_late and (self.index is None or index <= self.index)

    def is_reached_by(self, segment: SegmentName) -> bool:
        """Return whether no segment after this one has an entry that the target includes."""
        has_time = self.time is not None and segment.time_micros >= seconds_to_micros(self.time)
        return has_time or (self.index is not None and segment.last_index >= self.index)


class RecoveryPlan(msgspec.Struct, frozen=True):
    """A snapshot, the segments that authenticate it and lead to the target, and the rest of their chain.

    Without `segments`, the snapshot alone is the result, and its own root key must authenticate it. `warnings`
    mean that the archive has entries outside the plan, and `clock_warnings` that its times are unreliable.
    """

    target: RecoveryTarget
    snapshot: StoredSnapshot
    segments: tuple[SegmentName, ...] = ()
    later_segments: tuple[SegmentName, ...] = ()
    warnings: tuple[str, ...] = ()
    clock_warnings: tuple[str, ...] = ()

    @property
    def log_prefix(self) -> str:
        """Return what precedes a segment's `path` in the name of its object."""
        return _get_log_prefix(self.snapshot.series)

    @property
    def anchor(self) -> SegmentName | None:
        """Return the segment that authenticates the snapshot."""
        tag = compute_snapshot_tag(self.snapshot.name)
        return next((segment for segment in self.segments if segment.snapshot_tag == tag), None)

    def describe_shortfall(self) -> list[str]:
        """Return a warning if the objects end before the target time. An idle cluster looks like an outage."""
        end_micros = self.segments[-1].time_micros if self.segments else seconds_to_micros(self.snapshot.started_at)
        if self.target.time is None or end_micros >= seconds_to_micros(self.target.time):
            return []
        subject = "the archived log ends at" if self.segments else "the closest snapshot is of"
        return [f"the target was not reached: {subject} {format_micros(end_micros)}, so any later write is missing"]


async def find_plans(
    store: ObjectStore, snapshots: Sequence[StoredSnapshot], target: RecoveryTarget
) -> AsyncGenerator[RecoveryPlan]:
    """Yield the plans that lead from one backup's snapshots to the target, best first. Raises ArchiveGap if none do."""
    candidates = _rank_snapshots(snapshots, target)
    if not candidates:
        raise ArchiveGap(f"{store.url} has no snapshot that precedes the target", None)
    has_plan = False
    start = 0
    while True:  # list the segments of one snapshot, then of three, then of seven: the first is nearly always used
        batch = candidates[start : 2 * start + 1]
        first_index = min(snapshot.index for snapshot in batch)
        since = min(snapshot.started_at for snapshot in snapshots if snapshot.index >= first_index)
        chains = SegmentChains([name async for name, _ in iter_stored_segments(store, batch[0].series, since)])
        for snapshot in batch:
            if (plan := _build_plan(chains, snapshot, target)) is not None:
                has_plan = True
                yield _add_clock_warning(plan, chains, snapshots)
        start += len(batch)
        if start == len(candidates):
            break
    if not has_plan:
        yield _add_clock_warning(_build_snapshot_plan(chains, candidates, target), chains, snapshots)


def select_latest_plan(chains: SegmentChains, snapshots: Sequence[StoredSnapshot]) -> RecoveryPlan:
    """Return the plan that `find_plans` tries first for the latest state. Raises ArchiveGap."""
    target = RecoveryTarget()
    candidates = _rank_snapshots(snapshots, target)
    plans = (_build_plan(chains, snapshot, target) for snapshot in candidates)
    return next(filter(None, plans), None) or _build_snapshot_plan(chains, candidates, target)


def _rank_snapshots(snapshots: Sequence[StoredSnapshot], target: RecoveryTarget) -> list[StoredSnapshot]:
    """Return the snapshots that precede the target, closest first. Only within a series are indexes comparable."""
    candidates = [snapshot for snapshot in snapshots if _precedes(snapshot, target)]
    candidates.sort(key=lambda snapshot: (snapshot.started_at, snapshot.index), reverse=True)
    if target.time is None or len(candidates) == len(snapshots):
        candidates.sort(key=lambda snapshot: snapshot.index if snapshot.series else 0, reverse=True)
    return candidates


def _add_clock_warning(plan: RecoveryPlan, chains: SegmentChains, snapshots: Sequence[StoredSnapshot]) -> RecoveryPlan:
    """Warn if the plan ends in a period that occurs twice, because a snapshot is dated before earlier log entries."""
    if plan.target.index is not None:
        return plan
    end_time = plan.segments[-1].time if plan.segments else plan.snapshot.started_at
    target_time = plan.target.time or end_time
    points = [(snapshot.index, False, float(snapshot.started_at)) for snapshot in snapshots]
    points += [(segment.last_index, True, segment.time) for segment in chains.list_live_segments()]
    latest_time = 0.0
    for index, is_segment, time in sorted(points):
        is_step = not is_segment and latest_time > time + CLOCK_SKEW_SECONDS_MAX
        if is_step and time <= max(target_time, end_time) and min(target_time, end_time) <= latest_time:
            warning = (
                f"the backup's times go back from {format_rfc3339(latest_time)} to {format_rfc3339(time)} at index"
                f" {index}, because a clock was wrong or the storage was rolled back; check the result or use -to-index"
            )
            return replace(plan, clock_warnings=(warning,))
        latest_time = max(latest_time, time)
    return plan


def _precedes(snapshot: StoredSnapshot, target: RecoveryTarget) -> bool:
    return target.includes(snapshot.index, seconds_to_micros(snapshot.started_at))


def _get_log_prefix(series: Series | None) -> str:
    return "" if series is None else series.log_prefix


async def iter_stored_segments(
    store: ObjectStore, series: Series | None, since: float
) -> AsyncGenerator[tuple[SegmentName, StoredObject]]:
    """Yield each segment that may follow a snapshot of the time `since`. Raises ArchiveError."""
    if series is None:
        return
    prefix = series.log_prefix
    start_after = prefix + build_segment_bound(compute_earliest_micros(since))
    pacer = Pacer()
    count = 0
    async for stored in store.list(prefix + SEGMENTS, start_after=start_after):
        if (name := parse_segment_name(stored.name.removeprefix(prefix))) is not None:
            count += 1
            yield name, stored
        if count > SEGMENTS_MAX:
            raise ArchiveError(f"more than {SEGMENTS_MAX:,} segments follow {store.url}/{start_after}")
        await pacer.add_work()


async def find_first_anchor(store: ObjectStore, snapshots: Sequence[StoredSnapshot]) -> SegmentName | None:
    """Return the earliest segment that authenticates one of a backup's snapshots. Raises ArchiveError.

    Its time is a valid target, whereas the time in a snapshot's name precedes the snapshot's state.
    """
    tags = {compute_snapshot_tag(snapshot.name) for snapshot in snapshots}
    since = min(snapshot.started_at for snapshot in snapshots)
    async with aclosing(iter_stored_segments(store, snapshots[0].series, since)) as segments:
        async for segment, _ in segments:
            if segment.snapshot_tag in tags:
                return segment
    return None


def find_anchor(chains: SegmentChains, snapshot: StoredSnapshot) -> SegmentName | None:
    """Return the segment that authenticates a snapshot, unless the log between the two is incomplete."""
    anchor = chains.anchors.get(compute_snapshot_tag(snapshot.name))
    is_complete = anchor is not None and chains.find_first(anchor, snapshot.index).after_index <= snapshot.index
    return anchor if is_complete else None


def _build_plan(chains: SegmentChains, snapshot: StoredSnapshot, target: RecoveryTarget) -> RecoveryPlan | None:
    anchor = find_anchor(chains, snapshot)
    if anchor is None:
        is_last = not chains.leaves or snapshot.index >= chains.leaves[0].last_index
        is_sufficient = is_last if target.index is None else target.index == snapshot.index
        return RecoveryPlan(target, snapshot) if is_sufficient else None
    leaf = chains.find_leaf(anchor)
    is_latest = not chains.leaves or leaf == chains.leaves[0]
    if not target.is_reached_by(leaf) and not (is_latest and target.index is None):
        return None
    chain = chains.build_chain(anchor, snapshot.index)
    count = next(
        (count for count, segment in enumerate(chain, 1) if segment >= anchor and target.is_reached_by(segment)),
        len(chain),
    )
    other_leaf = next((other for other in chains.leaves if other != leaf and _is_after(chains, other, anchor)), None)
    warnings = () if other_leaf is None else (_describe_other_history(other_leaf),)
    return RecoveryPlan(target, snapshot, tuple(chain[:count]), tuple(chain[count:]), warnings)


def _is_after(chains: SegmentChains, leaf: SegmentName, anchor: SegmentName) -> bool:
    """Return whether a branch was still written after a snapshot's anchor."""
    if leaf.timeline != anchor.timeline and not chains.ended_timelines.isdisjoint((leaf.timeline, anchor.timeline)):
        return leaf.last_index > anchor.last_index
    return leaf > anchor


def _describe_other_history(leaf: SegmentName) -> str:
    return (
        f"the archive has another history, up to {format_micros(leaf.time_micros)}, which is neither recovered nor"
        " listed: the cluster was restored or rolled back, its log has a gap, or a clone of it was running"
    )


def _build_snapshot_plan(
    chains: SegmentChains, snapshots: list[StoredSnapshot], target: RecoveryTarget
) -> RecoveryPlan:
    """Return the latest snapshot alone if no log was archived between it and the target. Raises ArchiveGap."""
    latest = snapshots[0]
    end = math.inf if target.time is None else target.time
    has_log = any(latest.started_at < segment.time <= end for segment in chains.segments)
    if target.index is None and not has_log and find_anchor(chains, latest) is None:
        return RecoveryPlan(target, latest, warnings=("no log was archived between the snapshot and the target",))
    anchors = [find_anchor(chains, snapshot) for snapshot in snapshots]
    reachable_index, reachable_time = max(
        [(snapshot.index, float(snapshot.started_at)) for snapshot in snapshots]
        + [(leaf.last_index, leaf.time) for leaf in map(chains.find_leaf, filter(None, anchors))]
    )
    raise ArchiveGap(
        _describe_gap(chains, _get_log_prefix(latest.series), reachable_time), reachable_time, reachable_index
    )


def _describe_gap(chains: SegmentChains, prefix: str, reachable_time: float) -> str:
    later = (segment for segment in chains.segments if segment.time > reachable_time)
    resumed = next((segment for segment in later if chains.find_parent(segment) is None), None)
    if resumed is None and (rivals := chains.find_rivals()):
        return f"{prefix}{rivals[0].path} and {prefix}{rivals[1].path} claim to be the same segment"
    if resumed is None and chains.leaves and chains.leaves[0].time > reachable_time:
        return f"no snapshot leads to {prefix}{chains.leaves[0].path}, or another object claims to replace it"
    if resumed is None:
        return "the archived log does not lead from a snapshot to the target"
    return describe_unreachable_segment(prefix, resumed)


def describe_unreachable_segment(prefix: str, resumed: SegmentName) -> str:
    """Say what is missing before a segment whose parent is not listed."""
    if resumed.parent_id == NO_PARENT:
        return (
            f"the log was interrupted, and a new timeline starts with {prefix}{resumed.path},"
            " but has no snapshot before the target"
        )
    return f"the segment {resumed.parent_id}, which precedes {prefix}{resumed.path}, is missing"
