"""Progress display for long operations. Nothing is written unless standard error is a terminal."""

import time
from collections.abc import Callable
from typing import BinaryIO, Final, Self, TextIO

INTERVAL_SECONDS: Final = 0.2
_WIDTH: Final = 60
_BAR_WIDTH: Final = 30


class ProgressLine:
    """A progress line on standard error that is updated in place and cleared on completion."""

    def __init__(self, stderr: TextIO, clock: Callable[[], float] = time.monotonic) -> None:
        self._stderr = stderr
        self._clock = clock
        self._is_shown = stderr.isatty()
        self._told = float("-inf")

    def show(self, doing: str, done: int, whole: int = 0) -> None:
        """Show the number of bytes done, and the total `whole` if it is known."""
        of = f" of {format_bytes(whole)}" if whole else ""
        self._update_line(f"{doing}: {format_bytes(done)}{of}")

    def show_count(self, phase: str, count: int, unit: str) -> None:
        """Show the number of items so far, for work whose total is unknown."""
        self._update_line(f"{phase}: {count:,} {unit}")

    def show_bar(self, phase: str, fraction: float) -> None:
        """Show a bar that is filled to a fraction between 0 and 1."""
        fraction = min(fraction, 1.0)
        self._update_line(f"[{'#' * int(fraction * _BAR_WIDTH):.<{_BAR_WIDTH}}] {fraction:4.0%} {phase}")

    def _update_line(self, text: str) -> None:
        now = self._clock()
        if self._is_shown and now - self._told >= INTERVAL_SECONDS:
            self._told = now
            self._write(text)

    def __enter__(self) -> Self:
        """Return the progress line."""
        return self

    def __exit__(self, *_error: object) -> None:
        """Clear the progress line."""
        self.clear()

    def clear(self) -> None:
        """Clear the progress line until the next update, for example before a prompt."""
        if self._is_shown and self._told > float("-inf"):
            self._write("")
            self._stderr.write("\r")
            self._stderr.flush()

    def _write(self, text: str) -> None:
        self._stderr.write("\r" + text.ljust(_WIDTH)[:_WIDTH])
        self._stderr.flush()


class CountingReader:
    """A file wrapper that reports how many bytes have been read."""

    def __init__(self, file: BinaryIO, read: Callable[[int], object]) -> None:
        self._file = file
        self._read = read
        self.fileno = file.fileno
        self.seek = file.seek

    def read(self, size: int = -1) -> bytes:
        """Read bytes and report the new file position."""
        data = self._file.read(size)
        self._read(self._file.tell())
        return data


def format_bytes(count: int) -> str:
    """Format a byte count in decimal units, such as `12.3 MB`."""
    size = float(count)
    for unit in ("B", "kB", "MB", "GB"):
        if size < 1000:
            return f"{count} B" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1000
    return f"{size:.1f} TB"
