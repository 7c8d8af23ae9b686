"""Delivers records from the spool (the durable local queue) to one device, in order, retrying until accepted."""

import asyncio
import os
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import monotonic
from typing import Final, NamedTuple

import msgspec
import structlog

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.paths import list_matching
from strongroom_node.audit.devices.file import FileSink
from strongroom_node.audit.files.coverage import RecordStamp, parse_stamp
from strongroom_node.audit.files.rotation import RotationPolicy
from strongroom_node.audit.sink import Sink, SinkFailed
from strongroom_node.audit.spool import Spool, SpoolPosition
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

_log = structlog.get_logger("audit")

DELIVERY_DELAY_SECONDS: Final = 0.2
"""The delay between deliveries under a steady load. Even a small delivery costs more than serving a request."""

LIGHT_LOAD_BYTES: Final = 64 << 10
"""A smaller delivery means a light load: at most about a hundred requests per second."""

LIGHT_LOAD_DELAY_FACTOR: Final = 2.5
"""How much longer the delay is under a light load, where deliveries are a large part of a node's cost.

The delay must stay well below the manager's maintenance interval, so that records are delivered before their anchor.
"""

BURST_DELIVERIES: Final = 25
"""The number of deliveries after an idle period that are not rate-limited.

The burst lets an operator who runs a command see its audit record right away.
"""

_DELAY_SECONDS_MIN: Final = 0.005

RETRY_BACKOFF: Final = Backoff(0.5, 30.0)
LAG_THRESHOLD_SECONDS: Final = 10.0
"""How long a device may be behind the spool before it is reported as lagging."""

_POSITION_FORMAT: Final = struct.Struct(">QQ")
_POSITION_SUFFIX: Final = ".fed"


class DeviceLabel(NamedTuple):
    """What a node must still know of a device after it was disabled. A line of JSON follows the stored position."""

    path: str = "device/"
    prefix: str = ""


def list_delivered_devices(spool: Spool) -> set[str]:
    """Return the IDs of the devices that have a stored position. Raises OSError."""
    return {path.stem for path in list_matching(spool.directory, f"*{_POSITION_SUFFIX}")}


def read_label(spool: Spool, device_id: str) -> DeviceLabel:
    """Return a device's stored label, or the default if an earlier release has stored its position."""
    try:
        line = _get_position_path(spool, device_id).read_bytes()[_POSITION_FORMAT.size :].partition(b"\n")[0]
        return msgspec.json.decode(line, type=DeviceLabel)
    except (OSError, *JSON_ERRORS):
        return DeviceLabel()


def _get_position_path(spool: Spool, device_id: str) -> Path:
    return spool.directory / f"{device_id}{_POSITION_SUFFIX}"


class DeliveryRateLimiter:
    """A leaky bucket that limits deliveries to one per `DELIVERY_DELAY_SECONDS`, after a burst."""

    def __init__(self) -> None:
        self._empty_at = 0.0

    def record_delivery(self, now: float, *, is_load_light: bool = False) -> float:
        """Count a delivery, and return the delay before the next one."""
        interval_seconds = DELIVERY_DELAY_SECONDS * (LIGHT_LOAD_DELAY_FACTOR if is_load_light else 1)
        self._empty_at = max(self._empty_at, now) + interval_seconds
        excess_seconds = self._empty_at - now - BURST_DELIVERIES * interval_seconds
        return min(max(excess_seconds, _DELAY_SECONDS_MIN), interval_seconds)


class DeviceDelivery:
    """The delivery task of one device. Its position is persisted in `<device>.fed` in the spool directory."""

    def __init__(
        self,
        device: AuditDevice,
        create_sink: Callable[[], Sink],
        spool: Spool,
        on_delivered: Callable[[], None],
        start: SpoolPosition | None = None,
    ) -> None:
        """Load the device's position, which is `start` if none is stored. Raises OSError.

        `create_sink` runs on the event loop, at the first delivery and after `reopen`; it may raise BadRequest.
        `on_delivered` is called after each successful delivery.
        """
        self.path = device.path
        self.position = start or SpoolPosition()
        """The device has received every record before this position."""
        self.last_error = ""
        """Why the last delivery failed; empty if it succeeded."""
        self.last_record = RecordStamp()
        """The latest record that this process has delivered to a file."""
        self.is_rotation_failing = False
        self.log_file: Path | None = None
        """The file of a file device, and its rotation, as of the latest attempt to deliver."""
        self.rotation: RotationPolicy | None = None
        self._device_id = device.uuid
        self._create_sink = create_sink
        self._spool = spool
        self._on_delivered = on_delivered
        self._sink: Sink | None = None
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="audit-device")
        self._wake_event = asyncio.Event()
        self._delivered_event = asyncio.Event()
        self._behind_since: float | None = None
        self._retry_seconds = 0.0
        self._rate_limiter = DeliveryRateLimiter()
        self._position_file = os.open(
            _get_position_path(spool, device.uuid), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600
        )
        stored_position = os.pread(self._position_file, _POSITION_FORMAT.size, 0)
        # A position beyond the end of the spool belongs to an earlier spool.
        if len(stored_position) == _POSITION_FORMAT.size and _POSITION_FORMAT.unpack(stored_position) <= spool.end:
            self.position = SpoolPosition(*_POSITION_FORMAT.unpack(stored_position))

    @property
    def lag_seconds(self) -> float:
        """Return how long the device has been behind."""
        return 0.0 if self._behind_since is None else monotonic() - self._behind_since

    @property
    def is_lagging(self) -> bool:
        """Return whether the device has been behind for long enough to need an operator's attention."""
        return self.lag_seconds > LAG_THRESHOLD_SECONDS

    @property
    def is_failing(self) -> bool:
        """Return whether the device rejects its records, or is lagging."""
        return bool(self.last_error) or self.is_lagging

    def store_label(self, device: AuditDevice) -> None:
        """Store the device's path and prefix. Raises OSError."""
        label = DeviceLabel(device.path, device.options.get("prefix", ""))
        os.pwrite(self._position_file, msgspec.json.encode(label) + b"\n", _POSITION_FORMAT.size)

    def wake(self) -> None:
        """Signal that the spool has new records."""
        if self._behind_since is None:
            self._behind_since = monotonic()
        self._wake_event.set()

    async def run(self) -> None:
        """Deliver records until canceled. A delivery in progress on the thread still completes."""
        self.wake()
        while True:
            await self._wake_event.wait()
            self._wake_event.clear()
            started_at, end = monotonic(), self._spool.end
            try:
                sink = self._sink = self._sink or self._create_sink()
                self.log_file, self.rotation = (
                    (sink.path, sink.rotation) if isinstance(sink, FileSink) else (None, None)
                )
                self.position, delivered_bytes = await asyncio.get_running_loop().run_in_executor(
                    self._executor, self._deliver_chunk, sink, end
                )
            except (SinkFailed, BadRequest, OSError) as error:
                await self._back_off_after_failure(error)
            else:
                await self._finish_delivery(started_at, end, is_load_light=delivered_bytes < LIGHT_LOAD_BYTES)

    async def wait_until_delivered(self) -> None:
        """Wait until the device has received every record currently in the spool."""
        end = self._spool.end
        while self.position < end:
            self._delivered_event.clear()
            await self._delivered_event.wait()

    def reopen(self) -> None:
        """Create a new sink, because the file may have been rotated or the options changed."""
        self._close_sink()
        self._wake_event.set()  # without a new record, `log_file` and `rotation` would stay outdated

    def _close_sink(self) -> None:
        sink, self._sink = self._sink, None
        if sink is not None:
            self._executor.submit(sink.close)

    def close(self, *, is_disabled: bool) -> None:
        """Close the sink once the delivery thread is idle. Call this when stopping `run`.

        If the device was disabled and has no backlog (`is_disabled`), also delete the file that stores its position.
        """
        self._close_sink()
        self._executor.submit(self._close_position_file, is_disabled)
        self._executor.shutdown(wait=False)

    async def _finish_delivery(self, started_at: float, end: SpoolPosition, *, is_load_light: bool) -> None:
        """Update the state after a delivery. `end` is the position of the spool's end when the delivery started."""
        if self.last_error:
            _log.info("audit device recovered", device=self.path, behind_seconds=round(self.lag_seconds))
            self.last_error, self._retry_seconds = "", 0.0
        self._delivered_event.set()
        self._on_delivered()
        is_caught_up = self.position >= self._spool.end
        if not is_caught_up:
            self._wake_event.set()
        if self.position >= end:
            self._behind_since = None if is_caught_up else started_at
            await asyncio.sleep(self._rate_limiter.record_delivery(monotonic(), is_load_light=is_load_light))

    async def _back_off_after_failure(self, error: Exception) -> None:
        reason = str(error)[:200]
        if reason != self.last_error:
            _log.error("audit device is failing; its records stay in the spool", device=self.path, reason=reason)
        self.last_error = reason
        self._wake_event.set()
        self._retry_seconds = RETRY_BACKOFF.increase_delay(self._retry_seconds)
        await asyncio.sleep(self._retry_seconds)

    # --- on the delivery thread

    def _deliver_chunk(self, sink: Sink, end: SpoolPosition) -> tuple[SpoolPosition, int]:
        """Deliver the next chunk of the spool. Return the position after it, and the number of bytes delivered.

        Records after `end` may follow a reload, and belong to another sink.
        """
        block, position = self._spool.read(self._device_id, self.position, end)
        if block:
            sink.write(block)
            if isinstance(sink, FileSink):
                self.last_record = parse_stamp(block[block.rfind(b"\n", 0, -1) + 1 :])
            self.is_rotation_failing = isinstance(sink, FileSink) and sink.is_rotation_failing
        os.pwrite(self._position_file, _POSITION_FORMAT.pack(*position), 0)
        return position, len(block)

    def _close_position_file(self, is_disabled: bool) -> None:
        os.close(self._position_file)
        if is_disabled:
            _get_position_path(self._spool, self._device_id).unlink(missing_ok=True)
