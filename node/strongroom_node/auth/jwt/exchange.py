"""The steps that all callback modes share: check the OAuth state, verify the provider's tokens, and build the login.

Section numbers refer to OpenID Connect Core 1.0.
"""

import hmac
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any, Final

import structlog

from strongroom_node.auth.jwt import claims, state
from strongroom_node.auth.jwt.engine import JWTEngine, TokenIssuer
from strongroom_node.auth.jwt.record import CALLBACK_MODE_DEVICE, Role
from strongroom_node.auth.jwt.state import OAuthState
from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.jwt.claims import Claims, ExpectedClaims, read_audiences
from strongroom_node.sdk.jwt.failures import translate_provider_error
from strongroom_node.sdk.login import Login, require_unchanged
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import WebRequestFailed

LOGIN_FAILED_PREFIX: Final = "Vault login failed."
VERIFICATION_FAILED_PREFIX: Final = "Token verification failed."
"""Prefixes of error messages. Vault's browser pages match both strings."""
STATE_EXPIRED_MESSAGE: Final = f"{LOGIN_FAILED_PREFIX} Expired or missing OAuth state."

ERROR_CODE_CHARACTERS_MAX: Final = 40
"""Maximum length of an OAuth error code in a message. The standard error codes are shorter."""

_CLIENT_REJECTED_TEXTS: Final = ("status 401", "(invalid_client)", "(unauthorized_client)")
"""How `request_json` reports that the token endpoint rejected the client (RFC 6749, section 5.2)."""

_log = structlog.get_logger("jwt")


@dataclass(frozen=True, slots=True)
class ProviderClaims:
    """A user's verified claims, and the access token that came with them."""

    claims: Claims = field(repr=False)
    access_token: str = field(default="", repr=False)


def find_state(engine: JWTEngine, request: Request) -> OAuthState | None:
    """Return the request's state if it is authentic and unexpired. Raises BadRequest if there is no configuration."""
    return state.decode_state(
        engine.require_issuer().config.state_key, str(request.get("state", "")), engine.system.now()
    )


def load_state_and_role(engine: JWTEngine, request: Request, modes: Collection[str]) -> tuple[OAuthState, Role]:
    """Return the OAuth state and role of a pending login, whose callback mode must be in `modes`. Raises BadRequest."""
    pending_login = find_state(engine, request)
    if pending_login is None or engine.view.get(pending_login.storage_key) == b"":  # empty once the login is complete
        raise BadRequest(STATE_EXPIRED_MESSAGE)
    role = engine.get_role(pending_login.role)
    if role is None or role.role_type != "oidc":
        raise BadRequest(f"{LOGIN_FAILED_PREFIX} Role could not be found")
    if pending_login.callback_mode not in modes or pending_login.callback_mode != role.callback_mode:
        raise BadRequest(f"{LOGIN_FAILED_PREFIX} The request does not match the role's callback_mode.")
    return pending_login, role


def require_same_client(issuer: TokenIssuer, pending_login: OAuthState, role: Role, request: Request) -> None:
    """Check that the caller is the client that started the login, and has an allowed address.

    Raises PermissionDenied outside the role's bound CIDRs, and BadRequest if another client started the login.
    """
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    presented_nonce = str(request.get("client_nonce", "")).encode("utf-8", "surrogatepass")
    nonce_hash = state.derive_secret(issuer.config.state_key, "client", presented_nonce)
    if pending_login.client_nonce and not hmac.compare_digest(pending_login.client_nonce, nonce_hash):
        raise BadRequest("invalid client_nonce")


async def redeem_code(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, code: str, posted_token: str
) -> Login:
    """Return the login for an authorization code, or else for an ID token from `form_post`. Raises RequestError."""
    if not code:
        if not posted_token:
            raise BadRequest(f"{LOGIN_FAILED_PREFIX} No code or id_token received.")
        posted_claims = await verify_id_token(engine, issuer, pending_login, role, posted_token)
        return await build_login(engine, issuer, pending_login, role, ProviderClaims(posted_claims))
    metadata = await issuer.metadata.get()
    async with issuer.exchange_semaphore:
        try:
            tokens = await issuer.provider.exchange_code(
                metadata, code, pending_login.redirect_uri, derive_pkce_verifier(issuer, pending_login)
            )
        except WebRequestFailed as error:
            _note_exchange_failure(error)
            raise translate_provider_error(error, f"{LOGIN_FAILED_PREFIX} Error exchanging oidc code") from error
        user = await read_claims(engine, issuer, pending_login, role, tokens)
    return await build_login(engine, issuer, pending_login, role, user)


def _note_exchange_failure(error: WebRequestFailed) -> None:
    if any(text in str(error) for text in _CLIENT_REJECTED_TEXTS):
        note_failure(
            f"The provider rejected Strongroom's client credentials: {error}.",
            "Enter the client secret again (oidc_client_secret): its value, not its ID. The client must be "
            "confidential, and may use the authorization code flow.",
        )


async def build_login(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, user: ProviderClaims
) -> Login:
    """Check verified claims against the role, and build the login. Raises BadRequest.

    User data from the provider's directory, such as groups, is added to the claims first.
    """
    id_claims = await issuer.extend_claims(user.claims, role, user.access_token, is_caller_supplied=False)
    engine.require_unchanged(issuer, pending_login.role, role)
    if role.verbose_oidc_logging:
        _log.debug("claims of an oidc login", role=pending_login.role, names=sorted(id_claims))
    return claims.build_login(id_claims, pending_login.role, role, issuer.config.provider)


async def complete_login(engine: JWTEngine, pending_login: OAuthState, login: Login) -> Response:
    """Consume the OAuth state and return the login response. Raise BadRequest if the state was already used."""
    role = engine.get_role(pending_login.role)
    with engine.view.transaction() as tx:
        if not state.mark_completed(tx, pending_login):
            raise BadRequest(STATE_EXPIRED_MESSAGE)
    await tx.commit()
    require_unchanged(role, engine.get_role(pending_login.role))
    return Response(login=login)


async def read_claims(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, tokens: dict[str, Any]
) -> ProviderClaims:
    """Return the user's claims and the access token from a token endpoint's response. Raises BadRequest."""
    metadata = await issuer.metadata.get()
    id_claims = await verify_id_token(engine, issuer, pending_login, role, str(tokens.get("id_token", "")))
    access_token = str(tokens.get("access_token") or "")
    if not metadata.userinfo_endpoint or not access_token:
        return ProviderClaims(id_claims, access_token)
    try:
        userinfo = await issuer.provider.fetch_userinfo(metadata, access_token)
    except WebRequestFailed as error:
        _log.warning(
            "oidc userinfo request failed; using only the ID token's claims", mount=engine.mount.path, reason=str(error)
        )
        return ProviderClaims(id_claims, access_token)
    if userinfo.get("sub") != id_claims.get("sub"):  # section 5.3.2
        return ProviderClaims(id_claims, access_token)
    return ProviderClaims({**id_claims, **userinfo}, access_token)


async def verify_id_token(
    engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role, token: str
) -> dict[str, Any]:
    """Return the claims of an ID token issued for this login (section 3.1.3.7). Raise BadRequest if it is invalid."""
    if not token:
        raise BadRequest(f"{VERIFICATION_FAILED_PREFIX} No id_token found in response.")
    id_claims = await issuer.verify_token(token, ("RS256",))
    client_id, now = issuer.config.oidc_client_id, engine.system.now()
    metadata = await issuer.metadata.get()
    claims.validate_claims(id_claims, ExpectedClaims(metadata.issuer, role.bound_subject, (client_id,)), role, now)
    if role.bound_audiences and not set(role.bound_audiences) & set(read_audiences(id_claims)):
        raise BadRequest(f"{VERIFICATION_FAILED_PREFIX} The audience does not match any of the role's bound audiences.")
    if id_claims.get("azp", client_id) != client_id:
        raise BadRequest(f"{VERIFICATION_FAILED_PREFIX} The token was issued to another client.")
    nonce, expected_nonce = str(id_claims.pop("nonce", "")), derive_nonce(issuer, pending_login)
    # The device flow has no nonce. Its token comes straight from the provider, for this login's device code.
    if pending_login.callback_mode != CALLBACK_MODE_DEVICE and not hmac.compare_digest(
        nonce.encode(), expected_nonce.encode()
    ):
        raise BadRequest(f"{VERIFICATION_FAILED_PREFIX} Invalid ID token nonce.")
    claims.check_auth_age(id_claims, role, now)
    return id_claims


def derive_nonce(issuer: TokenIssuer, pending_login: OAuthState) -> str:
    """Derive the nonce that a login's ID token must have."""
    return state.derive_secret(issuer.config.state_key, "nonce", pending_login.id)


def derive_pkce_verifier(issuer: TokenIssuer, pending_login: OAuthState) -> str:
    """Derive a login's PKCE code verifier."""
    return state.derive_secret(issuer.config.state_key, "verifier", pending_login.id)
