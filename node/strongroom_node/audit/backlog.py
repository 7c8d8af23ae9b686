"""Move the undelivered records of disabled devices from the spool into files below `undelivered/`.

A position file without an enabled device marks such a backlog, so a node that was down or has crashed continues at its
next unseal. The records take the path of any file device: each is written once, and synced before its segment is
deleted. A backlog therefore needs only one segment of additional space.
"""

import asyncio
import re
from collections.abc import Callable, Collection
from pathlib import Path
from time import monotonic
from typing import Final, NamedTuple

import structlog

from strongroom_node.audit.delivery import DeviceDelivery, list_delivered_devices, read_label
from strongroom_node.audit.devices.file import DEFAULT_MODE, FileSink
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.audit.spool import FREE_BYTES_MIN, Spool, SpoolPosition
from strongroom_node.audit.table import AuditDevice
from strongroom_storage.files import free_bytes

_log = structlog.get_logger("audit")

BACKLOG_DIRECTORY: Final = "undelivered"

LATE_RECORD_SECONDS: Final = 90.0
"""How long a backlog's file receives the records of requests in flight: the default `max_request_duration`."""

_NAME_CHARACTERS_MAX: Final = 64


def build_backlog_path(spool: Spool, device: AuditDevice) -> Path:
    """Return the file for a device's backlog. Its name is the same on every node."""
    name = re.sub(r"[^A-Za-z0-9_-]", "_", device.path.strip("/"))[:_NAME_CHARACTERS_MAX]
    return spool.directory / BACKLOG_DIRECTORY / f"{name}_{device.uuid}.log"


class _BacklogSink(FileSink):
    """A file that does not fill the disk with records that the spool must retain for another device."""

    def __init__(self, path: Path, prefix: bytes, *, is_spool_retained: Callable[[], bool]) -> None:
        super().__init__(path.parents[1], path.parts[-2:], DEFAULT_MODE, prefix, None, b"")
        self._is_spool_retained = is_spool_retained

    def write(self, block: bytes) -> None:
        if self._is_spool_retained() and free_bytes(self.path.parents[1]) < FREE_BYTES_MIN:
            raise SinkFailed("the disk is nearly full, and another device's backlog keeps the spool from shrinking")
        super().write(block)


class _Backlog(NamedTuple):
    delivery: DeviceDelivery
    task: asyncio.Task[None]
    deadline: float
    end: SpoolPosition | None = None
    """The end of the spool once no more records are expected."""


class BacklogSaver:
    """The backlogs that this node is saving. `on_saved` is called whenever one has advanced."""

    def __init__(self, spool: Spool, on_saved: Callable[[], None]) -> None:
        self._spool = spool
        self._on_saved = on_saved
        self._backlogs: dict[str, _Backlog] = {}
        self._pending_ids: set[str] = set()

    @property
    def deliveries(self) -> dict[str, DeviceDelivery]:
        """Return the deliveries to the files, by device ID."""
        return {uuid: backlog.delivery for uuid, backlog in self._backlogs.items()}

    @property
    def has_pending(self) -> bool:
        """Return whether a backlog waits for `reconcile`, so that no segment may be deleted."""
        return bool(self._pending_ids)

    def recover(self) -> None:
        """Find the devices of a previous process, any of which may have been disabled since. Raises OSError."""
        self._pending_ids |= list_delivered_devices(self._spool)

    def add(self, uuid: str) -> None:
        """Save the backlog of a device whose delivery has stopped."""
        self._pending_ids.add(uuid)

    def wake(self) -> None:
        """Signal that the spool has new records."""
        for backlog in self._backlogs.values():
            backlog.delivery.wake()

    def reconcile(self, enabled_ids: Collection[str], *, is_collecting: bool) -> None:
        """Start and complete the backlogs. `is_collecting` means that exited workers have more. Raises OSError."""
        for uuid in sorted(self._pending_ids):
            if uuid not in enabled_ids:
                self._start(uuid)
            self._pending_ids.remove(uuid)
        for uuid, backlog in list(self._backlogs.items()):
            if uuid in enabled_ids:  # a restore has brought the device back, and it receives the rest
                self._stop(uuid, is_complete=False)
            elif backlog.end is not None and backlog.delivery.position >= backlog.end:
                self._stop(uuid, is_complete=True)
                self._spool.drop_chain(uuid)
            elif backlog.end is None and not is_collecting and monotonic() >= backlog.deadline:
                self._backlogs[uuid] = backlog._replace(end=self._spool.end)

    async def close(self) -> None:
        """Stop saving. The next process continues."""
        tasks = [backlog.task for backlog in self._backlogs.values()]
        for uuid in list(self._backlogs):
            self._stop(uuid, is_complete=False)
        await asyncio.gather(*tasks, return_exceptions=True)

    def _start(self, uuid: str) -> None:
        label = read_label(self._spool, uuid)
        device = AuditDevice(uuid=uuid, path=label.path, type="file")
        path = build_backlog_path(self._spool, device)

        def create_sink() -> FileSink:
            return _BacklogSink(
                path, label.prefix.encode(), is_spool_retained=lambda: not self._spool.is_oldest(delivery.position)
            )

        delivery = DeviceDelivery(device, create_sink, self._spool, self._on_saved)
        task = asyncio.get_running_loop().create_task(delivery.run(), name=f"audit backlog {device.path}")
        self._backlogs[uuid] = _Backlog(delivery, task, monotonic() + LATE_RECORD_SECONDS)
        _log.warning("saving any undelivered records of a disabled audit device", device=device.path, file=str(path))

    def _stop(self, uuid: str, *, is_complete: bool) -> None:
        backlog = self._backlogs.pop(uuid)
        backlog.task.cancel()
        backlog.delivery.close(is_disabled=is_complete)
