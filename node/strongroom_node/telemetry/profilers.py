"""Profilers for the running process: task and thread stacks, heap objects and CPU time.

Profiles contain only the names of functions, files and types, never values.
"""

import asyncio
import gc
import sys
import threading
import time
from collections import Counter
from collections.abc import Coroutine
from pathlib import PurePath
from types import CodeType, CoroutineType, FrameType
from typing import Any, Final

from strongroom_node.telemetry.pprof import Profile, Stack, StackFrame

SAMPLE_INTERVAL_SECONDS: Final = 0.01
"""The sampling period, the same as in Go."""

_THREAD_CPU_CLOCK: Final = 6
"""Linux's tag in the ID of a thread's CPU clock. `pthread_getcpuclockid` can crash if the thread has exited."""

_STACK_DEPTH_MAX: Final = 128
_HEAP_TYPES_MAX: Final = 500


def profile_tasks_and_threads() -> Profile:
    """Profile the stacks of all threads and of all tasks on this event loop."""
    stacks = Counter(_capture_task_stack(task.get_coro()) for task in asyncio.all_tasks())
    stacks.update(_capture_thread_stacks().values())
    return Profile((("count", "count"),), {stack: (count,) for stack, count in stacks.items()})


def profile_threads() -> Profile:
    """Profile the stacks of all threads."""
    stacks = Counter(_capture_thread_stacks().values())
    return Profile((("count", "count"),), {stack: (count,) for stack, count in stacks.items()})


def profile_heap() -> Profile:
    """Profile the objects that the garbage collector tracks, by type. Sizes are shallow."""
    counts: Counter[type[Any]] = Counter()
    sizes: Counter[type[Any]] = Counter()
    for tracked_object in gc.get_objects():
        kind = type(tracked_object)
        counts[kind] += 1
        sizes[kind] += sys.getsizeof(tracked_object, 0)
    stacks: dict[Stack, tuple[int, ...]] = {
        (StackFrame(f"{kind.__module__}.{kind.__qualname__}"),): (counts[kind], size)
        for kind, size in sizes.most_common(_HEAP_TYPES_MAX)
    }
    return Profile((("inuse_objects", "count"), ("inuse_space", "bytes")), stacks)


def profile_cpu(duration_seconds: float, stop_event: threading.Event) -> Profile:
    """Sample the CPU time of this process's threads by stack. Blocks for the duration or until `stop_event` is set."""
    sample_counts: Counter[Stack] = Counter()
    cpu_nanoseconds: Counter[Stack] = Counter()
    previous_cpu_times: dict[threading.Thread, int] = {}
    started_at = time.monotonic_ns()
    own_thread = threading.get_ident()
    while time.monotonic_ns() < started_at + duration_seconds * 1e9 and not stop_event.wait(SAMPLE_INTERVAL_SECONDS):
        frames = sys._current_frames()  # noqa: SLF001 -- documented, despite its name
        for thread in threading.enumerate():
            cpu_time = _read_cpu_time(thread)
            cpu_delta = cpu_time - previous_cpu_times.get(thread, cpu_time)
            previous_cpu_times[thread] = cpu_time
            if cpu_delta > 0 and thread.ident != own_thread and thread.ident in frames:
                stack = _capture_stack(frames[thread.ident])
                sample_counts[stack] += 1
                cpu_nanoseconds[stack] += cpu_delta
    return Profile(
        (("samples", "count"), ("cpu", "nanoseconds")),
        {stack: (count, cpu_nanoseconds[stack]) for stack, count in sample_counts.items()},
        period=int(SAMPLE_INTERVAL_SECONDS * 1e9),
        duration_nanoseconds=time.monotonic_ns() - started_at,
    )


def _read_cpu_time(thread: threading.Thread) -> int:
    """Return a thread's CPU time in nanoseconds, or 0 if it is not running."""
    try:
        return time.clock_gettime_ns(~thread.native_id << 3 | _THREAD_CPU_CLOCK) if thread.native_id else 0
    except OSError:
        return 0


def _capture_thread_stacks() -> dict[int, Stack]:
    frames = sys._current_frames()  # noqa: SLF001 -- documented, despite its name
    return {thread: _capture_stack(frame) for thread, frame in frames.items()}


def _capture_stack(frame: FrameType | None) -> Stack:
    frames: list[StackFrame] = []
    while frame is not None and len(frames) < _STACK_DEPTH_MAX:
        frames.append(_describe_frame(frame.f_code, frame.f_lineno))
        frame = frame.f_back
    return tuple(frames)


def _capture_task_stack(awaitable: Coroutine[Any, Any, Any] | Any) -> Stack:
    """Return the chain of coroutines that a task awaits, innermost first."""
    frames: list[StackFrame] = []
    while isinstance(awaitable, CoroutineType) and len(frames) < _STACK_DEPTH_MAX:
        frame = awaitable.cr_frame
        if frame is not None:
            frames.append(_describe_frame(frame.f_code, frame.f_lineno))
        awaitable = awaitable.cr_await
    return tuple(reversed(frames)) or (StackFrame(type(awaitable).__qualname__),)


def _describe_frame(code: CodeType, line: int) -> StackFrame:
    return StackFrame(code.co_qualname, "/".join(PurePath(code.co_filename).parts[-3:]), line)
