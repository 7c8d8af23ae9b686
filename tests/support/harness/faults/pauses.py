"""Measure how long the event loop is blocked, in CPU time of its thread, which other load does not affect."""

import asyncio
import gc
import sys
import time
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

SUPPORT = str(Path(__file__).parents[2])
"""The test helpers, which inspect every response, do not count."""

IDLE_CALLS_MAX = 3
"""An iteration in which a request only waits has fewer calls, unless background work is counted."""


class Pauses:
    """`longest` is in seconds."""

    def __init__(self):
        self.longest = 0.0


@contextmanager
def gc_disabled():
    """Disable the garbage collector, whose timing and cost depend on the objects that earlier tests have left."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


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
    with gc_disabled():
        try:
            yield measured
        finally:
            is_finished = True
            measured.longest = max(measured.longest, time.thread_time() - last)


async def count_most_calls(request):
    """Await a request, and return the most function calls in one event loop iteration."""
    return max(await count_calls(request))


async def count_calls(request, *, is_background_counted=True):
    """Await a request, and return the function calls of each event loop iteration.

    Background work is that of the tasks that the request has not started. Timers decide when it runs.
    """
    is_counted = ContextVar("is_counted", default=is_background_counted)
    reset_token = is_counted.set(True)
    loop, calls = asyncio.get_running_loop(), [0]

    def count_call(frame, event, _argument):
        calls[-1] += event == "call" and is_counted.get() and not frame.f_code.co_filename.startswith(SUPPORT)

    def start_iteration():
        nonlocal handle
        if calls[-2:] == calls[-4:-2] and calls[-1] < IDLE_CALLS_MAX:
            time.sleep(0.001)  # the request waits, and a spinning loop would starve the thread that it waits for
        calls.append(0)
        handle = loop.call_soon(start_iteration)

    handle = loop.call_soon(start_iteration)
    with gc_disabled():  # the finalizers of earlier tests' objects would count as calls
        sys.setprofile(count_call)
        try:
            await request
        finally:
            sys.setprofile(None)
            handle.cancel()
            is_counted.reset(reset_token)
    return calls
