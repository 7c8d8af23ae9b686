"""Roles for dynamic credentials."""

from contextlib import suppress
from typing import Any, Final

import msgspec

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.events import emit_events
from strongroom_node.engines.database.external.credential_types import validate_key_settings
from strongroom_node.engines.database.external.details import list_credential_types
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.records import CONFIGS, CREDENTIAL_TYPES, ROLES, STATIC_ROLES, Config, Role
from strongroom_node.engines.database.role_warnings import REASSIGN_WARNING, list_statement_warnings
from strongroom_node.engines.database.statements import (
    MYSQL,
    PLACEHOLDERS,
    PLAIN_TEXT,
    POSTGRESQL,
    Dialect,
    StatementInvalid,
    StatementsField,
    parse_statements,
)
from strongroom_node.sdk.errors import BadRequest, format_multierror
from strongroom_node.sdk.fields import Duration, KeyValue, Text
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.password_policies import check_password_policy
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.spelling import find_intended_name

STATEMENT_FIELDS: Final = ("creation_statements", "revocation_statements", "renew_statements", "rollback_statements")

FIELDS: Final = {
    "name": Text("Name of the role."),
    "db_name": Text("Name of the connection.", values_from="config", label="Connection", common=True),
    "creation_statements": StatementsField(
        "Statements that create a user, with {{name}}, {{password}} and {{expiration}}.", common=True, syntax="sql"
    ),
    "revocation_statements": StatementsField("Statements that revoke a user. Default: the plugin's.", syntax="sql"),
    "renew_statements": StatementsField("Statements that extend a user's expiry. Default: the plugin's.", syntax="sql"),
    "rollback_statements": StatementsField(
        "Statements that remove a partially created user, in databases without transactions.", syntax="sql"
    ),
    "default_ttl": Duration("Default lease TTL of users.", common=True),
    "max_ttl": Duration("Maximum lease TTL, including renewals.", common=True),
    "credential_type": Text(
        "Type of credential: password, rsa_private_key or client_certificate. The last two require an external plugin.",
        default="password",
    ),
    "credential_config": KeyValue("Settings of the credential type, such as password_policy.", ignores_null=True),
    "reassign_to": Text(
        "Database role that takes ownership of revoked users' objects; overrides the connection's setting."
    ),
}


def require_credential_type(credential_type: str, config: Config | None) -> None:
    """Raise BadRequest unless a connection supports a credential type. Without `config`, only `password` passes."""
    if credential_type not in CREDENTIAL_TYPES:
        raise BadRequest(f'invalid credential_type "{credential_type}"')
    if credential_type not in list_credential_types(config or Config()):
        raise BadRequest(f'unsupported credential_type: "{credential_type}"')


def validate_credential_type(credential_type: str, settings: dict[str, str], config: Config | None) -> None:
    """Raise BadRequest for an unsupported credential type or invalid `credential_config`."""
    require_credential_type(credential_type, config)
    if credential_type != "password":
        validate_key_settings(credential_type, settings)
    elif unknown := settings.keys() - {"password_policy"}:
        raise BadRequest(f"credential_config for passwords does not support {', '.join(sorted(unknown))}")


def _build_role(engine: DatabaseEngine, before: Role | None, request: Request) -> Role:
    role = apply_request_fields(before or Role(), request)
    if not role.db_name:
        raise BadRequest("database name is required")
    validate_credential_type(role.credential_type, role.credential_config, CONFIGS.get(engine.view, role.db_name))
    return role


def describe_role(role: Role) -> dict[str, Any]:
    """Describe a role for a read response, omitting the private key of its CA."""
    data = msgspec.structs.asdict(role)
    data["credential_config"] = {
        name: value for name, value in role.credential_config.items() if name != "ca_private_key"
    }
    return {name: value for name, value in data.items() if value or name not in {"credential_config", "reassign_to"}}


class RoleNotAllowed(BadRequest):
    """The connection's `allowed_roles` does not include the role."""


def require_allowed(name: str, config: Config) -> None:
    """Raise RoleNotAllowed unless the connection's `allowed_roles` includes the role."""
    if not matches_any(name, config.allowed_roles):
        raise RoleNotAllowed(format_multierror(f'"{name}" is not an allowed role'))


async def _write(engine: DatabaseEngine, request: Request) -> Response | None:
    """Create or update a role. Its connection need not exist yet."""
    role = _build_role(engine, ROLES.find(engine, request), request)
    if STATIC_ROLES.get(engine.view, ROLES.key(request)) is not None:
        raise BadRequest("Role and Static Role names must be unique")
    config = CONFIGS.get(engine.view, role.db_name)
    warnings = await engine.system.run_blocking(_validate_and_list_warnings, ROLES.key(request), role, config)
    if warning := check_password_policy(engine.system, role.credential_config.get("password_policy", "")):
        warnings.append(warning)
    if request.get("reassign_to"):
        warnings.append(REASSIGN_WARNING)
    name = ROLES.key(request)
    with engine.view.transaction() as tx:
        before = ROLES.get(tx, name)
        ROLES.put(tx, name, before, _build_role(engine, before, request))
        emit_events(engine, tx, name, "role-create" if before is None else "role-update")
    await tx.commit()
    # Retry the connection's irrevocable leases, because the role's revocation statements may have been fixed.
    await engine.system.retry_revocations(role.db_name)
    return build_warning_response("; ".join(warnings)) if warnings else None


async def _delete(engine: DatabaseEngine, request: Request) -> Response | None:
    name = ROLES.key(request)
    with engine.view.transaction() as tx:
        if (before := ROLES.get(tx, name)) is not None:
            ROLES.put(tx, name, before, None)
            emit_events(engine, tx, name, "role-delete")
    await tx.commit()
    return None


def _reject_misspelled_username(role: Role) -> None:
    """Raise BadRequest for a revocation such as `DROP ROLE IF EXISTS "{{user}}"`, which succeeds and drops nobody."""
    statements = parse_statements(role.revocation_statements, PLAIN_TEXT)
    names = {placeholder.name for statement in statements for placeholder in statement.placeholders}
    for name in sorted(names.difference(PLACEHOLDERS)):
        if find_intended_name(name.strip(" ."), ("name", "user", "username")):
            raise BadRequest(
                f"revocation_statements has the unknown placeholder {{{{{name}}}}}, "
                "so the user would outlive its lease: did you mean {{name}}?"
            )


def _validate_and_list_warnings(name: str, role: Role, config: Config | None) -> list[str]:
    """Return warnings about a role. Raises BadRequest if a statement cannot be parsed, or would revoke nobody."""
    _reject_misspelled_username(role)

    def check_fields(dialect: Dialect) -> list[str]:
        return [
            text
            for field in STATEMENT_FIELDS
            for text in list_statement_warnings(field, parse_statements(getattr(role, field), dialect))
        ]

    if config is not None:
        plugin = None if config.is_external else registry.load_plugin(config.plugin_name)
        warnings = [] if plugin is None else check_fields(plugin.dialect)
        unused = ["reassign_to"] if plugin is None else plugin.unused_statements
        warnings += [f"{config.plugin_name} ignores {field}" for field in unused if getattr(role, field)]
        if not matches_any(name, config.allowed_roles):
            warnings.append(f'allowed_roles of the connection "{role.db_name}" does not include this role')
        return warnings
    missing_connection_warning = (
        f'connection "{role.db_name}" does not exist: check db_name, or write config/{role.db_name}'
    )
    for dialect in (POSTGRESQL, MYSQL):
        with suppress(StatementInvalid):
            return [missing_connection_warning, *check_fields(dialect)]
    return [missing_connection_warning]


RECORD_CHECK: Final = RecordCheck("roles/", ROLES, _reject_misspelled_username)

PATHS = ROLES.paths(
    "roles/{name}",
    fields=FIELDS,
    describe=describe_role,
    write=_write,
    delete=_delete,
    has_create=True,
    allowed_during_takeover_hold=True,
    help="Manage roles for dynamic credentials.",
    list_help="List roles.",
    columns=("db_name", "default_ttl", "max_ttl"),
)
