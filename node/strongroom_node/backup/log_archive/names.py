"""The names of a log archive's objects, below a series' `log_prefix`. No I/O.

    segments/HOUR/TIME-TIMELINE-TERM-AFTER-LAST-PARENT-ID[-SNAPSHOT].seg
    keys/TIME-FINGERPRINT.keys

Names sort by time, so a listing can start at a snapshot's time. A segment's name says enough to select objects without
a key. It is authenticated when the segment is decrypted.
"""

import hashlib
import re
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

SEGMENTS: Final = "segments/"
KEY_SETS: Final = "keys/"

ID_BYTES: Final = 8
NO_PARENT: Final = "start"

CLOCK_STEP_SECONDS_MAX: Final = 60
"""How long before a snapshot its segments may be dated, because the clock stepped back while it was being saved."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_HOUR_CHARACTERS: Final = len("20260301T09")
_TIME: Final = r"\d{8}T\d{6}\.\d{6}Z"
_ID: Final = r"[0-9a-f]{16}"
_NUMBER: Final = r"(0|[1-9]\d{0,17})"
_SEGMENT: Final = re.compile(
    rf"({_TIME})-({_ID})-{_NUMBER}-{_NUMBER}-{_NUMBER}-({_ID}|{NO_PARENT})-({_ID})(?:-({_ID}))?\.seg", re.ASCII
)
_KEY_SET: Final = re.compile(rf"({_TIME})-({_ID})\.keys", re.ASCII)


class SegmentName(NamedTuple):
    """A segment with the entries above `after_index` up to `last_index`, which the leader of `term` uploaded.

    The timeline has no other entry up to `time_micros`. `snapshot_tag` is set if the segment authenticates a snapshot.
    """

    time_micros: int
    timeline: str
    term: int
    after_index: int
    last_index: int
    parent_id: str
    id: str
    snapshot_tag: str = ""

    @property
    def time(self) -> float:
        """Return the time in Unix seconds."""
        return self.time_micros / MICROSECONDS

    @property
    def path(self) -> str:
        """Return the object's name below the log prefix."""
        fields = "-".join(str(field) for field in self[1:] if field != "")
        return f"{build_segment_bound(self.time_micros)}-{fields}.seg"

    def follows(self, parent: SegmentName) -> bool:
        """Return whether this segment continues `parent`."""
        is_linked = (self.timeline, self.parent_id, self.after_index) == (parent.timeline, parent.id, parent.last_index)
        return is_linked and self.time_micros > parent.time_micros


class KeySetName(NamedTuple):
    """A key set. Sets with one `fingerprint` open with the same seals and have the same keys."""

    time_micros: int
    fingerprint: str

    @property
    def path(self) -> str:
        """Return the object's name below the log prefix."""
        return f"{build_key_set_bound(self.time_micros)}-{self.fingerprint}.keys"


def build_segment_bound(time_micros: int) -> str:
    """Return the path that sorts just before the segments of a time."""
    text = _format_time(time_micros)
    return f"{SEGMENTS}{text[:_HOUR_CHARACTERS]}/{text}"


def build_key_set_bound(time_micros: int) -> str:
    """Return the path that sorts just before the key sets of a time."""
    return KEY_SETS + _format_time(time_micros)


def compute_earliest_micros(snapshot_seconds: float) -> int:
    """Return the earliest time of an object that a recovery from a snapshot of this time may need."""
    return max(0, int(snapshot_seconds) - CLOCK_STEP_SECONDS_MAX) * MICROSECONDS


def compute_snapshot_tag(object_name: str) -> str:
    """Return the short form of a snapshot's name that marks the segment which authenticates it."""
    return hashlib.sha256(object_name.encode()).digest()[:ID_BYTES].hex()


def parse_segment_name(path: str) -> SegmentName | None:
    """Parse a path below the log prefix, or return None if it is not a segment's."""
    match = _SEGMENT.fullmatch(path.rpartition("/")[2])
    if match is None or (time_micros := _parse_time(match[1])) is None:
        return None
    if path != f"{SEGMENTS}{match[1][:_HOUR_CHARACTERS]}/{match[0]}" or int(match[4]) > int(match[5]):
        return None
    return SegmentName(
        time_micros, match[2], int(match[3]), int(match[4]), int(match[5]), match[6], match[7], match[8] or ""
    )


def parse_key_set_name(path: str) -> KeySetName | None:
    """Parse a path below the log prefix, or return None if it is not a key set's."""
    match = _KEY_SET.fullmatch(path.removeprefix(KEY_SETS))
    if match is None or (time_micros := _parse_time(match[1])) is None:
        return None
    return KeySetName(time_micros, match[2])


def _format_time(time_micros: int) -> str:
    return (_EPOCH + time_micros * _MICROSECOND).strftime("%Y%m%dT%H%M%S.%fZ")


def _parse_time(text: str) -> int | None:
    try:
        time_micros = (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND
    except ValueError:
        return None
    return time_micros if time_micros >= 0 else None
