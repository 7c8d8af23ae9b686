"""Audit devices. They keep their salts, so that a value has the same HMAC in both servers' logs."""

from typing import Any, Final

import msgspec

from strongroom_node.audit.files.rotation import remove_rotation_options
from strongroom_node.audit.table import AuditDevice
from strongroom_node.differences import cluster
from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.records import Outcome

_PORTABLE_TYPES: Final = ("file", "socket", "syslog")

_DEVICE: Final = Layout(
    AuditDevice,
    copied="uuid path type description options local",
    custom="salt",
    changed={"is_declared": "it returns as a device of the API, so do not copy its audit stanza"},
)


def convert_audit_devices(namespace: HandbackNamespace) -> None:
    """Convert the table of devices, which only the root namespace has."""
    if (record := namespace.get("core/audit/devices")) is None:
        return
    entries: list[dict[str, Any]] = []
    for device in msgspec.msgpack.decode(record.peek(), type=dict[str, AuditDevice]).values():
        with namespace.item(f"sys/audit/{device.path}", "audit_devices") as item:
            if item.check(device).type not in _PORTABLE_TYPES:
                raise Omitted(f"devices of the type {device.type} cannot return")
            item.put(f"audit/{device.uuid}/salt", device.salt)
            namespace.handback.report_difference(cluster.FAILED_AUDIT_DEVICE, item)
            options = remove_rotation_options(device.options)
            if options != device.options:
                item.report_change("the target does not rotate its file: set up logrotate, or the disk fills")
            entries.append(_DEVICE.encode(device) | {"table": "audit", "options": options})
    for key, is_local in (("core/audit", False), ("core/local-audit", True)):
        namespace.put(key, {"type": "audit", "entries": [entry for entry in entries if entry["local"] == is_local]})
    namespace.store.set_outcome(record.number, Outcome.CONVERTED)
