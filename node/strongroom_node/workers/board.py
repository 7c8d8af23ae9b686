"""Memory that all processes of a node share, for values that are read at every request."""

import mmap
import os
from typing import Final, Self

from strongroom_node.quotas.bucket import TABLE_BYTES, Buckets
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.memory_file import create_memory_file

_STANDING_AT: Final = 0
_KEY: Final = slice(64, 96)
_TABLE: Final = slice(mmap.PAGESIZE, mmap.PAGESIZE + TABLE_BYTES)


class Board:
    """One number that the core process writes and its workers read, and the rate limits' buckets, which all write."""

    def __init__(self, descriptor: int) -> None:
        """Map what is behind a descriptor, which stays the caller's."""
        self.descriptor = descriptor
        self._memory = memoryview(mmap.mmap(descriptor, _TABLE.stop))
        self._numbers = self._memory[: _KEY.start].cast("q")  # each is read and written whole: eight bytes, aligned

    @classmethod
    def make(cls) -> Self:
        """A new one, which is gone when no process has it any more."""
        descriptor = create_memory_file()
        os.truncate(descriptor, _TABLE.stop)
        made = cls(descriptor)
        made.standing = -1
        made._memory[_KEY] = random_bytes(_KEY.stop - _KEY.start)
        return made

    @property
    def standing(self) -> int:
        """The store's era while nobody but this node can acknowledge anything, else -1: see `MirrorLog`."""
        return self._numbers[_STANDING_AT]

    @standing.setter
    def standing(self, era: int) -> None:
        self._numbers[_STANDING_AT] = era

    @property
    def buckets(self) -> Buckets:
        """The counters of rate limits, for the whole node."""
        return Buckets(self._memory[_TABLE], bytes(self._memory[_KEY]))
