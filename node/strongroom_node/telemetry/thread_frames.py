"""The current stack frames of this process's threads."""

import gc
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final

_LOCK: Final = threading.Lock()
"""Keeps one caller from enabling the garbage collector while another still reads frames."""


@contextmanager
def inspect_thread_frames() -> Iterator[dict[int, FrameType]]:
    """Provide the innermost frame of each thread, by thread ID. Read the frames only inside the block.

    Python 3.11 may collect garbage inside `f_back` and `f_locals`. A collection lets the inspected thread run and free
    the frame that is being read, which crashes the process. Inside `_current_frames`, it can deadlock.
    """
    with _LOCK:
        was_enabled = gc.isenabled()
        gc.disable()
        try:
            yield sys._current_frames()  # noqa: SLF001 -- documented, despite its name
        finally:
            if was_enabled:
                gc.enable()
