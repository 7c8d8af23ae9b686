"""Convert a database mount from a Vault backup: connections, roles, static roles and the leases of users.

An `Item` is the atomic conversion of one connection, role or lease. Raising `Omitted` skips and reports the item.
"""

from functools import lru_cache
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.database import connections, credentials, roles, root, static_roles
from strongroom_node.engines.database.address import parse_address
from strongroom_node.engines.database.external.details import apply_connection_details
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.records import (
    CONFIGS,
    CONNECTIONS_MAX,
    CREDENTIAL_TYPES,
    ROLES,
    STATIC_ROLES,
    Config,
    Role,
    StaticRole,
    build_user_key,
)
from strongroom_node.engines.database.statements import parse_statements
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.core.plugins import prepare_external_plugin
from strongroom_node.takeover.converters.engines.external.wal import (
    STATIC_ROTATION_WAL_KIND,
    InterruptedRotations,
    read_static_passwords,
)
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.converters.rotation import compute_due_time, read_rotation_times, schedule_rotation
from strongroom_node.takeover.converters.structs import is_true_or_absent, read_list_or_single
from strongroom_node.takeover.errors import FormatInvalid, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record

_CONNECTION_DETAIL_FIELDS: Final = (
    *("connection_url", "username", "password", "username_template", "password_authentication", "disable_escaping"),
    *("max_open_connections", "max_idle_connections", "max_connection_lifetime"),
    *("tls_ca", "tls_certificate", "private_key", "tls_certificate_key", "tls_server_name", "tls_skip_verify"),
    *("host", "port", "tls", "insecure_tls", "ca_cert"),
    *("write_concern", "socket_timeout", "connect_timeout", "server_selection_timeout"),
    *("self_managed", "auth_type", "service_account_json", "use_private_ip", "use_psc"),
)
"""The fields that Vault's plugins read from `connection_details`, where they are stored as the client sent them."""


def convert(mount: SourceMount) -> None:
    """Convert the connections, and then the roles whose connections were not omitted."""
    root_wal = InterruptedRotations(mount, "rotateRootWALKey", "ConnectionName")
    for record in mount.scan("config/"):
        version = _select_external_version(mount, record)
        with mount.item(f"config/{record.name}", "connections") as item:
            _convert_connection(mount, item, validate_name(record.name), item.read_json(record), version, root_wal)
    for record in mount.scan("role/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            ROLES.put(item.tx, validate_name(record.name), None, _read_role(mount, item, item.read_json(record)))
    static_wal = InterruptedRotations(mount, STATIC_ROTATION_WAL_KIND, "role_name")
    for record in mount.scan("static-role/"):
        with mount.item(f"static-roles/{record.name}", "static_roles") as item:
            _convert_static_role(mount, item, validate_name(record.name), item.read_json(record), static_wal)
    # A WAL entry that no connection or role has claimed belongs to a completed or superseded rotation.
    root_wal.discard_unclaimed()
    static_wal.discard_unclaimed()


def _select_external_version(mount: SourceMount, record: Record) -> str | None:
    """Return the version of the external plugin that serves a connection, or None."""
    try:
        fields = JSONFields.decode(record.peek())
        name = fields.text("plugin_name")
        version = fields.text("plugin_version")
    except FormatInvalid:
        return None  # the error is reported when the connection is converted
    has_builtin = name in registry.list_names()
    # Only a missing built-in plugin may be replaced by a plugin file, so that a deregistered plugin does not run again.
    was_external = not name.endswith("-database-plugin")
    return prepare_external_plugin(
        mount.namespace, "database", name, version, has_builtin=has_builtin, was_external=was_external
    )


def _convert_connection(
    mount: SourceMount, item: Item, name: str, fields: JSONFields, version: str | None, wal: InterruptedRotations
) -> None:
    now = mount.conversion.now
    config = _read_connection(fields, now) if version is None else _read_external_connection(fields, version, now)
    password = fields.object("connection_details").raw("password")
    wal_data = wal.claim_latest(item, name, lambda data: data.raw("OldPassword") == password)
    pending_password = wal_data.text("NewPassword")
    config = replace(config, root=config.root.with_pending_password(pending_password))
    CONFIGS.put(item.tx, name, None, config)
    schedule_rotation(mount, item, root.ROTATION_TASK.name, name, compute_due_time(item, config, now), name)


def _read_engine_settings(fields: JSONFields, now: float) -> dict[str, Any]:
    times = read_rotation_times(fields, now)
    return {
        "plugin_name": fields.text("plugin_name"),
        "allowed_roles": fields.texts("allowed_roles"),
        "root_rotation_statements": fields.texts("root_credentials_rotate_statements"),
        "password_policy": fields.text("password_policy"),
        "verify_connection": is_true_or_absent(fields, "verify_connection"),
        "skip_static_role_import_rotation": fields.boolean("skip_static_role_import_rotation"),
        "disable_automated_rotation": fields.boolean("disable_automated_rotation"),
        "rotation_period": times.period,
        "rotation_schedule": times.schedule,
        "rotation_window": times.window,
    }


def _read_external_connection(fields: JSONFields, version: str, now: float) -> Config:
    fields.ignore("plugin_version", "running_plugin_version")
    config = Config(external_version=version, **_read_engine_settings(fields, now))
    details = fields.object("connection_details").read_all()
    if details.get("self_managed"):
        raise Omitted("self_managed is not supported")
    with omit_on_error("its settings are too large, or its username or password is not a string"):
        return apply_connection_details(config, details)


def _read_connection(fields: JSONFields, now: float) -> Config:
    plugin_name = fields.text("plugin_name")
    if plugin_name not in registry.list_names():
        raise Omitted(f"the plugin {plugin_name} is not supported")
    if (version := fields.text("plugin_version")) and "+builtin" not in version:
        raise Omitted("its external plugin is not in the catalog")
    details = fields.object("connection_details")
    details.ignore("backend")  # Terraform sends it, and no plugin reads it
    data = {name: details.raw(name) for name in _CONNECTION_DETAIL_FIELDS} | _read_engine_settings(fields, now)
    request = build_request(connections.PATHS, "config/{name}", data)
    reason = "its address, root_rotation_statements or username_template is invalid"
    with omit_on_error(f"{reason}: a URL must not reference files, such as sslrootcert"):
        return connections.update_connection(None, request)


def _is_connection_omitted(mount: SourceMount, name: str) -> bool:
    record = mount.get(f"config/{name}")
    return record is not None and record.outcome is not Outcome.CONVERTED


def _find_connection(mount: SourceMount, item: Item, name: str) -> Config | None:
    """Return a role's connection, or None if it was deleted.

    If the connection is omitted, raise Omitted, which is reported under the connection's path.
    """
    if _is_connection_omitted(mount, name):
        item.path = f"config/{name}"
        raise Omitted("the connection is omitted")
    return CONFIGS.get(mount.view, name)


def _validate_statements(config: Config | None, *statement_lists: tuple[str, ...]) -> None:
    if config is not None and not config.is_external:
        with omit_on_error("its statements cannot be parsed"):
            for statements in statement_lists:
                parse_statements(statements, registry.load_plugin(config.plugin_name).dialect)


def _read_role(mount: SourceMount, item: Item, fields: JSONFields) -> Role:
    config = _find_connection(mount, item, fields.text("db_name"))
    fields.ignore("name")
    statements = fields.object("statements")  # before Vault 0.10, each field was a string, not a list
    role = Role(
        db_name=fields.text("db_name"),
        creation_statements=read_list_or_single(statements, "creation", "creation_statements", "creation_statments"),
        revocation_statements=read_list_or_single(statements, "revocation", "revocation_statements"),
        renew_statements=read_list_or_single(statements, "renewal", "renew_statements"),
        rollback_statements=read_list_or_single(statements, "rollback", "rollback_statements"),
        default_ttl=fields.seconds("default_ttl"),
        max_ttl=fields.seconds("max_ttl"),
        credential_type=fields.choice("credential_type", CREDENTIAL_TYPES),
        credential_config=_read_credential_config(fields, config),
    )
    _validate_statements(config, *(getattr(role, name) for name in roles.STATEMENT_FIELDS))
    return role


def _read_credential_config(fields: JSONFields, config: Config | None) -> dict[str, str]:
    credential_type = fields.choice("credential_type", CREDENTIAL_TYPES)
    if credential_type != "password":
        source_settings = fields.object("credential_config").read_all()
        settings = {name: str(value) for name, value in source_settings.items() if value}
        with omit_on_error(f"the credential type {credential_type} is not supported"):
            roles.validate_credential_type(credential_type, settings, config)
        return settings
    policy = fields.object("credential_config").text("password_policy")
    return {"password_policy": policy} if policy else {}


def _convert_static_role(
    mount: SourceMount, item: Item, name: str, fields: JSONFields, wal: InterruptedRotations
) -> None:
    now = mount.conversion.now
    account = fields.object("static_account")
    passwords = read_static_passwords(item, name, account, wal, now)
    config = _find_connection(mount, item, fields.text("db_name"))
    fields.ignore("name")
    account.ignore("schedule", "revoke_user_on_delete")  # the parsed `rotation_schedule`, and a field without effect
    times = read_rotation_times(account, now, is_required=True)
    role = StaticRole(
        db_name=fields.text("db_name"),
        username=passwords.current_account.username,
        rotation_period=times.period,
        rotation_schedule=times.schedule,
        rotation_window=times.window,
        rotation_statements=fields.object("statements").texts("rotation"),
        credential_type=fields.choice("credential_type", CREDENTIAL_TYPES),
        credential_config=_read_credential_config(fields, config),
        passwords=passwords,
        skip_import_rotation=fields.boolean("skip_import_rotation"),
    )
    _validate_statements(config, role.rotation_statements)
    if config is not None and config.username == role.username:
        item.report_change("its password is no longer rotated, because its user is the connection's root user")
    STATIC_ROLES.put(item.tx, name, None, role)
    due_at = compute_due_time(item, role, now, account.time("next_vault_rotation"))
    schedule_rotation(mount, item, static_roles.ROTATION_TASK.name, name, due_at, role.db_name)


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a user, and record the user under its connection."""
    role_name = lease.internal.text("role")
    role = ROLES.get(mount.view, role_name)
    db_name = lease.internal.text("db_name") or (role.db_name if role else "")  # Vault before 1.1 stored no db_name
    username = lease.internal.text("username")
    if not (db_name and username):
        raise Omitted("the lease has no username or no connection")
    if _is_connection_omitted(mount, db_name):
        raise Omitted(f"the connection {db_name} is omitted")
    config = CONFIGS.get(mount.view, db_name)
    internal: dict[str, Any] = {
        "username": username,
        "role": role_name,
        "db_name": db_name,
        "revocation_statements": lease.internal.texts("revocation_statements"),
        "reassign_to": "",
    }
    if role is None or role.db_name != db_name:
        _validate_statements(config, internal["revocation_statements"])
    if config is not None and not config.is_external:
        internal["hosts"] = _list_hosts(config.plugin_name, config.connection_url, config.host, config.port)
    item.tx.for_view(mount.view).put(build_user_key(db_name, username), lease.id.encode())
    return ConvertedLease(credentials.USER_SECRET.name, internal, db_name)


@lru_cache(maxsize=CONNECTIONS_MAX)
def _list_hosts(plugin_name: str, url: str, host: str, port: int) -> tuple[str, ...]:
    """Return a connection's servers.

    The result is cached, because parsing the URL for every lease would double the time needed to convert a lease.
    """
    address = parse_address(Config(plugin_name=plugin_name, connection_url=url, host=host, port=port)).address
    return tuple(f"{name}:{number}" for name, number in address.hosts)


CONVERTER: Final = MountConverter(convert, convert_lease)
