"""Process metrics from `/proc`, summed over all processes of a node."""

import os
import resource
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric

_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_PER_PROCESS_METRICS: Final = frozenset({"process_start_time_seconds", "process_max_fds"})
"""Metrics that must not be summed across processes."""


def read_resident_bytes(pids: Iterable[int]) -> int:
    """Return the total resident memory, skipping processes that have exited."""
    resident_bytes = 0
    for pid in pids:
        try:
            sizes = Path(f"/proc/{pid}/statm").read_text().split()
        except OSError:
            continue
        resident_bytes += int(sizes[1]) * _PAGE_BYTES
    return resident_bytes


def collect_process_metrics(pids: Iterable[int]) -> list[Metric]:
    """Collect the Prometheus `process_*` metrics: CPU seconds, memory and open files. The first PID is the parent.

    The CPU time of exited children is included, because a decrease would look like a counter reset.
    """
    from prometheus_client import ProcessCollector  # noqa: PLC0415 -- costs 40 ms

    families: dict[str, Metric] = {}
    for pid in pids:
        for metric in ProcessCollector(pid=lambda pid=pid: pid, registry=None).collect():  # type: ignore[misc]
            if metric.name not in families:
                families[metric.name] = metric
            elif metric.name not in _PER_PROCESS_METRICS:
                _add_to_samples(families[metric.name], metric.samples[0].value)
    if "process_cpu_seconds" in families:
        children_usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        _add_to_samples(families["process_cpu_seconds"], children_usage.ru_utime + children_usage.ru_stime)
    return list(families.values())


def _add_to_samples(metric: Metric, value: float) -> None:
    metric.samples = [sample._replace(value=sample.value + value) for sample in metric.samples]
