"""Dynamic Nomad tokens.

An intent (a write-ahead record) is stored before a token is created, and is replaced with a lease afterwards.
The intent identifies the token by a unique name, because the accessor is unknown until Nomad responds.
"""

from functools import partial
from typing import Final
from urllib.parse import quote, urlencode

from strongroom_node.engines.nomad.config import LEASE_CONFIG, NAME_BYTES_MAX, NAME_BYTES_MIN, LeaseConfig
from strongroom_node.engines.nomad.engine import Config, NomadEngine, Token, build_rejection_error, decode_response
from strongroom_node.engines.nomad.roles import ROLES, Role
from strongroom_node.sdk.api import (
    BadRequest,
    Creation,
    Path,
    Request,
    Response,
    Secret,
    SecretType,
    SystemUnreachable,
    Text,
    Where,
)
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.tasks import TaskType
from strongroom_node.sdk.web import RESPONSE_TIMEOUT_SECONDS
from strongroom_storage.crypto.entropy import random_bytes

IN_FLIGHT_SECONDS_MAX: Final = RESPONSE_TIMEOUT_SECONDS + 5.0
"""How long revocation waits for a creation request that may be in flight."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before a second revocation, which is needed because a late request may create the token after the first."""

REPLICATION_SECONDS_MAX: Final = 600.0
"""How long a global token may take to reach the agent's region, which until then reports it as nonexistent."""
REPLICATION_POLL_SECONDS: Final = 10.0

SUFFIX_BYTES: Final = 10
"""Number of random bytes in the suffix of a token's name. Vault appends a timestamp instead."""


def build_token_name(role_name: str, display_name: str, suffix: str, bytes_max: int) -> str:
    """Return the name of a token. The suffix is never truncated, so that revocation cannot match another token."""
    limit = min(max(bytes_max, NAME_BYTES_MIN), NAME_BYTES_MAX) if bytes_max > 0 else NAME_BYTES_MAX
    prefix = f"vault-{role_name}-{display_name}".encode()[: limit - len(suffix) - 1]
    return f"{prefix.decode(errors='ignore')}-{suffix}"


async def _issue_token(engine: NomadEngine, request: Request) -> Response | None:
    """Create a token with the permissions of a role."""
    role = ROLES.find(engine, request)
    role_name = request.get("name")
    if role is None:
        raise BadRequest(f'role "{role_name[:64]}" not found')
    config = engine.get_config()
    engine.system.get_health_tracker().require_reachable()
    display_name = "" if request.auth is None else request.auth.display_name
    name = build_token_name(role_name, display_name, random_bytes(SUFFIX_BYTES).hex(), config.max_token_name_length)
    lease_config = LEASE_CONFIG.get(engine.view) or LeaseConfig()
    secret = Secret(
        TOKEN.name, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl, internal={"accessor_id": "", "name": name}
    )
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    async with Creation(intent) as creation:  # drops the intent after an error if no token can have been created
        token = await creation.send(partial(_create_token, engine, config, role, name))
    secret.internal["accessor_id"] = token.accessor_id
    if role.is_global:
        secret.internal["replicated_at"] = int(engine.system.now() + REPLICATION_SECONDS_MAX)
    return await intent.issue_lease({"secret_id": token.secret_id, "accessor_id": token.accessor_id})


async def _create_token(engine: NomadEngine, config: Config, role: Role, name: str) -> Token:
    """Create a token. After SystemUnreachable, the token may exist."""
    body = {"Name": name, "Type": role.type, "Policies": role.policies, "Global": role.is_global}
    with engine.system.get_health_tracker().track_call(OPERATION_CREATE):
        response = await engine.send_request(config, "PUT", "acl/token", body)
        if response.status != 200:
            raise build_rejection_error(response, config)
        token = decode_response(response, Token)
        if not (token.accessor_id and token.secret_id):
            raise SystemUnreachable("Nomad's response does not contain a token")
    return token


async def _revoke_token(engine: NomadEngine, request: Request) -> Response | None:
    """Delete the token of a lease, or the one that an interrupted request may have created."""
    config = engine.get_config()
    accessor_id = request.secret_data["accessor_id"]
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        accessors = [accessor_id] if accessor_id else await _find_accessors(engine, config, request.secret_data["name"])
        were_present = [await _delete_token(engine, config, accessor) for accessor in accessors]
    replicated_at = request.secret_data.get("replicated_at", 0)
    if not any(were_present) and engine.system.now() < replicated_at:
        engine.system._require_running_tasks()  # noqa: SLF001 -- not part of the plugin API
        with engine.view.transaction() as tx:
            due = engine.system.now() + REPLICATION_POLL_SECONDS
            engine.system.schedule(tx, DELETE_AGAIN.name, f"{replicated_at}:{accessor_id}", due)
        await tx.commit()
    return None


async def _delete_again(engine: NomadEngine, task_name: str) -> float | None:
    """Repeat the deletion of a young global token, until it succeeds or the token must have replicated."""
    replicated_at, _, accessor_id = task_name.partition(":")
    is_last_attempt = engine.system.now() >= int(replicated_at)
    await engine.system.require_active()
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        was_present = await _delete_token(engine, engine.get_config(), accessor_id)
    return None if was_present or is_last_attempt else engine.system.now() + REPLICATION_POLL_SECONDS


async def _find_accessors(engine: NomadEngine, config: Config, name: str) -> list[str]:
    """Return the accessors of the tokens with a name. Nomad before 1.3 ignores the filter, and lists all tokens."""
    query = urlencode({"filter": f'Name contains "{name.rpartition("-")[2]}"'})
    response = await engine.send_request(config, "GET", f"acl/tokens?{query}")
    if response.status != 200:
        raise build_rejection_error(response, config)
    return [token.accessor_id for token in decode_response(response, list[Token]) if token.name == name]


async def _delete_token(engine: NomadEngine, config: Config, accessor_id: str) -> bool:
    """Delete a token, and return whether it existed. The response must identifiably come from Nomad, not a proxy."""
    response = await engine.send_request(config, "DELETE", f"acl/token/{quote(accessor_id, safe='')}")
    is_deleted = response.status == 200 and "x-nomad-index" in response.headers
    is_absent = response.status == 400 and b"Cannot delete nonexistent tokens" in response.body
    if not (is_deleted or is_absent):
        raise build_rejection_error(response, config)
    return is_deleted


async def _renew_token(engine: NomadEngine, _request: Request) -> Response:
    lease_config = LEASE_CONFIG.get(engine.view) or LeaseConfig()
    return Response(secret=Secret(TOKEN.name, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl))


DELETE_AGAIN: Final = TaskType("delete-again", _delete_again)
TOKEN: Final = SecretType("token", _revoke_token, renew=_renew_token, account_field="accessor_id")

PATHS = (
    Path(
        "creds/{name}",
        fields={"name": Text("Name of the role.", values_from="role")},
        read=_issue_token,
        where=Where.ACTIVE,
        response_fields={
            "secret_id": Text("The token's secret ID.", secret=True),
            "accessor_id": Text("The token's accessor ID."),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Create a Nomad token, which is deleted when its lease expires.",
        title="Generate a token",
    ),
)
