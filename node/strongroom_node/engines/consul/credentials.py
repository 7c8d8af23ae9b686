"""Dynamic Consul tokens.

The engine chooses a token's accessor, so the intent (a write-ahead record) can identify the token before it exists.
"""

import re
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from strongroom_node.engines.consul.engine import Config, ConsulEngine, build_rejection_error, describe_failure
from strongroom_node.engines.consul.roles import ROLES, build_token_permissions
from strongroom_node.sdk.api import (
    BadRequest,
    Bool,
    Creation,
    Path,
    Request,
    Response,
    Secret,
    SecretType,
    SystemRejected,
    Text,
    WebRequestFailed,
    WebResponse,
    Where,
)
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.web import RESPONSE_TIMEOUT_SECONDS
from strongroom_storage.crypto.entropy import random_uuid

IN_FLIGHT_SECONDS_MAX: Final = RESPONSE_TIMEOUT_SECONDS + 5.0
"""How long revocation waits for a creation request that may be in flight."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before revocation runs a second time.

Consul has no deadline for a creation request, so a delayed request could create the token after the first revocation.
"""

_NO_SUCH_TOKEN: Final = re.compile(rb"ACL not found|Cannot find token|token (?:does not exist|not found)")


class TokenRejected(BadRequest):
    """Consul rejected a token creation request, so the token certainly does not exist."""


async def _issue_token(engine: ConsulEngine, request: Request) -> Response | None:
    """Create a token with the permissions of a role."""
    role, name = ROLES.find(engine, request), request.get("name")
    if role is None:
        raise BadRequest(f'role "{name[:64]}" not found')
    config = engine.get_config()
    engine.system.get_health_tracker().require_reachable()
    internal = {"accessor": random_uuid(), "role": name, "ns": role.consul_namespace, "partition": role.partition}
    secret = Secret(TOKEN.name, ttl=role.ttl, max_ttl=role.max_ttl, internal=internal)
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    display_name = "" if request.auth is None else request.auth.display_name
    body = {
        "AccessorID": internal["accessor"],
        "Description": f"Vault {name} {display_name} {int(engine.system.now() * 1e9)}",
        "Local": role.local,
        **build_token_permissions(role),
    }
    async with Creation(intent, rejections=(TokenRejected, SystemRejected)) as creation:
        token = await creation.send(partial(_create_token, engine, config, internal, body))
    scope = {"consul_namespace": token.get("Namespace", ""), "partition": token.get("Partition", "")}
    return await intent.issue_lease(
        {"token": token["SecretID"], "accessor": body["AccessorID"], "local": role.local, **scope}
    )


def _build_namespace_query(internal: Mapping[str, Any]) -> dict[str, str]:
    return {"ns": internal["ns"], "partition": internal["partition"]}


async def _create_token(
    engine: ConsulEngine, config: Config, internal: Mapping[str, Any], body: dict[str, Any]
) -> dict[str, Any]:
    """Create a token and return Consul's object. After a BadRequest other than TokenRejected, the token may exist."""
    with engine.system.get_health_tracker().track_call(OPERATION_CREATE):
        response = await engine.send_request(config, "PUT", "acl/token", _build_namespace_query(internal), body)
        if response.status not in {200, 400, 500}:
            raise build_rejection_error(response, config)
    if response.status != 200:
        is_definite_rejection = response.status == 400 or b"No such ACL" in response.body
        error_type = TokenRejected if is_definite_rejection else BadRequest
        raise error_type(f"Consul did not create the token: {describe_failure(response, config)}")
    token = _decode_object(response)
    if token.get("AccessorID") != body["AccessorID"] or "SecretID" not in token:
        raise BadRequest("unexpected response to the token request; Consul 1.5 or newer is required")
    if missing := [name for name in body if isinstance(body[name], list) and not token.get(name)]:
        raise BadRequest(f"this version of Consul ignored the token's {missing[0]}")
    return token


def _decode_object(response: WebResponse) -> dict[str, Any]:
    try:
        decoded = response.json()
    except WebRequestFailed:
        return {}
    return decoded if isinstance(decoded, dict) else {}


async def _revoke_token(engine: ConsulEngine, request: Request) -> Response | None:
    """Delete a token. The status alone does not prove success, because the response may not come from Consul."""
    config, internal = engine.get_config(), request.secret_data
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        path = f"acl/token/{internal['accessor']}"
        response = await engine.send_request(config, "DELETE", path, _build_namespace_query(internal))
        if response.status == 200 and response.body.strip() == b"true":
            return None
        if _NO_SUCH_TOKEN.search(response.body):
            # Consul uses the same text if the engine's own token is unknown.
            response = await engine.send_request(config, "GET", "acl/token/self", {})
            if response.status == 200 and "AccessorID" in _decode_object(response):
                return None
        if response.status not in {400, 500}:
            raise build_rejection_error(response, config)
    raise BadRequest(f"Consul did not delete the token: {describe_failure(response, config)}")


async def _renew_token(engine: ConsulEngine, request: Request) -> Response:
    role = ROLES.get(engine.view, request.secret_data["role"])
    if role is None:
        raise BadRequest(f'issuing role "{request.secret_data["role"]}" not found')
    return Response(secret=Secret(TOKEN.name, ttl=role.ttl, max_ttl=role.max_ttl))


TOKEN: Final = SecretType("token", _revoke_token, renew=_renew_token, account_field="accessor")

PATHS = (
    Path(
        "creds/{name}",
        fields={"name": Text("Name of the role.", values_from="roles")},
        read=_issue_token,
        where=Where.ACTIVE,
        response_fields={
            "token": Text("The token's secret ID.", secret=True),
            "accessor": Text("The token's accessor ID."),
            "local": Bool("Whether the token is valid only in its datacenter."),
            "consul_namespace": Text("The token's namespace."),
            "partition": Text("The token's admin partition."),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Create a Consul token, which is deleted when its lease expires.",
        title="Generate a token",
    ),
)
