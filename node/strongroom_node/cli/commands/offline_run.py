"""What `operator takeover`, `recover` and `handback` share: key prompts, progress, timing and interruption."""

import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, redirect_stdout
from typing import Final

from strongroom_node.cli.commands.signals import handle_first_signal
from strongroom_node.cli.commands.snapshot_verify import create_share_reader
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.progress import ProgressLine, format_seconds
lazy from strongroom_storage import process_memory

EXIT_FAILED: Final = 1
_WRITE_PHASE: Final = "Writing"


class OfflineRun:
    """One run of a command that fills an empty storage. The last of its `phases` writes, and runs only with -yes."""

    def __init__(self, context: Context, noun: str, phases: Sequence[str], *, is_recovery_key: bool = False) -> None:
        process_memory.disable_core_dumps()  # this process will hold the root key
        self._phases = phases
        self._step_count = len(phases) - (not context.flags.get_bool("yes"))
        self._interrupted_message = f"The {noun} was interrupted. Nothing was written."
        self._progress = ProgressLine(context.streams.stderr)
        self._read_share = create_share_reader(context, self._progress, is_recovery=is_recovery_key)
        self._start_time = time.monotonic()
        self._is_writing = threading.Event()
        self._is_interrupted = threading.Event()

    @property
    def duration_seconds(self) -> float:
        """The duration so far, excluding prompts. Operators use it to plan their downtime."""
        return time.monotonic() - self._start_time

    def format_duration(self) -> str:
        """Format the duration so far."""
        return format_seconds(self.duration_seconds)

    def read_share(self, number: int, threshold: int) -> str:
        """Prompt for a key share, or read it from standard input."""
        prompt_time = time.monotonic()
        share = self._read_share(number, threshold)
        self._start_time += time.monotonic() - prompt_time
        return share

    def show_phase(self, phase: str, count: int, total: int) -> None:
        """Show the records or log segments that a phase has processed. Raises CommandFailed after a signal."""
        if phase == _WRITE_PHASE:
            self._is_writing.set()
        if self._is_interrupted.is_set():
            raise CommandFailed(self._interrupted_message, EXIT_FAILED)
        self._progress.start_step(self._phases.index(phase) + 1, self._step_count)
        self._progress.show_count(phase, count, "segments" if phase == "Replaying" else "records", total)

    @contextmanager
    def supervise(self) -> Iterator[None]:
        """Show the progress and handle signals while the server code runs."""
        try:
            # The server code logs to standard output, which is reserved for the report.
            with handle_first_signal(self._interrupt), self._progress, redirect_stdout(sys.stderr):
                yield
        except KeyboardInterrupt as error:
            raise CommandFailed(self._interrupted_message, EXIT_FAILED) from error

    def _interrupt(self) -> None:
        # While writing, only set the flag: an exception at an arbitrary point could abandon a database session,
        # or be raised after the commit.
        self._is_interrupted.set()
        if not self._is_writing.is_set():
            raise KeyboardInterrupt
