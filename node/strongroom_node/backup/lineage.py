"""Tell whether the current state descends from a snapshot, which means that it has had all of the snapshot's writes.

Log indexes cannot tell, because a storage that returns from a backup uses them again. So the history is divided into
*eras* with random IDs. An era ends whenever the history could fork: before the first write of a newly active node, and
in an exact restore or a recovery. A snapshot is an ancestor if this state had its era, up to the snapshot's position.

Below `core/lineage/`, `current` has the current era, and `ended/<number>` a former one with its last positions.
Data without these records is in era 0.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.shipping.timelines import Position
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.write_future import WriteFuture

PREFIX: Final = "core/lineage/"
_CURRENT_KEY: Final = PREFIX + "current"

ERAS_MAX: Final = 10_000
"""The ended eras that are retained, in about 2 MB: a year of hourly elections. An older snapshot is no ancestor."""

_ID_CHARACTERS: Final = 16  # 95 bits, so that no two copies of a cluster choose the same ID


class Era(msgspec.Struct, frozen=True):
    """A part of the history. `ends` has its last position in each site's log, once it has ended."""

    number: int = 0
    id: str = ""
    ends: tuple[Position, ...] = ()


_decode_era: Final = msgspec.msgpack.Decoder(Era).decode


def get_snapshot_position(contents: ArchiveContents) -> Position:
    """Return the last entry that a snapshot has of its primary site's log."""
    with suppress(msgspec.ValidationError):  # only a secondary's snapshot has it
        return msgspec.convert(contents.meta.get("primary_position"), Position)
    return Position(str(contents.meta.get("cluster_id", "")), contents.index, contents.term)


def start_era(barrier: Barrier, ends: Iterable[Position]) -> WriteFuture:
    """End the current era at these positions, and start another."""
    with barrier.root_view.transaction() as tx:
        try:
            era = tx.get_cached(_CURRENT_KEY, _decode_era) or Era()
        except FrameInvalid:  # this precedes every write, so it must not fail
            era = Era(id=random_base62(_ID_CHARACTERS))
    eras = {
        _build_ended_key(era): Era(era.number, era.id, tuple(ends)),
        _CURRENT_KEY: Era(era.number + 1, random_base62(_ID_CHARACTERS)),
    }
    return barrier.submit({key.encode(): msgspec.msgpack.encode(each) for key, each in eras.items()})


def is_ancestor(snapshot: Barrier, position: Position, current: Barrier, current_positions: Iterable[Position]) -> bool:
    """Return whether `current` descends from a snapshot. It has each site's log up to `current_positions`."""
    era = _read_era(snapshot, _CURRENT_KEY)
    if era == _read_era(current, _CURRENT_KEY):
        return any(_is_within(position, end) for end in current_positions)
    ended_era = _read_era(current, _build_ended_key(era))
    return ended_era.id == era.id and any(_is_within(position, end) for end in ended_era.ends)


def _is_within(position: Position, end: Position) -> bool:
    # An era's last entry is usually the empty one of an election, where another history has a write of an older term.
    is_last_entry = position.index == end.index and end.term in {0, position.term}
    return position.site == end.site and (position.index < end.index or is_last_entry)


def _read_era(barrier: Barrier, key: str) -> Era:
    return barrier.root_view.get_cached(key, _decode_era) or Era()


def _build_ended_key(era: Era) -> str:
    return f"{PREFIX}ended/{era.number % ERAS_MAX}"
