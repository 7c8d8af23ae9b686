"""OIDC login: the authorization URL and the callback.

Section numbers refer to OpenID Connect Core 1.0.
"""

import hmac
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final
from urllib.parse import urlencode

import structlog

from strongroom_node.auth.jwt import claims, state
from strongroom_node.auth.jwt.engine import JWTEngine, TokenIssuer
from strongroom_node.auth.jwt.record import Role
from strongroom_node.auth.jwt.state import OAuthState
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UnsupportedOperation
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.jwt.claims import Claims, ExpectedClaims, read_audiences
from strongroom_node.sdk.parsing.encoding import encode_base64url
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.sdk.web import WebFailed
from strongroom_node.sdk.web.redirects import matches_redirect_uri

FAILED: Final = "Vault login failed."
UNVERIFIED: Final = "Token verification failed."
"""Vault's browser pages match these strings."""
EXPIRED: Final = f"{FAILED} Expired or missing OAuth state."

_log = structlog.get_logger("jwt")


async def create_auth_url(engine: JWTEngine, request: Request) -> Response | None:
    """Return the authorization URL. If the role or redirect URI is not allowed, log that and return an empty URL."""
    issuer = engine.require_issuer()
    config = issuer.config
    if not config.oidc_client_id:
        raise BadRequest("OIDC login is not configured for this mount")
    name, role = engine.require_login_role(request)
    redirect_uri = str(request.get("redirect_uri", ""))
    if not redirect_uri:
        raise BadRequest("missing redirect_uri")
    if role.role_type != "oidc" or not any(
        matches_redirect_uri(allowed_uri, redirect_uri) for allowed_uri in role.allowed_redirect_uris
    ):
        _log.warning("oidc login rejected: invalid role or redirect_uri", role=name, mount=engine.mount.path)
        return Response(data={"auth_url": ""})
    metadata = await issuer.metadata.get()
    pending_login = state.create_state(
        config.state_key, name, redirect_uri, str(request.get("client_nonce", "")), engine.system.now()
    )
    parameters = {
        "client_id": config.oidc_client_id,
        "code_challenge": encode_base64url(sha256(_derive_pkce_verifier(issuer, pending_login).encode()).digest()),
        "code_challenge_method": "S256",
        "nonce": _derive_nonce(issuer, pending_login),
        "redirect_uri": redirect_uri,
        "response_type": " ".join(config.oidc_response_types) or "code",
        "scope": " ".join(dict.fromkeys(("openid", *role.oidc_scopes))),
        "state": state.encode_state(config.state_key, pending_login),
    }
    if role.max_age:
        parameters["max_age"] = str(int(role.max_age))
    if config.oidc_response_mode == "form_post":
        parameters["response_mode"] = "form_post"
    separator = "&" if "?" in metadata.authorization_endpoint else "?"
    return Response(data={"auth_url": f"{metadata.authorization_endpoint}{separator}{urlencode(parameters)}"})


async def handle_callback(engine: JWTEngine, request: Request) -> Response | None:
    """Complete a login from the provider's redirect. Each state can be used only once."""
    issuer = engine.require_issuer()
    pending_login, role = _load_login_state_and_role(engine, issuer, request)
    presented_nonce = str(request.get("client_nonce", "")).encode("utf-8", "surrogatepass")
    nonce_hash = state.derive_secret(issuer.config.state_key, "client", presented_nonce)
    if pending_login.client_nonce and not hmac.compare_digest(pending_login.client_nonce, nonce_hash):
        raise BadRequest("invalid client_nonce")
    async with issuer.exchanges:
        id_claims, access_token = await _redeem_code(engine, issuer, pending_login, role, str(request.get("code", "")))
    id_claims = await issuer.extend_claims(id_claims, role, access_token, is_callers_token=False)
    engine.require_unchanged(issuer, pending_login.role, role)
    if role.verbose_oidc_logging:
        _log.debug("claims of an oidc login", role=pending_login.role, names=sorted(id_claims))
    login = claims.build_login(id_claims, pending_login.role, role, issuer.config.provider)
    with engine.view.transaction() as tx:
        if not state.mark_completed(tx, pending_login):
            raise BadRequest(EXPIRED)
    await tx.commit()
    return Response(login=login)


def resolve_login_role(engine: JWTEngine, request: Request) -> str:
    """Return the name of a login's role: from the state in a callback, otherwise the requested or default role."""
    pending_login = None
    if text := str(request.get("state", "")):
        pending_login = state.decode_state(engine.require_issuer().config.state_key, text, engine.system.now())
    return engine.resolve_role_name(request) if pending_login is None else pending_login.role


async def handle_form_post(engine: JWTEngine, request: Request) -> Response | None:
    """Store an ID token that arrives by `form_post`, for the `callback` request that follows."""
    issuer = engine.require_issuer()
    if issuer.config.oidc_response_mode != "form_post":
        raise UnsupportedOperation(verbs=["GET"])
    pending_login, role = _load_login_state_and_role(engine, issuer, request)
    token = str(request.get("id_token", ""))
    if token:
        await _verify_id_token(engine, issuer, pending_login, role, token)
        with engine.view.transaction() as tx:
            if tx.get(pending_login.storage_key) is None:
                tx.put(pending_login.storage_key, token.encode())
        await tx.commit()
    return Response(raw=EncodedResponse(200, b"Return to your terminal to finish the login.\n", "text/plain"))


def _load_login_state_and_role(engine: JWTEngine, issuer: TokenIssuer, request: Request) -> tuple[OAuthState, Role]:
    """Return the state and role of the login that a request continues.

    Raises BadRequest for an invalid state or role, or PermissionDenied for an address outside the bound CIDRs.
    """
    pending_login = state.decode_state(issuer.config.state_key, str(request.get("state", "")), engine.system.now())
    if pending_login is None or engine.view.get(pending_login.storage_key) == b"":
        raise BadRequest(EXPIRED)
    role = engine.get_role(pending_login.role)
    if role is None or role.role_type != "oidc":
        raise BadRequest(f"{FAILED} Role could not be found")
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    return pending_login, role


async def _redeem_code(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, code: str
) -> tuple[Claims, str]:
    """Return the user's claims and access token for a code, or only claims for a posted ID token. Raises BadRequest."""
    if not code:
        posted_token = engine.view.get(pending_login.storage_key)
        if not posted_token:
            raise BadRequest(f"{FAILED} No code or id_token received.")
        return await _verify_id_token(engine, issuer, pending_login, role, posted_token.decode()), ""
    metadata = await issuer.metadata.get()
    try:
        response = await issuer.provider.exchange_code(
            metadata, code, pending_login.redirect_uri, _derive_pkce_verifier(issuer, pending_login)
        )
    except WebFailed as error:
        raise BadRequest(f"{FAILED} Error exchanging oidc code: {error}") from error
    id_claims = await _verify_id_token(engine, issuer, pending_login, role, str(response.get("id_token", "")))
    access_token = str(response.get("access_token") or "")
    if not metadata.userinfo_endpoint or not access_token:
        return id_claims, access_token
    try:
        userinfo = await issuer.provider.fetch_userinfo(metadata, access_token)
    except WebFailed as error:
        _log.warning(
            "oidc userinfo request failed; using only the ID token's claims", mount=engine.mount.path, reason=str(error)
        )
        return id_claims, access_token
    return (
        {**id_claims, **userinfo} if userinfo.get("sub") == id_claims.get("sub") else id_claims
    ), access_token  # section 5.3.2


async def _verify_id_token(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, token: str
) -> dict[str, Any]:
    """Return the claims of an ID token issued for this login (section 3.1.3.7). Raise BadRequest if it is invalid."""
    if not token:
        raise BadRequest(f"{UNVERIFIED} No id_token found in response.")
    id_claims = await issuer.verify_token(token, ("RS256",))
    client_id, now = issuer.config.oidc_client_id, engine.system.now()
    metadata = await issuer.metadata.get()
    claims.validate_claims(id_claims, ExpectedClaims(metadata.issuer, role.bound_subject, (client_id,)), role, now)
    if role.bound_audiences and not set(role.bound_audiences) & set(read_audiences(id_claims)):
        raise BadRequest(f"{UNVERIFIED} The audience does not match any of the role's bound audiences.")
    if id_claims.get("azp", client_id) != client_id:
        raise BadRequest(f"{UNVERIFIED} The token was issued to another client.")
    if not hmac.compare_digest(str(id_claims.pop("nonce", "")).encode(), _derive_nonce(issuer, pending_login).encode()):
        raise BadRequest(f"{UNVERIFIED} Invalid ID token nonce.")
    claims.check_auth_age(id_claims, role, now)
    return id_claims


def _derive_nonce(issuer: TokenIssuer, pending_login: OAuthState) -> str:
    return state.derive_secret(issuer.config.state_key, "nonce", pending_login.id)


def _derive_pkce_verifier(issuer: TokenIssuer, pending_login: OAuthState) -> str:
    return state.derive_secret(issuer.config.state_key, "verifier", pending_login.id)


async def run_periodic_cleanup(engine: JWTEngine) -> float:
    """Delete the records of logins whose state has expired and can no longer be replayed."""
    return await state.delete_expired_states(engine.view, engine.system.now())


_STATE_FIELDS: Final[dict[str, Field]] = {
    "state": Text("The state parameter of the authorization URL.", secret=True),
    "code": Text("The provider's authorization code.", secret=True),
    "id_token": Text("The provider's ID token, in the implicit flow.", secret=True),
    "client_nonce": Text("The client_nonce that was passed to auth_url.", secret=True),
    "nonce": Text("Ignored: some clients send the nonce of the authorization URL."),
}

PATHS = (
    Path(
        "oidc/auth_url",
        fields={
            "role": Text("Role to log in with. Default: the mount's default_role."),
            "redirect_uri": Text("URI to which the provider redirects the browser; must be allowed by the role."),
            "client_nonce": Text("Secret of the client, which the callback must present too.", secret=True),
        },
        update=create_auth_url,
        unauthenticated=True,
        where=Where.ANY,
        help="Get the authorization URL that starts an OIDC login.",
    ),
    # An authorization code can be exchanged only once, so the node that exchanges it must be able to write.
    Path(
        "oidc/callback",
        fields={name: replace(field, query=True) for name, field in _STATE_FIELDS.items()},
        read=handle_callback,
        unauthenticated=True,
        where=Where.ACTIVE,
        side_effects=True,
        help="Complete an OIDC login with the provider's response.",
    ),
    Path(
        "oidc/callback",
        fields=_STATE_FIELDS,
        update=handle_form_post,
        unauthenticated=True,
        where=Where.ACTIVE,
        side_effects=True,
        help="Complete an OIDC login with the provider's response.",
    ),
)
