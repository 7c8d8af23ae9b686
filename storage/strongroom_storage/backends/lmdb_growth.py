"""Detect when the pages that readers pin take too much of the disk.

While a read transaction is open, LMDB reuses no page that was freed after its start. Each write then adds about 50 KiB
to the file, which never shrinks.
"""

import os
from pathlib import Path
from typing import Final

from strongroom_storage.files import free_bytes

RESERVED_DISK_BYTES: Final = 96 << 20
"""The free space that writes need: 80 MiB for a leader to accept them, and the next journal segment."""

UNUSED_BYTES_MIN: Final = 8 << 20
"""The unused space that a store may always have: half a journal segment."""


def compute_unused_bytes_max(free_disk_bytes: int) -> int:
    """Return the limit of a store's unused space: half of what it and the disk have above the reserve.

    The limit is on the total and not on one reader's share, so that a series of readers cannot fill the disk either.
    """
    return max(UNUSED_BYTES_MIN, free_disk_bytes - RESERVED_DISK_BYTES)


def measure_disk_bytes(descriptor: int) -> int:
    """Return the space that a file takes, without its holes and without blocks that are preallocated after its end."""
    status = os.fstat(descriptor)
    return min(status.st_size, 512 * status.st_blocks)


def find_oldest_reader(reader_table: str) -> int | None:
    """Return the lowest transaction ID in the output of `Environment.readers`, which covers all processes."""
    last_columns = [line.split()[-1] for line in reader_table.splitlines()]
    return min((int(column) for column in last_columns if column.isdecimal()), default=None)


class GrowthMeter:
    """Compares a store's file between writes."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._epoch = -1
        self._disk_bytes = 0
        self._unused_bytes = 0
        self.is_growing = False
        """Whether the last writes have added unused pages to the file."""

    def record(self, epoch: int, disk_bytes: int, used_bytes: int) -> None:
        """Record the sizes, unless nothing was written since the last call."""
        if epoch != self._epoch:
            unused_bytes = disk_bytes - used_bytes
            # New records enlarge only the file, and deletions only its unused part. Pinned pages enlarge both.
            self.is_growing = disk_bytes > self._disk_bytes and unused_bytes > self._unused_bytes
            self._epoch = epoch
            self._disk_bytes = disk_bytes
            self._unused_bytes = unused_bytes

    def is_at_limit(self) -> bool:
        """Return whether the file's unused space must not grow further."""
        unused_bytes = self._unused_bytes
        return unused_bytes > UNUSED_BYTES_MIN and unused_bytes > compute_unused_bytes_max(free_bytes(self._directory))
