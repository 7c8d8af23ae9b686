"""The lifecycle of audit logging on this node, including enabling and disabling devices.

Delivery starts at the first unseal and continues until the process exits, so that devices also receive the record of a
seal request.
"""

import asyncio
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from time import monotonic
from typing import Any, Final

import structlog
from msgspec.structs import replace

from strongroom_client.common.paths import path_exists
from strongroom_cluster.disks.watch import DiskWatch
from strongroom_node.audit.anchors import AnchorStore, ReportedLink
from strongroom_node.audit.backlog import BacklogSaver
from strongroom_node.audit.broker import AuditBroker
from strongroom_node.audit.collector import WorkerSpoolCollector
from strongroom_node.audit.declared import DeclaredDevices, DeviceDeclaration
from strongroom_node.audit.delivery import DeviceDelivery
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.devices.registry import create_device_sink, create_sink
from strongroom_node.audit.files.coverage import RecordStamp
from strongroom_node.audit.options import parse_entry_format, parse_flag
from strongroom_node.audit.sink import Sink, SinkFailed
from strongroom_node.audit.spool import Spool, SpoolPosition
from strongroom_node.audit.table import DEVICES_MAX, AuditDevice, DeviceTable, require_device_can_be_added
from strongroom_node.audit.writer import SpoolWriter
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.aligned_timers import get_aligned_delay
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("audit")

MAINTENANCE_INTERVAL_SECONDS: Final = 1.0
"""Interval for noticing device changes on another node and collecting anchors, while records are outstanding."""

IDLE_MAINTENANCE_INTERVAL_SECONDS: Final = 30.0
"""The interval while every record is delivered and anchored. A new record ends the wait."""

ANCHOR_INTERVAL_SECONDS: Final = 5.0
"""Interval for anchoring: storing the latest link (sequence number and hash) of each hash chain in replicated storage.

Records that are not anchored yet can be altered undetected.
"""

FINAL_DELIVERY_SECONDS: Final = 1.0
"""How long a disabled device that works still gets new records: the delay of a worker's collection, with a margin."""

STOP_TIMEOUT_SECONDS: Final = 2.0
"""Timeout for the final delivery at shutdown. Undelivered records stay in the spool."""

SendLinks = Callable[[list[ReportedLink]], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class DeviceRestrictions:
    """The devices that the server configuration declares, and its restrictions on enabling others."""

    directories: AllowedDirectories = field(default_factory=AllowedDirectories)
    allows_api_creation: bool = True
    allows_prefix: bool = False
    declared: tuple[DeviceDeclaration, ...] = ()

    def resolve_device(self, device: AuditDevice) -> tuple[AuditDevice, AllowedDirectories]:
        """Return the device with its effective type and options on this node, and the directories allowed for its file.

        If this node has a stanza for the device, the stanza sets the destination. Otherwise the stored device is
        restricted like a device enabled through the API, so that a restored snapshot cannot direct writes to any file.
        """
        for declaration in self.declared:
            if declaration.path == device.path:
                options = dict(declaration.sink_options)
                return replace(device, type=declaration.type, options=options), declaration.directories
        return device, self.directories


class AuditManager:
    """A node's audit components. Call `open` at startup, `start_delivery` after each unseal, `close` at shutdown."""

    def __init__(
        self,
        barrier: Barrier,
        directory: Path | None,
        headers: Callable[[], dict[str, Any]],
        send_links: SendLinks,
        now: Callable[[], float],
        restrictions: DeviceRestrictions,
        disk_watch: DiskWatch | None = None,
        *,
        record_duration: Callable[[str, float], None] = lambda _metric, _seconds: None,
    ) -> None:
        """Create the components. `directory` is the storage directory, or None for a temporary spool.

        `send_links` sends the latest link of each hash chain to the active node. `disk_watch` is the store's.
        """
        self.restrictions = restrictions
        self.table = DeviceTable(barrier)
        self.declared = DeclaredDevices(self.table, restrictions.declared)
        self.anchors = AnchorStore(barrier, now)
        self.start_time = now()
        self._barrier = barrier
        self._send_links_to_active = send_links
        self._is_temporary = directory is None
        if directory is None:
            self.spool = Spool(Path(tempfile.gettempdir(), f"strongroom-audit-{random_bytes(8).hex()}"), volatile=True)
        else:
            self.spool = Spool(directory / "audit")
        self.writer = SpoolWriter(
            self.spool, self._wake_deliveries, disk_watch or DiskWatch(), is_volatile=self._is_temporary
        )
        self.writer.on_failing.append(self._wake_idle_maintenance)
        self.worker_spools = WorkerSpoolCollector(self.spool, self.writer)
        self.backlogs = BacklogSaver(self.spool, self._trim_spool)
        self.broker = AuditBroker(self.table, self.writer, headers, now, record_duration=record_duration)
        self._deliveries: dict[str, tuple[DeviceDelivery, asyncio.Task[None]]] = {}
        self._reconciled_devices: Mapping[str, AuditDevice] = {}
        self._reconciled_end = SpoolPosition()
        """A device that is enabled later has no records before this, so it need not read another's backlog."""
        self._devices_by_id: Mapping[str, AuditDevice] = {}
        """The enabled devices by ID, for delivery, which continues while the barrier is sealed."""
        self._final_deadlines: dict[str, float] = {}
        """Until when disabled devices get new records, by device ID."""
        self._final_ends: dict[str, SpoolPosition] = {}
        """The end of the spool at each of those deadlines."""
        self._devices_changed = asyncio.Event()
        self._maintenance_task: asyncio.Task[None] | None = None
        self._pending_links: list[ReportedLink] = []
        self._reported_links: list[ReportedLink] = []
        self._anchored_at = 0.0
        self._is_maintenance_idle = False

    # --- lifecycle

    def open(self) -> None:
        """Recover the spools of a previous process and its workers, if there are any. Raises OSError."""
        if path_exists(self.spool.directory):
            self.spool.open()
            self.worker_spools.recover()
            self.backlogs.recover()

    def start_delivery(self) -> None:
        """Start delivering to the enabled devices once the barrier is unsealed."""
        self._devices_changed.set()
        if self._maintenance_task is None:
            self._maintenance_task = asyncio.get_running_loop().create_task(self._run_maintenance(), name="audit")

    async def prepare_for_seal(self) -> None:
        """Send the latest hash chain links and drop the cached salts before the barrier is sealed."""
        await self.worker_spools.wait_for_released(MAINTENANCE_INTERVAL_SECONDS)
        with suppress(TimeoutError, StorageError, RequestError):
            self._pending_links = self._collect_latest_links()
            async with asyncio.timeout(MAINTENANCE_INTERVAL_SECONDS):
                await self._send_links()
        self.broker.clear_salts()

    async def close(self) -> None:
        """Flush pending records to the spool, and deliver as many as possible within `STOP_TIMEOUT_SECONDS`."""
        await asyncio.sleep(0)  # let the broker write its queued entries
        await self.worker_spools.close(STOP_TIMEOUT_SECONDS)
        await self.writer.close()
        with suppress(TimeoutError):
            async with asyncio.timeout(STOP_TIMEOUT_SECONDS):
                for delivery in self.deliveries:
                    if not delivery.last_error:
                        await delivery.wait_until_delivered()
        tasks = [task for _, task in self._deliveries.values()]
        if self._maintenance_task is not None:
            tasks.append(self._maintenance_task)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self.backlogs.close()
        for delivery, _ in self._deliveries.values():
            delivery.close(is_disabled=False)
        self._deliveries.clear()
        if self._is_temporary:
            shutil.rmtree(self.spool.directory, ignore_errors=True)

    # --- devices

    async def enable(self, device: AuditDevice) -> None:
        """Test a device on this node, then enable it on every node. Raises BadRequest."""
        restrictions = self.restrictions
        options = device.options
        if not restrictions.allows_api_creation:
            raise BadRequest("the configuration does not allow audit devices to be enabled through the API")
        if options.get("prefix") and not restrictions.allows_prefix:
            raise BadRequest("the prefix option requires allow_audit_log_prefixing in the server configuration")
        if device.path in self.declared.by_path:
            raise BadRequest("path already in use")
        parse_entry_format(options)
        sink = create_sink(device.type, options, restrictions.directories)
        require_device_can_be_added(device.path, self.table.all())
        if not parse_flag(options, "skip_test"):
            await asyncio.to_thread(probe_sink, sink)
        await self.table.add(device)
        self._devices_changed.set()
        _log.info("audit device enabled", device=device.path, type=device.type)

    async def disable(self, path: str) -> None:
        """Disable a device on every node. Each node saves the records that the device has not accepted.

        Raises BadRequest if this node's configuration declares the device.
        """
        if path in self.declared.by_path and path in self.table.all():
            raise BadRequest("cannot disable configuration-managed audit device")
        await self.table.remove(path)
        self._devices_changed.set()

    def reload(self, restrictions: DeviceRestrictions) -> None:
        """Apply a new configuration, and reopen the files and connections of all devices, as log rotation requires."""
        self.restrictions = restrictions
        self.declared.reload(restrictions.declared)
        self._devices_changed.set()
        for delivery, _ in self._deliveries.values():
            delivery.reopen()

    @property
    def deliveries(self) -> list[DeviceDelivery]:
        """Return the objects that deliver spooled records, one for each enabled device."""
        return [delivery for delivery, _ in self._deliveries.values()]

    def find_latest_record(self, device: AuditDevice) -> RecordStamp | None:
        """Return the latest record that was delivered or anchored, which this node's files of a device must have."""
        if (head := self.spool.heads.get(device.uuid)) is None:
            return None
        numbers = [anchor.number for anchor in self.anchors.list_anchors(head.id)]
        numbers += [each.last_record.number for each in self.deliveries if each.last_record.chain == head.id]
        return RecordStamp(0, head.id, max(numbers)) if numbers else None

    # --- background work

    def _wake_deliveries(self) -> None:
        """Wake each device's delivery task, because new records are durable."""
        for delivery, _ in self._deliveries.values():
            delivery.wake()
        self.backlogs.wake()
        if self._is_maintenance_idle or (
            not self._barrier.is_sealed and self.table.all() is not self._reconciled_devices
        ):
            self._devices_changed.set()

    def _wake_idle_maintenance(self) -> None:
        if self._is_maintenance_idle:
            self._devices_changed.set()

    async def _run_maintenance(self) -> None:
        while True:
            self._devices_changed.clear()
            self._is_maintenance_idle = False
            try:
                if self.spool.is_full:
                    self.spool.update_is_full()
                if not self._barrier.is_sealed:
                    self._reconcile_deliveries(self.table.all())
                    if self._reconciled_devices and not self.spool.is_full:
                        self.writer.probe()
                    if monotonic() >= self._anchored_at + ANCHOR_INTERVAL_SECONDS:
                        self._anchored_at = monotonic()
                        self.declared.report_missing()
                        await self._send_links()
                    # A later iteration sends these links. By then, a healthy device has received their records.
                    self._pending_links = self._collect_latest_links()
                    self._is_maintenance_idle = not self._has_outstanding_work()
            except (StorageError, RequestError, OSError) as error:
                _log.warning("audit maintenance failed", error=type(error).__name__, reason=str(error)[:200])
            is_idle = self._is_maintenance_idle
            interval_seconds = IDLE_MAINTENANCE_INTERVAL_SECONDS if is_idle else MAINTENANCE_INTERVAL_SECONDS
            with suppress(TimeoutError):
                async with asyncio.timeout(get_aligned_delay(interval_seconds)):
                    await self._devices_changed.wait()

    def _has_outstanding_work(self) -> bool:
        """Return whether a record awaits its delivery or its anchor, or a declared device is not enabled yet."""
        return (
            self.writer.is_failing
            or bool(self._final_deadlines)
            or bool(self.backlogs.deliveries)
            or any(delivery.position < self.spool.end for delivery in self.deliveries)
            or (bool(self._pending_links) and self._pending_links != self._reported_links)
            or bool(self.declared.list_missing())
        )

    def _reconcile_deliveries(self, devices: Mapping[str, AuditDevice]) -> None:
        """Start deliveries for newly enabled devices, restart failed ones, and stop those of disabled devices."""
        enabled = {device.uuid: device for device in devices.values()}
        disabled = self._deliveries.keys() - enabled.keys()
        self._final_deadlines = {
            uuid: self._final_deadlines.get(uuid, monotonic() + FINAL_DELIVERY_SECONDS) for uuid in disabled
        }
        self._final_ends = {uuid: end for uuid, end in self._final_ends.items() if uuid in disabled}
        for uuid in disabled:
            if self._needs_final_delivery(uuid):
                enabled[uuid] = self._devices_by_id[uuid]
                continue
            delivery, task = self._deliveries.pop(uuid)
            task.cancel()
            if has_backlog := delivery.is_failing:
                self.backlogs.add(uuid)
            else:
                self.spool.drop_chain(uuid)
            delivery.close(is_disabled=not has_backlog)
            _log.info("audit device disabled", device=delivery.path, behind_seconds=round(delivery.lag_seconds))
        previous_devices, self._devices_by_id = self._devices_by_id, enabled
        for uuid, device in enabled.items():
            if uuid not in self._deliveries:
                self._start_device_delivery(device, self._reconciled_end)
                continue
            delivery, task = self._deliveries[uuid]
            if device != previous_devices.get(uuid):
                delivery.reopen()
            if task.done():
                _log.error("audit delivery task failed", device=device.path, error=str(task.exception())[:200])
                delivery.close(is_disabled=False)
                self._start_device_delivery(device)
        self.backlogs.reconcile(enabled.keys(), is_collecting=self.worker_spools.is_collecting_released)
        self._reconciled_devices = devices
        self._reconciled_end = self.spool.end
        self._trim_spool()

    def _needs_final_delivery(self, uuid: str) -> bool:
        """Return whether a disabled device may lack records only because collections and deliveries are batched."""
        delivery, _ = self._deliveries[uuid]
        if delivery.is_failing:
            return False
        if monotonic() < self._final_deadlines[uuid] or self.worker_spools.is_collecting_released:
            return delivery.position < self.spool.end or bool(self.spool.list_cursors())
        return delivery.position < self._final_ends.setdefault(uuid, self.spool.end)

    def _start_device_delivery(self, device: AuditDevice, start: SpoolPosition | None = None) -> None:
        self.spool.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        delivery = DeviceDelivery(device, lambda: self._create_sink(device.uuid), self.spool, self._trim_spool, start)
        task = asyncio.get_running_loop().create_task(delivery.run(), name=f"audit device {device.path}")
        self._deliveries[device.uuid] = delivery, task

    def _create_sink(self, uuid: str) -> Sink:
        device, directories = self.restrictions.resolve_device(self._devices_by_id[uuid])
        self._deliveries[uuid][0].store_label(device)
        return create_device_sink(device, directories)

    def _trim_spool(self) -> None:
        """Delete the spool segments that every device has received, and that no backlog needs."""
        if not self._barrier.is_sealed and self.table.all() is not self._reconciled_devices:
            return  # a newly enabled device may still need them
        if self.backlogs.has_pending:
            return
        backlogs = self.backlogs.deliveries.values()
        positions = [each.position for uuid, (each, _) in self._deliveries.items() if uuid not in self._final_deadlines]
        # A backlog that cannot be saved would let the spool grow without a limit.
        positions += [each.position for each in backlogs if each.last_error and self.spool.is_oldest(each.position)]
        self.spool.backlog_segment = min((each.segment for each in positions), default=self.spool.end.segment + 1)
        try:
            self.spool.delete_before(
                min((each.position for each in (*self.deliveries, *backlogs)), default=self.spool.end)
            )
        except OSError as error:
            _log.warning("cannot delete delivered audit records from the spool", reason=str(error)[:200])

    def _collect_latest_links(self) -> list[ReportedLink]:
        heads = self.spool.heads
        paths = {device.uuid: device.path for device in self.table.all().values()}
        paths |= {uuid: delivery.path for uuid, delivery in islice(self.backlogs.deliveries.items(), DEVICES_MAX)}
        return [ReportedLink(head.id, paths[uuid], *head.link) for uuid, head in heads.items() if uuid in paths]

    async def _send_links(self) -> None:
        links = self._pending_links
        if links and links != self._reported_links:
            await self._send_links_to_active(links)
            self._reported_links = links


def probe_sink(sink: Sink) -> None:
    """Test that a sink can be opened. Raises BadRequest if it cannot."""
    try:
        sink.open()
    except (SinkFailed, OSError) as error:
        raise BadRequest(
            add_unit_hint(f"sanity check failed; unable to open the device for writing: {error}")
        ) from error
    finally:
        sink.close()
