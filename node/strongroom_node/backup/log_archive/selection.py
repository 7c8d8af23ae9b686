"""Select the snapshot and the segments that lead to a target, from the names of the objects alone.

Nothing here is authenticated. `LogReader` verifies that a plan's objects are what their names claim.
"""

import math
from collections.abc import AsyncGenerator
from typing import Final

import msgspec

from strongroom_node.backup.log_archive.chains import SegmentChains
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap
from strongroom_node.backup.log_archive.names import (
    CLOCK_STEP_SECONDS_MAX,
    NO_PARENT,
    SEGMENTS,
    SegmentName,
    build_segment_bound,
    compute_earliest_micros,
    compute_snapshot_tag,
    parse_segment_name,
)
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.layout import Series, StoredSnapshot, list_snapshots
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros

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

    Without `segments`, the snapshot alone is the result, and its own root key must authenticate it.
    """

    target: RecoveryTarget
    snapshot: StoredSnapshot
    segments: tuple[SegmentName, ...] = ()
    later_segments: tuple[SegmentName, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def log_prefix(self) -> str:
        """Return what precedes a segment's `path` in the name of its object."""
        return _get_log_prefix(self.snapshot.series)

    @property
    def anchor(self) -> SegmentName | None:
        """Return the segment that authenticates the snapshot."""
        tag = compute_snapshot_tag(self.snapshot.name)
        return next((segment for segment in self.segments if segment.snapshot_tag == tag), None)


async def find_plans(store: ObjectStore, series: Series | None, target: RecoveryTarget) -> AsyncGenerator[RecoveryPlan]:
    """Yield the plans that reach the target, latest snapshot first. Raises ArchiveGap if there is none."""
    snapshots = [
        snapshot
        for snapshot in await list_snapshots(store, series)
        if snapshot.series == series and _precedes(snapshot, target)
    ]
    snapshots.sort(key=lambda snapshot: (snapshot.started_at, snapshot.index), reverse=True)
    if not snapshots:
        raise ArchiveGap(f"{store.url} has no snapshot that precedes the target", None)
    has_plan = False
    start = 0
    while True:  # list the segments of one snapshot, then of three, then of seven: the first is nearly always used
        batch = snapshots[start : 2 * start + 1]
        chains = SegmentChains(await _list_segments(store, series, batch[-1]))
        for snapshot in batch:
            if (plan := _build_plan(chains, snapshot, target)) is not None:
                has_plan = True
                yield plan
        start += len(batch)
        if start == len(snapshots):
            break
    if not has_plan:
        yield _build_snapshot_plan(chains, snapshots, target)


def _precedes(snapshot: StoredSnapshot, target: RecoveryTarget) -> bool:
    return target.includes(snapshot.index, seconds_to_micros(snapshot.started_at))


def _get_log_prefix(series: Series | None) -> str:
    return "" if series is None else series.log_prefix


async def _list_segments(store: ObjectStore, series: Series | None, since: StoredSnapshot) -> list[SegmentName]:
    if series is None:
        return []
    prefix = series.log_prefix
    start_after = prefix + build_segment_bound(compute_earliest_micros(since.started_at))
    names = []
    async for stored in store.list(prefix + SEGMENTS, start_after=start_after):
        if (name := parse_segment_name(stored.name.removeprefix(prefix))) is not None:
            names.append(name)
        if len(names) > SEGMENTS_MAX:
            raise ArchiveError(f"more than {SEGMENTS_MAX:,} segments follow {store.url}/{since.name}")
    return names


def _find_anchor(chains: SegmentChains, snapshot: StoredSnapshot) -> SegmentName | None:
    """Return the segment that authenticates a snapshot, unless the log between the two is incomplete."""
    anchor = chains.anchors.get(compute_snapshot_tag(snapshot.name))
    is_complete = anchor is not None and chains.find_first(anchor, snapshot.index).after_index <= snapshot.index
    return anchor if is_complete else None


def _build_plan(chains: SegmentChains, snapshot: StoredSnapshot, target: RecoveryTarget) -> RecoveryPlan | None:
    anchor = _find_anchor(chains, snapshot)
    if anchor is None:
        is_last = not chains.segments or _is_after(snapshot, chains.segments[-1])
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
    other_leaf = next((other for other in chains.leaves if other != leaf and other > anchor), None)
    warnings = () if other_leaf is None else (_describe_other_history(other_leaf),)
    return RecoveryPlan(target, snapshot, tuple(chain[:count]), tuple(chain[count:]), warnings)


def _is_after(snapshot: StoredSnapshot, segment: SegmentName) -> bool:
    """Return whether a snapshot is later than a segment. The reader verifies its index, but its time only roughly."""
    margin_seconds = 0 if snapshot.index >= segment.last_index else CLOCK_STEP_SECONDS_MAX
    return snapshot.started_at > segment.time + margin_seconds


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
    if target.index is None and not has_log and _find_anchor(chains, latest) is None:
        return RecoveryPlan(target, latest, warnings=("no log was archived between the snapshot and the target",))
    reachable_time = max(
        float(snapshot.started_at) if anchor is None else chains.find_leaf(anchor).time
        for snapshot in snapshots
        for anchor in [_find_anchor(chains, snapshot)]
    )
    raise ArchiveGap(_describe_gap(chains, _get_log_prefix(latest.series), reachable_time), reachable_time)


def _describe_gap(chains: SegmentChains, prefix: str, reachable_time: float) -> str:
    later = (segment for segment in chains.segments if segment.time > reachable_time)
    resumed = next((segment for segment in later if chains.find_parent(segment) is None), None)
    if resumed is None and chains.leaves and chains.leaves[0].time > reachable_time:
        return f"no snapshot leads to {prefix}{chains.leaves[0].path}, or another object claims to replace it"
    if resumed is None:
        return "the archived log does not lead from a snapshot to the target"
    if resumed.parent_id == NO_PARENT:
        return (
            f"the log was interrupted, and a new timeline starts with {prefix}{resumed.path},"
            " but has no snapshot before the target"
        )
    return f"the segment {resumed.parent_id}, which precedes {prefix}{resumed.path}, is missing"
