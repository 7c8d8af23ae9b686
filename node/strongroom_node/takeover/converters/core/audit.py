"""Convert the audit devices of a Vault or OpenBao backup for `operator takeover`.

The devices keep their salts, so that a value has the same HMAC in the old and the new logs.
"""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from strongroom_node.audit.devices.file import PathNotAllowed
from strongroom_node.audit.devices.registry import BUILTIN, OPTIONS, check_options
from strongroom_node.audit.files.rotation import remove_rotation_options
from strongroom_node.audit.hashing import SALT_BYTES_MAX
from strongroom_node.audit.table import (
    DEVICES_MAX,
    AuditDevice,
    DeviceTable,
    create_device,
    require_device_can_be_added,
)
from strongroom_node.config.options import ServerOptions
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.server.plan import build_audit_restrictions
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import find_rejected_field
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.items import Item

_OPTIONS_WITH_DEFAULTS: Final = (
    *("elide_list_responses", "format", "hmac_accessor", "log_raw", "prefix", "skip_test"),
    *("facility", "mode", "tag", "write_timeout"),
)
"""A device with the default of one of these restricts more than a missing device, and discloses no more."""


def convert_audit_devices(namespace: SourceNamespace) -> None:
    """Convert the devices without opening them: the command may run on another host than the server."""
    if not namespace.namespace.is_root:
        return
    for record in filter(None, map(namespace.get, ("core/audit", "core/local-audit"))):
        with namespace.item("sys/audit") as item:
            entries = [
                JSONFields(entry) for entry in JSONFields.decode(decompress(item.read(record))).raw("entries") or ()
            ]
        for fields in entries if item.is_converted else ():
            _convert_device(namespace, fields)
    namespace.discard("audit/")  # the salts of disabled devices


def _convert_device(namespace: SourceNamespace, fields: JSONFields) -> None:
    table = DeviceTable(namespace.components.barrier)
    with namespace.item(f"sys/audit/{fields.text('path')}", "audit_devices") as item:
        item.track(fields).ignore("accessor", "backend_aware_uuid", "namespace_id", "seal_wrap")
        device = create_device(
            fields.text("path"),
            fields.text("type"),
            fields.text("description"),
            fields.text_map("options"),
            local=fields.boolean("local"),
        )
        if record := namespace.get(f"audit/{fields.text('uuid')}/salt"):  # Vault creates it on first use
            device = replace(device, salt=item.read(record))
        device = replace(device, options=_select_options(namespace, item, device))
        with omit_on_error(f"its path conflicts with another device, or there are more than {DEVICES_MAX}"):
            require_device_can_be_added(device.path, table.all())
        is_declared = any(stanza.path == device.path for stanza in namespace.conversion.config.audit_devices)
        if fields.text("table") == "audit-config" and not is_declared:
            item.report_change("the new configuration has no audit stanza for it: add one, or use the API")
    if item.is_converted:
        namespace.conversion.run(table.add(device))


def _drop_rotation_options(item: Item, device: AuditDevice) -> dict[str, str]:
    options = remove_rotation_options(device.options)
    if options != device.options:
        item.report_change("its rotation options are dropped: the source ignored them, and here they delete files")
    return options


def _select_options(namespace: SourceNamespace, item: Item, device: AuditDevice) -> dict[str, str]:
    """Return the options that are valid here. Raises Omitted unless the new configuration allows the device.

    No message includes an option's value, because the value may be a password.
    """
    options = _drop_rotation_options(item, device)
    if options.get("socket_type", "")[-1:] in {"4", "6"}:
        options["socket_type"] = options["socket_type"][:-1]
        item.report_change("its socket_type no longer selects an IP version")
    restrictions = build_audit_restrictions(namespace.conversion.config, ServerOptions())
    device, directories = restrictions.resolve_device(replace(device, options=options))
    if not 0 < len(device.salt) <= SALT_BYTES_MAX:
        raise Omitted("its salt has an unsupported size")
    if device.options.get("prefix") and not restrictions.allows_prefix:
        raise Omitted("it has a prefix: set allow_audit_log_prefixing in the new configuration")
    if device.type not in BUILTIN:
        raise Omitted("its type is not supported")

    def check(candidate: Mapping[str, str]) -> None:
        check_options(device.type, candidate, directories)

    required = {name: value for name, value in device.options.items() if name not in _OPTIONS_WITH_DEFAULTS}
    try:
        check(required)
    except PathNotAllowed:
        raise Omitted("its file_path must be absolute, and below audit_file_dirs of the new configuration") from None
    except BadRequest as error:
        name = find_rejected_field(dict.fromkeys(OPTIONS[device.type], "") | required, check, str(error))
        command = f"vault audit enable -path=NEW {device.type} {name}=VALUE"
        raise Omitted(f"its option {name} is not valid here; replace the device with: {command}") from None
    for name in sorted(options.keys() & _OPTIONS_WITH_DEFAULTS):
        try:
            check(required | {name: options[name]})
        except BadRequest:
            del options[name]
            item.report_change(f"its option {name} is not valid here, so the default applies")
    return options
