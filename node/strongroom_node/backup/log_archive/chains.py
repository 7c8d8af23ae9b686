"""Link segments by their names. No I/O.

The segments of a timeline form a tree. It forks where a deposed leader or a retry uploaded the same entries as another
segment, or where the cluster's storage was rolled back. A *leaf* is a segment that no other continues.

The log index orders the timelines of a series, because it keeps increasing through a restore, whatever the clock says.
"""

from collections.abc import Iterable

from strongroom_node.backup.log_archive.names import SegmentName


class SegmentChains:
    """The listed segments. At a fork, a chain follows the branch that was written last."""

    def __init__(self, names: Iterable[SegmentName]) -> None:
        self.segments = sorted(names)
        self.anchors = {segment.snapshot_tag: segment for segment in self.segments if segment.snapshot_tag}
        """The segments that authenticate a snapshot, by its tag."""
        self.leaves: list[SegmentName] = []
        """The leaves that no sibling supersedes, latest first; see also `_reinstate_hidden_end`."""
        self._by_id = {segment.id: segment for segment in self.segments}
        self._next: dict[SegmentName, SegmentName] = {}
        self._leaf_of: dict[SegmentName, SegmentName] = {}
        self.ended_timelines = _find_ended_timelines(self.segments)
        """The timelines that a later one has replaced."""
        self._link_segments()
        self.leaves.sort(key=lambda leaf: leaf.timeline in self.ended_timelines)
        self._reinstate_hidden_end()

    def find_parent(self, segment: SegmentName) -> SegmentName | None:
        """Return the segment that this one continues, if it is listed."""
        parent = self._by_id.get(segment.parent_id)
        return parent if parent is not None and segment.follows(parent) else None

    def find_rivals(self) -> tuple[SegmentName, SegmentName] | None:
        """Return two names with one ID. The later one hides the other from its children."""
        return next(((name, self._by_id[name.id]) for name in self.segments if self._by_id[name.id] != name), None)

    def list_live_segments(self) -> list[SegmentName]:
        """Return the segments that lead to one of the `leaves`."""
        return [*self._next, *self.leaves]

    def find_leaf(self, segment: SegmentName) -> SegmentName:
        """Return the end of the chain that passes through a segment."""
        return self._leaf_of.get(segment, segment)

    def find_first(self, segment: SegmentName, index: int) -> SegmentName:
        """Return the latest ancestor that starts at or before `index`, or else the earliest one that is listed."""
        while segment.after_index > index and (parent := self.find_parent(segment)) is not None:
            segment = parent
        return segment

    def build_chain(self, anchor: SegmentName, index: int) -> list[SegmentName]:
        """Return the chain through `anchor`, from `find_first` to its leaf."""
        chain = [anchor]
        while chain[-1].after_index > index and (parent := self.find_parent(chain[-1])) is not None:
            chain.append(parent)
        chain.reverse()
        while (child := self._next.get(chain[-1])) is not None:
            chain.append(child)
        return chain

    def _link_segments(self) -> None:
        # A later term wins even if the deposed leader's clock was ahead, because that leader archived no further.
        latest_writers: dict[tuple[str, str], tuple[int, int]] = {}
        for segment in self.segments:
            siblings = (segment.timeline, segment.parent_id)
            latest_writers[siblings] = max(latest_writers.get(siblings, (0, 0)), (segment.term, segment.time_micros))
        for segment in reversed(self.segments):  # children come before their parents
            if segment not in self._next:
                if (segment.term, segment.time_micros) < latest_writers[segment.timeline, segment.parent_id]:
                    continue
                self.leaves.append(segment)
            leaf = self.find_leaf(segment)
            parent = self.find_parent(segment)
            if parent is not None and leaf > self.find_leaf(parent):
                self._next[parent] = segment
                self._leaf_of[parent] = leaf

    def _reinstate_hidden_end(self) -> None:
        """Count a segment after the latest leaf as a leaf, unless that leaf's term shows that its writer was deposed.

        A reader authenticates only the chain that it follows. So an added name, which object lock does not prevent,
        could otherwise supersede the end of the log without ever being read.
        """
        for segment in reversed(self.segments):
            if segment.time_micros <= self.leaves[0].time_micros:
                return
            if segment.term >= self.leaves[0].term and segment.timeline not in self.ended_timelines:
                self.leaves.insert(0, segment)


def _find_ended_timelines(segments: Iterable[SegmentName]) -> set[str]:
    """Return the timelines for which another one starts at a later index, and reaches at least as far."""
    ranges: dict[str, tuple[int, int]] = {}
    for segment in segments:
        first, last = ranges.get(segment.timeline, (segment.after_index, segment.last_index))
        ranges[segment.timeline] = (min(first, segment.after_index), max(last, segment.last_index))
    ended = set()
    reached_index = -1
    for timeline in reversed(sorted(ranges, key=ranges.__getitem__)):  # noqa: C413 - in a tie, the later time wins
        if ranges[timeline][1] <= reached_index:
            ended.add(timeline)
        reached_index = max(reached_index, ranges[timeline][1])
    return ended
