"""Static roles: existing database users whose passwords are rotated automatically."""

from functools import partial
from typing import Any, Final

import structlog
from msgspec.structs import replace

from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.engine import ConnectionNotConfigured, DatabaseEngine
from strongroom_node.engines.database.events import emit_events, send_events_on_failure
from strongroom_node.engines.database.external_rotation import rotate_static_role
from strongroom_node.engines.database.password_rotation import PasswordRotation, RotationOutcomeUnknown
from strongroom_node.engines.database.records import CONFIGS, ROLES, STATIC_ROLES, Config, StaticRole
from strongroom_node.engines.database.role_warnings import list_statement_warnings
from strongroom_node.engines.database.roles import (
    RoleNotAllowed,
    require_allowed,
    require_credential_type,
    validate_credential_type,
)
from strongroom_node.engines.database.statements import StatementsField, parse_statements
from strongroom_node.sdk.errors import BadRequest, RequestError, format_multierror
from strongroom_node.sdk.fields import Bool, Duration, KeyValue, Text, Unsupported
from strongroom_node.sdk.password_policies import check_password_policy
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation.password_schedule import (
    RotationScheduler,
    describe_rotation,
    select_period_or_schedule,
)
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.tasks import TaskType

FIELDS: Final = {
    "name": Text("Name of the role."),
    "db_name": Text("Name of the connection.", values_from="config", label="Connection", common=True),
    "username": Text("Existing user whose password is rotated.", common=True, ignores_null=True),
    "second_username": Text(
        "Second existing user. Rotations alternate between the two users, "
        "so the previous credentials stay valid for one more rotation period.",
        alias_of=("username",),
    ),
    "rotation_period": Duration("Time between rotations.", common=True),
    "rotation_schedule": Text("Rotation schedule as a cron expression in UTC, instead of a period."),
    "rotation_window": Duration("How long after each scheduled time the rotation may still run."),
    "rotation_statements": StatementsField("Statements that rotate the password. Default: the plugin's.", syntax="sql"),
    "credential_type": Text(
        "Type of credential: password, or rsa_private_key (requires an external plugin).", default="password"
    ),
    "credential_config": KeyValue("Settings of the credential type, such as password_policy.", ignores_null=True),
    "skip_import_rotation": Bool("Whether to skip the initial rotation and start with `password`."),
    "password": Text("Current password of the user.", secret=True),
    "self_managed_password": Unsupported(
        "self-managed rotation is not supported; "
        "configure the connection with a user that can change other users' passwords",
        secret=True,
    ),
}

GROUPS_LISTED_MAX: Final = 8

SUSPENDED_ROLE_RETRY_SECONDS: Final = 3600.0
"""Retry interval for a role that its connection no longer allows, or whose connection was deleted."""

SCHEDULER: Final = RotationScheduler(
    "rotate-role",
    STATIC_ROLES,
    noun="role",
    get_system_name=lambda _name, role: role.db_name,
    on_rotated=lambda engine, tx, name: emit_events(engine, tx, name, "static-creds-create", "rotate"),
)

_log = structlog.get_logger("database")


def _build_role(engine: DatabaseEngine, existing_role: StaticRole | None, request: Request, now: float) -> StaticRole:
    role = apply_request_fields(existing_role or StaticRole(), request)
    if not role.db_name:
        raise BadRequest("database name is a required field")
    if not role.username:
        raise BadRequest("username is a required field to create a static account")
    if existing_role is not None and (role.username, role.second_username) != (
        existing_role.username,
        existing_role.second_username,
    ):
        raise BadRequest("cannot update static account username")
    role = select_period_or_schedule(role, request)
    role.rotation_times.validate(now, is_required=True)
    if role.credential_type == "client_certificate":
        raise BadRequest('unsupported credential_type: "client_certificate"')
    validate_credential_type(role.credential_type, role.credential_config, CONFIGS.get(engine.view, role.db_name))
    if existing_role is not None and existing_role.credential_type != role.credential_type:
        raise BadRequest("cannot update the credential_type of a static role: delete the role and create it again")
    if role.credential_type != "password" and request.get("password"):
        raise BadRequest(f"password cannot be set for the credential_type {role.credential_type}")
    return role


def _require_role_allowed_and_not_root(name: str, role: StaticRole, config: Config) -> None:
    """Raise RoleNotAllowed if the connection does not allow the role, or BadRequest if the role names the root user."""
    require_allowed(name, config)
    if config.username and config.username in {role.username, role.second_username}:
        raise BadRequest("the connection's root user cannot be the user of a static role: use rotate-root")


async def _write(engine: DatabaseEngine, request: Request) -> Response | None:
    """Create or update a role. If the database rejects the initial rotation, the write is reverted."""
    role = _build_role(engine, STATIC_ROLES.find(engine, request), request, engine.system.now())
    if (config := CONFIGS.get(engine.view, role.db_name)) and not config.is_external:
        await engine.preload_statements(config.plugin_name, role.rotation_statements)
    name, now = STATIC_ROLES.key(request), engine.system.now()
    with engine.view.transaction() as tx:
        existing_role = STATIC_ROLES.get(tx, name)  # includes a password that a rotation may just have stored
        role = _build_role(engine, existing_role, request, now)
        if ROLES.get(tx, name) is not None:
            raise BadRequest("Role and Static Role names must be unique")
        config = engine.get_config(role.db_name)
        database = None if config.is_external else engine.get_database(role.db_name)
        _require_role_allowed_and_not_root(name, role, config)
        statements = () if database is None else parse_statements(role.rotation_statements, database.plugin.dialect)
        warnings = list(list_statement_warnings("rotation_statements", statements))
        warnings.append(check_password_policy(engine.system, role.credential_config.get("password_policy", "")))
        is_new = existing_role is None or existing_role.db_name != role.db_name
        # Terraform resends the flag without a password.
        may_skip_rotation = existing_role is None or request.get("password")
        skip_import_rotation = request.get("skip_import_rotation", config.skip_static_role_import_rotation)
        needs_initial_rotation = is_new and not (may_skip_rotation and skip_import_rotation)
        if needs_initial_rotation:
            engine.system.require_no_takeover_hold()
        if is_new:
            account = Account(
                username=role.username, password="" if needs_initial_rotation else request.get("password", "")
            )
            inactive_account = Account(username=role.second_username) if role.second_username else None
            role = replace(
                role,
                passwords=Passwords.for_account(
                    account, inactive_account=inactive_account, changed_at=0.0 if needs_initial_rotation else now
                ),
            )
        SCHEDULER.put(engine, tx, name, role)
        emit_events(engine, tx, name, "static-role-create" if existing_role is None else "static-role-update")
    await tx.commit()
    if needs_initial_rotation:
        try:
            warnings.append(await _rotate(engine, name))
        except RotationOutcomeUnknown:
            raise
        except BadRequest as error:
            await _replace_existing(engine, name, existing_role)  # the database is unchanged
            raise BadRequest(format_multierror("; ".join(error.messages))) from None
    if is_new and role.second_username and database is not None:
        warnings.append(await _build_membership_warning(database, role))
    warning = "; ".join(filter(None, warnings))
    return build_warning_response(warning) if warning else None


async def _build_membership_warning(database: Database, role: StaticRole) -> str:
    """Return a warning if the two alternating users have different role memberships. Ignore query errors."""
    names = role.username, role.second_username
    try:
        async with database.open_write_session() as execute:
            memberships = await execute("list", lambda session: session.list_memberships(names))
    except RequestError:
        return ""  # the role is stored, so the request has succeeded
    first, second = ({group for user, group in memberships if user == name} for name in names)
    if first == second:
        return ""
    groups = ", ".join(sorted(first ^ second)[:GROUPS_LISTED_MAX])
    return (
        f"only one of {' and '.join(names)} is a member of {groups}: applications lose these privileges "
        "at every other rotation"
    )


async def _delete(engine: DatabaseEngine, request: Request) -> Response | None:
    """Delete the role and stop its rotations. The database user is not changed."""
    await _replace_existing(engine, STATIC_ROLES.key(request), None)
    return None


async def _replace_existing(engine: DatabaseEngine, name: str, role: StaticRole | None) -> None:
    """Replace a stored role with `role`, or delete it if `role` is None. Do nothing if no role is stored."""
    with engine.view.transaction() as tx:
        if STATIC_ROLES.get(tx, name) is not None:
            SCHEDULER.put(engine, tx, name, role)
            emit_events(engine, tx, name, "static-role-delete" if role is None else "static-role-update")
    await tx.commit()


# --- rotations


async def _rotate(engine: DatabaseEngine, name: str, *, is_task: bool = False) -> str:
    """Rotate a role's password, and return a warning or "". Raises BadRequest if the database rejects it.

    `is_task` is true for a scheduled rotation, and false for a rotation that a request triggered.
    """
    async with (
        SCHEDULER.get_lock(engine, name),
        send_events_on_failure(engine, name, "static-creds-create-fail", "rotate-fail"),
    ):
        role = STATIC_ROLES.get(engine.view, name)
        if role is None:
            return ""
        store_passwords = partial(SCHEDULER.store_step, engine, name, is_task=is_task)
        config = engine.get_config(role.db_name)
        _require_role_allowed_and_not_root(name, role, config)
        require_credential_type(role.credential_type, config)
        engine.suspended_roles.pop(name, None)
        if config.is_external:
            await rotate_static_role(engine, role, store_passwords)
            return ""
        database = engine.get_database(role.db_name)
        rotation = PasswordRotation(engine, database, role.rotation_statements, role.credential_config, store_passwords)
        await rotation.run(role.passwords)
        if rotation.warning:
            _log.warning(
                "password rotated with a warning", mount=engine.mount.path, role=name, warning=rotation.warning
            )
        return rotation.warning


async def _run_scheduled_rotation(engine: DatabaseEngine, name: str) -> float | None:
    """Run the scheduled rotation and return the time of the next attempt.

    A rotation that missed its window waits for the next one. If the connection is missing or does not allow the role,
    the rotation is retried after `SUSPENDED_ROLE_RETRY_SECONDS`.
    """
    try:
        return await SCHEDULER.run_task(partial(_rotate, is_task=True), engine, name)
    except (RoleNotAllowed, ConnectionNotConfigured) as error:
        reason = type(error).__name__
        if engine.suspended_roles.get(name) != reason:
            _log.warning("password not rotated", mount=engine.mount.path, role=name, error=reason)
            engine.suspended_roles[name] = reason
        return engine.system.now() + SUSPENDED_ROLE_RETRY_SECONDS


async def _rotate_now(engine: DatabaseEngine, request: Request) -> Response | None:
    name = STATIC_ROLES.key(request)
    if STATIC_ROLES.get(engine.view, name) is None:
        raise BadRequest("no static role found for role name")
    warning = await _rotate(engine, name)
    return build_warning_response(warning) if warning else None


# --- reading


def describe_role(role: StaticRole) -> dict[str, Any]:
    """Describe a role, omitting passwords."""
    return {
        "credential_type": role.credential_type,
        "db_name": role.db_name,
        "username": role.username,
        "rotation_statements": role.rotation_statements,
        **describe_rotation(role),
        **({"second_username": role.second_username} if role.second_username else {}),
        **({"skip_import_rotation": True} if role.skip_import_rotation else {}),
        **({"credential_config": role.credential_config} if role.credential_config else {}),
    }


async def _read_credentials(engine: DatabaseEngine, request: Request) -> Response | None:
    """Return the current credentials."""
    name = STATIC_ROLES.key(request)
    role = await SCHEDULER.read_after_rotation(engine, name)
    if role is None:
        raise BadRequest(f"unknown role: {name}")
    require_allowed(name, engine.get_config(role.db_name))
    response = SCHEDULER.build_credentials(engine, name, role)
    if role.credential_type != "password" and response.data is not None:
        response.data = {key.replace("password", role.credential_type): value for key, value in response.data.items()}
    return response


ROTATION_TASK: Final = TaskType(SCHEDULER.task, _run_scheduled_rotation)

PATHS = (
    *STATIC_ROLES.paths(
        "static-roles/{name}",
        fields=FIELDS,
        describe=describe_role,
        write=_write,
        delete=_delete,
        has_create=True,
        watchable=True,
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        help="Manage static roles, whose passwords are rotated automatically.",
        list_help="List static roles.",
        columns=("db_name", "username", "rotation_period"),
    ),
    Path(
        "static-creds/{name}",
        read=_read_credentials,
        locate_record=STATIC_ROLES.locate,
        response_fields={
            "username": Text("Name of the user."),
            "password": Text("Password of the user.", secret=True),
            "rsa_private_key": Text("Private key of the user, for credential_type rsa_private_key.", secret=True),
            "ttl": Duration("Time until the next rotation."),
            "rotation_period": Duration("Interval between rotations."),
            "rotation_schedule": Text("Schedule of rotations."),
        },
        fields={"name": Text("Name of the static role.", values_from="static-roles")},
        read_exposure=Exposure.STATIC_SECRET,
        help="Read the user of a static role, and its password.",
        title="Current credentials",
    ),
    Path(
        "rotate-role/{name}",
        update=_rotate_now,
        fields={"name": Text("Name of the static role.", values_from="static-roles")},
        help="Rotate the password of a static role now.",
        title="Rotate the password",
    ),
)
