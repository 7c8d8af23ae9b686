"""The connections of a database mount, with their root credentials."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.differences import engines
from strongroom_node.engines.database.connections import describe_connection
from strongroom_node.engines.database.external.details import build_connection_details
from strongroom_node.engines.database.plugins.registry import MONGODB, find_entry_point
from strongroom_node.engines.database.records import CONFIGS, DELETED_CONFIGS, Config
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.missing_fields import report_unless_default, require_defaults
from strongroom_node.handback.converters.rotation import ROOT_ROTATION_CHANGES
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.records import Outcome
from strongroom_storage.crypto.entropy import random_uuid

REASSIGN_TO_CHANGE: Final = "its reassign_to is dropped, so revoking a user who owns objects may fail"

_CONFIG: Final = Layout(
    Config,
    copied="""plugin_name allowed_roles password_policy root_rotation_statements=root_credentials_rotate_statements
    verify_connection skip_static_role_import_rotation external_version=plugin_version""",
    custom="""connection_url root username_template tls_ca tls_certificate private_key password_authentication
    disable_escaping max_open_connections max_idle_connections max_connection_lifetime tls_server_name tls_skip_verify
    host port tls insecure_tls ca_cert written_username details write_concern moved_from end_sessions""",
    ignored="hide_root disable_automated_rotation",  # the target never returns a root password
    changed={
        **ROOT_ROTATION_CHANGES,
        "reassign_to": REASSIGN_TO_CHANGE,
        "replaced_password_hash": "writing its first password again overwrites the rotated root password",
    },
)
_OWN_DETAILS: Final = ("end_sessions", "reassign_to", "hide_root", "moved_from")
"""Settings that a read shows among the `connection_details`, but that no plugin of the target has."""


def convert_connections(mount: HandbackMount) -> None:
    """Convert the connections, including deleted ones that still have users to revoke."""
    for record in mount.scan(CONFIGS.prefix):
        with mount.item(f"config/{record.name}", "connections") as item:
            _convert_connection(mount, item, record.name, item.decode(record, _CONFIG))
    for record in mount.scan(DELETED_CONFIGS.prefix):
        with mount.item(f"config/{record.name}", "connections") as item:
            _convert_connection(mount, item, record.name, replace(item.decode(record, _CONFIG), allowed_roles=()))
            item.report_change("it was deleted, and returns without allowed_roles so that its users are revoked")


def require_returned(mount: HandbackMount, name: str) -> None:
    """Raise Omitted if a connection is omitted. It need not exist."""
    record = mount.get(CONFIGS.prefix + name) or mount.get(DELETED_CONFIGS.prefix + name)
    if record is not None and record.outcome is not Outcome.CONVERTED:
        raise Omitted(f"the connection {name} is omitted")


def _convert_connection(mount: HandbackMount, item: HandbackItem, name: str, config: Config) -> None:
    fields = _CONFIG.encode(config)
    if config.is_external:
        fields["connection_details"] = build_connection_details(config)
    else:
        fields["plugin_name"] = _select_plugin(mount, item, config)
        fields["connection_details"] = _encode_details(mount, config)
        if config.end_sessions:
            mount.handback.report_difference(engines.END_SESSIONS, item)
    if mount.handback.is_openbao:
        report_unless_default(mount, item, config, "skip_static_role_import_rotation")
    item.put(f"config/{name}", fields)
    if pending_password := config.root.pending_password:
        passwords = {"NewPassword": pending_password, "OldPassword": config.root.current_account.password}
        put_wal_entry(item, "rotateRootWALKey", {"ConnectionName": name, "UserName": config.username, **passwords})
        item.report_change("its interrupted root rotation is rolled back")


def put_wal_entry(item: HandbackItem, kind: str, data: dict[str, Any]) -> None:
    """Write a WAL entry that is old enough for the target to process it at once."""
    item.put(f"wal/{random_uuid()}", {"type": kind, "data": data, "created_at": 1})


def _select_plugin(mount: HandbackMount, item: HandbackItem, config: Config) -> str:
    name = config.plugin_name
    if find_entry_point(name) is not None or (name == MONGODB and mount.handback.is_openbao):
        raise Omitted(f"{mount.handback.product} has no built-in plugin {name}")
    if name == "valkey-database-plugin" and not mount.handback.is_openbao:
        item.report_change("its plugin_name becomes redis-database-plugin")
        return "redis-database-plugin"
    return name


def _encode_details(mount: HandbackMount, config: Config) -> dict[str, Any]:
    """Return what a read shows, and the secrets. Raises Omitted if the target's plugin lacks one of its TLS files."""
    shown = describe_connection(config)["connection_details"]
    details = {name: value for name, value in shown.items() if name not in _OWN_DETAILS}
    if password := config.root.current_account.password:
        details["password"] = password
    database = config.plugin_name.partition("-")[0]
    if database == "postgresql":
        require_defaults(mount, config, "tls_server_name")
        if mount.handback.is_openbao:
            require_defaults(mount, config, "tls_ca", "tls_certificate")
        if config.private_key:
            details["private_key"] = config.private_key
    elif database in {"redis", "valkey"}:
        require_defaults(mount, config, "tls_server_name", "tls_certificate")
        if config.tls_ca and not config.ca_cert:
            details["ca_cert"] = details.pop("tls_ca")
    else:
        if database == "mongodb":
            require_defaults(mount, config, "tls_server_name")
        if config.tls_certificate:
            details["tls_certificate_key"] = f"{details.pop('tls_certificate').strip()}\n{config.private_key}"
    return details
