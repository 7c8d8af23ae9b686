"""Detects stalls of the event loop, and logs what the loop was doing.

A timer on the loop records a heartbeat, and a thread samples the loop's stack when the heartbeat is late. This adds no
work to a request. A nearly idle loop has fewer heartbeats, so the first short stall after a quiet period may be missed.
"""

import asyncio
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import PurePath
from types import FrameType
from typing import Any, Final

import structlog

from strongroom_node.sdk.request import Request
from strongroom_storage.aligned_timers import IDLE_INTERVAL_SECONDS, get_aligned_delay

STALL_METRIC: Final = "runtime.loop.stall"

STALL_THRESHOLD_SECONDS: Final = 0.1
"""A longer gap between two heartbeats is a stall."""

HEARTBEAT_INTERVAL_SECONDS: Final = 0.025
"""The reported duration of a stall exceeds the real one by at most this interval, or the idle one."""

BUSY_CPU_SHARE: Final = 0.2
"""The loop is nearly idle while it uses less of a core, measured over `IDLE_INTERVAL_SECONDS` or more."""

IDLE_AFTER_SECONDS: Final = 5.0
"""How long the loop must be nearly idle and free of stalls before heartbeats slow to `IDLE_INTERVAL_SECONDS`."""

STUCK_THRESHOLD_SECONDS: Final = 5.0
"""After this time the thread logs a stall that is still in progress, because it may never end."""

LINES_PER_WINDOW_MAX: Final = 10
WINDOW_SECONDS: Final = 60.0
"""The window of the rate limit on stall log lines. An overloaded machine stalls several times a second."""

FIRST_SAMPLE_DELAY_SECONDS: Final = 0.07
"""Time from a heartbeat to the first stack sample.

It is shorter than `STALL_THRESHOLD_SECONDS`, because the sampling thread must also wait for the GIL.
"""

_FRAMES_MAX: Final = 20

_log = structlog.get_logger("server.watchdog")


@dataclass(slots=True)
class StallLogLimit:
    """A rate limit: logs `LINES_PER_WINDOW_MAX` stalls per window, then only much longer stalls.

    Above the limit, a stall is logged if it lasts at least twice as long as the window's longest logged stall.
    """

    window_start: float = -WINDOW_SECONDS
    lines: int = 0
    longest_seconds: float = 0.0
    omitted: int = 0

    def admit(self, now: float, duration_seconds: float) -> int | None:
        """Return how many stalls were omitted since the last admitted one, or None to omit this one too."""
        if now - self.window_start >= WINDOW_SECONDS:
            self.window_start = now
            self.lines = 0
            self.longest_seconds = 0.0
        if self.lines >= LINES_PER_WINDOW_MAX and duration_seconds < 2 * self.longest_seconds:
            self.omitted += 1
            return None
        self.lines += 1
        self.longest_seconds = max(self.longest_seconds, duration_seconds)
        omitted = self.omitted
        self.omitted = 0
        return omitted


@dataclass(slots=True)
class LoopActivity:
    """Decides from the event loop's CPU time and stalls whether it is nearly idle."""

    busy_at: float
    window_start: float
    window_cpu_start: float

    def record_heartbeat(self, now: float, cpu_seconds: float, *, has_stalled: bool) -> bool:
        """Record the loop's total CPU time, and return whether the loop is nearly idle."""
        window_seconds = max(now - self.window_start, IDLE_INTERVAL_SECONDS)
        if has_stalled or cpu_seconds - self.window_cpu_start >= BUSY_CPU_SHARE * window_seconds:
            self.busy_at = now
        if now - self.window_start >= IDLE_INTERVAL_SECONDS:
            self.window_start = now
            self.window_cpu_start = cpu_seconds
        return now - self.busy_at >= IDLE_AFTER_SECONDS


class StallWatchdog:
    """Watches the running event loop while `run` is awaited. `record_stall` receives each stall's milliseconds."""

    def __init__(self, record_stall: Callable[[float], object]) -> None:
        self._record_stall = record_stall
        self._log_limit = StallLogLimit()
        self._heartbeat = 0.0
        self._idle_seconds = 0.0
        """How much later than usual the next heartbeat is due. It is set before `_heartbeat`, for the thread."""
        self._sample: tuple[float, dict[str, Any]] = (0.0, {})
        """The log fields of the latest sample, with the heartbeat that preceded it."""

    async def run(self) -> None:
        """Record heartbeats and report stalls until cancelled."""
        stopped = threading.Event()
        self._idle_seconds = 0.0
        self._heartbeat = time.monotonic()
        arguments = asyncio.get_running_loop(), threading.get_ident(), stopped
        threading.Thread(target=self._sample_stalls, args=arguments, name="watchdog", daemon=True).start()
        cpu_seconds = time.thread_time()
        activity = LoopActivity(busy_at=self._heartbeat, window_start=self._heartbeat, window_cpu_start=cpu_seconds)
        try:
            while True:
                await asyncio.sleep(HEARTBEAT_INTERVAL_SECONDS + self._idle_seconds)
                previous = self._heartbeat
                cpu_start = cpu_seconds
                now = time.monotonic()
                cpu_seconds = time.thread_time()
                has_stalled = now - previous - self._idle_seconds > STALL_THRESHOLD_SECONDS
                is_idle = activity.record_heartbeat(now, cpu_seconds, has_stalled=has_stalled)
                delay = get_aligned_delay(IDLE_INTERVAL_SECONDS) if is_idle else HEARTBEAT_INTERVAL_SECONDS
                self._idle_seconds = delay - HEARTBEAT_INTERVAL_SECONDS
                self._heartbeat = now
                if has_stalled:
                    self._report_stall(previous, cpu_seconds - cpu_start)
        finally:
            stopped.set()

    def _report_stall(self, started_at: float, cpu_seconds: float) -> None:
        stall_seconds = self._heartbeat - started_at
        self._record_stall(stall_seconds * 1000)
        omitted = self._log_limit.admit(self._heartbeat, stall_seconds)
        if omitted is None:
            return
        sample_heartbeat, sample = self._sample
        fields = {"duration_ms": round(stall_seconds * 1000), "cpu_ms": round(cpu_seconds * 1000)}
        if omitted:
            fields["omitted"] = omitted
        _log.warning("event loop stalled", **fields, **(sample if sample_heartbeat == started_at else {}))

    def _sample_stalls(self, loop: asyncio.AbstractEventLoop, thread_id: int, stopped: threading.Event) -> None:
        """Sample a stall whenever its duration has doubled, so that the last sample is from its second half."""
        while not stopped.is_set():
            heartbeat = self._heartbeat
            delay = first_delay = FIRST_SAMPLE_DELAY_SECONDS + self._idle_seconds
            is_logged = False
            while not stopped.wait(min(heartbeat + delay - time.monotonic(), first_delay)):
                stall_seconds = time.monotonic() - heartbeat
                if self._heartbeat != heartbeat:
                    break
                if stall_seconds < delay:
                    continue
                sample = _describe_activity(loop, thread_id)
                self._sample = heartbeat, sample
                if stall_seconds >= STUCK_THRESHOLD_SECONDS and not is_logged:
                    is_logged = True
                    _log.error("event loop is stuck", duration_ms=round(stall_seconds * 1000), **sample)
                delay = 2 * stall_seconds if is_logged else min(2 * stall_seconds, STUCK_THRESHOLD_SECONDS)


def _describe_activity(loop: asyncio.AbstractEventLoop, thread_id: int) -> dict[str, Any]:
    """Return log fields for what a loop's thread is doing. They omit variable values and path parameters."""
    frames = sys._current_frames()  # noqa: SLF001 -- documented, despite its name
    return _describe_frames(asyncio.current_task(loop), list(_walk_stack(frames.get(thread_id))))


def _describe_frames(task: asyncio.Task[Any] | None, frames: list[FrameType]) -> dict[str, Any]:
    relevant_frames = [frame for frame in frames if not frame.f_code.co_filename.startswith("<frozen importlib")][
        :_FRAMES_MAX
    ]
    stack = " < ".join(
        f"{PurePath(relevant_frame.f_code.co_filename).name}:{relevant_frame.f_lineno} {relevant_frame.f_code.co_name}"
        for relevant_frame in relevant_frames
    )
    request = _find_request(frames)
    if request is None:
        # After the first slash, a task's name may contain the name of a secret or a role.
        return {"stack": stack} if task is None else {"task": task.get_name().partition("/")[0], "stack": stack}
    mount = "" if request.mount is None else request.mount.path
    return {
        "operation": request.operation.value,
        "route": mount + ("" if request.declaration is None else request.declaration.pattern),
        "namespace": request.resolved_namespace.id,
        "namespace_path": request.resolved_namespace.path,
        "request_id": request.id,
        "stack": stack,
    }


def _walk_stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a thread's frames, starting with the innermost."""
    while frame is not None:
        yield frame
        frame = frame.f_back


def _find_request(frames: list[FrameType]) -> Request | None:
    """Return the outermost routed request among the variables named `request`; a handler may create others."""
    fallback = None
    for frame in reversed(frames):
        code = frame.f_code
        if "request" in code.co_varnames and isinstance(request := frame.f_locals.get("request"), Request):
            if request.mount is not None:
                return request
            fallback = fallback or request
    return fallback
