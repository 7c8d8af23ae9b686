"""The plugin catalog, and the records and leases of external plugins' mounts, which are copied unchanged."""

from typing import Final

from strongroom_node.core.mounts.external import KINDS, PREFIX, Executable, PluginRegistration
from strongroom_node.handback.context import HandbackConverter, HandbackMount, HandbackNamespace, VaultSecret
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.lease_index.lease import Lease
from strongroom_node.plugin_host.backend.requests import RESPONSE_DATA_KEY
from strongroom_node.plugin_host.backend.storage import decode_record
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.formats.go_json import decode_json

_CATALOG_PREFIX: Final = "core/plugin-catalog/"

_EXECUTABLE: Final = Layout(Executable, copied="command args env", custom="sha256")
_REGISTRATION: Final = Layout(PluginRegistration, custom="versions pinned_version allowed_namespaces")


def convert_catalog(namespace: HandbackNamespace) -> None:
    """Convert the registered plugins, which only the root namespace stores."""
    handback = namespace.handback
    for record in namespace.scan(PREFIX):
        kind, _, name = record.name.partition("/")
        path = f"sys/plugins/catalog/{record.name}"
        identity = {"name": name, "type": KINDS.index(kind) + 1}
        with namespace.item(path, "plugins") as item:
            registration = item.decode(record, _REGISTRATION)
            for version, executable in registration.versions.items():
                fields = {"version": version, "sha256": bytes.fromhex(executable.sha256)}
                key = f"{_CATALOG_PREFIX}{record.name}/{version}".removesuffix("/")
                item.put(key, identity | _EXECUTABLE.encode(executable) | fields)
            item.report_change("the target's plugin_directory needs its files")
            if registration.pinned_version and handback.is_openbao:
                item.report_change("OpenBao has no pinned versions, so each mount names the version that was pinned")
            elif registration.pinned_version:
                item.put(f"{_CATALOG_PREFIX}pinned/{record.name}", identity | {"version": registration.pinned_version})
        if item.is_converted and len(handback.namespaces) > 1 and "*" not in registration.allowed_namespaces:
            namespace.omit(f"{path}/allowed_namespaces", "OpenBao lets every namespace mount a plugin")


def select_version(mount: HandbackMount) -> str:
    """Return the plugin version for an external mount's table entry. Raises Omitted."""
    entry = mount.entry
    record = mount.store.get(f"{PREFIX}{entry.plugin_kind}/{entry.type}")
    registration = PluginRegistration() if record is None else _REGISTRATION.decode(record.peek())
    version = registration.pinned_version or entry.plugin_version
    if version not in registration.versions:  # a built-in type of the same name would misread the records
        raise Omitted("its external plugin is not in the catalog")
    return version if mount.handback.is_openbao else entry.plugin_version


def _copy_records(mount: HandbackMount) -> None:
    for record in mount.scan():
        with mount.item("its storage", "plugin_records", is_essential=True) as item:
            item.put(*decode_record(record.name, item.read(record)))


def _convert_lease(_mount: HandbackMount, _item: HandbackItem, lease: Lease) -> VaultSecret:
    internal = dict(lease.internal)
    data = decode_json(internal.pop(RESPONSE_DATA_KEY, "{}"))
    return VaultSecret(internal.pop("secret_type", ""), internal, data)


CONVERTER: Final = HandbackConverter(_copy_records, _convert_lease)
