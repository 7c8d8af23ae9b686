"""Timelines: each promotion starts one, as in PostgreSQL. Their order decides which site is the primary."""

from collections.abc import Sequence
from typing import Final
from zlib import crc32

import msgspec
from msgspec.structs import replace

from strongroom_cluster.history import CommittedEntry

TIMELINES_MAX: Final = 32
"""How many timelines a site remembers. Older ones matter only to a site that missed all these promotions."""


class Position(msgspec.Struct, frozen=True, array_like=True):
    """An entry in the log of the site with the cluster ID `site`.

    Terms alone do not identify an entry: after a quorum recovery, a term may be used a second time. Nor does the empty
    command of an election or a membership change. `checksum` is therefore that of the last write up to `index`, whose
    index is `write_index`. Both are 0 if that write is unknown.
    """

    site: str = ""
    index: int = 0
    term: int = 0
    checksum: int = 0
    write_index: int = 0

    def advance(self, entries: Sequence[CommittedEntry]) -> "Position":
        """Return the position after the entries that follow this one."""
        end = entries[-1] if entries else CommittedEntry(self.index, self.term, None)
        write = next((entry for entry in reversed(entries) if entry.command), None)
        return replace(self, index=end.at, term=end.term) if write is None else build_position(self.site, end, write)

    def matches(self, entry: CommittedEntry) -> bool:
        """Return whether a log's entry from `write_index` to `index` agrees with the position's own log."""
        if entry.at == self.index and entry.term != self.term:
            return False
        if entry.command is None or not self.write_index:
            return True
        return crc32(entry.command) == self.checksum if entry.at == self.write_index else not entry.command


class Timeline(msgspec.Struct, frozen=True, array_like=True):
    """A period with one primary, whose writes follow `start` in its own log.

    `fork` is the last entry of the previous primary that survived. With `is_exact`, that primary had been demoted and
    wrote nothing after it.
    """

    number: int
    start: Position
    fork: Position = Position()
    is_exact: bool = True

    @property
    def site(self) -> str:
        """Return the cluster ID of the timeline's primary."""
        return self.start.site

    def supersedes(self, other: "Timeline") -> bool:
        """Return whether this timeline wins. Of two with the same number, the lower cluster ID does."""
        return self.number > other.number or (self.number == other.number and self.site < other.site)


def build_position(site: str, entry: CommittedEntry, last_write: CommittedEntry | None) -> Position:
    """Return the position of an entry in a site's log. `last_write` is the last entry up to it that has a command."""
    if last_write is None or not last_write.command:
        return Position(site, entry.at, entry.term)
    return Position(site, entry.at, entry.term, crc32(last_write.command), last_write.at)


def is_switchover(own: Sequence[Timeline], other: Sequence[Timeline]) -> bool:
    """Return whether the other site took over directly from this site's latest timeline, with all its writes."""
    return len(other) > 1 and other[-2] == own[-1] and other[-1].is_exact


def find_surviving_position(site: str, own: Sequence[Timeline], winning: Sequence[Timeline]) -> Position | None:
    """Return the entry in the log of `site` after which its writes are not in the winning history, if it is known."""
    forks = [timeline.fork for timeline in winning if timeline not in own and timeline.fork.site == site]
    abandoned = [timeline for timeline in own if timeline not in winning and timeline.number >= winning[0].number]
    starts = [timeline.start for timeline in abandoned if timeline.site == site]
    return min([*forks, *starts], key=lambda position: position.index, default=None)


def has_write(timelines: Sequence[Timeline], applied: Position, site: str, index: int) -> bool:
    """Return whether a state with this history, which has applied the latest timeline up to `applied`, has a write."""
    ends = [*(timeline.fork for timeline in timelines[1:]), applied]
    return any(
        timeline.site == end.site == site
        and index <= end.index
        and (timeline.number == 1 or timeline.start.index < index)
        for timeline, end in zip(timelines, ends, strict=False)
    )
