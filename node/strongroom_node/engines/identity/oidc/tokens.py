"""Identity tokens: signed JWTs with which a caller proves its identity to third parties."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import responses
from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import keyring, template
from strongroom_node.engines.identity.oidc.issuer import (
    EXPLICIT_ISSUER_WARNING,
    resolve_issuer_url,
    validate_issuer_url,
)
from strongroom_node.engines.identity.oidc.jws import ALGORITHMS, TOKEN_BYTES_MAX, TokenInvalid, read_key_id, verify
from strongroom_node.engines.identity.oidc.keyring import get_unix_time
from strongroom_node.engines.identity.oidc.records import DAY_SECONDS, Config, Role
from strongroom_node.engines.identity.oidc.store import CONFIG, KEYS, ROLES
from strongroom_node.identity import offboarding
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Text
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_plain_response
from strongroom_storage.crypto.entropy import random_base62

_CLIENT_ID_CHARACTERS: Final = 26


def _resolve_issuer(engine: IdentityEngine) -> str:
    return resolve_issuer_url(engine, (CONFIG.get(engine.store.oidc) or Config()).issuer, "")


async def write_config(engine: IdentityEngine, request: Request) -> Response | None:
    """Set the issuer, if the request provides it."""
    if not request.has("issuer"):
        return None
    issuer = validate_issuer_url(request.get("issuer", ""))
    await CONFIG.update_from_request(engine, request, lambda _before, _request: Config(issuer=issuer))
    return Response(warnings=[EXPLICIT_ISSUER_WARNING]) if issuer else None


async def write_role(engine: IdentityEngine, request: Request) -> Response | None:
    """Create a role, or update the provided fields."""
    await keyring.ensure_default_key(engine, _update_role(ROLES.find(engine, request), request).key)
    await ROLES.update_from_request(engine, request, _update_role)
    return None


def _update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if the result is invalid."""
    before = before or Role(key="", client_id=random_base62(_CLIENT_ID_CHARACTERS))
    role = apply_request_fields(
        before,
        request,
        client_id=request.fields.get("client_id") or before.client_id,
        template=template.decode_template(request.fields.get("template", before.template)),
        ttl=int(request.fields.get("ttl", before.ttl)),
    )
    if not role.key:
        raise BadRequest("the key parameter is required")
    template.validate_template(role.template)
    return role


# --- tokens


async def issue_token(engine: IdentityEngine, request: Request) -> Response | None:
    """Issue a signed identity token for the caller's entity."""
    entity_id = "" if request.auth is None else request.auth.entity_id
    identity = engine.store.get_template_context(entity_id) if entity_id else None
    if identity is None:
        raise BadRequest("no entity associated with the request's token")
    name = request.fields["name"]
    role = ROLES.get(engine.store.oidc, name)
    if role is None:
        raise BadRequest(f'role "{name[:100]}" not found')
    key = keyring.require_named_key(engine, role.key)
    if not key.record.allows_client(role.client_id):
        raise BadRequest(
            f'the key "{role.key}" does not list the client ID of the role "{name}" as an allowed client ID'
        )
    now = get_unix_time(engine)
    claims = {
        **template.render_claims(role.template, identity, now),
        "iss": _resolve_issuer(engine),
        "sub": identity.id,
        "aud": role.client_id,
        "iat": now,
        "exp": now + role.ttl,
        "namespace": engine.system.namespace.id,
    }
    token = await keyring.sign(engine, key, claims)
    return Response(data={"token": token, "client_id": role.client_id, "ttl": role.ttl})


async def introspect(engine: IdentityEngine, request: Request) -> Response | None:
    """Report whether a token is active, after checking its signature, expiry, issuer, audience and entity."""
    try:
        await _validate_token(engine, str(request.get("token", "")), str(request.get("client_id", "")))
    except TokenInvalid as error:
        return build_plain_response({"active": False, "error": str(error)})
    return build_plain_response({"active": True})


async def _validate_token(engine: IdentityEngine, token: str, client_id: str) -> None:
    claims, now = await _verify_signature(engine, token), get_unix_time(engine)
    if claims.get("iss") != _resolve_issuer(engine):
        raise TokenInvalid("invalid issuer claim (iss)")
    if not isinstance(expires_at := claims.get("exp"), int) or expires_at <= now:
        raise TokenInvalid("token is expired (exp)")
    if client_id and claims.get("aud") != client_id:
        raise TokenInvalid("invalid audience claim (aud)")
    entity_id = str(claims.get("sub", ""))
    if not engine.store.is_active(entity_id):
        raise TokenInvalid("entity was not found, or is disabled")
    record = offboarding.get(engine.store.view, entity_id)
    if record is not None and claims.get("iat", 0) <= record.time:
        raise TokenInvalid("entity was offboarded after the token was issued")


async def _verify_signature(engine: IdentityEngine, token: str) -> dict[str, Any]:
    """Return a token's claims. Raise TokenInvalid unless one of the published keys signed it."""
    if len(token) > 2 * TOKEN_BYTES_MAX:
        raise TokenInvalid("the token is too long")
    key_id = read_key_id(token)
    public_key = next((jwk for jwk in await _list_public_keys(engine) if jwk["kid"] == key_id), None)
    if public_key is None:
        raise TokenInvalid("unable to validate the token signature: its key is unknown or has expired")
    return verify(public_key, token)


async def _list_public_keys(engine: IdentityEngine) -> list[dict[str, str]]:
    now = get_unix_time(engine)
    return [
        jwk
        async for name in iter_time_sliced(KEYS.names(engine.store.oidc))
        if (key := keyring.find_named_key(engine, name)) is not None  # it may have been deleted meanwhile
        for jwk in key.iter_public_keys(now)
    ]


# --- endpoints for verifying tokens


async def read_discovery_document(engine: IdentityEngine, _request: Request) -> Response | None:
    """Return the discovery document, which points to the public keys."""
    issuer = _resolve_issuer(engine)
    return build_plain_response(
        {
            "issuer": issuer,
            "jwks_uri": f"{issuer}/.well-known/keys",
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ALGORITHMS,
        }
    )


async def read_jwks(engine: IdentityEngine, _request: Request) -> Response | None:
    """Return the public keys as a JWK set (RFC 7517, section 5)."""
    return build_plain_response({"keys": await _list_public_keys(engine)})


PATHS = (
    Path(
        "oidc/token/{name}",
        fields={"name": Text("Name of the role.", values_from="oidc/role")},
        read=issue_token,
        response_fields=responses.IDENTITY_TOKEN,
        side_effects=True,
        read_exposure=Exposure.IDENTITY_TOKEN,
        help="Generate an identity token.",
        ui_shown_if=({"token.entity_id": True},),
    ),
    Path(
        "oidc/introspect",
        fields={
            "token": Text("The token.", required=True, secret=True),
            "client_id": Text("Required audience of the token; any if empty."),
        },
        update=introspect,
        where=Where.ANY_NODE,
        write_exposure=Exposure.NOTHING,
        help="Verify an identity token.",
    ),
    *CONFIG.paths(
        "oidc/config",
        fields={"issuer": Text("Scheme, host and port of the issuer; empty for the active node's api_addr.")},
        describe=msgspec.structs.asdict,
        write=write_config,
        help="Configure the issuer of identity tokens.",
        title="OIDC issuer",
    ),
    *ROLES.paths(
        "oidc/role/{name}",
        fields={
            "name": Text("Name of the role."),
            "key": Text("Name of the signing key.", required=True, values_from="oidc/key"),
            "client_id": Text("Audience of the tokens; generated by default."),
            "template": Text(
                "Template for additional claims: JSON with {{identity.entity.…}}, optionally base64-encoded.",
                syntax="json",
            ),
            "ttl": Duration("TTL of the tokens.", default=DAY_SECONDS),
        },
        describe=msgspec.structs.asdict,
        write=write_role,
        help="Create, read and delete roles.",
        list_help="List the names of roles.",
        title="OIDC role",
        columns=("key", "ttl"),
    ),
    Path(
        "oidc/.well-known/openid-configuration",
        read=read_discovery_document,
        unauthenticated=True,
        help="Read the OIDC discovery document for identity tokens.",
    ),
    Path(
        "oidc/.well-known/keys",
        read=read_jwks,
        unauthenticated=True,
        help="Read the public keys (JWKS) of identity tokens.",
    ),
)
