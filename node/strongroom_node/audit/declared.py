"""Audit devices that `audit` stanzas declare.

They are stored in the same table as the devices enabled through the API, so that every node audits with the same salt.
That includes worker processes, and nodes whose configuration lacks the stanza. A declared device is removed only by an
operator, never by a failover.
"""

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

import structlog
from msgspec.structs import replace

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.options import parse_flag
from strongroom_node.audit.table import AuditDevice, DeviceTable, create_device, require_device_can_be_added
from strongroom_node.sdk.errors import BadRequest

_log = structlog.get_logger("audit")


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceDeclaration:
    """One `audit` stanza. `path` ends with a slash."""

    path: str
    type: str
    description: str = ""
    options: Mapping[str, str] = field(default_factory=dict, repr=False)
    local: bool = False
    sink_options: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The options, with `file_path` resolved on this node."""
    directories: AllowedDirectories = field(default_factory=AllowedDirectories, compare=False)
    """The allowed directory for the stanza's `file_path`. It applies to this device only."""
    location: str = field(default="", compare=False)
    """The stanza's file, line and column."""


class DeclaredDevices:
    """Reconciles the device table with this node's stanzas."""

    def __init__(self, table: DeviceTable, declarations: Collection[DeviceDeclaration]) -> None:
        self.by_path = {declaration.path: declaration for declaration in declarations}
        self._table = table
        self._removed_paths: set[str] = set()
        self._reloaded = asyncio.Event()
        self._is_following_reloads = False
        self._reported_paths: list[str] = []

    def reload(self, declarations: Collection[DeviceDeclaration]) -> None:
        """Replace the stanzas. On the active node, this disables the devices whose stanzas were removed."""
        previous_paths = self.by_path.keys()
        self.by_path = {declaration.path: declaration for declaration in declarations}
        if self._is_following_reloads:
            self._removed_paths = (self._removed_paths | previous_paths) - self.by_path.keys()
        self._reloaded.set()

    async def apply(self) -> None:
        """Enable or update the declared devices in one transaction, on the primary's active node.

        Raises BadRequest if a device cannot be enabled. The other devices are still enabled, unless a stanza was also
        removed. In that case, nothing changes until every stanza can be applied.
        """
        if not self.by_path and not any(device.is_declared for device in self._table.all().values()):
            return
        removed_paths = frozenset(self._removed_paths)
        failures: list[str] = []
        before, after = await self._table.update(lambda devices: self._merge(devices, removed_paths, failures))
        self._log_changes(before, after)
        if failures:
            raise BadRequest("; ".join(failures))
        self._removed_paths -= removed_paths

    async def apply_or_log(self) -> None:
        """Apply the stanzas, and log a BadRequest instead of raising it.

        The node must keep running, because the operator needs its API to correct the error.
        """
        try:
            await self.apply()
        except BadRequest as error:
            _log.error("cannot apply an audit stanza", reason=str(error))

    async def follow_reloads(self) -> None:
        """Apply the stanzas after each reload. Run this while the node is the primary's active node."""
        self._is_following_reloads = True
        try:
            while True:
                await self._reloaded.wait()
                self._reloaded.clear()
                try:
                    await self.apply_or_log()
                except Exception:
                    self._reloaded.set()  # the supervisor restarts this loop, which must then retry
                    raise
        except asyncio.CancelledError:
            self._removed_paths.clear()  # if re-elected, do not remove devices that another node enabled meanwhile
            raise
        finally:
            self._is_following_reloads = False

    def is_tested_at_start(self, path: str) -> bool:
        """Return whether the node starts only if it can open the file of the device at `path`."""
        return path in self.by_path and not parse_flag(self.by_path[path].options, "skip_test")

    def list_missing(self) -> list[str]:
        """Return the paths of the declared devices that are not enabled. Raises BarrierSealed."""
        return sorted(self.by_path.keys() - self._table.all().keys())

    def report_missing(self) -> None:
        """Log the declared devices that are not enabled, unless the previous call found the same ones."""
        paths = self.list_missing()
        if paths and paths != self._reported_paths:
            _log.error(
                "audit stanza is not in effect",
                devices=",".join(paths),
                advice="add it to the configuration of the active node, on the primary site, and reload that node",
            )
        self._reported_paths = paths

    def _merge(
        self, devices: Mapping[str, AuditDevice], removed_paths: Collection[str], failures: list[str]
    ) -> dict[str, AuditDevice]:
        """Return the table with the stanzas applied. Append a message to `failures` for each stanza that fails."""
        # Removing a stanza that never took effect must not disable a device that the API enabled at the same path.
        merged = {
            path: device for path, device in devices.items() if not (device.is_declared and path in removed_paths)
        }
        for path, declaration in self.by_path.items():
            try:
                merged[path] = self._build_device(declaration, merged)
            except BadRequest as error:
                failures.append(f'{declaration.location}: audit device "{path}": {error}')
        # A stanza that was renamed must not leave the cluster with neither its old device nor its new one.
        return dict(devices) if failures and devices.keys() - merged.keys() else merged

    def _build_device(self, declaration: DeviceDeclaration, devices: Mapping[str, AuditDevice]) -> AuditDevice:
        """Build the device of a stanza. An already enabled device keeps its salt and its undelivered records."""
        options = dict(declaration.options)
        device = devices.get(declaration.path)
        if device is None:
            require_device_can_be_added(declaration.path, devices)
            device = create_device(declaration.path, declaration.type, "", options, local=False)
        return replace(
            device,
            type=declaration.type,
            description=declaration.description,
            options=options,
            local=declaration.local,
            is_declared=True,
        )

    def _log_changes(self, before: Mapping[str, AuditDevice], after: Mapping[str, AuditDevice]) -> None:
        for path in before.keys() - after.keys():
            _log.warning("audit device disabled because its stanza was removed", device=path)
        for path, device in after.items():
            if path not in before:
                _log.info("audit device enabled", device=path, type=device.type)
            elif device != before[path]:
                _log.warning("audit device was changed to match its stanza", device=path, type=device.type)
            elif device.is_declared and path not in self.by_path:
                _log.warning(
                    "audit device has no stanza on this node, and stays enabled",
                    device=path,
                    advice="add the stanza, or run `audit disable`",
                )
