"""Measure work, and how much of it blocks the event loop.

Count function calls where possible, because CPU time varies with the processor and with the load on its other cores.
Only work inside a single native call, such as a regular expression's backtracking, needs the clock.
"""

import asyncio
import gc
import sys
import time
from collections import Counter
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

SUPPORT = str(Path(__file__).parents[2])
"""The test helpers, which inspect every response, do not count."""

IDLE_CALLS_MAX = 3
"""An iteration in which a request only waits has fewer calls, unless background work is counted."""

BLOCKING_CALLS_MAX = 50_000
"""A limit for one event loop iteration, including built-in calls. A full slice of deep ACL checks has 33,000."""


class Calls:
    """The function calls of a block, by function name and by event loop iteration."""

    def __init__(self):
        self.by_name = Counter()
        self.by_iteration = [0]

    @property
    def total(self):
        return sum(self.by_iteration)

    @property
    def most_per_iteration(self):
        return max(self.by_iteration)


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
    """Await a request, and return the calls of Python functions in each event loop iteration."""
    with counted_calls(is_background_counted=is_background_counted, are_builtins_counted=False) as calls:
        await request
    return calls.by_iteration


@contextmanager
def counted_calls(*, is_background_counted=True, are_builtins_counted=True):
    """Count this thread's function calls until the block exits. Without an event loop, they are all in one iteration.

    Background work is that of the tasks that the block has not started. Timers decide when it runs.
    """
    is_counted = ContextVar("is_counted", default=is_background_counted)
    reset_token = is_counted.set(True)
    events = {"call", "c_call"} if are_builtins_counted else {"call"}
    calls = Calls()
    counts = calls.by_iteration
    handle = None

    def count_call(frame, event, builtin):
        if event in events and is_counted.get() and not frame.f_code.co_filename.startswith(SUPPORT):
            counts[-1] += 1
            calls.by_name[frame.f_code.co_name if event == "call" else builtin.__name__] += 1

    def start_iteration():
        nonlocal handle
        if counts[-2:] == counts[-4:-2] and counts[-1] < IDLE_CALLS_MAX:
            time.sleep(0.001)  # the request waits, and a spinning loop would starve the thread that it waits for
        counts.append(0)
        handle = asyncio.get_running_loop().call_soon(start_iteration)

    with suppress(RuntimeError):  # no event loop is running
        handle = asyncio.get_running_loop().call_soon(start_iteration)
    with gc_disabled():  # the finalizers of earlier tests' objects would count as calls
        previous_profiler = sys.getprofile()
        sys.setprofile(count_call)
        try:
            yield calls
        finally:
            sys.setprofile(previous_profiler)
            if handle:
                handle.cancel()
            is_counted.reset(reset_token)
