"""Database connection endpoints: `config/`, `reset/` and `reload/`."""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote

from msgspec.structs import replace

from strongroom_node.engines.database.address import HOST_FIELDS, parse_address
from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.engine import PLAINTEXT_AUTHENTICATION, DatabaseEngine
from strongroom_node.engines.database.events import emit_events, send_events_outside_transaction
from strongroom_node.engines.database.external.details import describe_details
from strongroom_node.engines.database.external_connections import (
    ENGINE_SETTINGS,
    extract_engine_settings,
    find_running_version,
    initialize_connection,
    select_external_version,
    update_external_connection,
)
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.plugins.connection_url import PASSWORD
from strongroom_node.engines.database.plugins.port import USERNAME, ConnectionURL, PasswordRejected
from strongroom_node.engines.database.recipients import protect_stored_password
from strongroom_node.engines.database.records import CONFIGS, DELETED_CONFIGS, USERS_PREFIX, Config
from strongroom_node.engines.database.role_warnings import REASSIGN_WARNING, list_statement_warnings
from strongroom_node.engines.database.root import ROTATE_AFTER_READ_SECONDS, ROTATION_TASK
from strongroom_node.engines.database.statements import Dialect, StatementsField, parse_statements
from strongroom_node.engines.database.tls_checks import reject_redis_tls_fields, require_tls_settings_to_apply
from strongroom_node.engines.database.usernames import generate_username
from strongroom_node.sdk.crypto.certificates import encode_pem, parse_pem_blocks
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, Map, StringList, Text, Unsupported
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.password_policies import check_password_policy
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import RecordCheck, apply_request_fields, with_whole_seconds
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation.password_schedule import RotationTimes, select_period_or_schedule
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_storage.transaction import Transaction

FIELDS: Final[Mapping[str, Field]] = {
    "name": Text("Name of the connection."),
    "plugin_name": Text(
        "Name of the database plugin, such as postgresql-database-plugin.",
        values_from="/sys/plugins/catalog/database",
        common=True,
    ),
    "connection_url": Text("Connection URL, with the placeholders {{username}} and {{password}}.", common=True),
    "username": Text("Root user, which creates the other users.", common=True),
    "password": Text("Password of the root user.", secret=True, common=True),
    "allowed_roles": StringList("Roles that may use the connection; * is a wildcard. Default: none.", common=True),
    "verify_connection": Bool("Whether to verify the connection before storing it.", default=True),
    "password_policy": Text("Password policy for generated passwords.", values_from="/sys/policies/password"),
    "username_template": Text("Template for generated usernames."),
    "root_rotation_statements": StatementsField("Statements that rotate the root user's password.", syntax="sql"),
    "tls_ca": Text("CA certificates that verify the database server, in PEM.", syntax="file"),
    "tls_certificate": Text("Client certificate, in PEM.", syntax="file"),
    "private_key": Text("Private key of the client certificate, in PEM.", secret=True, syntax="file"),
    "tls_certificate_key": Text(
        "Client certificate and private key in one PEM, for MySQL or MongoDB.", secret=True, syntax="file"
    ),
    "tls_server_name": Text("Name to verify in a MySQL server's certificate. Default: its host."),
    "tls_skip_verify": Bool("Whether to skip verification of a MySQL server's certificate, even with tls_ca."),
    **HOST_FIELDS,
    "write_concern": Text("Write concern of a MongoDB connection, as JSON. Default: a majority."),
    **dict.fromkeys(
        ("socket_timeout", "connect_timeout", "server_selection_timeout"), Ignored("the engine's own timeouts apply")
    ),
    "password_authentication": Text(
        "Set to `password` to send passwords in plaintext, even if the database stores SCRAM verifiers."
    ),
    "reassign_to": Text(
        "Database role that takes ownership of revoked users' objects. If empty, the locked user keeps them."
    ),
    "end_sessions": Bool("Whether a lease's expiry also terminates its sessions, and a revocation fails if it cannot."),
    "moved_from": StringList(
        "Previous servers, as host:port. "
        "A user created on one of them is considered revoked if it does not exist on the current server."
    ),
    "rotation_period": Duration("Time between rotations of the root password."),
    "rotation_schedule": Text("Rotation schedule as a cron expression in UTC, instead of a period."),
    "rotation_window": Duration("How long after each scheduled time the rotation may still run."),
    "disable_automated_rotation": Bool("Whether to suspend rotation_period and rotation_schedule."),
    "skip_static_role_import_rotation": Bool("Default of skip_import_rotation for the connection's static roles."),
    "rotation_policy": Ignored("there are no rotation policies; a failed rotation is retried until it succeeds"),
    "plugin_version": Text(
        "Version of an external plugin. Default: the pinned version, else the unversioned plugin, "
        "else the latest version."
    ),
    "self_managed": Unsupported("static roles are rotated by the connection's user; provide a username and password"),
    "auth_type": Unsupported("cloud IAM authentication is not supported; use a password or a client certificate"),
    "service_account_json": Ignored("requires auth_type=gcp_iam, which is not supported", secret=True),
    "use_private_ip": Ignored("requires auth_type=gcp_iam, which is not supported"),
    "use_psc": Ignored("requires auth_type=gcp_iam, which is not supported"),
    "hide_root": Bool("Whether to prevent reading the root password from `root-creds`. Cannot be undone."),
    "max_connection_lifetime": Duration("Maximum lifetime of a session; 0 for unlimited."),
    "max_open_connections": Int("Accepted for compatibility and ignored: all statements run on a single connection."),
    "max_idle_connections": Int("Accepted for compatibility and ignored: all statements run on a single connection."),
    "disable_escaping": Bool("Whether `password` is already percent-encoded for a PostgreSQL URL."),
}


PASSWORD_REPLACED_HINT: Final = "rotate-root has replaced the last provided password; provide a different one"

_RESPONSE_FIELDS: Final = (
    "plugin_name",
    "allowed_roles",
    "password_policy",
    "verify_connection",
    "disable_automated_rotation",
    "skip_static_role_import_rotation",
    "rotation_period",
    "rotation_schedule",
    "rotation_window",
)
_DETAIL_FIELDS: Final = tuple(
    name
    for name in FIELDS
    if name in Config.__struct_fields__ and name not in {*_RESPONSE_FIELDS, "private_key", "root_rotation_statements"}
)


def describe_connection(config: Config) -> dict[str, Any]:
    """Describe a connection, omitting passwords and private keys."""
    address_fields = ("tls", "insecure_tls") if config.host else ("connection_url",)
    details = {name: value for name in _DETAIL_FIELDS if (value := getattr(config, name)) or name in address_fields}
    if config.max_connection_lifetime:  # Terraform expects a string here
        details["max_connection_lifetime"] = format_duration(config.max_connection_lifetime)
    # `written_username` is the submitted `username` field if the URL overrides that field, and None otherwise.
    if config.written_username != "":
        details["username"] = config.written_username or config.username
    return {
        **{name: getattr(config, name) for name in _RESPONSE_FIELDS},
        "connection_details": describe_details(config) if config.is_external else with_whole_seconds(details),
        "plugin_version": config.external_version,
        "rotation_policy": "",
        "root_credentials_rotate_statements": config.root_rotation_statements,
    }


def update_connection(before: Config | None, request: Request, *, may_percent_decode: bool = True) -> Config:
    """Apply a request to a connection. `may_percent_decode` allows decoding the password. Raises BadRequest."""
    stored = extract_engine_settings(before) if before is not None and before.is_external else before or Config()
    config = select_period_or_schedule(
        apply_request_fields(stored, request, **_split_certificate_and_key(request)), request
    )
    plugin = registry.load_plugin(config.plugin_name)
    if plugin.parse_url is not None:
        config = replace(config, **{name: getattr(Config(), name) for name in HOST_FIELDS})
    url = parse_address(config)
    if url.unsupported and (before is None or before.connection_url != url.template):
        raise BadRequest(url.unsupported)
    current_account = config.root.current_account
    username, password = _choose_credentials(url, request, config, may_percent_decode=may_percent_decode)
    if username != current_account.username or not (password is None or config.is_rotated_out_password(password)):
        account = Account(username=username, password=current_account.password if password is None else password)
        config = replace(
            config,
            root=config.root if account == current_account else Passwords.for_account(account),
            replaced_password_hash=b"",
        )
    if before is not None and before.hide_root:
        config = replace(config, hide_root=True)
    # A stored password must not reach another server. This includes the new password of a pending rotation
    # (`root.pending_password`), because it is sent to the server after a failed login.
    if (
        before is not None
        and not before.is_external
        and (password != config.root.current_account.password or config.root.pending_password)
    ):
        _require_same_server(before, config)
        if config.root.current_account.password or config.root.pending_password:
            protect_stored_password(request, before, config)
    if config.host and not config.username:
        raise BadRequest("error creating database object: username cannot be empty")
    parse_statements(config.root_rotation_statements, plugin.dialect)
    generate_username(config.username_template, plugin, "display", "role", 0.0)
    is_user_in_url = url.username not in {"", USERNAME}
    written_username = request.get("username", config.written_username or "") if is_user_in_url else None
    return replace(config, connection_url=url.template, written_username=written_username)


def _require_same_server(before: Config, after: Config) -> None:
    """Raise BadRequest if the update could send a stored password that the request omits to another server.

    This applies even with `sudo`: to the hosts and ports of a connection with `hide_root`, and to the `host` of a Redis
    connection. A change from `host` to `connection_url` is rejected too, because it would bypass the check.
    """
    hint = "provide the password again, because the stored password is never sent to a different host"
    if before.hide_root and parse_address(before).address.hosts != parse_address(after).address.hosts:
        raise BadRequest(f"hide_root is set: {hint}")
    if before.host and before.host != after.host:
        raise BadRequest(f"host has changed: {hint}")


def _choose_credentials(
    url: ConnectionURL, request: Request, config: Config, *, may_percent_decode: bool
) -> tuple[str, str | None]:
    """Return the username, and the password if provided. Values in the URL override the fields, as in Vault."""
    username, password = request.get("username", config.root.current_account.username), request.get("password")
    vault_skips_escaping = url.is_never_escaped or (url.is_percent_encoded and config.disable_escaping)
    is_encoded = may_percent_decode and url.password == PASSWORD and vault_skips_escaping
    # Earlier releases stored the password without percent-decoding it. If a client sends that password again, it is
    # not decoded, because the result would overwrite the stored password, which works or has since been rotated.
    if (
        password
        and is_encoded
        and password != config.root.current_account.password
        and not config.is_rotated_out_password(password)
    ):
        password = unquote(password)  # Vault inserts the password unescaped, so its driver percent-decodes it
    return (
        username if url.username in {"", USERNAME} else url.username,
        password if url.password in {"", PASSWORD} else url.password,
    )


def _split_certificate_and_key(request: Request) -> dict[str, str]:
    """Split `tls_certificate_key` into two fields, because reads return the certificate but not the key."""
    text = request.get("tls_certificate_key", "")
    try:
        blocks = parse_pem_blocks(text)
    except ValueError:
        blocks = []
    if text and not blocks:
        raise BadRequest("tls_certificate_key must be a certificate and its key, in PEM")
    certificates = [encode_pem(*block) for block in blocks if block.label == "CERTIFICATE"]
    keys = [encode_pem(*block) for block in blocks if block.label != "CERTIFICATE"]
    return {"tls_certificate": "\n".join(certificates), "private_key": "\n".join(keys)} if text else {}


async def _read(engine: DatabaseEngine, request: Request) -> Response | None:
    """Read a connection. As in Vault, `running_plugin_version` is omitted for a plugin without a version."""
    config = CONFIGS.find(engine, request)
    if config is None:
        return None
    data = with_whole_seconds(describe_connection(config))
    if version := find_running_version(engine, config):
        data["running_plugin_version"] = version
    return Response(data=data)


async def _write(engine: DatabaseEngine, request: Request) -> Response | None:
    """Create or update a connection, after a test login if `verify_connection` is set."""
    name, before = CONFIGS.key(request), CONFIGS.find(engine, request)
    if (version := select_external_version(engine, before, request)) is not None:
        reject_misspelled_restrictions(request.data, ENGINE_SETTINGS)
        return await _write_external(engine, request, before, version)
    reject_misspelled_restrictions(request.data, FIELDS)
    plugin_name = request.get("plugin_name", before.plugin_name if before else "")
    await engine.preload_statements(plugin_name, request.get("root_rotation_statements", ()))
    config, may_percent_decode = update_connection(before, request), True
    require_tls_settings_to_apply(config)
    reject_redis_tls_fields(request, config)
    RotationTimes(0.0, config.rotation_schedule, config.rotation_window).validate(engine.system.now())
    database = engine.create_database_client(name, config)
    if config.verify_connection:
        undecoded_config = update_connection(before, request, may_percent_decode=False)
        try:
            await _verify_connection(database)
        except BadRequest:
            if undecoded_config.root == config.root:
                raise
            # Retry without percent-decoding the password, because earlier releases ignored disable_escaping.
            await _verify_connection(engine.create_database_client(name, undecoded_config))
            may_percent_decode = False
    with engine.view.transaction() as tx:
        before = CONFIGS.get(tx, name)
        config = update_connection(before, request, may_percent_decode=may_percent_decode)
        warnings = (
            [_build_server_change_warning(before or DELETED_CONFIGS.get(tx, name), config)]
            if tx.list_page(USERS_PREFIX + name, limit=1)
            else []
        )
        _put_connection(engine, tx, name, before, config)
    await tx.commit()
    await engine.system.retry_revocations(name)
    warnings.append(check_password_policy(engine.system, config.password_policy))
    warnings += _list_setting_warnings(request, config, database.plugin.dialect)
    if request.get("plugin_version"):
        return Response(warnings=[*filter(None, warnings), "plugin_version has no effect: the plugin is built in"])
    text = "; ".join(filter(None, warnings))
    return build_warning_response(text) if text else None


async def _write_external(
    engine: DatabaseEngine, request: Request, before: Config | None, version: str
) -> Response | None:
    """Create or update a connection whose settings an external plugin validates."""
    name = CONFIGS.key(request)
    config = update_external_connection(before, request, version)
    RotationTimes(0.0, config.rotation_schedule, config.rotation_window).validate(engine.system.now())
    config = await initialize_connection(engine, name, config)
    with engine.view.transaction() as tx:
        if CONFIGS.get(tx, name) != before:  # a rotation may have stored another password
            raise Unavailable("the connection was modified concurrently; retry the request")
        _put_connection(engine, tx, name, before, config)
    await tx.commit()
    engine.evict_connection(name)
    await engine.system.retry_revocations(name)
    request.uses_all_data = True
    warning = check_password_policy(engine.system, config.password_policy)
    return build_warning_response(warning) if warning else None


def _put_connection(engine: DatabaseEngine, tx: Transaction, name: str, before: Config | None, config: Config) -> None:
    """Write a connection, and schedule the rotation of its root password."""
    CONFIGS.put(tx, name, before, config)
    emit_events(engine, tx, name, "config-write")
    if before is None or (before.root, before.rotation_times) != (config.root, config.rotation_times):
        now = engine.system.now()
        next_rotation = config.rotation_times.compute_due_time_after_step(config.root, now)
        task = engine.system.get_task(ROTATION_TASK.name, name)
        if before and before.root == config.root and task and task.at <= now + ROTATE_AFTER_READ_SECONDS:
            # Do not postpone an imminent rotation, because `root-creds` may have disclosed the password.
            next_rotation = min(next_rotation or task.at, task.at)
        engine.system.schedule(tx, ROTATION_TASK.name, name, next_rotation, name)


def _list_setting_warnings(request: Request, config: Config, dialect: Dialect) -> list[str]:
    """Return warnings about settings that are accepted, but may not do what the operator expects."""
    warnings = []
    if request.get("connection_url", config.connection_url) != config.connection_url:
        warnings.append("the password in connection_url is stored separately, and is not returned by reads")
    if ignored_options := parse_address(config).ignored_options:
        warnings.append(f"these options in connection_url have no effect: {', '.join(ignored_options)}")
    statements = parse_statements(config.root_rotation_statements, dialect)
    warnings += list_statement_warnings("root_rotation_statements", statements)
    if config.password_authentication not in {"", "scram-sha-256", PLAINTEXT_AUTHENTICATION}:
        warnings.append("password_authentication is neither password nor scram-sha-256, and has no effect")
    if not config.host and (unused := sorted(HOST_FIELDS.keys() & request.fields.keys())):
        warnings.append(
            f"{config.plugin_name} ignores {', '.join(unused)}: set these options in connection_url instead"
        )
    inapplicable_fields = (
        ("tls_server_name", "tls_skip_verify") if config.plugin_name == registry.MONGODB else ("write_concern",)
    )
    warnings += [f"{config.plugin_name} ignores {name}" for name in inapplicable_fields if request.get(name)]
    if request.get("reassign_to"):
        warnings.append(REASSIGN_WARNING)
    return warnings


def _build_server_change_warning(before: Config | None, config: Config) -> str:
    """Return a warning if a connection with existing users now points to a different server, otherwise ""."""
    if before is None or before.is_external:
        return ""
    try:
        old_address, new_address = (parse_address(connection).address for connection in (before, config))
    except BadRequest:  # an earlier release accepted that URL, and this write may be the fix
        return ""
    if not set(old_address.hosts).isdisjoint(new_address.hosts) or set(old_address.formatted_hosts.split(",")) <= set(
        config.moved_from
    ):
        return ""
    return (
        f"users that were created on {old_address.formatted_hosts} "
        f"will be removed from {new_address.formatted_hosts} only: "
        "if the old server stays in use, write its connection_url again and revoke their leases first; otherwise write "
        f"moved_from={old_address.formatted_hosts}"
    )


async def _verify_connection(database: Database) -> None:
    """Test the login. Raises BadRequest if it fails."""
    try:
        session = await database.log_in()
    except RequestError as error:
        is_replaced = isinstance(error, PasswordRejected) and database.config.replaced_password_hash
        reason = "; ".join([*error.messages, *([PASSWORD_REPLACED_HINT] if is_replaced else [])])
    except OSError as error:
        reason = describe_connection_error(error)
    else:
        await session.close()
        return
    raise BadRequest(f"error creating database object: error verifying connection: {database.description}: {reason}")


async def _delete(engine: DatabaseEngine, request: Request) -> Response | None:
    """Delete a connection. Users created through it are still revoked when their leases expire."""
    name = CONFIGS.key(request)
    with engine.view.transaction() as tx:
        before = CONFIGS.get(tx, name)
        if before is not None:
            CONFIGS.put(tx, name, before, None)
            engine.system.schedule(tx, ROTATION_TASK.name, name, 0)
            emit_events(engine, tx, name, "config-delete")
    await tx.commit()
    if before is not None and before.is_external:
        engine.evict_connection(name)
    return None


async def _reset_connection(engine: DatabaseEngine, request: Request) -> Response | None:
    """Close a connection's session and retry its pending revocations. The next operation reconnects."""
    engine.get_config(CONFIGS.key(request), include_deleted=True)
    engine.evict_connection(CONFIGS.key(request))
    await engine.system.retry_revocations(CONFIGS.key(request))
    await send_events_outside_transaction(engine, CONFIGS.key(request), "reset")
    return None


async def _reset_plugin_connections(engine: DatabaseEngine, request: Request) -> Response | None:
    """Reset all connections that use a plugin."""
    plugin_name = request.fields["plugin_name"]
    configs = await CONFIGS.load_all(engine.view)
    names = [name for name, config in configs.items() if config.plugin_name == plugin_name]
    for name in names:
        engine.evict_connection(name)
        await engine.system.retry_revocations(name)
    if names:
        await send_events_outside_transaction(engine, plugin_name, "reload")
    return Response(data={"connections": names, "count": len(names)})


RECORD_CHECK: Final = RecordCheck("config/", CONFIGS, require_tls_settings_to_apply)

PATHS = (
    *CONFIGS.paths(
        "config/{name}",
        fields=FIELDS,
        describe=describe_connection,
        read=_read,
        write=_write,
        delete=_delete,
        has_create=True,
        setting=False,  # the read response differs in shape from the write request
        response_fields={
            "connection_details": Map("The settings of the connection, without secrets."),
            "root_credentials_rotate_statements": StringList("The value of `root_rotation_statements`."),
            "running_plugin_version": Text("Version of the external plugin in use. A pin overrides `plugin_version`."),
        },
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        has_plugin_fields=True,
        help="Configure the connection to a database.",
        list_help="List connections.",
        title="Connection",
        columns=("plugin_name", "allowed_roles"),
        form_sections={
            "Users and passwords": "password_* username_template reassign_to end_sessions hide_root",
            "Connection pool": "max_* host port verify_connection",
            "Automatic rotation": "root_rotation_statements skip_static_*",
        },
    ),
    Path(
        "reset/{name}",
        update=_reset_connection,
        fields={"name": Text("Name of the connection.", values_from="config")},
        allowed_during_takeover_hold=True,
        help="Reset a database connection.",
        title="Reset the connection",
    ),
    Path(
        "reload/{plugin_name}",
        fields={"plugin_name": Text("Name of the plugin.")},
        update=_reset_plugin_connections,
        allowed_during_takeover_hold=True,
        help="Reset all connections that use a plugin.",
        title="Reload a plugin",
    ),
)
