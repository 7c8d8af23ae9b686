"""The token endpoint, where a client exchanges its code, and the UserInfo endpoint, where it fetches claims."""

import hashlib
import hmac
from typing import Any, Final
from urllib.parse import unquote_plus

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import grants, keyring, template
from strongroom_node.engines.identity.oidc.assignments import is_entity_assigned
from strongroom_node.engines.identity.oidc.authorize import CODE
from strongroom_node.engines.identity.oidc.clients import find_client_by_id
from strongroom_node.engines.identity.oidc.errors import OAuthError, build_invalid_request_error
from strongroom_node.engines.identity.oidc.jws import compute_half_hash
from strongroom_node.engines.identity.oidc.keyring import get_unix_time
from strongroom_node.engines.identity.oidc.providers import build_issuer_url, find_provider
from strongroom_node.engines.identity.oidc.records import Grant, OIDCClient, OIDCProvider
from strongroom_node.engines.identity.oidc.store import SCOPES
from strongroom_node.sdk.fields import Ignored, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, encode_base64url
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_plain_response

ACCESS_TOKEN: Final = "access"
_GRANT_TYPE: Final = "authorization_code"


async def handle_token(engine: IdentityEngine, request: Request) -> Response | None:
    """Exchange an authorization code for an ID token and an access token."""
    try:
        return await _exchange_code(engine, request)
    except OAuthError as error:
        return error.to_response(authenticate="Basic")


async def _exchange_code(engine: IdentityEngine, request: Request) -> Response:
    name = request.fields["name"]
    provider = find_provider(engine, name)
    if provider is None:
        raise build_invalid_request_error("provider not found")
    client = _authenticate_client(engine, request)
    _check_client_allowed(engine, provider, client)
    if request.get("grant_type", "") != _GRANT_TYPE:
        raise OAuthError("unsupported_grant_type", "unsupported grant_type or parameter is empty value")
    for required_field in ("code", "redirect_uri"):
        if not request.get(required_field, ""):
            raise build_invalid_request_error(f"{required_field} parameter is required")
    now = get_unix_time(engine)
    with engine.store.oidc.transaction() as tx:  # the code is consumed even if the exchange fails
        grant = grants.consume_grant(tx, CODE, request.get("code"), now)
    await tx.commit()
    if grant is None or (grant.provider, grant.client_id) != (name, client.client_id):
        raise OAuthError("invalid_grant", "authorization grant is invalid or expired")
    if request.get("redirect_uri") != grant.redirect_uri:
        raise OAuthError(
            "invalid_grant", "redirect_uri does not match the redirect_uri used in the authorization request"
        )
    _verify_pkce(grant, request.get("code_verifier", ""))
    claims = _build_claims(engine, grant, provider, client, now)
    key = keyring.require_named_key(engine, client.key)
    with engine.store.oidc.transaction() as tx:
        access_token = grants.issue_grant(tx, ACCESS_TOKEN, grant, now + client.access_token_ttl)
    await tx.commit()
    algorithm = key.record.algorithm
    claims |= {
        "iss": build_issuer_url(engine, name, provider),
        "aud": client.client_id,
        "iat": now,
        "exp": now + client.id_token_ttl,
        "namespace": engine.system.namespace.id,
        "at_hash": encode_base64url(compute_half_hash(access_token, algorithm)),
        "c_hash": encode_base64url(compute_half_hash(request.get("code"), algorithm)),
    }
    if grant.nonce:
        claims["nonce"] = grant.nonce
    if grant.auth_time:
        claims["auth_time"] = grant.auth_time
    id_token = await keyring.sign(engine, key, claims)
    token_response = {
        "token_type": "Bearer",
        "access_token": access_token,
        "id_token": id_token,
        "expires_in": client.access_token_ttl,
    }
    return build_plain_response(token_response, headers={"Pragma": "no-cache"})


def _authenticate_client(engine: IdentityEngine, request: Request) -> OIDCClient:
    """Authenticate the client by HTTP Basic or body fields (RFC 6749, section 2.3.1). Raise OAuthError on failure."""
    client_id, secret = request.get("client_id", ""), request.get("client_secret", "")
    scheme, _, encoded_credentials = request.header("Authorization").partition(" ")
    if scheme.lower() == "basic":
        try:
            client_id, _, secret = decode_base64(encoded_credentials.strip()).decode().partition(":")
        except Base64Invalid, UnicodeError:
            raise _build_invalid_client_error() from None
        client_id, secret = unquote_plus(client_id), unquote_plus(secret)
    if not client_id:
        raise build_invalid_request_error("client_id parameter is required")
    name_and_client = find_client_by_id(engine, client_id)
    if name_and_client is None or not hmac.compare_digest(
        name_and_client[1].client_secret.encode(), secret.encode(errors="replace")
    ):
        raise _build_invalid_client_error()
    return name_and_client[1]


def _check_client_allowed(engine: IdentityEngine, provider: OIDCProvider, client: OIDCClient) -> None:
    """Raise OAuthError unless both the provider and the signing key allow the client."""
    if not provider.allows_client(client.client_id):
        raise build_invalid_request_error("client is not authorized to use the provider")
    if not keyring.require_named_key(engine, client.key).record.allows_client(client.client_id):
        raise build_invalid_request_error("client is not authorized to use the key")


def _build_invalid_client_error() -> OAuthError:
    return OAuthError("invalid_client", "client failed to authenticate", 401)


def _verify_pkce(grant: Grant, verifier: str) -> None:
    """Raise OAuthError unless the code verifier matches the code's challenge (PKCE, RFC 7636, section 4.6).

    A verifier for a code without a challenge is rejected too, as a PKCE downgrade attack (RFC 9700, section 4.8).
    """
    if not grant.code_challenge and not verifier:
        return
    computed_challenge = verifier
    if grant.code_challenge_method == "S256":
        computed_challenge = encode_base64url(hashlib.sha256(verifier.encode(errors="replace")).digest())
    if not verifier or not hmac.compare_digest(
        computed_challenge.encode(errors="replace"), grant.code_challenge.encode()
    ):
        raise OAuthError("invalid_grant", "invalid code_verifier for the code_challenge")


def _build_claims(
    engine: IdentityEngine, grant: Grant, provider: OIDCProvider, client: OIDCClient, now: int
) -> dict[str, Any]:
    """Return the user's current claims for the granted scopes that the provider still supports.

    Raises OAuthError if the user may no longer log in to the client, or if two scopes produce the same claim.
    """
    identity = engine.store.get_template_context(grant.entity_id)
    is_current = engine.store.is_current(grant.entity_id, grant.entity_generation)
    if identity is None or not is_current or not is_entity_assigned(engine, grant.entity_id, client):
        raise OAuthError("access_denied", "identity entity not authorized by client assignment")
    claims: dict[str, Any] = {}
    for name in grant.scopes:
        scope = SCOPES.get(engine.store.oidc, name) if name in provider.scopes_supported else None
        scope_claims = {} if scope is None else template.render_claims(scope.template, identity, now)
        if duplicate_claims := claims.keys() & scope_claims.keys():
            raise build_invalid_request_error(
                f'more than one of the requested scopes sets the claim "{min(duplicate_claims)}"'
            )
        claims |= scope_claims
    return {**claims, "sub": identity.id}


async def handle_userinfo(engine: IdentityEngine, request: Request) -> Response | None:
    """Return the user's claims to the holder of an access token (OpenID Connect Core 1.0, section 5.3)."""
    try:
        grant, provider, client = _resolve_access_token(engine, request)
        return build_plain_response(_build_claims(engine, grant, provider, client, get_unix_time(engine)))
    except OAuthError as error:
        challenge_header = f'Bearer error="{error.error}",error_description="{error.description}"'
        return error.to_response(authenticate=challenge_header)


def _resolve_access_token(engine: IdentityEngine, request: Request) -> tuple[Grant, OIDCProvider, OIDCClient]:
    """Return the grant, provider and client of the request's access token. Raise OAuthError if it is invalid."""
    name = request.fields["name"]
    grant = grants.find_grant(engine, ACCESS_TOKEN, request.token) or _find_vault_grant(engine, request.token)
    provider = find_provider(engine, name)
    name_and_client = None if grant is None else find_client_by_id(engine, grant.client_id)
    if (
        grant is None
        or name_and_client is None
        or provider is None
        or grant.provider != name
        or not provider.allows_client(grant.client_id)
    ):
        raise OAuthError("invalid_token", "access token is malformed, expired or from another provider", 401)
    return grant, provider, name_and_client[1]


def _find_vault_grant(engine: IdentityEngine, token: str) -> Grant | None:
    """Return the grant of an access token that Vault issued before the migration (takeover), or None."""
    if (vault_grant := engine.find_vault_grant(token)) is None:
        return None
    provider, client_id, entity_id, scopes = vault_grant
    return Grant(provider=provider, client="", client_id=client_id, entity_id=entity_id, scopes=scopes)


PATHS = (
    Path(
        "oidc/provider/{name}/token",
        fields={
            "name": Text("Name of the provider."),
            "grant_type": Text(f"`{_GRANT_TYPE}`.", required=True, choices=(_GRANT_TYPE,)),
            "code": Text("The authorization code.", required=True, secret=True),
            "redirect_uri": Text("The redirect URI of the authorization request.", required=True),
            "client_id": Text("ID of the client, if it does not authenticate by HTTP Basic."),
            "client_secret": Text("Secret of the client.", secret=True),
            "scope": Ignored("the scopes are those of the authorization request"),
            "code_verifier": Text("PKCE code verifier.", secret=True),
        },
        update=handle_token,
        unauthenticated=True,
        help="Exchange a code for tokens.",
    ),
    Path(
        "oidc/provider/{name}/userinfo",
        fields={"name": Text("Name of the provider.")},
        read=handle_userinfo,
        update=handle_userinfo,
        unauthenticated=True,
        where=Where.ANY_NODE,
        help="Read the claims of the user that an access token belongs to.",
    ),
)
