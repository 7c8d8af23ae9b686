"""Corrupt a journal as a disk does that acknowledges a sync without performing it."""

from pathlib import Path

from strongroom_cluster.segment import HEADER_BYTES


def cut(journal: Path, count: int) -> int:
    """Zero the last `count` written bytes of the latest segment, except its header. Return the number zeroed."""
    path = max(journal.glob("*.log"))
    content = path.read_bytes()
    end = len(content.rstrip(b"\x00"))
    count = min(count, end - HEADER_BYTES)
    path.write_bytes(content[: end - count] + bytes(len(content) - end + count))
    return count
