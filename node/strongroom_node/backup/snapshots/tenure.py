"""Distinguish the active node's snapshots from those of a clone, which a copy of the disk or database has created."""

from collections.abc import Iterable
from typing import Final

from strongroom_node.backup.snapshots.layout import StoredSnapshot
from strongroom_storage.crypto.entropy import random_bytes

_TAG_BYTES: Final = 3


class WriterTenure:
    """One period in which a node is active. No earlier leader of its log saved a snapshot above `start_index`."""

    def __init__(self, start_index: int) -> None:
        self._start_index = start_index
        self._tag = random_bytes(_TAG_BYTES)
        self._count = 0

    def generate_nonce(self) -> bytes:
        """Return the four bytes that end the name of the next snapshot."""
        self._count += 1
        return self._tag + bytes([self._count % 256])

    def find_foreign_snapshot(self, snapshots: Iterable[StoredSnapshot], file_prefix: str) -> StoredSnapshot | None:
        """Return a snapshot of the series that another writer with the same schedule has saved, if there is one."""
        for snapshot in snapshots:
            prefix, _, _, nonce = snapshot.name.rpartition("/")[2].rsplit("-", 3)
            if prefix == file_prefix and snapshot.index > self._start_index and not nonce.startswith(self._tag.hex()):
                return snapshot
        return None
