"""Convert a database mount from a Vault backup: connections, roles, static roles and the leases of users.

An `Item` is the atomic conversion of one connection, role or lease. Raising `Omitted` skips and reports the item.
"""

from functools import lru_cache, partial
from itertools import chain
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
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.request import Request
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.core.plugins import prepare_external_plugin
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import (
    STATIC_ROTATION_WAL_KIND,
    InterruptedRotations,
    read_static_passwords,
)
from strongroom_node.takeover.converters.rotation import compute_due_time, read_rotation_times, schedule_rotation
from strongroom_node.takeover.converters.structs import is_true_or_absent, read_list_or_single
from strongroom_node.takeover.errors import FormatInvalid, Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record

_COMMON_DETAILS: Final = (
    *("username", "password", "username_template", "self_managed"),
    *("max_open_connections", "max_idle_connections", "max_connection_lifetime", "disable_escaping"),
)
"""The fields of `connection_details` that every plugin keeps. Terraform compares even those that a plugin ignores."""

_SQL_DETAILS: Final = ("connection_url", "tls_ca", "auth_type", "service_account_json", "use_private_ip", "use_psc")
_REDIS_DETAILS: Final = ("host", "port", "tls", "insecure_tls", "ca_cert")
_DETAILS_BY_DATABASE: Final = {
    "postgresql": (*_SQL_DETAILS, "password_authentication", "tls_certificate", "private_key"),
    "mysql": (*_SQL_DETAILS, "tls_certificate_key", "tls_server_name", "tls_skip_verify"),
    "mongodb": (
        *("connection_url", "tls_ca", "tls_certificate_key", "write_concern"),
        *("socket_timeout", "connect_timeout", "server_selection_timeout"),
    ),
    "redis": _REDIS_DETAILS,
    "valkey": _REDIS_DETAILS,
}
"""The other fields that Vault's built-in plugins read, by the first word of the plugin's name.

Vault stores every field that the client sent, including those that nothing reads.
"""

_DROPPED_NAMES_MAX: Final = 8
_DROPPED_NAME_CHARACTERS_MAX: Final = 80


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
    if version is None:
        config = _read_connection(mount, item, fields)
    else:
        config = _read_external_connection(mount, item, fields, version)
    password = fields.object("connection_details").raw("password")
    wal_data = wal.claim_latest(item, name, lambda data: data.raw("OldPassword") == password)
    pending_password = wal_data.text("NewPassword")
    config = replace(config, root=config.root.with_pending_password(pending_password))
    CONFIGS.put(item.tx, name, None, config)
    schedule_rotation(mount, item, root.ROTATION_TASK.name, name, compute_due_time(item, config, now), name)


def _read_engine_settings(mount: SourceMount, item: Item, fields: JSONFields) -> dict[str, Any]:
    times = read_rotation_times(Corrections(mount, item), fields, mount.conversion.now)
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


def _read_external_connection(mount: SourceMount, item: Item, fields: JSONFields, version: str) -> Config:
    fields.ignore("plugin_version", "running_plugin_version")
    config = Config(external_version=version, **_read_engine_settings(mount, item, fields))
    details = fields.object("connection_details").read_all()
    corrections = Corrections(mount, item)
    if details.get("self_managed"):
        raise corrections.build_omission("self_managed", "is not supported", "false")
    return corrections.validate(details, lambda values: apply_connection_details(config, dict(values)))


def _read_connection(mount: SourceMount, item: Item, fields: JSONFields) -> Config:
    plugin_name = fields.text("plugin_name")
    if plugin_name not in registry.list_names():
        raise Omitted(f"the plugin {plugin_name} is not supported")
    if (version := fields.text("plugin_version")) and "+builtin" not in version:
        raise Omitted("its external plugin is not in the catalog")
    data = _read_details(item, fields.object("connection_details"), plugin_name)
    data |= _read_engine_settings(mount, item, fields)
    data["username_template"] = str(data["username_template"] or "")
    del data["plugin_name"]
    corrections = Corrections(mount, item)
    plugin = registry.load_plugin(plugin_name)
    with corrections.omit_on_error("connection_url", "is malformed, or has an unsupported option such as sslrootcert"):
        if plugin.parse_url is not None and (reason := plugin.parse_url(data["connection_url"]).unsupported):
            raise BadRequest(reason)
    build = partial(_build_connection, plugin_name)
    tolerated = ("username_template", "root_rotation_statements")
    return corrections.apply_request(connections.PATHS, "config/{name}", data, build, tolerated=tolerated)


def _build_connection(plugin_name: str, request: Request) -> Config:
    request.fields["plugin_name"] = plugin_name
    return connections.update_connection(None, request)


def _read_details(item: Item, details: JSONFields, plugin_name: str) -> dict[str, Any]:
    """Read the fields that a plugin uses, in any case as Vault's plugins do. The others restrict nothing."""
    details.ignore("backend")  # Terraform sends it, and no plugin reads it
    own_names = _DETAILS_BY_DATABASE.get(plugin_name.partition("-")[0])
    if own_names is None:  # a plugin package, whose counterpart in Vault may read any field
        return {name: details.raw(name) for name in chain(_COMMON_DETAILS, *_DETAILS_BY_DATABASE.values())}
    data = {name: details.raw(name) for name in (*_COMMON_DETAILS, *own_names)}
    dropped_names = []
    for name in sorted(set(details.list_names()) - {*data, "backend"}):
        value = details.raw(name)
        if name.lower() in data and not details.has(name.lower()):
            data[name.lower()] = value
        elif value is not None:
            dropped_names.append(name[:_DROPPED_NAME_CHARACTERS_MAX])
    if dropped_names:
        item.report_change(
            f"fields that its plugin ignores are dropped: {', '.join(dropped_names[:_DROPPED_NAMES_MAX])}"
        )
    return data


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


def _parse(config: Config | None, statements: tuple[str, ...]) -> None:
    """Raise BadRequest if a connection's built-in plugin cannot parse the statements."""
    if config is not None and not config.is_external:
        parse_statements(statements, registry.load_plugin(config.plugin_name).dialect)


def _read_role(mount: SourceMount, item: Item, fields: JSONFields) -> Role:
    config = _find_connection(mount, item, fields.text("db_name"))
    fields.ignore("name")
    corrections = Corrections(mount, item)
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
        credential_config=_read_credential_config(corrections, fields, config),
    )
    with corrections.omit_on_error("revocation_statements", "cannot be parsed, so its users would never be revoked"):
        _parse(config, role.revocation_statements)
    for name in roles.STATEMENT_FIELDS:
        corrections.report_if_invalid(name, "using them fails", partial(_parse, config, getattr(role, name)))
    return role


def _read_credential_config(corrections: Corrections, fields: JSONFields, config: Config | None) -> dict[str, str]:
    credential_type = fields.choice("credential_type", CREDENTIAL_TYPES)
    if credential_type != "password":
        source_settings = fields.object("credential_config").read_all()
        settings = {name: str(value) for name, value in source_settings.items() if value}
        with corrections.omit_on_error("credential_type", f"{credential_type} is not supported"):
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
    corrections = Corrections(mount, item)
    times = read_rotation_times(corrections, account, now, is_required=True)
    role = StaticRole(
        db_name=fields.text("db_name"),
        username=passwords.current_account.username,
        rotation_period=times.period,
        rotation_schedule=times.schedule,
        rotation_window=times.window,
        rotation_statements=fields.object("statements").texts("rotation"),
        credential_type=fields.choice("credential_type", CREDENTIAL_TYPES),
        credential_config=_read_credential_config(corrections, fields, config),
        passwords=passwords,
        skip_import_rotation=fields.boolean("skip_import_rotation"),
    )
    corrections.report_if_invalid(
        "rotation_statements", "rotation fails", partial(_parse, config, role.rotation_statements)
    )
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
        try:
            _parse(config, internal["revocation_statements"])
        except BadRequest:
            reason = "the revocation_statements of its leases cannot be parsed: write the role again to revoke them"
            mount.report_change(f"roles/{role_name}", reason)
    if config is not None and not config.is_external:
        internal["hosts"] = list_hosts(config.plugin_name, config.connection_url, config.host, config.port)
    item.tx.for_view(mount.view).put(build_user_key(db_name, username), lease.id.encode())
    return ConvertedLease(credentials.USER_SECRET.name, internal, db_name)


@lru_cache(maxsize=CONNECTIONS_MAX)
def list_hosts(plugin_name: str, url: str, host: str, port: int) -> tuple[str, ...]:
    """Return a connection's servers.

    The result is cached, because parsing the URL for every lease would double the time needed to convert a lease.
    """
    address = parse_address(Config(plugin_name=plugin_name, connection_url=url, host=host, port=port)).address
    return tuple(f"{name}:{number}" for name, number in address.hosts)


CONVERTER: Final = MountConverter(convert, convert_lease, reuse_inputs=("config/", "role/"))
