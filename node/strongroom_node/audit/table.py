"""The table of enabled audit devices, stored as one replicated record."""

from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from strongroom_node.audit.hashing import generate_salt
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_uuid

DEVICES_MAX: Final = 16
"""The limit on enabled devices, because every request is audited once for each device."""

PATH_CHARACTERS_MAX: Final = 200

_DEVICES_KEY: Final = "devices"


class AuditDevice(msgspec.Struct, frozen=True, kw_only=True):
    """An enabled audit device. `path` ends with a slash; `uuid` and `salt` are unique and never change."""

    uuid: str
    path: str
    type: str
    description: str = ""
    options: dict[str, str] = {}
    local: bool = False
    salt: bytes = b""
    is_declared: bool = False
    """Whether an `audit` stanza in the server configuration has declared the device."""

    def __repr__(self) -> str:
        """Omit the salt and the options, which may contain a receiver's password."""
        return f"<Device {self.type} at {self.path}>"


class DeviceTable:
    """The enabled devices, by path."""

    def __init__(self, barrier: Barrier) -> None:
        self.barrier = barrier
        self._view = barrier.view("core/audit/")

    def all(self) -> Mapping[str, AuditDevice]:
        """Return all devices. The same cached object is returned until the table changes. Raises BarrierSealed."""
        return self._view.get_cached(_DEVICES_KEY, _decode_devices) or _NO_DEVICES

    async def add(self, device: AuditDevice) -> None:
        """Enable a device. Raises BadRequest if its path is in use or there are too many devices."""
        with self._view.transaction() as tx:
            devices = tx.get_cached(_DEVICES_KEY, _decode_devices) or _NO_DEVICES
            require_device_can_be_added(device.path, devices)
            tx.put(_DEVICES_KEY, msgspec.msgpack.encode({**devices, device.path: device}))
        await tx.commit()

    async def remove(self, path: str) -> bool:
        """Disable the device at a path, and return whether there was one."""
        with self._view.transaction() as tx:
            devices = tx.get_cached(_DEVICES_KEY, _decode_devices) or _NO_DEVICES
            remaining_devices = {device_path: device for device_path, device in devices.items() if device_path != path}
            if len(remaining_devices) < len(devices):
                tx.put(_DEVICES_KEY, msgspec.msgpack.encode(remaining_devices))
        return await tx.commit() > 0

    async def update(
        self, change: Callable[[Mapping[str, AuditDevice]], Mapping[str, AuditDevice]]
    ) -> tuple[Mapping[str, AuditDevice], Mapping[str, AuditDevice]]:
        """Replace the devices with the result of `change`, if that differs. Return the old and the new devices."""
        with self._view.transaction() as tx:
            before = tx.get_cached(_DEVICES_KEY, _decode_devices) or _NO_DEVICES
            after = change(before)
            if after != before:
                tx.put(_DEVICES_KEY, msgspec.msgpack.encode(after))
        await tx.commit()
        return before, after


def create_device(path: str, kind: str, description: str, options: dict[str, str], *, local: bool) -> AuditDevice:
    """Create a device with a random ID and salt."""
    return AuditDevice(
        uuid=random_uuid(),
        path=path,
        type=kind,
        description=description,
        options=options,
        local=local,
        salt=generate_salt(),
    )


def require_device_can_be_added(path: str, devices: Mapping[str, AuditDevice]) -> None:
    """Raise BadRequest if a device is enabled at, above or below a path, or if the device limit is reached."""
    if any(existing_path.startswith(path) or path.startswith(existing_path) for existing_path in devices):
        raise BadRequest("path already in use")
    if len(devices) >= DEVICES_MAX:
        raise BadRequest(f"the limit of {DEVICES_MAX} audit devices has been reached")


_NO_DEVICES: Final[Mapping[str, AuditDevice]] = {}


def _decode_devices(packed: bytes) -> dict[str, AuditDevice]:
    return msgspec.msgpack.decode(packed, type=dict[str, AuditDevice])
