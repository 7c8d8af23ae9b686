"""Dynamic credentials: create, renew and revoke leased database users."""

import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import methodcaller
from typing import Any, Final

import structlog

from strongroom_node.engines.database import external_users
from strongroom_node.engines.database.database import REVOCATION_TIMEOUT_SECONDS, Database
from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.events import emit_events, send_events_on_failure
from strongroom_node.engines.database.plugins.port import (
    PluginWithUserDatabases,
    StatementRejected,
    UserChange,
    UserRemoval,
)
from strongroom_node.engines.database.records import CONFIGS, ROLES, Role, build_user_key, delete_user_entries
from strongroom_node.engines.database.roles import require_allowed, require_credential_type
from strongroom_node.engines.database.statements import Statement, parse_statements
from strongroom_node.engines.database.usernames import generate_username
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, format_multierror
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

EXPIRY_GRACE_SECONDS: Final = 5.0
"""Grace period between a lease's expiry and the user's expiry in the database, in case the database clock is ahead."""

PREPARE_USER_OPERATION: Final = "draft"
"""The `operation` metrics label for `prepare_user`, the uncommitted first phase of creating a user."""

EXTRA_STATEMENT_TIMEOUTS: Final = 2
"""Statement timeouts added for the idle time before the first creation statement, and for COMMIT.

Before an unfinished user is revoked, its creation must have ended. The revocation therefore waits one statement timeout
per creation statement, plus this many.
"""

AWAITED_STATEMENTS_MAX: Final = 16
"""Maximum number of creation statements that the revocation of an unfinished user waits for.

If the role has more statements, the user is revoked a second time after a delay.
"""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before a second revocation, for servers that may complete a change after it should have timed out."""

_OWNERSHIP_MARK_KEY: Final = "mark"
"""The key in a lease's internal data for the user's ownership mark, a string that identifies the mount and the lease.

The key is set only if the username is not random, and is removed once the user has been created.
"""

_log = structlog.get_logger("database")


def format_expiration(expires_at: float) -> str:
    """Format a user's expiry time as Vault does for `{{expiration}}`, adding the grace period."""
    return time.strftime("%Y-%m-%d %H:%M:%S+0000", time.gmtime(expires_at + EXPIRY_GRACE_SECONDS))


async def _issue_credentials(engine: DatabaseEngine, request: Request) -> Response | None:
    """Create a user through the built-in or external plugin of the role's connection."""
    name = ROLES.key(request)
    role = ROLES.get(engine.view, name)
    if role is None:
        raise BadRequest(f"unknown role: {name}")
    config = engine.get_config(role.db_name)
    require_allowed(name, config)
    require_credential_type(role.credential_type, config)
    async with send_events_on_failure(engine, name, "creds-create-fail"):
        if not config.is_external:
            return await _issue_with_intent(engine, request, name, role)
        internal = _build_revocation_data(name, role, "")
        secret = Secret(USER_SECRET.name, ttl=role.default_ttl, max_ttl=role.max_ttl, internal=internal)
        return await external_users.issue_credentials(engine, request, role, secret, EXPIRY_GRACE_SECONDS)


async def _issue_with_intent(engine: DatabaseEngine, request: Request, role_name: str, role: Role) -> Response:
    """Create a user, guarded by an intent (a write-ahead record of the lease). `sdk/intents.py` lists the steps."""
    database = engine.get_database(role.db_name)
    statement_count = len(_parse_creation_statements(role, database))
    if not statement_count:
        raise BadRequest(format_multierror("empty creation statements"))
    engine.system.get_health_tracker(role.db_name).require_reachable()
    server = await database.get_server_info()

    display_name = request.auth.display_name if request.auth else ""
    username, is_username_random = generate_username(
        database.config.username_template, database.plugin, display_name, role_name, engine.system.now()
    )
    password, verifier = engine.generate_user_password(role.credential_config, database.config)
    internal = {**_build_revocation_data(role_name, role, username), **_build_location_data(role, database)}
    secret = Secret(USER_SECRET.name, ttl=role.default_ttl, max_ttl=role.max_ttl, internal=internal)
    statement_timeout = database.plugin.statement_seconds
    may_outlast_timeout = server.may_outlast_timeout or statement_count > AWAITED_STATEMENTS_MAX
    wait_seconds = statement_timeout * (min(statement_count, AWAITED_STATEMENTS_MAX) + EXTRA_STATEMENT_TIMEOUTS)
    delay_seconds = max(SECOND_REVOCATION_DELAY_SECONDS, statement_timeout * statement_count)
    intent = engine.system.prepare_intent(
        request,
        secret,
        system=role.db_name,
        wait_seconds=wait_seconds,
        second_revocation_seconds=delay_seconds if may_outlast_timeout else 0.0,
    )
    mark = engine.mark_prefix + intent.lease_id
    if not is_username_random:
        # The mark identifies this lease's user, because another user may have the same name.
        secret.internal[_OWNERSHIP_MARK_KEY] = mark
        secret.internal["lease"] = intent.lease_id
    values = {"name": username, "password": password, "expiration": format_expiration(intent.expire_time)}
    key = build_user_key(role.db_name, username)

    def require_unused_name(source: StorageView | Transaction) -> None:
        if source.get(key) is not None:
            raise BadRequest(format_multierror(f'user "{username}" already exists'))

    def reserve_name(tx: Transaction) -> None:
        if CONFIGS.get(tx, role.db_name) is None:  # deleted concurrently, so the user could never be revoked
            raise BadRequest(f'the connection "{role.db_name}" was deleted')
        require_unused_name(tx)
        tx.put(key, intent.lease_id.encode())

    require_unused_name(engine.view)  # reject a duplicate name without a database login
    creation = Creation(
        intent,
        rejections=(StatementRejected,),
        on_begin=reserve_name,
        on_drop=lambda tx: delete_user_entries(tx, role.db_name, [username]),
    )
    build_change = partial(_build_creation_change, engine, database, role, values, verifier)
    await _create_user(database, creation, build_change, mark)
    secret.internal.pop(_OWNERSHIP_MARK_KEY, None)
    credentials = {"password": password, "username": username}
    response = await intent.issue_lease(credentials, lambda tx: emit_events(engine, tx, role_name, "creds-create"))
    if await engine.uses_scram_verifier(database):
        engine.precompute_next_password()
    return response


async def _build_creation_change(
    engine: DatabaseEngine, database: Database, role: Role, values: dict[str, str], verifier: str
) -> UserChange:
    """Build the creation statements, and the rollback statements for a partial failure."""
    dialect = database.plugin.dialect
    change = await engine.render_statements(database, _parse_creation_statements(role, database), values, verifier)
    rollback = await engine.render_statements(
        database, parse_statements(role.rollback_statements, dialect), {"name": values["name"]}
    )
    return replace(change, rollback=rollback.statements)


async def _create_user(
    database: Database, creation: Creation, build: Callable[[], Awaitable[UserChange]], mark: str
) -> None:
    """Create the user. Its statements are built and run, uncommitted, while the intent is being stored."""
    try:
        async with creation, database.open_write_session() as execute:
            change = await build()
            await execute(PREPARE_USER_OPERATION, lambda session: session.prepare_user(change, mark))
            await creation.send(lambda: execute(OPERATION_CREATE, lambda session: session.create_user(change, mark)))
    except StatementRejected as error:
        raise BadRequest(format_multierror(f"failed to execute query: {'; '.join(error.messages)}")) from None


def _parse_creation_statements(role: Role, database: Database) -> tuple[Statement, ...]:
    """Parse a role's creation statements, or else the plugin's default."""
    plugin = database.plugin
    return parse_statements(role.creation_statements, plugin.dialect) or parse_statements(
        [plugin.creation_statement], plugin.dialect
    )


def _build_location_data(role: Role, database: Database) -> dict[str, Any]:
    """Return the lease data that says where a role's user is created."""
    if not isinstance(database.plugin, PluginWithUserDatabases):
        return {"hosts": database.hosts}
    statements = _parse_creation_statements(role, database)
    return {"hosts": database.hosts, "database": database.plugin.select_user_database(statements)}


def _build_revocation_data(name: str, role: Role, username: str) -> dict[str, Any]:
    """Return the lease data needed for revocation, because the role may have been deleted by then."""
    return {
        "username": username,
        "role": name,
        "db_name": role.db_name,
        "revocation_statements": role.revocation_statements,
        "reassign_to": role.reassign_to,
    }


def _find_user_role(engine: DatabaseEngine, user: dict[str, Any]) -> Role | None:
    """Return a user's role, or None if the role was deleted or now uses another connection."""
    role = ROLES.get(engine.view, user["role"])
    return role if role is not None and role.db_name == user["db_name"] else None


# --- renewals


async def _resolve_renewal_ttls(engine: DatabaseEngine, request: Request) -> Response | None:
    """Return the role's TTL limits for a renewal."""
    role = ROLES.get(engine.view, request.secret_data["role"])
    if role is None:
        raise BadRequest(f"error during renew: could not find role with name {request.secret_data['role']}")
    return Response(secret=Secret(USER_SECRET.name, ttl=role.default_ttl, max_ttl=role.max_ttl))


async def _extend_expiry(engine: DatabaseEngine, request: Request, expire_time: float) -> None:
    """Update the user's expiry time in the database."""
    data = request.secret_data
    role = _find_user_role(engine, data)
    role_statements = () if role is None else role.renew_statements
    if engine.get_config(data["db_name"], include_deleted=True).is_external:
        external = engine.get_external_database(data["db_name"], include_deleted=True)
        await external_users.extend_expiry(
            external, data["username"], role_statements, expire_time + EXPIRY_GRACE_SECONDS
        )
        return
    database = engine.get_database(data["db_name"], include_deleted=True)
    statements = parse_statements(role_statements or [database.plugin.renew_statement], database.plugin.dialect)
    if statements:
        values = {"name": data["username"], "expiration": format_expiration(expire_time)}
        change = await engine.render_statements(database, statements, values)
        async with database.open_write_session() as execute:
            await execute("renew", lambda session: session.run(change))


# --- revocation


async def _revoke_user(engine: DatabaseEngine, request: Request) -> Response | None:
    return Response(warnings=await _remove_users(engine, [request]))


async def _revoke_users(engine: DatabaseEngine, requests: Sequence[Request]) -> None:
    await _remove_users(engine, requests)


async def _remove_users(engine: DatabaseEngine, requests: Sequence[Request]) -> list[str]:
    """Remove users, in one batch per connection where possible. Return warnings about their open sessions."""
    warnings = []
    by_connection: dict[str, list[dict[str, Any]]] = {}
    for request in requests:
        user = {**request.secret_data, "is_early": request.lease is not None and request.lease.is_revoked_early}
        by_connection.setdefault(user["db_name"], []).append(user)
    for connection, users in by_connection.items():
        if engine.get_config(connection, include_deleted=True).is_external:
            for user in users:
                # Skip a user whose creation did not finish, because an external plugin cannot check its ownership mark.
                if not user.get(_OWNERSHIP_MARK_KEY):
                    statements = _get_revocation_statements(engine, user)
                    await external_users.revoke_user(engine, connection, user["username"], statements)
            continue
        database = engine.get_database(connection, include_deleted=True)
        batch = []
        for user in users:
            if not (user.get(_OWNERSHIP_MARK_KEY) or _is_owned_by_lease(engine.view, connection, user)):
                continue
            removal = await _build_removal(engine, database, user)
            if database.plugin.can_share_session(removal.change) and not _is_on_other_server(database, user):
                batch.append((user, removal))
            else:
                warnings += await _remove_batch(engine, connection, database, [(user, removal)])
        if batch:
            warnings += await _remove_batch(engine, connection, database, batch)
    return warnings


async def _remove_batch(
    engine: DatabaseEngine, connection: str, database: Database, batch: Sequence[tuple[dict[str, Any], UserRemoval]]
) -> list[str]:
    async with database.open_write_session(REVOCATION_TIMEOUT_SECONDS) as execute:
        for user, _ in batch:
            username = user["username"]
            is_unrevoked = engine.view.get(build_user_key(connection, username)) is not None
            if (
                _is_on_other_server(database, user)
                and is_unrevoked
                and not await execute("list", methodcaller("has_user", username))
            ):
                hosts = ",".join(user["hosts"])
                raise BadRequest(
                    f"{username} was created on {hosts} and does not exist on "
                    f"{','.join(database.hosts)}: restore the old "
                    f"connection_url to revoke it, or write moved_from={hosts} if that server is no longer in use"
                )
        reasons = await execute(OPERATION_REVOKE, lambda session: session.delete_users([each for _, each in batch]))
    warnings = report_open_sessions(engine, connection, reasons)
    with engine.view.transaction() as tx:
        delete_user_entries(
            tx, connection, [user["username"] for user, _ in batch if _is_owned_by_lease(tx, connection, user)]
        )
    await tx.commit()
    return warnings


def report_open_sessions(engine: DatabaseEngine, connection: str, reasons: Mapping[str, str] | None) -> list[str]:
    """Log the result of `DatabaseSession.delete_users`, and return it as warnings."""
    warnings = []
    for username, reason in (reasons or {}).items():
        _log.warning(
            "sessions of a revoked user may still be open",
            mount=engine.system.namespace.path + engine.mount.path,
            connection=connection,
            user=username,
            reason=reason,
        )
        warnings.append(f"{username} is revoked, but may still have sessions; end them in the database: {reason}")
    return warnings


def _is_on_other_server(database: Database, user: dict[str, Any]) -> bool:
    """Return whether a user was created on another server. Leases from earlier releases do not record the server."""
    return "hosts" in user and set(user["hosts"]).isdisjoint((*database.hosts, *database.config.moved_from))


def _is_owned_by_lease(source: StorageView | Transaction, connection: str, user: dict[str, Any]) -> bool:
    """Return whether the username still belongs to this lease.

    Another lease may have reused the name if the node stopped right after it removed the user.
    """
    lease_id = user.get("lease")
    return lease_id is None or source.get(build_user_key(connection, user["username"])) == lease_id.encode()


def _get_revocation_statements(engine: DatabaseEngine, user: dict[str, Any]) -> Sequence[str]:
    role = _find_user_role(engine, user)
    return tuple(user["revocation_statements"]) if role is None else role.revocation_statements


async def _build_removal(engine: DatabaseEngine, database: Database, user: dict[str, Any]) -> UserRemoval:
    statements = parse_statements(_get_revocation_statements(engine, user), database.plugin.dialect)
    change = await engine.render_statements(database, statements, {"name": user["username"]})
    config = database.config
    reassign_to = user["reassign_to"] or config.reassign_to
    return UserRemoval(
        change,
        user.get(_OWNERSHIP_MARK_KEY, ""),
        reassign_to,
        config.end_sessions,
        user.get("database", ""),
        is_early=user["is_early"],
    )


USER_SECRET: Final = SecretType(
    "creds", _revoke_user, _resolve_renewal_ttls, _revoke_users, _extend_expiry, account_field="username"
)

PATHS = (
    Path(
        "creds/{name}",
        fields={"name": Text("Name of the role.", values_from="roles")},
        read=_issue_credentials,
        where=Where.ACTIVE,
        response_fields={
            "username": Text("Name of the user."),
            "password": Text("Password of the user.", secret=True),
            "rsa_private_key": Text("Private key of the user, for credential_type rsa_private_key.", secret=True),
            "client_certificate": Text("Certificate of the user, for credential_type client_certificate."),
            "private_key": Text("Private key of client_certificate.", secret=True),
            "private_key_type": Text("Type of private_key."),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Generate a database user, which is deleted when its lease expires.",
        title="Generate credentials",
    ),
)
