"""Measure the free space of the storage and audit directories, and the period that the audit files cover."""

import math
import os
import stat
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_cluster.disks.reserve import RESERVE_BYTES
from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN
from strongroom_node.audit.backlog import BACKLOG_DIRECTORY
from strongroom_node.audit.delivery import DeviceDelivery
from strongroom_node.audit.files.names import parse_rotation_time, select_device_names, strip_compression_suffix
from strongroom_node.audit.files.rotation import RotationPolicy
from strongroom_node.audit.table import DEVICES_MAX
from strongroom_node.problems.declared import nodes, security
from strongroom_node.problems.problem import Problem, format_period, format_size
from strongroom_node.problems.sampler import ThreadSampler
from strongroom_node.problems.trends import DAY_SECONDS, FreeSpaceTrend, count_recent_files, forecast_retention_seconds
from strongroom_node.runtime.core import Core
from strongroom_node.telemetry.metrics import MetricReading

RETENTION_FRACTION_MIN: Final = 0.25
"""Audit files that cover less than this part of `max_duration` times `max_files` are reported."""

FREE_INODES_MIN: Final = 10_000
"""Fewer free inodes are reported, if they are also less than a twentieth of all."""

_STORAGE: Final = ""  # no audit device has this path


class _DirectorySample(NamedTuple):
    directory: Path
    error: str = ""
    file_system: int = 0
    free_bytes: int = 0
    total_bytes: int = 0
    free_inodes: int = 0
    total_inodes: int = 0  # 0 on a file system without a limit
    oldest_rotation_time: float = 0.0
    retention_seconds: float = math.inf
    """The forecast of the period that an audit log covers."""
    is_writable: bool = True


class _Target(NamedTuple):
    directory: Path
    log_name: str = ""
    rotation: RotationPolicy | None = None


def _measure_directory(target: _Target) -> _DirectorySample:
    directory = target.directory
    try:
        usage = os.statvfs(directory)
        sizes = directory.stat().st_dev, usage.f_bavail * usage.f_frsize, usage.f_blocks * usage.f_frsize
        sample = _DirectorySample(directory, "", *sizes, usage.f_favail, usage.f_files)
        sample = sample._replace(is_writable=os.access(directory, os.W_OK | os.X_OK))
        with suppress(FileNotFoundError, ValueError):  # the device has just rotated or deleted a file
            return _measure_log(target, sample) if target.log_name else sample
    except OSError as error:
        reason = f"{directory}: {(error.strerror or '').lower()}"
        return _DirectorySample(directory, reason, is_writable=not isinstance(error, PermissionError))
    return sample


def _measure_log(target: _Target, sample: _DirectorySample) -> _DirectorySample:
    directory, log_name, rotation = target
    if not sample.is_writable and not path_exists(directory / log_name):
        return sample._replace(error=f"{directory} is not writable")
    if not stat.S_ISREG((directory / log_name).lstat().st_mode):
        return sample._replace(error=f"{directory / log_name} is not a regular file")
    if not os.access(directory / log_name, os.W_OK) and path_exists(directory / log_name):
        return sample._replace(error=f"{directory / log_name} is not writable")
    names = list(select_device_names(log_name, os.listdir(directory))) if rotation else []  # noqa: PTH208 -- only names
    if rotation is None or not names:
        return sample
    sample = sample._replace(oldest_rotation_time=parse_rotation_time(names[0]))
    if len(names) < (count := count_recent_files(rotation.files_max)):
        return sample
    # The first of these files stands in for the current one, and a compressed file for a full one.
    recent_bytes = sum(
        (directory / name).stat().st_size if name == strip_compression_suffix(name) else rotation.bytes_max
        for name in names[-count:]
    )
    recent_seconds = time.time() - parse_rotation_time(names[-count])
    capacity_bytes = rotation.bytes_max * rotation.files_max
    return sample._replace(retention_seconds=forecast_retention_seconds(capacity_bytes, recent_bytes, recent_seconds))


def _list_backlog_files(directory: Path) -> list[Path]:
    with suppress(OSError):
        return list_matching(directory, "*.log")[:DEVICES_MAX]
    return []


class AuditBacklogCheck:
    """Finds the files with the undelivered records of disabled audit devices."""

    def __init__(self, core: Core) -> None:
        self._manager = core.audit_manager
        self._sampler = ThreadSampler(_list_backlog_files)

    async def sample(self) -> None:
        """List the files."""
        await self._sampler.sample({_STORAGE: self._manager.spool.directory / BACKLOG_DIRECTORY})

    def check(self) -> Iterator[Problem]:
        """Report each file until an operator moves it, and each that cannot be written."""
        details = dict.fromkeys(self._sampler.results.get(_STORAGE, ()), "")
        for delivery in self._manager.backlogs.deliveries.values():
            if delivery.last_error and delivery.log_file:
                details[delivery.log_file] = f"it is incomplete, and the spool has the rest: {delivery.last_error}"
        for path, detail in details.items():
            yield security.AUDIT_UNDELIVERED.report(detail, subject=str(path))


class DiskChecks:
    """Samples the storage directory, and that of each audit file."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._sampler = ThreadSampler(_measure_directory)
        self._trends: dict[int, FreeSpaceTrend] = {}

    async def sample(self) -> None:
        """Measure all directories."""
        storage = self._core.config.data_directory
        targets = {} if storage is None else {_STORAGE: _Target(storage)}
        for delivery in self._core.audit_manager.deliveries:
            if (file := delivery.log_file) is not None:
                targets[delivery.path] = _Target(file.parent, file.name, delivery.rotation)
        await self._sampler.sample(targets)

    def is_storage_unwritable(self) -> bool:
        """Return whether the node could not create a file in its storage directory at the latest sample."""
        sample = self._sampler.results.get(_STORAGE)
        return sample is not None and not sample.is_writable

    def find_file_error(self, delivery: DeviceDelivery) -> str:
        """Return why a device's next record will fail, or "". An idle node would not notice that by itself."""
        sample = self._sampler.results.get(delivery.path)
        return "" if sample is None else sample.error

    def check(self) -> Iterator[Problem]:
        """Report the disks that will run out, and the audit files that rotate too fast."""
        if self._sampler.is_stalled:
            yield nodes.NOT_CHECKED.report("a storage or audit directory does not respond", subject="the disks")
        if (storage := self._sampler.results.get(_STORAGE)) is not None and storage.is_writable and storage.error:
            yield nodes.NOT_CHECKED.report(storage.error, subject="the storage directory")
        yield from self._check_free_space()
        yield from self._check_audit_history()

    def _check_free_space(self) -> Iterator[Problem]:
        backend = self._core.store.shared_backend
        has_condition = bool(self._core.store.conditions.read() & {Condition.DISK_LOW, Condition.DISK_FULL})
        previous_trends, self._trends = self._trends, {}
        for name, sample in self._sampler.results.items():
            if not sample.total_bytes or sample.file_system in self._trends:
                continue
            trend = self._trends[sample.file_system] = previous_trends.get(sample.file_system) or FreeSpaceTrend()
            remaining_seconds = trend.forecast(sample.free_bytes, time.monotonic())
            reserve_bytes = max(min(FREE_BYTES_MIN, sample.total_bytes // 5), 2 * RESERVE_BYTES)
            copy_bytes = backend.used_bytes() if backend is not None and name == _STORAGE else 0
            # XFS and ZFS derive their free inodes from the free space, so a lack of space comes first.
            has_space = sample.free_bytes >= reserve_bytes
            lacks_inodes = has_space and sample.free_inodes < min(FREE_INODES_MIN, sample.total_inodes // 20)
            if lacks_inodes:
                detail = f"only {sample.free_inodes} inodes are left, so delete files that other programs have created"
            elif remaining_seconds < math.inf:
                detail = f"at the current rate, it is full in {format_period(remaining_seconds)}"
            elif sample.free_bytes < copy_bytes + reserve_bytes:
                detail = "a checkpoint or restore may no longer fit" if name == _STORAGE else ""
            else:
                continue
            if lacks_inodes or not (has_condition and name == _STORAGE):
                yield nodes.DISK_FILLING.report(
                    detail, subject=str(sample.directory), free=format_size(sample.free_bytes)
                )

    def _check_audit_history(self) -> Iterator[Problem]:
        for delivery in self._core.audit_manager.deliveries:
            sample = self._sampler.results.get(delivery.path)
            if sample is None or (rotation := delivery.rotation) is None:
                continue
            intended_seconds = rotation.seconds_max * rotation.files_max or DAY_SECONDS
            if sample.retention_seconds < intended_seconds * RETENTION_FRACTION_MIN:
                yield security.AUDIT_HISTORY_SHORT.report(
                    subject=delivery.path.removesuffix("/"),
                    period=format_period(sample.retention_seconds),
                    intended=format_period(intended_seconds),
                )

    def collect_readings(self) -> Iterator[MetricReading]:
        """Yield the latest samples."""
        for name, sample in self._sampler.results.items():
            if sample.error:
                continue
            if name == _STORAGE:
                yield MetricReading("disk.free_bytes", sample.free_bytes)
                continue
            labels = (("device", name),)
            yield MetricReading("audit.device.free_bytes", sample.free_bytes, labels)
            if sample.oldest_rotation_time:
                yield MetricReading(
                    "audit.device.retained_seconds", int(time.time() - sample.oldest_rotation_time), labels
                )
