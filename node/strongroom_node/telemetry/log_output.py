"""Write to standard error or output without blocking the event loop while nothing reads it.

The descriptor stays in blocking mode, because other processes share that mode.
"""

import os
import select
import threading
from typing import Final, TextIO

WRITE_TIMEOUT_SECONDS: Final = 0.1
"""How long the reader may take to make room. A burst then loses no line, and the wait causes no election."""


class LogOutput:
    """A stream that drops lines after a timeout, until its reader returns. Any thread may write."""

    def __init__(self, stream: TextIO) -> None:
        self.lines_lost = 0
        self._stream = stream
        self._lock = threading.RLock()  # a finalizer may log during a write
        self._unwritten = b""
        """The rest of the line that timed out. It precedes the next line, so that no line is truncated."""
        try:
            self._descriptor = stream.fileno() if hasattr(select, "poll") else -1  # the agent also runs on Windows
        except (AttributeError, OSError, ValueError):
            self._descriptor = -1

    @property
    def is_blocked(self) -> bool:
        """Return whether a write has timed out, and the reader has not returned yet."""
        return bool(self._unwritten) and not self._wait_until_writable(0)

    def write(self, line: str) -> None:
        """Write a line, or count it as lost. Never raises."""
        with self._lock:
            try:
                if self._descriptor < 0:
                    self._stream.write(line)
                    self._stream.flush()
                elif self._stream.closed or self.is_blocked or not self._flush():
                    self.lines_lost += 1
                else:
                    self._unwritten = line.encode(self._stream.encoding, "backslashreplace")
                    self._flush()
            except (OSError, ValueError):  # the stream is closed
                self._unwritten = b""
                self.lines_lost += 1

    def _flush(self) -> bool:
        while self._unwritten and self._wait_until_writable(WRITE_TIMEOUT_SECONDS):
            # A writable pipe may block on more than PIPE_BUF bytes.
            self._unwritten = self._unwritten[os.write(self._descriptor, self._unwritten[: select.PIPE_BUF]) :]
        return not self._unwritten

    def _wait_until_writable(self, timeout_seconds: float) -> bool:
        poll = select.poll()
        poll.register(self._descriptor, select.POLLOUT)
        return bool(poll.poll(timeout_seconds * 1000))
