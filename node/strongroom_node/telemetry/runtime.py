"""Metrics of the process: memory, threads, garbage collection."""

import asyncio
import gc
import os
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

from strongroom_node.telemetry.metrics import MetricReading
from strongroom_node.telemetry.processes import read_resident_bytes


class RuntimeMetrics:
    """Runtime metrics. Garbage collection is timed between `start` and `stop`; the rest is read on demand."""

    def __init__(self, pids: Callable[[], list[int]] = lambda: [os.getpid()]) -> None:
        """Set up the metrics. `pids` returns the processes whose memory is included."""
        self._pids = pids
        self._pause_ns = 0
        self._collection_started_ns = 0

    def start(self) -> None:
        """Start timing garbage collections."""
        gc.callbacks.append(self._on_collection)

    def stop(self) -> None:
        """Stop timing garbage collections. Idempotent."""
        if self._on_collection in gc.callbacks:
            gc.callbacks.remove(self._on_collection)

    def readings(self) -> Iterable[MetricReading]:
        """Yield the current value of each runtime metric."""
        runs = sum(generation["collections"] for generation in gc.get_stats())
        yield MetricReading("runtime.total_gc_runs", runs)
        yield MetricReading("runtime.total_gc_pause_ns", self._pause_ns)
        yield MetricReading("runtime.num_goroutines", threading.active_count() + len(_list_tasks()))
        resident_bytes = read_resident_bytes(self._pids())
        yield MetricReading("runtime.sys_bytes", resident_bytes)
        yield MetricReading("runtime.alloc_bytes", resident_bytes)

    def _on_collection(self, phase: str, _info: dict[str, Any]) -> None:
        if phase == "start":
            self._collection_started_ns = time.perf_counter_ns()
        else:
            self._pause_ns += time.perf_counter_ns() - self._collection_started_ns


def _list_tasks() -> set[asyncio.Task[Any]]:
    try:
        return asyncio.all_tasks()
    except RuntimeError:  # this thread has no running loop
        return set()
