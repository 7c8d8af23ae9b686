"""The mount tables, and the conversion of each mount's data."""

from typing import Any, Final

from strongroom_node.differences.table import iter_mount_changes
from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.converters import registry
from strongroom_node.handback.converters.core import plugins
from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.handback.go_values import to_nanoseconds
from strongroom_node.handback.layout import Layout, iter_changes
from strongroom_node.identity.lockout import describe_lockout
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import Omitted, describe_item_error, is_item_error
from strongroom_node.takeover.records import Outcome

_TABLE_PREFIXES: Final = ("core/mounts/", "core/auth/")
_BUILTIN_PATHS: Final = ("sys/", "identity/", "cubbyhole/", "auth/token/")

_CONFIG: Final = Layout(
    MountConfig,
    copied="listing_visibility audit_non_hmac_request_keys audit_non_hmac_response_keys passthrough_request_headers "
    "allowed_response_headers force_no_cache trim_request_trailing_slashes",
    durations="default_lease_ttl max_lease_ttl",
    custom="token_type user_lockout",
)
_MOUNT: Final = Layout(
    Mount,
    copied="uuid accessor description options local seal_wrap external_entropy_access",
    custom="path type legacy_type is_auth config plugin_version is_external backend_uuid tainted",
    ignored="created",
)


def load_mounts(namespace: HandbackNamespace) -> None:
    """List all mounts in `namespace.mounts`, and omit those whose type or state cannot return."""
    for prefix in _TABLE_PREFIXES:
        for record in namespace.scan(prefix):
            mount = HandbackMount(namespace, _MOUNT.decode(record.peek()))
            namespace.mounts[mount.entry.path] = mount
            namespace.mounts_by_accessor[mount.entry.accessor] = mount
            try:
                _select_converter(mount)
            except Omitted as error:
                _omit_mount(mount, str(error))
            namespace.store.set_outcome(record.number, Outcome.OMITTED if mount.omission else Outcome.CONVERTED)


def _select_converter(mount: HandbackMount) -> None:
    entry = mount.entry
    if entry.tainted:
        raise Omitted("it was being disabled or moved")
    for reason in iter_changes(entry):
        mount.report_change("", reason)
    module = (registry.AUTH_METHODS if entry.is_auth else registry.ENGINES).get(entry.type)
    if entry.is_external:
        plugins.select_version(mount)
        mount.converter = plugins.CONVERTER
    elif module is not None:
        mount.converter = registry.load_attribute(f"{module}:CONVERTER")
    elif entry.path not in _BUILTIN_PATHS:
        raise Omitted(f"the type {entry.type} cannot return")


def convert_mounts(namespace: HandbackNamespace) -> None:
    """Run each mount's converter. If it raises, the mount is omitted with all that it has written."""
    for mount in namespace.mounts.values():
        if mount.omission:
            continue
        savepoint = namespace.report.create_savepoint()
        try:
            mount.converter.convert(mount)
            _report_differences(mount)
        except Exception as error:
            if not is_item_error(error):
                raise
            namespace.report.roll_back(savepoint)
            _omit_mount(mount, describe_item_error(error))


def _report_differences(mount: HandbackMount) -> None:
    if mount.view.list_page(limit=1):  # an empty mount has no clients
        product = mount.handback.product
        for path, reason in iter_mount_changes(mount.entry, product, get_effect=lambda row: row.handback):
            mount.report_change(path, reason)


def _omit_mount(mount: HandbackMount, reason: str) -> None:
    if mount.entry.path in _BUILTIN_PATHS:
        raise HandbackFailed(f"{mount.path} cannot be converted: {reason}")
    mount.omit_mount(reason)


def write_mount_tables(namespace: HandbackNamespace) -> None:
    """Write the entries of the mounts that have not been omitted."""
    mounts = [mount for mount in namespace.mounts.values() if not mount.omission]
    namespace.report.items["mounts"] += len(mounts)
    for table in ("mounts", "auth"):
        entries = [_encode_entry(mount, table) for mount in mounts if mount.entry.is_auth == (table == "auth")]
        for key, is_local in ((f"core/{table}", False), (f"core/local-{table}", True)):
            selected = [entry for entry in entries if entry["local"] == is_local]
            if namespace.handback.is_openbao:  # it reads a namespace's mounts only from a record for each
                for entry in selected:
                    namespace.put(f"{key}/{entry['uuid']}", entry)
            else:
                namespace.put(key, {"type": table, "entries": selected})


def _encode_entry(mount: HandbackMount, table: str) -> dict[str, Any]:
    entry = mount.entry
    is_tenant_builtin = entry.path in _BUILTIN_PATHS and not mount.namespace.namespace.is_root
    return _MOUNT.encode(entry) | {
        "table": table,
        "path": entry.path.removeprefix("auth/") if entry.is_auth else entry.path,
        "type": f"ns_{entry.type}" if is_tenant_builtin else entry.legacy_type or entry.type,
        "backend_aware_uuid": mount.backend_aware_uuid,
        "namespace_id": mount.namespace.namespace.id,
        "config": _encode_config(entry.config),
        "plugin_version": plugins.select_version(mount) if entry.is_external else "",
    }


def _encode_config(config: MountConfig) -> dict[str, Any]:
    fields = _CONFIG.encode(config) | {"token_type": TOKEN_TYPES.index(config.token_type or "default")}
    if lockout := describe_lockout(config.user_lockout):  # they are stored as the operator wrote them
        fields["user_lockout_config"] = {
            "lockout_threshold": lockout["user_lockout_threshold"],
            "lockout_duration": to_nanoseconds(lockout["user_lockout_duration"]),
            "lockout_counter_reset": to_nanoseconds(lockout["user_lockout_counter_reset_duration"]),
            "disable_lockout": lockout["user_lockout_disable"],
        }
    return fields
