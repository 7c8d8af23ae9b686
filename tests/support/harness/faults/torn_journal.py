"""Journals that lost what they had confirmed, as after a disk that said it synced and did not."""

from pathlib import Path

from strongroom_cluster.segment import HEADER_BYTES


def cut(journal: Path, count: int) -> int:
    """Replace the last `count` written bytes of the newest file by zeros, but not its head; how many there were."""
    path = max(journal.glob("*.log"))
    content = path.read_bytes()
    end = len(content.rstrip(b"\x00"))
    count = min(count, end - HEADER_BYTES)
    path.write_bytes(content[: end - count] + bytes(len(content) - end + count))
    return count
