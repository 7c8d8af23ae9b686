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
from pathlib import Path
from time import monotonic
from typing import Any, Final

import structlog

from strongroom_node.audit.anchors import Anchors, Told
from strongroom_node.audit.broker import AuditBroker
from strongroom_node.audit.delivery import Feeder
from strongroom_node.audit.devices.file import Folders
from strongroom_node.audit.devices.registry import make_sink
from strongroom_node.audit.hashing import new_salt
from strongroom_node.audit.options import flag, style_of
from strongroom_node.audit.sink import Sink, SinkFailed
from strongroom_node.audit.spool import Spool
from strongroom_node.audit.table import Device, DeviceTable, require_free
from strongroom_node.audit.writer import SpoolWriter
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_bytes, random_uuid
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("audit")

LOOK_SECONDS: Final = 1.0
"""Poll interval for devices that were enabled through another node."""

ANCHOR_SECONDS: Final = 5.0
"""Interval for sending the latest links to the cluster. More recent records could still be altered undetected."""

STOP_SECONDS_MAX: Final = 2.0
"""Timeout for the final delivery at shutdown. Undelivered records stay in the spool."""

Tell = Callable[[list[Told]], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class Rules:
    """Restrictions that the server configuration places on enabling audit devices."""

    folders: Folders = field(default_factory=Folders)
    allows_devices: bool = True
    allows_prefix: bool = False


class Auditing:
    """The audit components of a node. Call `open` at startup, `begin` after each unseal and `close` at shutdown."""

    def __init__(
        self,
        barrier: Barrier,
        folder: Path | None,
        headers: Callable[[], dict[str, Any]],
        tell: Tell,
        now: Callable[[], float],
        rules: Rules,
    ) -> None:
        """Create the components. `folder` is the storage directory, or None for a temporary spool.

        `tell` sends the latest links to the active node.
        """
        self.rules = rules
        self.table = DeviceTable(barrier)
        self.anchors = Anchors(barrier, now)
        self._barrier, self._tell = barrier, tell
        self._is_temporary = folder is None
        if folder is None:
            self.spool = Spool(Path(tempfile.gettempdir(), f"strongroom-audit-{random_bytes(8).hex()}"), volatile=True)
        else:
            self.spool = Spool(folder / "audit")
        self.writer = SpoolWriter(self.spool, self._wake_feeders)
        self.broker = AuditBroker(self.table, self.writer, headers, now)
        self._feeders: dict[str, tuple[Feeder, asyncio.Task[None]]] = {}
        self._taken_up: Mapping[str, Device] = {}
        self._changed = asyncio.Event()
        self._looking: asyncio.Task[None] | None = None
        self._links: list[Told] = []
        self._told: list[Told] = []
        self._anchored_at = 0.0

    # --- lifecycle

    def open(self) -> None:
        """Recover the spool of a previous process, if there is one. Raises OSError."""
        if self.spool.folder.exists():
            self.spool.open()

    def begin(self) -> None:
        """Start delivering to the enabled devices once the barrier is unsealed."""
        if self._looking is None:
            self._looking = asyncio.get_running_loop().create_task(self._run_maintenance(), name="audit")

    async def seal(self) -> None:
        """Send the latest links and drop the cached salts before the barrier is sealed."""
        with suppress(TimeoutError, StorageError, RequestError):
            self._links = self._collect_latest_links()
            async with asyncio.timeout(LOOK_SECONDS):
                await self._send_links()
        self.broker.forget()

    async def close(self) -> None:
        """Flush pending records to the spool, and deliver as many as possible within `STOP_SECONDS_MAX`."""
        await asyncio.sleep(0)  # let the broker write its queued entries
        await self.writer.close()
        with suppress(TimeoutError):
            async with asyncio.timeout(STOP_SECONDS_MAX):
                for feeder in self.feeders:
                    if not feeder.refusal:
                        await feeder.until_fed()
        tasks = [task for _, task in self._feeders.values()]
        if self._looking is not None:
            tasks.append(self._looking)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for feeder, _ in self._feeders.values():
            feeder.close(is_gone=False)
        self._feeders.clear()
        if self._is_temporary:
            shutil.rmtree(self.spool.folder, ignore_errors=True)

    # --- devices

    async def enable(self, device: Device) -> None:
        """Test a device on this node, then enable it on every node. Raises BadRequest."""
        rules, options = self.rules, device.options
        if not rules.allows_devices:
            raise BadRequest("the configuration does not allow audit devices to be enabled through the API")
        if options.get("prefix") and not rules.allows_prefix:
            raise BadRequest("the configuration does not allow audit devices with a prefix: allow_audit_log_prefixing")
        style_of(options)
        sink = make_sink(device.type, options, rules.folders)
        require_free(device.path, self.table.all())
        if not flag(options, "skip_test"):
            await asyncio.to_thread(_probe_sink, sink)
        await self.table.add(device)
        self._changed.set()
        _log.info("audit device enabled", device=device.path, type=device.type)

    async def disable(self, path: str) -> None:
        """Disable a device on every node. Its undelivered records are dropped."""
        await self.table.remove(path)
        self._changed.set()

    def reload(self, rules: Rules) -> None:
        """Apply new restrictions, and reopen the files and connections of all devices, as log rotation requires."""
        self.rules = rules
        for feeder, _ in self._feeders.values():
            feeder.reopen()

    @property
    def feeders(self) -> list[Feeder]:
        """Return the feeders, one for each enabled device."""
        return [feeder for feeder, _ in self._feeders.values()]

    # --- background work

    def _wake_feeders(self) -> None:
        """Wake the feeders, because new records are durable."""
        for feeder, _ in self._feeders.values():
            feeder.wake()
        if not self._barrier.is_sealed and self.table.all() is not self._taken_up:
            self._changed.set()

    async def _run_maintenance(self) -> None:
        while True:
            self._changed.clear()
            try:
                if self.spool.is_full:
                    self.spool.look()
                if not self._barrier.is_sealed:
                    self._reconcile_feeders(self.table.all())
                    if monotonic() >= self._anchored_at + ANCHOR_SECONDS:
                        self._anchored_at = monotonic()
                        await self._send_links()
                    # Sent on a later iteration, by which time a healthy device has these records.
                    self._links = self._collect_latest_links()
            except (StorageError, RequestError, OSError) as error:
                _log.warning("audit is not looked after", error=type(error).__name__, reason=str(error)[:200])
            with suppress(TimeoutError):
                async with asyncio.timeout(LOOK_SECONDS):
                    await self._changed.wait()

    def _reconcile_feeders(self, devices: Mapping[str, Device]) -> None:
        """Start feeders for newly enabled devices, restart failed ones, and stop those of disabled devices."""
        wanted = {device.uuid: device for device in devices.values()}
        for uuid in self._feeders.keys() - wanted.keys():
            feeder, task = self._feeders.pop(uuid)
            task.cancel()
            feeder.close(is_gone=True)
            self.spool.forget(uuid)
            _log.info("audit device disabled", device=feeder.path, behind_seconds=round(feeder.lag_seconds))
        for uuid, device in wanted.items():
            known = self._feeders.get(uuid)
            if known is not None and known[1].done():
                _log.error("feeding an audit device failed", device=device.path, error=str(known[1].exception())[:200])
                known[0].close(is_gone=False)
                known = None
            if known is None:
                self._start_feeder(device)
        self._taken_up = devices
        self._trim_spool()

    def _start_feeder(self, device: Device) -> None:
        self.spool.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        feeder = Feeder(device, lambda: make_sink(device.type, device.options, self.rules.folders), self.spool,
                        self._trim_spool)  # fmt: skip
        task = asyncio.get_running_loop().create_task(feeder.run(), name=f"audit device {device.path}")
        self._feeders[device.uuid] = feeder, task

    def _trim_spool(self) -> None:
        """Delete the spool segments that every device has received."""
        if not self._barrier.is_sealed and self.table.all() is not self._taken_up:
            return  # a newly enabled device may still need them
        position = min((feeder.position for feeder, _ in self._feeders.values()), default=self.spool.end)
        try:
            self.spool.release(position)
        except OSError as error:
            _log.warning("delivered audit records are not deleted", reason=str(error)[:200])

    def _collect_latest_links(self) -> list[Told]:
        heads = self.spool.heads
        paths = {device.uuid: device.path for device in self.table.all().values()}
        return [Told(head.id, paths[uuid], *head.link) for uuid, head in heads.items() if uuid in paths]

    async def _send_links(self) -> None:
        links = self._links
        if links and links != self._told:
            await self._tell(links)
            self._told = links


def new_device(path: str, kind: str, description: str, options: dict[str, str], *, local: bool) -> Device:
    """Create a device with a random ID and salt."""
    return Device(uuid=random_uuid(), path=path, type=kind, description=description, options=options, local=local,
                  salt=new_salt())  # fmt: skip


def _probe_sink(sink: Sink) -> None:
    """Test that a sink can be opened. Raises BadRequest if it cannot."""
    try:
        sink.open()
    except (SinkFailed, OSError) as error:
        raise BadRequest(f"sanity check failed; unable to open the device for writing: {error}") from error
    finally:
        sink.close()
