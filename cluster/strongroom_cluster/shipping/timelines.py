"""Timelines: each promotion starts one, as in PostgreSQL. Their order decides which site is the primary."""

from collections.abc import Sequence
from typing import Final
from zlib import crc32

import msgspec

from strongroom_cluster.history import CommittedEntry

TIMELINES_MAX: Final = 32
"""How many timelines a site remembers. Older ones matter only to a site that missed all these promotions."""


class Position(msgspec.Struct, frozen=True, array_like=True):
    """An entry in the log of the site with the cluster ID `site`. `checksum` is 0 if the command is unknown.

    Terms alone do not identify an entry: after a quorum recovery, a term may be used a second time.
    """

    site: str = ""
    index: int = 0
    term: int = 0
    checksum: int = 0

    def matches(self, entry: CommittedEntry) -> bool:
        """Return whether a log's entry at this index is the one that the position was taken from."""
        checksum = _compute_checksum(entry)
        return entry.term == self.term and (checksum == self.checksum or not checksum or not self.checksum)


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


def _compute_checksum(entry: CommittedEntry) -> int:
    return 0 if entry.command is None else crc32(entry.command) + 1


def build_position(site: str, entry: CommittedEntry) -> Position:
    """Return the position of an entry in a site's log."""
    return Position(site, entry.at, entry.term, _compute_checksum(entry))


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
