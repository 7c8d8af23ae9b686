"""Log streaming to one `sys/monitor` client."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Final

from strongroom_node.telemetry.log import ServerLog
from strongroom_node.telemetry.log_format import LogMessage

LINES_MAX: Final = 4096
"""Lines buffered for a slow client: about a second on a busy server that logs each request.

Further lines are dropped.
"""

KEEPALIVE_INTERVAL_SECONDS: Final = 1.0
"""Idle time after which an empty chunk is yielded, so that the connection can be checked."""


class LogStream:
    """A stream of new log lines. `on_change` is called when it subscribes to the log or unsubscribes."""

    def __init__(
        self, log: ServerLog, level: str, render: Callable[[LogMessage], str], on_change: Callable[[], None]
    ) -> None:
        """Set up the stream. Buffering starts only when the first chunk is requested."""
        self._log = log
        self._level = level
        self._render = render
        self._on_change = on_change
        self._lines: deque[str] = deque()
        self._dropped_lines = 0
        self._line_available = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._unsubscribe: Callable[[], None] | None = None

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield chunks, each with all lines logged since the previous one."""
        self._unsubscribe = self._log.subscribe(self._buffer_entry, self._level)
        self._on_change()
        yield b""  # start the response immediately
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(KEEPALIVE_INTERVAL_SECONDS):
                    await self._line_available.wait()
            self._line_available.clear()
            yield self._drain_buffer()

    def close(self) -> None:
        """Unsubscribe from the log."""
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None
            self._on_change()

    def _buffer_entry(self, entry: LogMessage) -> None:
        """Buffer a line, or count it as dropped if the buffer is full. May be called from any thread."""
        count = len(self._lines)
        if count >= LINES_MAX:
            self._dropped_lines += 1
            return
        if self._dropped_lines:
            drop_notice = LogMessage(
                entry.timestamp,
                "warn",
                "server",
                "log lines dropped because the monitor client is too slow",
                {"count": self._dropped_lines},
            )
            self._lines.append(self._render(drop_notice))
            self._dropped_lines = 0
        self._lines.append(self._render(entry))
        with suppress(RuntimeError):  # the loop is closed, so there is no reader
            self._loop.call_soon_threadsafe(self._line_available.set)

    def _drain_buffer(self) -> bytes:
        return "".join(self._lines.popleft() for _ in range(len(self._lines))).encode(errors="backslashreplace")
