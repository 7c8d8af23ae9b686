"""A progress bar that is shown only on a terminal."""

import sys
import time
from types import TracebackType
from typing import Self, TextIO

WIDTH = 24
CLEAR = "\r\x1b[K"


class Progress:
    """A bar below the output. Call `step` before each step, and `print` to write a line above the bar."""

    def __init__(self, total: int, stream: TextIO = sys.stderr) -> None:
        self._total = total
        self._done = -1
        self._label = ""
        self._stream = stream
        self._is_shown = stream.isatty()
        self._started_at = time.monotonic()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._write(CLEAR)

    def step(self, label: str) -> None:
        """Start the next step."""
        self._done += 1
        self.label(label)

    def label(self, label: str) -> None:
        self._label = label
        self._draw()

    def print(self, line: str) -> None:
        self._write(CLEAR)
        print(line, flush=True)
        self._draw()

    def _draw(self) -> None:
        self._write(CLEAR + format_bar(self._done, self._total, time.monotonic() - self._started_at, self._label))

    def _write(self, text: str) -> None:
        if self._is_shown:
            self._stream.write(text)
            self._stream.flush()


def format_bar(done: int, total: int, seconds: float, label: str) -> str:
    """Format the bar for `done` of `total` steps after `seconds`."""
    done, total = max(done, 0), max(total, 1)
    filled = min(WIDTH, WIDTH * done // total)
    left = f", {seconds / done * (total - done):.0f} s left" if done else ""
    return f"[{'#' * filled}{'.' * (WIDTH - filled)}] {done}/{total}{left}  {label}"
