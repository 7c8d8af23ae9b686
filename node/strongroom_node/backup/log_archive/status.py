"""The status of a log archive, which a node without one also reports."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ArchiveStatus:
    """The state of a schedule's archive. Times are Unix seconds; 0 means never, or that every write is archived."""

    archived_index: int = 0
    archived_time: float = 0.0
    recoverable_from: float = 0.0
    gap_time: float = 0.0
    unarchived_since: float = 0.0
    error: str = ""
    is_current: bool = False
    """Whether the archive continues with this node's log, and waits for no snapshot."""


@dataclass(frozen=True, slots=True)
class Period:
    """A range in which every time and index can be recovered. A snapshot without a log is a single point."""

    start_time: float
    end_time: float
    first_index: int
    last_index: int
