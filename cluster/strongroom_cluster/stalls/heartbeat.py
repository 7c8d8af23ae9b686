"""The shared memory through which a node's event loop sends heartbeats to its stall reporter.

The stall reporter is a separate process that notifies the other nodes while the event loop is blocked.
"""

import mmap
import os
import time
from typing import Final, Self

from strongroom_storage.memory_file import create_memory_file

_SIZE_BYTES: Final = 16  # two aligned words, each read and written in one instruction
_TIME_WORD: Final = 0
_TERM_WORD: Final = 1


class SharedHeartbeat:
    """The time and the term of the event loop's last heartbeat, shared between two processes through `descriptor`."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self._memory = mmap.mmap(descriptor, _SIZE_BYTES)
        self._words = memoryview(self._memory).cast("q")

    @classmethod
    def create(cls) -> Self:
        """Create the shared memory, with no heartbeat recorded yet. Raises OSError."""
        descriptor = create_memory_file()
        try:
            os.ftruncate(descriptor, _SIZE_BYTES)
            return cls(descriptor)
        except OSError:
            os.close(descriptor)
            raise

    @property
    def term(self) -> int:
        """Return the term of the last heartbeat, or 0 if the node neither led nor followed a leader."""
        return self._words[_TERM_WORD]

    @property
    def seconds_since_heartbeat(self) -> float:
        """Return the time since the last heartbeat. All processes of a machine share the monotonic clock."""
        return (time.monotonic_ns() - self._words[_TIME_WORD]) / 1e9

    def record_heartbeat(self, term: int) -> None:
        """Record a heartbeat: the event loop is running now."""
        self._words[_TIME_WORD] = time.monotonic_ns()
        self._words[_TERM_WORD] = term

    def close(self) -> None:
        """Release the memory."""
        self._words.release()
        self._memory.close()
        os.close(self.descriptor)
