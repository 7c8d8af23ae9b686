"""Measure the free space of the storage and audit directories, and the period that the audit files cover."""

import asyncio
import math
import os
import stat
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN
from strongroom_node.audit.delivery import DeviceDelivery
from strongroom_node.audit.files.names import list_rotation_times
from strongroom_node.problems.declared import nodes, security
from strongroom_node.problems.monitor import SAMPLE_TIMEOUT_SECONDS
from strongroom_node.problems.problem import Problem, format_period, format_size
from strongroom_node.problems.trends import DAY_SECONDS, FreeSpaceTrend, forecast_retention_seconds
from strongroom_node.runtime.core import Core
from strongroom_node.telemetry.metrics import MetricReading

RETENTION_FRACTION_MIN: Final = 0.25
"""Audit files that cover less than this part of `max_duration` times `max_files` are reported."""

STALE_SAMPLE_SECONDS: Final = 5.0
"""A directory that has not responded for this long is reported. A busy machine can miss one sampler's timeout."""

_STORAGE: Final = ""  # no audit device has this path


class _DirectorySample(NamedTuple):
    directory: Path
    error: str = ""
    file_system: int = 0
    free_bytes: int = 0
    total_bytes: int = 0
    rotation_times: tuple[float, ...] = ()


def _measure_directory(directory: Path, log_name: str) -> _DirectorySample:
    try:
        usage = os.statvfs(directory)
        sizes = directory.stat().st_dev, usage.f_bavail * usage.f_frsize, usage.f_blocks * usage.f_frsize
        names = os.listdir(directory) if log_name else []  # noqa: PTH208 -- only the names are needed
        if log_name in names and not stat.S_ISREG((directory / log_name).lstat().st_mode):
            return _DirectorySample(directory, f"{directory / log_name} is not a regular file")
    except FileNotFoundError as error:
        if error.filename == str(directory / log_name) and log_name:  # it was rotated just now
            return _measure_directory(directory, log_name)
        return _DirectorySample(directory, f"{directory} does not exist")
    except OSError as error:
        return _DirectorySample(directory, f"{directory}: {error.strerror}")
    return _DirectorySample(directory, "", *sizes, tuple(list_rotation_times(log_name, names)))


class DiskChecks:
    """Samples the directories on a thread, because a network file system may hang."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._samples: dict[str, _DirectorySample] = {}
        self._trends: dict[int, FreeSpaceTrend] = {}
        self._measurement: asyncio.Future[dict[str, _DirectorySample]] | None = None
        self._started_at = 0.0

    async def sample(self) -> None:
        """Measure all directories, unless the previous measurement still runs."""
        if self._measurement is None:
            storage = self._core.config.data_directory
            targets = {} if storage is None else {_STORAGE: (storage, "")}
            for delivery in self._core.audit_manager.deliveries:
                if delivery.log_file is not None:
                    targets[delivery.path] = delivery.log_file.parent, delivery.log_file.name
            if not targets:
                self._samples = {}
                return
            self._started_at = time.monotonic()
            self._measurement = _start_measurement(targets)
        measurement = self._measurement
        await asyncio.wait([measurement], timeout=SAMPLE_TIMEOUT_SECONDS)
        if measurement.done() and measurement is self._measurement:
            self._measurement = None
            self._samples = measurement.result()

    def find_file_error(self, delivery: DeviceDelivery) -> str:
        """Return why a device's next record will fail, or "". An idle node would not notice that by itself."""
        sample = self._samples.get(delivery.path)
        return "" if sample is None else sample.error

    def check(self) -> Iterator[Problem]:
        """Report the disks that will run out, and the audit files that rotate too fast."""
        if self._measurement is not None and time.monotonic() - self._started_at > STALE_SAMPLE_SECONDS:
            yield nodes.NOT_CHECKED.report("a storage or audit directory does not respond", subject="the disks")
        if (storage := self._samples.get(_STORAGE)) is not None and storage.error:
            yield nodes.NOT_CHECKED.report(storage.error, subject="the storage directory")
        yield from self._check_free_space()
        yield from self._check_audit_history()

    def _check_free_space(self) -> Iterator[Problem]:
        backend = self._core.store.shared_backend
        has_condition = bool(self._core.store.conditions.read() & {Condition.DISK_LOW, Condition.DISK_FULL})
        previous_trends, self._trends = self._trends, {}
        for name, sample in self._samples.items():
            if not sample.total_bytes or sample.file_system in self._trends:
                continue
            trend = self._trends[sample.file_system] = previous_trends.get(sample.file_system) or FreeSpaceTrend()
            remaining_seconds = trend.forecast(sample.free_bytes, time.monotonic())
            reserve_bytes = min(FREE_BYTES_MIN, sample.total_bytes // 5)
            copy_bytes = backend.used_bytes() if backend is not None and name == _STORAGE else 0
            if remaining_seconds < math.inf:
                detail = f"at the current rate, it is full in {format_period(remaining_seconds)}"
            elif sample.free_bytes < copy_bytes + reserve_bytes:
                detail = "a checkpoint or restore may no longer fit" if name == _STORAGE else ""
            else:
                continue
            if not (has_condition and name == _STORAGE):
                yield nodes.DISK_FILLING.report(
                    detail, subject=str(sample.directory), free=format_size(sample.free_bytes)
                )

    def _check_audit_history(self) -> Iterator[Problem]:
        for delivery in self._core.audit_manager.deliveries:
            sample = self._samples.get(delivery.path)
            if sample is None or (rotation := delivery.rotation) is None:
                continue
            intended_seconds = rotation.seconds_max * rotation.files_max or DAY_SECONDS
            seconds = forecast_retention_seconds(sample.rotation_times, rotation.files_max, time.time())
            if seconds < intended_seconds * RETENTION_FRACTION_MIN:
                yield security.AUDIT_HISTORY_SHORT.report(
                    subject=delivery.path.removesuffix("/"),
                    period=format_period(seconds),
                    intended=format_period(intended_seconds),
                )

    def collect_readings(self) -> Iterator[MetricReading]:
        """Yield the latest samples."""
        for name, sample in self._samples.items():
            if sample.error:
                continue
            if name == _STORAGE:
                yield MetricReading("disk.free_bytes", sample.free_bytes)
                continue
            labels = (("device", name),)
            yield MetricReading("audit.device.free_bytes", sample.free_bytes, labels)
            if sample.rotation_times:
                yield MetricReading(
                    "audit.device.retained_seconds", int(time.time() - sample.rotation_times[0]), labels
                )


def _start_measurement(targets: dict[str, tuple[Path, str]]) -> asyncio.Future[dict[str, _DirectorySample]]:
    """Start a daemon thread. Unlike an executor's, it cannot keep the process from exiting."""
    result: Future[dict[str, _DirectorySample]] = Future()

    def measure() -> None:
        result.set_result({name: _measure_directory(*target) for name, target in targets.items()})

    future = asyncio.wrap_future(result)
    threading.Thread(target=measure, name="disk space", daemon=True).start()
    return future
