"""Convert the mount tables, and run the converter for each mount's type.

A mount is *converted*, *obsolete* (not needed here) or *omitted* (not migrated, and listed in the report).
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from strongroom_node.core.mounts.external import RESERVED_NAMES
from strongroom_node.core.mounts.table import PROTECTED_PATHS, build_default_mounts, normalize_mount_path
from strongroom_node.core.mounts.trash import erase_mount_data
from strongroom_node.differences import api
from strongroom_node.differences.table import iter_mount_changes
from strongroom_node.engines.registry import LEGACY_TYPES
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.takeover.context import SourceMount, SourceNamespace
from strongroom_node.takeover.converters import registry
from strongroom_node.takeover.converters.core import plugins
from strongroom_node.takeover.errors import (
    Obsolete,
    Omitted,
    TakeoverFailed,
    describe_item_error,
    is_item_error,
    omit_on_error,
)
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record
from strongroom_node.takeover.report import escape_path

TOKEN_TYPES: Final = ("default", "service", "batch", "default-service", "default-batch")
"""Vault's token types, indexed by their stored number."""

_IS_AUTH_BY_TABLE: Final = {
    "core/mounts": False,
    "core/local-mounts": False,
    "core/auth": True,
    "core/local-auth": True,
}
"""Whether each table lists auth methods. Vault stores a table as one record, and OpenBao one record for each mount."""

_BUILTIN_MOUNTS: Final = {"sys/": "system", "identity/": "identity", "cubbyhole/": "cubbyhole", "auth/token/": "token"}
_INEFFECTIVE_SETTINGS: Final = ("allowed_managed_keys", "delegated_auth_accessors", "identity_token_key")
"""Mount settings that can be dropped, because they only grant access to features that this server lacks."""


def convert_mount_tables(namespace: SourceNamespace) -> None:
    """Write the entries of the mounts that can be converted, and list all mounts in `namespace.mounts`."""
    for key, is_auth in _IS_AUTH_BY_TABLE.items():
        for record, fields in _iter_entries(namespace, key):
            try:
                _convert_entry(namespace, fields, is_auth=is_auth)
            except Omitted as error:
                raise TakeoverFailed(f"the mount table {escape_path(record.key)} is corrupt: {error}") from error
    missing_mounts = [
        mount for mount in build_default_mounts(namespace.conversion.now) if mount.path not in namespace.mounts
    ]
    for entry in missing_mounts:
        namespace.conversion.run(namespace.components.mounts.add(entry))
        _register_mount(SourceMount(namespace, entry, ""))


def _iter_entries(namespace: SourceNamespace, key: str) -> Iterator[tuple[Record, JSONFields]]:
    """Yield a table's entries. An unreadable table is fatal, because the data of its mounts would seem obsolete."""
    table = namespace.get(key)
    for record in (*([table] if table else ()), *namespace.scan(key + "/")):
        try:
            document = JSONFields.decode(decompress(record.peek()))
            entries = [JSONFields(entry) for entry in document.raw("entries") or ()] if record is table else [document]
        except Omitted as error:
            raise TakeoverFailed(f"the mount table {escape_path(record.key)} is corrupt: {error}") from error
        namespace.store.set_outcome(record.number, Outcome.CONVERTED)
        yield from ((record, entry) for entry in entries)


def _convert_entry(namespace: SourceNamespace, fields: JSONFields, *, is_auth: bool) -> None:
    entry = _select_plugin(namespace, _read_entry(fields, is_auth=is_auth, now=namespace.conversion.now), fields)
    mount = SourceMount(namespace, entry, fields.text("backend_aware_uuid"))
    if entry.path in namespace.mounts or not entry.uuid or "/" in entry.uuid:
        raise Omitted("two mounts have the same path, or one has no valid UUID")
    if entry.path in _BUILTIN_MOUNTS:
        # A built-in mount cannot be omitted, so its unknown settings are reported as a separate omission.
        with namespace.item(f"sys/mounts/{entry.path}tune") as item:
            _report_ineffective_settings(item, item.track(fields))
        if entry.path == "identity/" and not entry.config.passthrough_request_headers:
            # Vault sets this when it loads its mounts, and may not have stored it. OIDC clients log in with it.
            entry = replace(entry, config=replace(entry.config, passthrough_request_headers=("Authorization",)))
        namespace.conversion.run(namespace.components.mounts.add(entry))
        namespace.report.items["mounts"] += 1
        _register_mount(mount)
        return
    with namespace.item(entry.path, "mounts") as item:
        _report_ineffective_settings(item, item.track(fields))
        _require_supported(mount, fields)
        with omit_on_error("its path conflicts with another mount or a namespace"):
            namespace.components.mounts.put_in_transaction(item.tx, entry)
    if item.outcome is Outcome.OMITTED:
        _omit_mount(mount, namespace.report.omitted[escape_path(mount.path)])
    if item.outcome is not Outcome.OBSOLETE:
        _register_mount(mount)


def _select_plugin(namespace: SourceNamespace, entry: Mount, fields: JSONFields) -> Mount:
    """Return the entry as an external mount if a plugin binary implements its type, and unchanged otherwise."""
    name = entry.legacy_type or entry.type
    if name in RESERVED_NAMES:
        return entry
    version = plugins.prepare_external_plugin(
        namespace,
        entry.plugin_kind,
        name,
        entry.plugin_version,
        has_builtin=entry.type in (registry.AUTH_METHODS if entry.is_auth else registry.ENGINES),
        was_external=bool(fields.text("running_sha256")),
    )
    if version is None:
        return entry
    backend_uuid = fields.text("backend_aware_uuid")
    return replace(
        entry, type=name, legacy_type="", plugin_version=version, is_external=True, backend_uuid=backend_uuid
    )


def _register_mount(mount: SourceMount) -> None:
    entry = mount.entry
    mount.namespace.mounts[entry.path] = mount
    mount.namespace.mounts_by_accessor[entry.accessor] = mount
    module = (registry.AUTH_METHODS if entry.is_auth else registry.ENGINES).get(entry.type)
    if entry.is_external:
        mount.converter = plugins.CONVERTER
    elif module is not None:
        mount.converter = registry.load_attribute(f"{module}:CONVERTER")


def _read_entry(fields: JSONFields, *, is_auth: bool, now: float) -> Mount:
    fields.ignore("table", "namespace_id", "running_plugin_version")
    path = ("auth/" if is_auth else "") + fields.text("path")
    config = fields.object("config")
    plugin_name = config.text("plugin_name")
    source_type = fields.text("type")
    if source_type == "plugin":  # how Vault before 1.0 mounted plugins, including the built-in ones
        source_type = plugin_name
    is_legacy = not is_auth and source_type in LEGACY_TYPES
    return Mount(
        uuid=fields.text("uuid"),
        path=path,
        type=LEGACY_TYPES[source_type] if is_legacy else _BUILTIN_MOUNTS.get(path, source_type),
        legacy_type=source_type if is_legacy else "",
        accessor=fields.text("accessor"),
        is_auth=is_auth,
        description=fields.text("description"),
        config=_read_config(config),
        options=fields.text_map("options") if fields.has("options") else None,
        local=fields.boolean("local"),
        seal_wrap=fields.boolean("seal_wrap"),
        external_entropy_access=fields.boolean("external_entropy_access"),
        plugin_version=fields.text("plugin_version"),
        created=now,
    )


def _read_config(config: JSONFields) -> MountConfig:
    lockout = config.object("user_lockout_config")
    user_lockout = {
        "lockout_threshold": lockout.integer("lockout_threshold"),
        "lockout_duration": int(lockout.seconds("lockout_duration")),
        "lockout_counter_reset_duration": int(lockout.seconds("lockout_counter_reset")),
        "lockout_disable": lockout.boolean("disable_lockout"),
    }
    token_type = config.choice("token_type", TOKEN_TYPES)
    return MountConfig(
        default_lease_ttl=config.seconds("default_lease_ttl"),
        max_lease_ttl=config.seconds("max_lease_ttl"),
        listing_visibility=config.text("listing_visibility"),
        token_type="" if token_type == "default" else token_type,
        audit_non_hmac_request_keys=config.texts("audit_non_hmac_request_keys"),
        audit_non_hmac_response_keys=config.texts("audit_non_hmac_response_keys"),
        passthrough_request_headers=config.texts("passthrough_request_headers"),
        allowed_response_headers=config.texts("allowed_response_headers"),
        user_lockout={name: value for name, value in user_lockout.items() if value},
        force_no_cache=config.boolean("force_no_cache"),
        trim_request_trailing_slashes=config.boolean("trim_request_trailing_slashes"),
    )


def _report_ineffective_settings(item: Item, fields: JSONFields) -> None:
    for name in _INEFFECTIVE_SETTINGS:
        if fields.object("config").raw(name):
            item.report_change(api.MOUNT_SETTINGS.takeover.reason.format(name=name))


def _require_supported(mount: SourceMount, fields: JSONFields) -> None:
    """Raise Omitted or Obsolete unless the mount can be converted."""
    entry = mount.entry
    if entry.type == "agent_registry" and not mount.store.has_records(mount.prefix):
        raise Obsolete  # Vault 2.0 mounts it in every cluster
    if fields.text("running_sha256") and not entry.is_external:
        raise Omitted("its external plugin is not in the catalog")
    if not entry.is_external and entry.type not in (registry.AUTH_METHODS if entry.is_auth else registry.ENGINES):
        raise Omitted(f"the type {entry.type} is not supported")
    fields.ignore("mount_state")  # Vault leaves it at "unmounting" permanently when it moves an auth method
    if fields.boolean("tainted"):
        raise Omitted("it was being disabled or moved")
    with omit_on_error("its path is invalid"):
        path = normalize_mount_path(fields.text("path"), is_auth=entry.is_auth)
    with omit_on_error("its options are invalid: correct them with vault secrets tune"):
        mount.namespace.components.plugins.check_mountable(entry)
    if path != entry.path or (not entry.is_auth and path.startswith(PROTECTED_PATHS)):
        raise Omitted("its path is invalid")


def convert_mounts(namespace: SourceNamespace) -> None:
    """Run each mount's converter. If it raises, the mount is omitted and what it has written is deleted."""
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
            if mount.entry.path in _BUILTIN_MOUNTS:
                raise TakeoverFailed(f"{mount.path} cannot be converted: {describe_item_error(error)}") from error
            namespace.report.roll_back(savepoint)
            namespace.report.items["mounts"] -= 1
            namespace.conversion.run(erase_mount_data(mount.view))
            namespace.conversion.run(namespace.components.mounts.remove(mount.entry))
            _omit_mount(mount, describe_item_error(error))


def _report_differences(mount: SourceMount) -> None:
    if mount.view.list_page(limit=1):  # an empty mount has no clients
        product = mount.conversion.source.product
        for path, reason in iter_mount_changes(mount.entry, product, get_effect=lambda row: row.takeover):
            mount.report_change(path, reason)


def _omit_mount(mount: SourceMount, reason: str) -> None:
    mount.omission = reason
    mount.report.add_omission(mount.path, reason)
    for record in mount.scan(include_processed=True):
        mount.store.set_outcome(record.number, Outcome.OMITTED)
