"""Memory shared by all processes of a node, for values that every request reads."""

import mmap
import os
from typing import Final, Self

from strongroom_node.quotas.bucket import TABLE_BYTES, RateLimitBuckets
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.memory_file import create_memory_file

_STORE_GENERATION_INDEX: Final = 0
_AUDIT_REJECTING_INDEX: Final = 1
_UNHEALTHY_INDEX: Final = 2
_CLOCK_OFFSET: Final = slice(56, 64)
_BUCKET_HASH_KEY: Final = slice(64, 96)
_BUCKET_TABLE: Final = slice(mmap.PAGESIZE, mmap.PAGESIZE + TABLE_BYTES)


class NodeSharedMemory:
    """Shared memory: values that the core process writes, and the rate limit buckets, which all processes write."""

    def __init__(self, descriptor: int) -> None:
        """Map the memory of a file descriptor. The caller still owns the descriptor."""
        self.descriptor = descriptor
        self._memory = memoryview(mmap.mmap(descriptor, _BUCKET_TABLE.stop))
        self._int64_view = self._memory[: _BUCKET_HASH_KEY.start].cast("q")  # aligned 8-byte values: access is atomic

    @classmethod
    def create(cls) -> Self:
        """Create the shared memory. It is freed when the last process releases it."""
        descriptor = create_memory_file()
        os.truncate(descriptor, _BUCKET_TABLE.stop)
        memory = cls(descriptor)
        memory.single_node_store_generation = -1
        memory._memory[_BUCKET_HASH_KEY] = random_bytes(_BUCKET_HASH_KEY.stop - _BUCKET_HASH_KEY.start)
        return memory

    @property
    def single_node_store_generation(self) -> int:
        """Return the store generation while only this node can acknowledge writes, otherwise -1. See `ReadOnlyLog`.

        The generation counts replacements of the entire store, as by a snapshot restore.
        """
        return self._int64_view[_STORE_GENERATION_INDEX]

    @single_node_store_generation.setter
    def single_node_store_generation(self, store_generation: int) -> None:
        self._int64_view[_STORE_GENERATION_INDEX] = store_generation

    @property
    def is_audit_rejecting(self) -> bool:
        """Return whether the node's audit spool may be rejecting records, so that no worker may use its own."""
        return bool(self._int64_view[_AUDIT_REJECTING_INDEX])

    @is_audit_rejecting.setter
    def is_audit_rejecting(self, is_rejecting: bool) -> None:
        self._int64_view[_AUDIT_REJECTING_INDEX] = is_rejecting

    @property
    def is_unhealthy(self) -> bool:
        """Return whether the node failed its health check when the core process last polled it."""
        return bool(self._int64_view[_UNHEALTHY_INDEX])

    @is_unhealthy.setter
    def is_unhealthy(self, is_unhealthy: bool) -> None:
        self._int64_view[_UNHEALTHY_INDEX] = is_unhealthy

    @property
    def clock_offset(self) -> memoryview[float]:
        """Return the memory for `NodeClock.share_offset`."""
        return self._memory[_CLOCK_OFFSET].cast("d")

    @property
    def buckets(self) -> RateLimitBuckets:
        """Return the node-wide rate limit buckets."""
        return RateLimitBuckets(self._memory[_BUCKET_TABLE], bytes(self._memory[_BUCKET_HASH_KEY]))
