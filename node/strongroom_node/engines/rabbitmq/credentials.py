"""Dynamic RabbitMQ users, which exist for the duration of their leases."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from strongroom_node.engines.rabbitmq.config import generate_username
from strongroom_node.engines.rabbitmq.engine import (
    LEASE,
    ROLES,
    RabbitMQEngine,
    RabbitMQLeaseConfig,
    ResourceNotFound,
    Role,
)
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

IN_FLIGHT_SECONDS_MAX: Final = 15.0
"""How long revocation waits for a creation request that may be in flight. The request timeout is 10 seconds."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before a second revocation. A delayed creation request may still reach RabbitMQ after the first one."""


async def _create_user(engine: RabbitMQEngine, request: Request) -> Response | None:
    """Create a user with the permissions of a role."""
    role, name = ROLES.find(engine, request), request.get("name")
    if role is None:
        raise BadRequest(f"unknown role: {name[:64]}")
    connection = engine.get_connection_config()
    engine.system.get_health_tracker().require_reachable()
    display_name = "" if request.auth is None else request.auth.display_name
    username = generate_username(connection.username_template, display_name, name, engine.system.now())
    password = engine.system.generate_password(connection.password_policy)
    lease_config = LEASE.get(engine.view) or RabbitMQLeaseConfig()
    secret = Secret(USER.name, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl, internal={"username": username})
    # The intent is a write-ahead record, so that the user is revoked even if this request never stores its lease.
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    await _require_unused_name(engine, username)
    async with Creation(intent, undo=partial(_delete_user, engine, username)) as creation:
        for path, body in plan_creation_requests(username, password, role):
            await creation.send(partial(engine.call_api, OPERATION_CREATE, "PUT", *path, body=body))
    return await intent.issue_lease({"username": username, "password": password})


async def _require_unused_name(engine: RabbitMQEngine, username: str) -> None:
    """Raise BadRequest if the user exists. Creating it would change its password, and revocation would delete it."""
    with suppress(ResourceNotFound):
        await engine.call_api(OPERATION_CREATE, "GET", "users", username)
        raise BadRequest(
            f"user {username!r} already exists in RabbitMQ; add (uuid) or (random 20) to username_template"
        )


def plan_creation_requests(
    username: str, password: str, role: Role
) -> Iterator[tuple[tuple[str, ...], dict[str, Any]]]:
    """Yield the path and body of each API request that creates a user, in order."""
    yield ("users", username), {"password": password, "tags": role.tags}
    for vhost, patterns in role.vhosts.items():
        yield ("permissions", vhost, username), {"configure": "", "write": "", "read": "", **patterns}
    for vhost, exchanges in role.vhost_topics.items():
        for exchange, patterns in exchanges.items():
            yield ("topic-permissions", vhost, username), {"exchange": exchange, "write": "", "read": "", **patterns}


async def _delete_user(engine: RabbitMQEngine, username: str) -> None:
    """Delete a user if it exists. RabbitMQ then closes the user's connections."""
    with suppress(ResourceNotFound):
        await engine.call_api(OPERATION_REVOKE, "DELETE", "users", username)


async def _revoke_lease(engine: RabbitMQEngine, request: Request) -> Response | None:
    await _delete_user(engine, request.secret_data["username"])
    return None


async def _renew_lease(engine: RabbitMQEngine, _request: Request) -> Response:
    lease_config = LEASE.get(engine.view) or RabbitMQLeaseConfig()
    return Response(secret=Secret(USER.name, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl))


USER: Final = SecretType("creds", _revoke_lease, renew=_renew_lease, account_field="username")

PATHS = (
    Path(
        "creds/{name}",
        fields={"name": Text("Name of the role.", values_from="roles")},
        read=_create_user,
        where=Where.ACTIVE,
        response_fields={"username": Text("Name of the user."), "password": Text("Password of the user.", secret=True)},
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Create a user.",
        title="Generate credentials",
    ),
)
