"""The paths of an OIDC login, and the `client` callback mode, in which the client relays the provider's redirect."""

from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlencode

import msgspec
import structlog

from strongroom_node.auth.jwt import exchange, polling, state
from strongroom_node.auth.jwt.engine import JWTEngine
from strongroom_node.auth.jwt.provider import build_pkce_challenge
from strongroom_node.auth.jwt.record import CALLBACK_MODE_CLIENT, CALLBACK_MODE_DEVICE, CALLBACK_MODE_DIRECT
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UnsupportedOperation
from strongroom_node.sdk.fields import Field, Ignored, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.sdk.web.redirects import matches_redirect_uri

_log = structlog.get_logger("jwt")


async def create_auth_url(engine: JWTEngine, request: Request) -> Response | None:
    """Return the authorization URL. If the role or redirect URI is not allowed, log that and return an empty URL."""
    issuer = engine.require_issuer()
    config = issuer.config
    if not config.oidc_client_id:
        raise BadRequest("OIDC login is not configured for this mount")
    name, role = engine.require_login_role(request)
    redirect_uri, client_nonce = str(request.get("redirect_uri", "")), str(request.get("client_nonce", ""))
    # Without a client nonce, the state alone could fetch the token.
    if role.callback_mode != CALLBACK_MODE_CLIENT and not client_nonce:
        raise BadRequest("missing client_nonce")
    now = engine.system.now()
    if role.role_type == "oidc" and role.callback_mode == CALLBACK_MODE_DEVICE:
        issuer.start_limiter.count_start(request.remote_address, now)
        pending_login = state.create_state(config.state_key, name, "", client_nonce, now, CALLBACK_MODE_DEVICE)
        return await polling.start_device_login(issuer, pending_login, role)
    if not config.oidc_client_secret:
        raise BadRequest("this mount has no oidc_client_secret, so it supports only roles with callback_mode=device")
    if not redirect_uri:
        raise BadRequest("missing redirect_uri")
    if role.role_type != "oidc" or not any(
        matches_redirect_uri(allowed_uri, redirect_uri) for allowed_uri in role.allowed_redirect_uris
    ):
        _log.warning("oidc login rejected: invalid role or redirect_uri", role=name, mount=engine.mount.path)
        return Response(data={"auth_url": ""})
    metadata = await issuer.metadata.get()
    pending_login = state.create_state(config.state_key, name, redirect_uri, client_nonce, now, role.callback_mode)
    data: dict[str, Any] = {}
    if role.callback_mode == CALLBACK_MODE_DIRECT:
        pending_login = msgspec.structs.replace(pending_login, client_address=request.remote_address)
        data = polling.build_polling_fields(issuer, pending_login, role.poll_interval)
    parameters = {
        "client_id": config.oidc_client_id,
        **build_pkce_challenge(exchange.derive_pkce_verifier(issuer, pending_login)),
        "nonce": exchange.derive_nonce(issuer, pending_login),
        "redirect_uri": redirect_uri,
        "response_type": " ".join(config.oidc_response_types) or "code",
        "scope": role.scope,
        "state": state.encode_state(config.state_key, pending_login),
    }
    if role.max_age:
        parameters["max_age"] = str(int(role.max_age))
    if config.oidc_response_mode == "form_post":
        parameters["response_mode"] = "form_post"
    separator = "&" if "?" in metadata.authorization_endpoint else "?"
    return Response(data={**data, "auth_url": f"{metadata.authorization_endpoint}{separator}{urlencode(parameters)}"})


async def handle_callback(engine: JWTEngine, request: Request) -> Response | None:
    """Complete a login from the provider's redirect. Each state can be used only once."""
    if _is_direct_mode(engine, request):
        return await polling.handle_direct_callback(engine, request)
    issuer = engine.require_issuer()
    pending_login, role = exchange.load_state_and_role(engine, request, (CALLBACK_MODE_CLIENT,))
    exchange.require_same_client(issuer, pending_login, role, request)
    posted_token = (engine.view.get(pending_login.storage_key) or b"").decode()
    login = await exchange.redeem_code(engine, issuer, pending_login, role, request.get("code", ""), posted_token)
    return await exchange.complete_login(engine, pending_login, login)


def resolve_login_role(engine: JWTEngine, request: Request) -> str:
    """Return the name of a login's role: from the state in a callback, otherwise the requested or default role."""
    pending_login = exchange.find_state(engine, request) if request.get("state", "") else None
    return engine.resolve_role_name(request) if pending_login is None else pending_login.role


async def handle_form_post(engine: JWTEngine, request: Request) -> Response | None:
    """Store an ID token that arrives by `form_post`, for the `callback` request that follows."""
    issuer = engine.require_issuer()
    if issuer.config.oidc_response_mode != "form_post":
        raise UnsupportedOperation(verbs=["GET"])
    if _is_direct_mode(engine, request):
        return await polling.handle_direct_callback(engine, request)
    pending_login, role = exchange.load_state_and_role(engine, request, (CALLBACK_MODE_CLIENT,))
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    token = str(request.get("id_token", ""))
    if token:
        await exchange.verify_id_token(engine, issuer, pending_login, role, token)
        with engine.view.transaction() as tx:
            if tx.get(pending_login.storage_key) is None:
                tx.put(pending_login.storage_key, token.encode())
        await tx.commit()
    return Response(raw=EncodedResponse(200, b"Return to your terminal to finish the login.\n", "text/plain"))


def _is_direct_mode(engine: JWTEngine, request: Request) -> bool:
    pending_login = exchange.find_state(engine, request)
    return pending_login is not None and pending_login.callback_mode == CALLBACK_MODE_DIRECT


async def run_periodic_cleanup(engine: JWTEngine) -> float:
    """Delete the records of logins whose state has expired and can no longer be replayed."""
    return await state.delete_expired_states(engine.view, engine.system.now())


_STATE_FIELDS: Final[dict[str, Field]] = {
    "state": Text("The state parameter of the authorization URL.", secret=True),
    "code": Text("The provider's authorization code.", secret=True),
    "id_token": Text("The provider's ID token, in the implicit flow.", secret=True),
    "client_nonce": Text("The client_nonce that was passed to auth_url.", secret=True),
    "nonce": Text("Ignored: some clients send the nonce of the authorization URL."),
    "error": Text("The provider's error code, in the direct callback mode."),
    "error_description": Ignored("only the provider's error code is reported"),
    "error_uri": Ignored("only the provider's error code is reported"),
    "confirmation": Text("Set by the page on which the user confirms a login in the direct callback mode."),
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
        where=Where.ANY_NODE,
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
    Path(
        "oidc/poll",
        fields={
            "state": Text("The state that auth_url returned.", secret=True),
            "client_nonce": _STATE_FIELDS["client_nonce"],
        },
        update=polling.poll,
        unauthenticated=True,
        where=Where.ACTIVE,
        help="Complete an OIDC login in the direct or device callback mode.",
    ),
)
