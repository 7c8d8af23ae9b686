"""Timelines: each promotion starts one, as in PostgreSQL. Their order decides which site is the primary."""

from collections.abc import Sequence
from typing import Final
from zlib import crc32

import msgspec
from msgspec.structs import replace

from strongroom_cluster.history import CommittedEntry

TIMELINES_MAX: Final = 32
"""How many timelines a site retains. Older ones matter only to a site that missed all these promotions."""


class Position(msgspec.Struct, frozen=True, array_like=True):
    """An entry in the log of the site with the cluster ID `site`.

    The index and term do not identify an entry, because a term may be reused after a quorum recovery. The entry's own
    checksum is not enough either: elections and membership changes have an empty command. So `write_index` is the index
    of the last write up to `index`, and `checksum` is the CRC-32 of that write. Both are 0 if the write is unknown.
    """

    site: str = ""
    index: int = 0
    term: int = 0
    checksum: int = 0
    write_index: int = 0

    def advance(self, entries: Sequence[CommittedEntry]) -> Position:
        """Return the position of the last of `entries`, which must directly follow this position."""
        end = entries[-1] if entries else CommittedEntry(self.index, self.term, None)
        last_write = next((entry for entry in reversed(entries) if entry.command), None)
        return (
            replace(self, index=end.log_index, term=end.term)
            if last_write is None
            else build_position(self.site, end, last_write)
        )

    def matches(self, entry: CommittedEntry) -> bool:
        """Return whether an entry is consistent with this position.

        The caller must pass an entry whose index is between `write_index` and `index`, inclusive.
        """
        if entry.log_index == self.index and entry.term != self.term:
            return False
        if entry.command is None or not self.write_index:
            return True
        return crc32(entry.command) == self.checksum if entry.log_index == self.write_index else not entry.command


class Timeline(msgspec.Struct, frozen=True, array_like=True):
    """A period with one primary, whose writes follow `start` in its own log.

    `fork` is the last entry of the previous primary that this timeline includes. `is_lossless` means that no write was
    lost: the previous primary had been demoted and wrote nothing after `fork`.
    """

    number: int
    start: Position
    fork: Position = Position()
    is_lossless: bool = msgspec.field(name="is_exact", default=True)

    @property
    def site(self) -> str:
        """Return the cluster ID of the timeline's primary."""
        return self.start.site

    def supersedes(self, remote: Timeline) -> bool:
        """Return whether this timeline supersedes `remote`. The higher number wins, then the lower cluster ID."""
        return self.number > remote.number or (self.number == remote.number and self.site < remote.site)


def build_position(site: str, entry: CommittedEntry, last_write: CommittedEntry | None) -> Position:
    """Return the position of an entry in a site's log. `last_write` is the last entry up to it that has a command."""
    if last_write is None or not last_write.command:
        return Position(site, entry.log_index, entry.term)
    return Position(site, entry.log_index, entry.term, crc32(last_write.command), last_write.log_index)


def is_switchover(local: Sequence[Timeline], remote: Sequence[Timeline]) -> bool:
    """Return whether the other site took over directly from this site's latest timeline, with all its writes."""
    return len(remote) > 1 and remote[-2] == local[-1] and remote[-1].is_lossless


def find_surviving_position(
    site: str, local: Sequence[Timeline], winning_history: Sequence[Timeline]
) -> Position | None:
    """Return the last position in the log of `site` that the winning history includes, or None if it is unknown."""
    forks = [timeline.fork for timeline in winning_history if timeline not in local and timeline.fork.site == site]
    abandoned_timelines = [
        timeline
        for timeline in local
        if timeline not in winning_history and timeline.number >= winning_history[0].number
    ]
    starts = [timeline.start for timeline in abandoned_timelines if timeline.site == site]
    return min([*forks, *starts], key=lambda position: position.index, default=None)


def has_write(timelines: Sequence[Timeline], applied: Position, site: str, index: int) -> bool:
    """Return whether a site's data contains the write at `index` in the log of `site`.

    `timelines` and `applied` describe the site that holds the data. They are its timeline history, and the position
    that it has applied in the latest timeline.
    """
    end_positions = [*(timeline.fork for timeline in timelines[1:]), applied]
    return any(
        timeline.site == end.site == site
        and index <= end.index
        and (timeline.number == 1 or timeline.start.index < index)
        for timeline, end in zip(timelines, end_positions, strict=False)
    )
