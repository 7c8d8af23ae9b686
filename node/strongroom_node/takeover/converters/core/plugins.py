"""Convert the plugin catalog and pinned versions, and copy the records of external plugins' mounts unchanged."""

import hashlib
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from strongroom_client.common.paths import is_file
from strongroom_node.core.mounts.external import (
    KINDS,
    Executable,
    ExternalCatalog,
    PluginRegistration,
    is_builtin_version,
    is_valid_name,
    normalize_version,
)
from strongroom_node.plugin_host.backend.paths import SECRET_KIND
from strongroom_node.plugin_host.backend.requests import RESPONSE_DATA_KEY, encode_json
from strongroom_node.plugin_host.backend.storage import PluginStorage
from strongroom_node.plugin_host.binary import resolve_command
from strongroom_node.takeover.context import (
    Conversion,
    ConvertedLease,
    MountConverter,
    SourceLease,
    SourceLogin,
    SourceMount,
    SourceNamespace,
)
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CATALOG_PREFIX: Final = "core/plugin-catalog/"
_PINS_PREFIX: Final = "pinned/"
_REPLACEMENT_FILE_NAMES: Final = {"auth": "vault-plugin-auth-{}", "secret": "vault-plugin-secrets-{}", "database": "{}"}
"""File name templates by plugin kind.

A binary with such a name can replace a plugin that is built into Vault or OpenBao, but not into Strongroom.
"""


def convert_catalog(namespace: SourceNamespace) -> None:
    """Convert the registered plugins, and then their pinned versions."""
    if not namespace.namespace.is_root:
        return
    for record in namespace.scan(_CATALOG_PREFIX):
        if not record.name.startswith(_PINS_PREFIX):
            with namespace.item(f"sys/plugins/catalog/{record.name}", "plugins") as item:
                _convert_executable(namespace.conversion, item, item.read_json(record))
    for record in namespace.scan(_CATALOG_PREFIX + _PINS_PREFIX):
        with namespace.item(f"sys/plugins/pins/{record.name}") as item:
            _convert_pinned_version(namespace.conversion, item, item.read_json(record))


def _get_catalog(conversion: Conversion) -> ExternalCatalog:
    return conversion.target.namespaces.root.components.plugins.external


def _read_kind_name_version(fields: JSONFields) -> tuple[str, str, str]:
    """Return the kind, name and version of a catalog entry or a pinned version."""
    kind = fields.choice("type", ("", *KINDS))
    if not (kind and is_valid_name(fields.text("name"))):
        raise Omitted("its type or its name is invalid")
    with omit_on_error("its version is invalid"):
        return kind, fields.text("name"), normalize_version(fields.text("version"))


def _convert_executable(conversion: Conversion, item: Item, fields: JSONFields) -> None:
    kind, name, version = _read_kind_name_version(fields)
    fields.ignore("tier")  # who publishes the plugin
    if fields.text("oci_image"):
        raise Omitted("plugins do not run in containers")
    command = fields.text("command").removeprefix("./")
    if "/" in command:
        raise Omitted("its command is not directly in plugin_directory")
    sha256 = fields.data("sha256").hex()  # `data` decodes a base64 field
    executable = Executable(command=command, sha256=sha256, args=fields.texts("args"), env=fields.texts("env"))
    with omit_on_error("its name is reserved, or it has too many versions"):
        _get_catalog(conversion).update_in_transaction(item.tx, kind, name, partial(_add_version, version, executable))
    if _hash_file(conversion, command) != sha256:
        requirement = f"the regular file {command} with the SHA-256 {sha256}"
        item.report_change(f"it cannot run until plugin_directory has {requirement}")


def _add_version(version: str, executable: Executable, registration: PluginRegistration) -> PluginRegistration:
    return replace(registration, versions={**registration.versions, version: executable})


def _convert_pinned_version(conversion: Conversion, item: Item, fields: JSONFields) -> None:
    kind, name, version = _read_kind_name_version(fields)

    def pin(registration: PluginRegistration) -> PluginRegistration:
        if version not in registration.versions:
            raise Omitted("its version is not in the catalog")
        return replace(registration, pinned_version=version)

    _get_catalog(conversion).update_in_transaction(item.tx, kind, name, pin)


def _hash_file(conversion: Conversion, name: str) -> str:
    """Return the SHA-256 of a regular file in the new server's plugin directory, or "" if there is none."""
    if not conversion.config.plugin_directory:
        return ""
    try:
        path = Path(conversion.config.plugin_directory, resolve_command(conversion.config.plugin_directory, name))
        if not is_file(path):
            return ""
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError, ValueError:
        return ""


def prepare_external_plugin(
    namespace: SourceNamespace, kind: str, name: str, version: str, *, has_builtin: bool, was_external: bool = False
) -> str | None:
    """Return the version of the external plugin that a mount or connection runs after the takeover, or None.

    If Strongroom lacks a built-in plugin of the source, this registers a binary from the plugin directory instead.
    It also adds the namespace to the plugin's `allowed_namespaces`. Do not call this function inside the `with`
    block of an `Item`, because it commits its own transactions.
    """
    conversion = namespace.conversion
    catalog = _get_catalog(conversion)
    version = "" if is_builtin_version(version) else version
    registration = catalog.get(kind, name) or PluginRegistration()
    path = f"sys/plugins/catalog/{kind}/{name}"

    def update(change: Callable[[PluginRegistration], PluginRegistration], reason: str) -> None:
        conversion.run(catalog.update(kind, name, change))
        conversion.report.add_change(path, reason)

    root = next(iter(conversion.namespaces.values()))
    if root.get(f"{_CATALOG_PREFIX}{_PINS_PREFIX}{kind}/{name}") is not None and not registration.pinned_version:
        return None  # the source ran a pinned version that could not be converted
    if (registration.pinned_version or version) not in registration.versions:
        command = _REPLACEMENT_FILE_NAMES[kind].format(name)
        is_missing_builtin = not (has_builtin or was_external or version) and is_valid_name(name)
        if not (is_missing_builtin and (sha256 := _hash_file(conversion, command))):
            return None
        replacement = partial(_add_version, "", Executable(command=command, sha256=sha256))
        update(replacement, f"the built-in plugin is replaced by the file {command} with the SHA-256 {sha256}")
    namespace_path = namespace.namespace.path.rstrip("/")
    if namespace_path and namespace_path not in registration.allowed_namespaces:
        allowed_namespaces = (*registration.allowed_namespaces, namespace_path)
        update(
            lambda current: replace(current, allowed_namespaces=allowed_namespaces),
            "only the namespaces that use it may mount it",
        )
    return version


def _copy_records(mount: SourceMount) -> None:
    storage = PluginStorage(mount.view)
    for record in mount.scan():
        with mount.item("", "plugin_records", is_essential=True) as item:
            storage.put(item.tx, record.name, item.read(record))


def _convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert a lease with its response, which the plugin receives again to renew or revoke it."""
    return ConvertedLease(SECRET_KIND, {**lease.internal.read_all(), RESPONSE_DATA_KEY: encode_json(lease.data)})


def _convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    return {"plugin": login.internal.read_all(), "alias": login.alias_name}


CONVERTER: Final = MountConverter(_copy_records, _convert_lease, _convert_login)
