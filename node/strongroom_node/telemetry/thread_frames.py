"""The current stack frames of this process's threads."""

import gc
import sys
from types import FrameType


def get_thread_frames() -> dict[int, FrameType]:
    """Return the innermost frame of each thread, by thread ID."""
    was_enabled = gc.isenabled()
    gc.disable()  # in Python 3.11, a collection inside this call can deadlock with a thread that starts or ends
    try:
        return sys._current_frames()  # noqa: SLF001 -- documented, despite its name
    finally:
        if was_enabled:
            gc.enable()
