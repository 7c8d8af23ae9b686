"""Dynamic credentials for database connections that use an external plugin.

The plugin chooses the username, so no intent (write-ahead record) can be stored first. If the node stops during
`NewUser`, the user may remain in the database without a lease.
"""

from collections.abc import Sequence
from typing import Any

import structlog

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.events import emit_events
from strongroom_node.engines.database.external import messages
from strongroom_node.engines.database.external.client import ExternalDatabase
from strongroom_node.engines.database.external.credential_types import (
    derive_public_key,
    generate_private_key,
    issue_client_certificate,
)
from strongroom_node.engines.database.records import (
    CONFIGS,
    CREDENTIAL_TYPES,
    Role,
    build_user_key,
    delete_user_entries,
)
from strongroom_node.engines.database.usernames import sanitize_display_name
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.errors import BadRequest, Internal, RequestError
from strongroom_node.sdk.intents import Intent
from strongroom_node.sdk.parsing.protobuf_messages import Empty, Timestamp
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_storage.transaction import Transaction

_log = structlog.get_logger("database")


async def issue_credentials(
    engine: DatabaseEngine, request: Request, role: Role, secret: Secret, grace_seconds: float
) -> Response:
    """Create a database user and a lease for `secret`. The user expires `grace_seconds` after the lease does."""
    engine.system.get_health_tracker(role.db_name).require_reachable()
    intent = engine.system.prepare_intent(request, secret, system=role.db_name)
    username_config = messages.UsernameConfig(
        sanitize_display_name(request.auth.display_name if request.auth else ""), secret.internal["role"]
    )
    message, data = await _generate_credential(engine, role, username_config, intent.expire_time + grace_seconds)
    await engine.system.require_active()
    database = engine.get_external_database(role.db_name)
    return await engine.run_to_completion(_create_user(engine, database, message, intent, secret, data))


async def _generate_credential(
    engine: DatabaseEngine, role: Role, username_config: messages.UsernameConfig, expire_time: float
) -> tuple[messages.NewUser, dict[str, Any]]:
    """Generate a credential. Return the plugin's `NewUser` request, and the response data for the client."""
    message = messages.NewUser(
        username_config,
        expiration=Timestamp(int(expire_time)),
        statements=messages.Statements(list(role.creation_statements)),
        rollback_statements=messages.Statements(list(role.rollback_statements)),
        credential_type=CREDENTIAL_TYPES.index(role.credential_type),
    )
    settings = role.credential_config
    if role.credential_type == "password":
        message.password = engine.generate_password(settings, engine.get_config(role.db_name))
        return message, {"password": message.password}
    if role.credential_type == "rsa_private_key":
        private_key = await engine.system.run_long(generate_private_key, settings)
        message.public_key = derive_public_key(private_key).encode()
        return message, {"rsa_private_key": private_key}
    message.subject, data = await engine.system.run_long(
        issue_client_certificate,
        settings,
        username_config.display_name,
        username_config.role_name,
        engine.system.now(),
        expire_time,
    )
    return message, data


async def _create_user(
    engine: DatabaseEngine,
    database: ExternalDatabase,
    message: messages.NewUser,
    intent: Intent,
    secret: Secret,
    data: dict[str, Any],
) -> Response:
    """Create the user and store its lease. If the lease cannot be stored, delete the user."""
    connection = secret.internal["db_name"]
    username = (
        await database.call(OPERATION_CREATE, "NewUser", message, messages.NewUserResponse, [message.password])
    ).username
    if not username:
        raise Internal("the database plugin returned no username")
    secret.internal["username"] = username

    def record_user(tx: Transaction) -> None:
        if CONFIGS.get(tx, connection) is None:  # deleted concurrently, so the user could never be revoked
            raise BadRequest(f'the connection "{connection}" was deleted')
        tx.put(build_user_key(connection, username), intent.lease_id.encode())
        emit_events(engine, tx, secret.internal["role"], "creds-create")

    try:
        return await intent.issue_lease({**data, "username": username}, record_user)
    except Exception:
        try:
            await _delete_user(database, username, secret.internal["revocation_statements"])
        except RequestError as error:
            _log.error(
                "cannot delete a new database user after its lease could not be stored",
                mount=engine.mount.path,
                user=username,
                error=str(error),
            )
        raise


async def extend_expiry(
    database: ExternalDatabase, username: str, statements: Sequence[str], expire_time: float
) -> None:
    """Set a user's expiry, in Unix seconds."""
    change = messages.ExpirationChange(Timestamp(int(expire_time)), messages.Statements(list(statements)))
    await database.call("renew", "UpdateUser", messages.UpdateUser(username, expiration=change), Empty)


async def revoke_user(engine: DatabaseEngine, connection: str, username: str, statements: Sequence[str]) -> None:
    """Delete a user, unless its deletion is already recorded: many plugins fail for a user that does not exist."""
    if engine.view.get(build_user_key(connection, username)) is None:
        return
    await _delete_user(engine.get_external_database(connection, include_deleted=True), username, statements)
    with engine.view.transaction() as tx:
        delete_user_entries(tx, connection, [username])
    await tx.commit()


async def _delete_user(database: ExternalDatabase, username: str, statements: Sequence[str]) -> None:
    request = messages.DeleteUser(username, messages.Statements(list(statements)))
    await database.call(OPERATION_REVOKE, "DeleteUser", request, Empty)
