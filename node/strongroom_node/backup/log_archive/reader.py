"""Read the verified entries of a recovery plan, in bounded memory."""

import asyncio
import hmac
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from datetime import datetime
from typing import Final, NamedTuple

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap, SnapshotRejected
from strongroom_node.backup.log_archive.names import CLOCK_STEP_SECONDS_MAX, SegmentName
from strongroom_node.backup.log_archive.segment import (
    SEGMENT_BYTES_MAX,
    Segment,
    SegmentEntry,
    compute_digest,
    decrypt_segment,
    read_key_term,
)
from strongroom_node.backup.log_archive.selection import RecoveryPlan
from strongroom_node.sdk.errors import ObjectUnusable
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros, seconds_to_micros
from strongroom_storage.barrier.keyring import Keyring

CONCURRENT_READS_MAX: Final = 16
"""A day's 17,000 segments take half a minute at 30 ms each, and the full ones in flight take 32 MiB."""

ObjectReader = Callable[[str, int], Awaitable[bytes]]
"""Takes an object's name and a size limit, and returns its content. Raises ObjectUnusable for that object alone."""


class ArchivedEntry(NamedTuple):
    """A verified command, which was committed no later than `time`, in Unix seconds."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which nothing uses
    time: float
    command: bytes


class _VerifiedSegment(NamedTuple):
    name: SegmentName
    content: Segment
    digest: bytes
    key_term: int


class LogReader:
    """Reads one plan: call `verify_snapshot`, then `read_entries`, then optionally `read_later_entries`.

    `keyring` may be None for a plan without segments. `reached_index` and `reached_time` describe the state so far,
    and `warnings` say why it may not be the state at the target's time.
    """

    def __init__(self, read_object: ObjectReader, plan: RecoveryPlan, keyring: Keyring | None) -> None:
        self.plan = plan
        self.segments_read = 0
        self.reached_index = plan.snapshot.index
        self.reached_time = 0.0
        self.storage_format = 0  # the highest of the segments read so far
        self.warnings = list(plan.clock_warnings)
        self._read_object = read_object
        self._keyring = keyring
        self._is_snapshot_verified = False
        self._complete_count = 0  # the leading segments without an entry after the target

    @property
    def covered_index(self) -> int:
        """Return `reached_index`, or the end of its segment if only entries without a command follow."""
        complete_index = self.plan.segments[self._complete_count - 1].last_index if self._complete_count else 0
        return max(self.reached_index, complete_index)

    async def verify_snapshot(self, contents: ArchiveContents) -> None:
        """Check that a loaded snapshot is the plan's, and precedes the target. Raises SnapshotRejected.

        The log authenticates the snapshot. If the plan has no segments, the caller must check the snapshot's own MAC.
        """
        plan = self.plan
        subject = f"the snapshot {plan.snapshot.name}"
        if contents.index != plan.snapshot.index:
            raise SnapshotRejected(f"{subject} was renamed or replaced: it has index {contents.index}")
        time_micros = await self._authenticate(contents) if plan.segments else self._read_stated_time(contents)
        if not plan.target.includes(contents.index, time_micros):
            raise SnapshotRejected(f"{subject} was started just after the target")
        self.reached_time = time_micros / MICROSECONDS
        self._is_snapshot_verified = True

    async def read_entries(self) -> AsyncGenerator[ArchivedEntry]:
        """Yield the commands between the snapshot and the target. Raises ArchiveGap."""
        target = self.plan.target
        is_past_target = False
        has_clock_step = False
        async with aclosing(self._read_chain(self.plan.segments)) as segments:
            async for segment in segments:
                for entry in segment.content.entries:
                    if is_past_target or entry.index <= self.reached_index:
                        continue
                    if not target.includes(entry.index, entry.time_micros):
                        is_past_target = True
                        if target.time is not None and entry.index <= segment.content.last_estimated_index:
                            self.warnings.append(_describe_estimate(entry, segment.content))
                        continue
                    has_clock_step = segment.content.has_clock_step
                    self.reached_index = entry.index
                    self.reached_time = max(self.reached_time, entry.time_micros / MICROSECONDS)
                    yield ArchivedEntry(entry.index, entry.time_micros / MICROSECONDS, entry.command)
                self.segments_read += 1
                self._complete_count += not is_past_target
        if has_clock_step and target.time is not None:
            self.warnings.append("a clock stepped back near the target, so later writes may be included; use -to-index")

    async def read_later_entries(self) -> AsyncGenerator[ArchivedEntry]:
        """Yield the commands after the target, up to the end of its timeline. Raises ArchiveGap."""
        names = (*self.plan.segments[max(self._complete_count - 1, 0) :], *self.plan.later_segments)
        async with aclosing(self._read_chain(names)) as segments:
            async for segment in segments:
                for entry in segment.content.entries:
                    if entry.index > self.reached_index:
                        yield ArchivedEntry(entry.index, entry.time_micros / MICROSECONDS, entry.command)

    async def _authenticate(self, contents: ArchiveContents) -> int:
        """Compare the snapshot with the log's reference to it, and return its time in microseconds."""
        subject = f"the snapshot {self.plan.snapshot.name}"
        anchor = self.plan.anchor
        if anchor is None or self.plan.segments[0].after_index > contents.index:
            raise SnapshotRejected(f"the segments do not continue {subject}")
        try:
            reference = (await self._read_segment(anchor)).content.snapshot
        except ArchiveError as error:
            raise SnapshotRejected(f"{subject} cannot be authenticated, because {error}") from error
        if reference is None or not hmac.compare_digest(reference.sums, contents.sums):
            raise SnapshotRejected(f"{subject} was modified or replaced: the log refers to other content")
        return reference.time_micros

    def _read_stated_time(self, contents: ArchiveContents) -> int:
        """Return the time in a snapshot's metadata. An old snapshot under a new name must not pass as the latest."""
        snapshot = self.plan.snapshot
        try:
            created = datetime.fromisoformat(contents.meta["created"]).timestamp()
        except (KeyError, TypeError, ValueError, OverflowError) as error:
            raise SnapshotRejected(f"the snapshot {snapshot.name} has no valid time") from error
        if abs(created - snapshot.started_at) > CLOCK_STEP_SECONDS_MAX:
            raise SnapshotRejected(f"the snapshot {snapshot.name} was renamed or replaced: it has another time")
        return seconds_to_micros(min(created, snapshot.started_at))

    async def _read_chain(self, names: Sequence[SegmentName]) -> AsyncGenerator[_VerifiedSegment]:
        if not self._is_snapshot_verified:
            raise ArchiveError("the snapshot must be verified before the log is read")
        reads: deque[asyncio.Future[_VerifiedSegment]] = deque()
        parent: _VerifiedSegment | None = None
        try:
            for position in range(len(names)):
                for name in names[position + len(reads) : position + CONCURRENT_READS_MAX]:
                    reads.append(asyncio.ensure_future(self._read_segment(name)))
                try:
                    segment = await reads.popleft()
                    self._verify_link(parent, segment)
                except ArchiveError as error:
                    reachable_time = max(self.reached_time, parent.name.time if parent else 0.0)
                    raise ArchiveGap(str(error), reachable_time) from error
                self.storage_format = max(self.storage_format, segment.content.storage_format)
                yield segment
                parent = segment
        finally:
            for read in reads:
                read.cancel()
            await asyncio.gather(*reads, return_exceptions=True)

    def _verify_link(self, parent: _VerifiedSegment | None, segment: _VerifiedSegment) -> None:
        if parent is None:
            return
        subject = f"the segment {self.plan.log_prefix}{segment.name.path}"
        if not segment.name.follows(parent.name) or segment.content.parent_digest != parent.digest:
            raise ArchiveError(f"{subject} does not continue {self.plan.log_prefix}{parent.name.path}")
        # Otherwise the holder of a key from before a rekey could append to the archive.
        if segment.key_term < parent.key_term:
            raise ArchiveError(f"{subject} is encrypted with a key that had been replaced")

    async def _read_segment(self, name: SegmentName) -> _VerifiedSegment:
        object_name = self.plan.log_prefix + name.path
        if self._keyring is None:
            raise ArchiveError(f"the segment {object_name} cannot be read without a keyring")
        try:
            data = await self._read_object(object_name, SEGMENT_BYTES_MAX)
            content = decrypt_segment(name, data, self._keyring)
        except ObjectUnusable as error:
            raise ArchiveError("; ".join(error.messages)) from error
        except ArchiveError as error:
            raise ArchiveError(f"the segment {object_name} {error}") from error
        return _VerifiedSegment(name, content, compute_digest(data), read_key_term(data))


def _describe_estimate(first_omitted: SegmentEntry, segment: Segment) -> str:
    return (
        f"writes from before the target may be missing: after a restart, a failover or a clock step, the times of the"
        f" entries {first_omitted.index} to {segment.last_estimated_index} are estimates, from"
        f" {format_micros(first_omitted.time_micros)} on; use a later time or -to-index to include them"
    )
