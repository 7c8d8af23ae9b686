"""Hash the records that all replicas share, in constant memory and without stalling the event loop.

The scan runs on the loop in short slices. Reading a page releases the GIL, so a thread would compete for it with the
requests for every page.
"""

import asyncio
import hashlib
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import Final

from strongroom_cluster.membership import MEMBERS_KEY
from strongroom_cluster.replicas.decision import UNREADABLE
from strongroom_cluster.replicas.messages import CheckFailed
from strongroom_storage.backends.lmdb import LMDBReadView
from strongroom_storage.entry import FIRST_DATA_KEY
from strongroom_storage.errors import StoreCorrupt

SLICE_SECONDS: Final = 0.002
"""How long a scan works, and then how long it sleeps, so that it takes at most half of the loop's time."""

_PREFETCH_STEP_BYTES: Final = 16 << 20
_READ_BYTES: Final = 256 << 10
_LENGTHS: Final = Struct(">II")


async def prefetch_file(file: Path, size_bytes: int) -> None:
    """Read a large store into the page cache on a thread, so that the scan does not wait for one page at a time."""
    with suppress(OSError):  # free pages may be unreadable
        for step in range(size_bytes // _PREFETCH_STEP_BYTES):
            await asyncio.to_thread(_read_step, file, step * _PREFETCH_STEP_BYTES)


def _read_step(file: Path, offset: int) -> None:
    buffer = bytearray(_READ_BYTES)
    with file.open("rb", buffering=0) as stream:
        stream.seek(offset)
        for _ in range(_PREFETCH_STEP_BYTES // _READ_BYTES):
            stream.readinto(buffer)


class ReplicaScan:
    """One pass over a view. `inspect` is called with each data record, and may raise CheckFailed."""

    def __init__(self, view: LMDBReadView, inspect: Callable[[bytes, bytes], None] | None = None) -> None:
        self.record_count = 0
        self._view = view
        self._inspect = inspect

    async def compute_digest(self) -> bytes:
        """Return the SHA-256 of the records, or `UNREADABLE`. Raises CheckFailed if the view is closed meanwhile."""
        try:
            return await self._hash_records()
        except StoreCorrupt as error:
            if self._view.is_closed:
                raise CheckFailed("the store was replaced during the check") from error
            return UNREADABLE

    async def _hash_records(self) -> bytes:
        digest = hashlib.sha256()
        slice_deadline = time.monotonic() + SLICE_SECONDS
        for key, record in self._view.items():
            self.record_count += 1
            is_data = key >= FIRST_DATA_KEY  # internal counters depend on the release that applied the log
            if is_data or key == MEMBERS_KEY:
                digest.update(_LENGTHS.pack(len(key), len(record)) + key + record)
            if is_data and self._inspect is not None:
                self._inspect(key, record)
            if time.monotonic() >= slice_deadline:
                await asyncio.sleep(SLICE_SECONDS)
                slice_deadline = time.monotonic() + SLICE_SECONDS
        return digest.digest()
