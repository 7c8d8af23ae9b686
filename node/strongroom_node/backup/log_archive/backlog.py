"""Decide whether the log entries that are not archived yet are worth an upload."""

import asyncio
from typing import Final

from strongroom_cluster.command import decode_write
from strongroom_cluster.history import ApplyTimes, LogHistory
from strongroom_cluster.shipping.local_keys import SITE_PREFIX
from strongroom_cluster.traces import REQUEST_TAG_PREFIX
from strongroom_node.backup.lineage import PREFIX as LINEAGE_PREFIX
from strongroom_node.backup.snapshots.layout import DOWNLOAD_KEY, PROGRESS_PREFIX, ROLL_LOCK_KEY, STATUS_PREFIX
from strongroom_storage.entry import NAMESPACE_PREFIX

DEFERRED_BYTES_MAX: Final = 8 << 20
"""Bookkeeping is uploaded by itself once it reaches this size, far below what the log retains: days of counters."""

_SCAN_BYTES_MAX: Final = 256 << 10
_NAMESPACE_PREFIX: Final = NAMESPACE_PREFIX.encode()
_USAGE_PREFIX: Final = b"counters/"

# What a cluster writes although no client changes anything. It is archived together with the next real write.
_BOOKKEEPING_PREFIXES: Final = (
    _USAGE_PREFIX,
    b"core/usage-began",
    b"core/audit/chains/",
    b"namespaces/due/",
    b"namespaces/ledger/",
    b"core/raft/nodes/",
    LINEAGE_PREFIX.encode(),
    ROLL_LOCK_KEY.encode(),
    b"core/raft/verify/",
    STATUS_PREFIX.encode(),
    PROGRESS_PREFIX.encode(),
    DOWNLOAD_KEY.encode(),
    SITE_PREFIX + b"progress",
    REQUEST_TAG_PREFIX,
)


def is_bookkeeping(command: bytes) -> bool:
    """Return whether a command changes only records that are not worth an upload of their own."""
    return all(key is None or _is_bookkeeping_key(key) for key in decode_write(command)[::2])


def _is_bookkeeping_key(key: bytes) -> bool:
    if key.startswith(_NAMESPACE_PREFIX):
        return key.removeprefix(_NAMESPACE_PREFIX).partition(b"/")[2].startswith(_USAGE_PREFIX)
    return key.startswith(_BOOKKEEPING_PREFIXES)


class Backlog:
    """The entries above `archived_index`. Each is inspected at most once, and only up to the first real write."""

    def __init__(self, history: LogHistory, apply_times: ApplyTimes, archived_index: int) -> None:
        self.oldest_write_time: float | None = None
        """When the first real write was applied, as of the last `scan`."""
        self._history = history
        self._apply_times = apply_times
        self._scanned_index = archived_index
        self._deferred_bytes = 0

    async def scan(self) -> bool:
        """Inspect the new entries, and return whether an upload is due. Raises LogTruncated."""
        while not self._is_due() and (entries := await self._history.read_after(self._scanned_index, _SCAN_BYTES_MAX)):
            for entry in entries:
                if entry.command and not is_bookkeeping(entry.command):
                    self.oldest_write_time = self._apply_times.find_time(entry.log_index)
                    break
                self._scanned_index = entry.log_index
                self._deferred_bytes += entry.size_bytes
            await asyncio.sleep(0)
        return self._is_due()

    def _is_due(self) -> bool:
        return self.oldest_write_time is not None or self._deferred_bytes >= DEFERRED_BYTES_MAX
