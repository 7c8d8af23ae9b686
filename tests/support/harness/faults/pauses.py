"""Measure how long the event loop is blocked, in CPU time of its thread, which other load does not affect."""

import asyncio
import time
from contextlib import contextmanager


class Pauses:
    """`longest` is in seconds."""

    def __init__(self):
        self.longest = 0.0


@contextmanager
def pauses():
    """Measure every iteration of the running loop until the block exits."""
    loop, measured, last, is_finished = asyncio.get_running_loop(), Pauses(), time.thread_time(), False

    def sample():
        nonlocal last
        now = time.thread_time()
        measured.longest, last = max(measured.longest, now - last), now
        if not is_finished:
            loop.call_soon(sample)

    loop.call_soon(sample)
    try:
        yield measured
    finally:
        is_finished = True
        measured.longest = max(measured.longest, time.thread_time() - last)
