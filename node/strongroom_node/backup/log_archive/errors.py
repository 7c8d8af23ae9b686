"""The errors of reading a log archive. A failure of the object store itself remains a `RequestError`."""

from strongroom_node.sdk.parsing.timestamps import format_rfc3339


class ArchiveError(Exception):
    """The archive cannot be used. The message names the object at fault, and contains no secret."""


class SnapshotRejected(ArchiveError):
    """A plan's snapshot cannot be used, but an earlier one may be."""


class ArchiveGap(ArchiveError):
    """The log does not reach the target. `reachable_time` is the last time that it reaches, in Unix seconds."""

    def __init__(self, reason: str, reachable_time: float | None, reachable_index: int = 0) -> None:
        advice = (
            "no earlier time can be reached"
            if reachable_time is None
            else f"the last time that can be reached is {format_rfc3339(reachable_time)}"
        )
        super().__init__(f"{reason}; {advice}")
        self.reachable_time = reachable_time
        self.reachable_index = reachable_index
