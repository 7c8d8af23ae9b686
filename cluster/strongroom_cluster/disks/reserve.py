"""The disk space that a node needs in order to apply the log."""

from typing import Final

# The free space below which a leader rejects commands. It is several times what can be in flight: two commands, the
# unacknowledged entries sent to a follower, and a journal segment.
RESERVE_BYTES: Final = 64 << 20
# On a small disk the full reserve would leave no usable space. The reserve is therefore at most a fifth of the disk,
# which still holds a journal segment and the in-flight data.
_RESERVE_DIVISOR: Final = 5


def compute_reserved_disk_bytes(disk_bytes: int) -> int:
    """Return the reserve for a disk of `disk_bytes`."""
    return min(RESERVE_BYTES, disk_bytes // _RESERVE_DIVISOR)
