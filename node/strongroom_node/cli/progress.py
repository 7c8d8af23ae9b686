"""Progress of long operations on standard error: the step, phase, count, rate and remaining time.

A terminal gets one line that is updated in place. A pipe or file gets a new line every ten seconds, so a command that
finishes sooner writes nothing there.
"""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import BinaryIO, Final, NamedTuple, Self, TextIO

REDRAW_INTERVAL_SECONDS: Final = 0.2
LOG_INTERVAL_SECONDS: Final = 10.0
ESTIMATE_AFTER_SECONDS: Final = 1.0
"""How long a phase runs before its rate and remaining time are shown. An earlier rate is mostly noise."""

LONG_WAIT_THRESHOLD_SECONDS: Final = 2.0
"""How long an ordinary request may take before a terminal shows that the command is waiting."""

_is_progress_shown: Final = ContextVar("is_progress_shown", default=False)
_BYTES_UNIT: Final = "bytes"
_BAR_WIDTH: Final = 12
_COLUMNS_DEFAULT: Final = 80


class _Sample(NamedTuple):
    """The latest update. Without a `unit`, only the ratio `done / total` is shown. `total` is 0 if unknown."""

    label: str
    done: float
    total: float
    unit: str
    start_time: float
    start_done: float

    @property
    def fraction(self) -> float:
        return min(self.done / self.total, 1)


class ProgressLine:
    """The progress of one command, as a context manager.

    A thread redraws the latest update, so the line keeps updating while the command waits for a response. The rate and
    the remaining time are measured from the first update of the current phase.
    """

    def __init__(self, stderr: TextIO, clock: Callable[[], float] = time.monotonic, delay_seconds: float = 0) -> None:
        """Create a line that a terminal shows only after `delay_seconds`."""
        self._stderr = stderr
        self._clock = clock
        self._is_terminal = stderr.isatty()
        self._first_draw_time = clock() + (delay_seconds if self._is_terminal else LOG_INTERVAL_SECONDS)
        self._next_draw_time = self._first_draw_time
        self._step = ""
        self._sample: _Sample | None = None
        self._drawn_columns = 0
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._refresh_thread = threading.Thread(target=self._refresh_until_stopped, name="progress", daemon=True)

    def __enter__(self) -> Self:
        """Start the thread that redraws the line."""
        self._context_var_token = _is_progress_shown.set(True)
        self._refresh_thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        """Stop, and clear the line."""
        _is_progress_shown.reset(self._context_var_token)
        self._stopped.set()
        self._refresh_thread.join()
        self.clear()

    def start_step(self, number: int, steps: int) -> None:
        """Label the following updates as step `number` of `steps`."""
        self._step = f"Step {number} of {steps}: " if steps > 1 else ""

    def show_count(self, phase: str, count: int, unit: str, total: int = 0) -> None:
        """Show the number of items so far. With their `total`, also show a bar and the remaining time."""
        self._update(phase, count, total, unit)

    def show_bytes(self, phase: str, count: int, total: int = 0) -> None:
        """Show the number of bytes so far. With their `total`, also show a bar and the remaining time."""
        self._update(phase, count, total, _BYTES_UNIT)

    def show_bar(self, phase: str, fraction: float) -> None:
        """Show a fraction between 0 and 1 and the remaining time, for work that has no meaningful count."""
        self._update(phase, fraction, 1, "")

    def show_elapsed_time(self, phase: str) -> None:
        """Show the elapsed time, for work whose progress is unknown."""
        self._update(phase, 0, 0, "")

    def clear(self) -> None:
        """Show nothing until the next update, for example during a prompt."""
        with self._lock:
            self._sample = None
            if self._drawn_columns:
                self._write(f"\r{'':{self._drawn_columns}}\r")
                self._drawn_columns = 0

    def refresh(self) -> None:
        """Write the latest update if the interval has passed."""
        with self._lock:
            now = self._clock()
            if self._sample is None or now < self._next_draw_time:
                return
            text = _format_sample(self._sample, now)
            if self._is_terminal:
                columns = self._measure_columns() - 1  # a line that wraps cannot be overwritten
                if self._sample.total and len(text) + _BAR_WIDTH + 3 <= columns:
                    text += f" [{'#' * int(self._sample.fraction * _BAR_WIDTH):.<{_BAR_WIDTH}}]"
                self._write("\r" + text.ljust(self._drawn_columns)[:columns])
                self._drawn_columns = min(len(text), columns)
            else:
                self._write(text + "\n")
            self._next_draw_time = now + (REDRAW_INTERVAL_SECONDS if self._is_terminal else LOG_INTERVAL_SECONDS)

    def _update(self, phase: str, done: float, total: float, unit: str) -> None:
        label = self._step + phase
        previous = self._sample
        now = self._clock()
        if previous is not None and (previous.label, previous.unit) == (label, unit) and done >= previous.done:
            self._sample = _Sample(label, done, total, unit, previous.start_time, previous.start_done)
        else:
            self._sample = _Sample(label, done, total, unit, now, done)
            if self._is_terminal:
                self._next_draw_time = self._first_draw_time
        if now >= self._next_draw_time:
            self.refresh()

    def _refresh_until_stopped(self) -> None:
        while not self._stopped.wait(REDRAW_INTERVAL_SECONDS):
            self.refresh()

    def _measure_columns(self) -> int:
        with contextlib.suppress(OSError):
            return os.get_terminal_size(self._stderr.fileno()).columns or _COLUMNS_DEFAULT
        return _COLUMNS_DEFAULT

    def _write(self, text: str) -> None:
        with contextlib.suppress(OSError):  # a closed pipe or terminal must not abort the operation
            self._stderr.write(text)
            self._stderr.flush()


@contextlib.contextmanager
def show_progress_if_slow(stderr: TextIO, phase: str) -> Iterator[None]:
    """Show the elapsed time if the block is slow, unless the command already shows its progress."""
    if _is_progress_shown.get():
        yield
        return
    with ProgressLine(stderr, delay_seconds=LONG_WAIT_THRESHOLD_SECONDS) as progress:
        progress.show_elapsed_time(phase)
        yield


def _format_sample(sample: _Sample, now: float) -> str:
    """Format an update, such as `Copying: 25%, 50 of 200 secrets, 5.0/s, 30s left`."""
    elapsed = now - sample.start_time
    rate = (sample.done - sample.start_done) / elapsed if elapsed >= ESTIMATE_AFTER_SECONDS else 0
    details = [f"{int(sample.fraction * 100)}%"] if sample.total else []
    if sample.unit == _BYTES_UNIT:
        details.append(
            format_bytes(int(sample.done)) + (f" of {format_bytes(int(sample.total))}" if sample.total else "")
        )
    elif sample.unit:
        details.append(f"{sample.done:,}{f' of {sample.total:,}' if sample.total else ''} {sample.unit}")
    if rate and sample.unit:
        details.append(f"{format_bytes(int(rate)) if sample.unit == _BYTES_UNIT else f'{rate:,.{int(rate < 10)}f}'}/s")
    if rate and sample.done < sample.total:
        details.append(f"{format_seconds((sample.total - sample.done) / rate)} left")
    elif elapsed >= ESTIMATE_AFTER_SECONDS:
        details.append(f"{format_seconds(elapsed)} elapsed")
    return f"{sample.label}: {', '.join(details)}" if details else sample.label


def format_seconds(seconds: float) -> str:
    """Format a duration of at least a second in its two largest units, such as `2m05s`."""
    minutes, seconds = divmod(max(round(seconds), 1), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}h{minutes:02}m" if hours else f"{minutes}m{seconds:02}s" if minutes else f"{seconds}s"


class CountingReader:
    """A file wrapper that reports how many bytes have been read."""

    def __init__(self, file: BinaryIO, on_read: Callable[[int], object]) -> None:
        self._file = file
        self._on_read = on_read
        self.fileno = file.fileno
        self.seek = file.seek

    def read(self, size: int = -1) -> bytes:
        """Read bytes and report the new file position."""
        data = self._file.read(size)
        self._on_read(self._file.tell())
        return data


def track_upload(file: BinaryIO, progress: ProgressLine, server_phase: str) -> CountingReader:
    """Wrap a request's body to show two steps: sending it, and `server_phase` until the response arrives."""
    size = os.fstat(file.fileno()).st_size

    def show_sent(sent_bytes: int) -> None:
        progress.start_step(1 if sent_bytes < size else 2, 2)
        if sent_bytes < size:
            progress.show_bytes("Sending", sent_bytes, size)
        else:
            progress.show_elapsed_time(server_phase)

    return CountingReader(file, show_sent)


def format_bytes(count: int) -> str:
    """Format a byte count in decimal units, such as `12.3 MB`."""
    size = float(count)
    for unit in ("B", "kB", "MB", "GB"):
        if size < 1000:
            return f"{count} B" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1000
    return f"{size:.1f} TB"
