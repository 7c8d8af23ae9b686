"""Start another cluster's snapshot on hold, and let no restore end a hold."""

from typing import Final

import msgspec

from strongroom_node.backup.snapshots.restorer import RestoreJob
from strongroom_node.core.hold import (
    HOLD_PREFIX,
    REPORT_PREFIX,
    RESTORED_SNAPSHOT_KEY,
    STATE_KEY,
    RestoredSnapshot,
    TakeoverHold,
    TakeoverState,
    get_copy_start,
)
from strongroom_node.restore.comparison import Comparison
from strongroom_storage.entry import FLAGS_PLAIN, INDEX

_META_CHARACTERS_MAX: Final = 100
"""A forced restore does not authenticate the snapshot's metadata."""


def is_from_another_copy(restored: TakeoverState | None, current: TakeoverState | None, snapshot_index: int) -> bool:
    """Return whether a snapshot with this cluster's keys is from another copy, or from its source after the copying.

    A copy has the keys and the cluster ID of its source, so only the record of its hold tells them apart.
    """
    restored_start = get_copy_start(restored)
    is_recovery = restored is not None and restored.is_recovery
    if restored_start > get_copy_start(current):
        return is_recovery
    if current is None or restored_start == current.converted_at or not current.source_index:
        return False
    # Another copy of the source has its own log indexes, which say nothing about the order.
    return (is_recovery and restored_start > current.source_start) or snapshot_index > current.source_index


def start_hold(job: RestoreJob, now: float) -> None:
    """Put the snapshot's state on hold, which needs none of its keys."""
    contents = job.archive.contents
    snapshot = RestoredSnapshot(
        restored_at=now,
        id=str(contents.meta.get("id", ""))[:_META_CHARACTERS_MAX],
        index=contents.index,
        created=str(contents.meta.get("created", ""))[:_META_CHARACTERS_MAX],
    )
    record = INDEX.pack(job.log_index) + bytes([FLAGS_PLAIN]) + msgspec.msgpack.encode(snapshot)
    job.store.apply([(RESTORED_SNAPSHOT_KEY.encode(), record)])


async def keep_hold(records: Comparison) -> None:
    """Copy the current hold and its report, unless it has ended and the snapshot was saved on hold."""
    current = TakeoverHold(records.current_barrier)
    if current.is_on_hold() or (current.get_state() and not TakeoverHold(records.restored_barrier).is_on_hold()):
        for start in (STATE_KEY, REPORT_PREFIX):
            await records.copy_all(HOLD_PREFIX + start, with_deletions=True)
