"""OIDC logins whose client polls for the token, because the browser cannot reach the client.

In the `direct` mode, the provider redirects the browser to the server. The `device` mode is RFC 8628. As in the
`client` mode, nothing is stored until the provider has confirmed the user, and any active node can continue a login.
"""

import hmac
from typing import Any, Final

import msgspec

from strongroom_node.auth.jwt import exchange, pages, state
from strongroom_node.auth.jwt.engine import JWTEngine, TokenIssuer
from strongroom_node.auth.jwt.exchange import LOGIN_FAILED_PREFIX, STATE_EXPIRED_MESSAGE
from strongroom_node.auth.jwt.record import CALLBACK_MODE_DEVICE, CALLBACK_MODE_DIRECT, ROLES, Role
from strongroom_node.auth.jwt.state import OAuthState
from strongroom_node.sdk.errors import BadRequest, DecisionPending, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.login import Login, require_unchanged
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import WebRequestFailed

POLL_INTERVAL_SECONDS: Final = 5
"""Default interval between a client's polls (RFC 8628, section 3.2)."""

PENDING: Final = "authorization_pending"
SLOW_DOWN: Final = "slow_down"
"""Error codes of RFC 8628. A client polls again if the error message ends with `PENDING` or `SLOW_DOWN`."""


class ConfirmedLogin(msgspec.Struct, frozen=True):
    """A direct login that waits for its client's next poll. `role_index` detects a later change to the role."""

    login: Login
    role_index: int


def build_polling_fields(issuer: TokenIssuer, pending_login: OAuthState, interval_seconds: int) -> dict[str, Any]:
    """Return the response fields that a client needs for polling. OpenBao's CLI expects the interval as a string."""
    return {
        "state": state.encode_state(issuer.config.state_key, pending_login),
        "poll_interval": str(interval_seconds or POLL_INTERVAL_SECONDS),
    }


async def start_device_login(issuer: TokenIssuer, pending_login: OAuthState, role: Role) -> Response:
    """Request a device code from the provider. Raises BadRequest or UpstreamFailed."""
    metadata = await issuer.metadata.get()
    if not metadata.device_authorization_endpoint:
        raise BadRequest("the provider does not support the device flow: it has no device_authorization_endpoint")
    verifier = exchange.derive_pkce_verifier(issuer, pending_login)
    try:
        async with issuer.exchange_semaphore:
            device, uses_pkce = await issuer.provider.authorize_device(metadata, role.scope, verifier)
    except WebRequestFailed as error:
        raise UpstreamFailed(f"error authorizing device: {error}") from error
    pending_login = state.attach_device_code(issuer.config.state_key, pending_login, device.device_code)
    interval_seconds = role.poll_interval or min(max(device.interval, 0), state.STATE_TTL_SECONDS)
    pending_login = msgspec.structs.replace(pending_login, poll_interval=interval_seconds, uses_device_pkce=uses_pkce)
    polling = build_polling_fields(issuer, pending_login, interval_seconds)
    return Response(data={"auth_url": device.url, "user_code": device.user_code, **polling})


async def handle_direct_callback(engine: JWTEngine, request: Request) -> Response:
    """Handle the provider's redirect of the browser, and respond with a page."""
    try:
        return await _confirm_direct_login(engine, request)
    except BadRequest as error:
        return pages.build_message_page(400, str(error))
    except SystemUnreachable as error:
        return pages.build_message_page(503, str(error))


async def _confirm_direct_login(engine: JWTEngine, request: Request) -> Response:
    issuer = engine.require_issuer()
    pending_login, role = exchange.load_state_and_role(engine, request, (CALLBACK_MODE_DIRECT,))
    if error := request.get("error", ""):
        # `error` is untrusted. Show only an error code, or an attacker could put any text on this server's page.
        is_code = error.isascii() and error.isidentifier() and len(error) <= exchange.ERROR_CODE_CHARACTERS_MAX
        raise BadRequest(f"{LOGIN_FAILED_PREFIX} The provider reported {error if is_code else 'an error'}.")
    is_post = request.operation is Operation.UPDATE
    code, id_token = request.get("code", ""), request.get("id_token", "") if is_post else ""
    confirmation = _derive_confirmation(issuer, pending_login, code, id_token)
    is_confirmed = hmac.compare_digest(request.get("confirmation", "").encode(errors="replace"), confirmation.encode())
    if not (is_confirmed or role.oidc_disable_confirmation):
        fields = {"state": request.get("state"), "code": code, "id_token": id_token, "confirmation": confirmation}
        method = "post" if is_post else "get"
        return pages.build_confirmation_page(pending_login.role, pending_login.client_address, method, fields)
    login = await exchange.redeem_code(engine, issuer, pending_login, role, code, id_token)
    confirmed = ConfirmedLogin(login, engine.view.get_modify_index(ROLES.prefix + pending_login.role))
    with engine.view.transaction() as tx:
        # A second user who opens the same link must not replace the first.
        if tx.get(pending_login.storage_key) is not None or tx.get(pending_login.result_key) is not None:
            raise BadRequest(STATE_EXPIRED_MESSAGE)
        tx.put(pending_login.result_key, msgspec.msgpack.encode(confirmed))
    await tx.commit()
    return pages.build_message_page(200, "Return to your terminal to finish the login.")


def _derive_confirmation(issuer: TokenIssuer, pending_login: OAuthState, code: str, id_token: str) -> str:
    """Derive the value that the confirmation page submits.

    The client composes the link that the user opens. If the client could predict this value, and the provider
    allowed parameters in a redirect URI, the client could make the browser skip the confirmation page.
    """
    callback = pending_login.id + f"{code} {id_token}".encode(errors="replace")
    return state.derive_secret(issuer.config.state_key, "confirmation", callback)


async def poll(engine: JWTEngine, request: Request) -> Response | None:
    """Complete a direct or device login. Each login can be completed only once.

    Raises DecisionPending (`authorization_pending`) until the user confirms.
    """
    issuer = engine.require_issuer()
    pending_login, role = exchange.load_state_and_role(engine, request, (CALLBACK_MODE_DIRECT, CALLBACK_MODE_DEVICE))
    exchange.require_same_client(issuer, pending_login, role, request)
    if pending_login.callback_mode == CALLBACK_MODE_DEVICE:
        login = await _poll_provider(engine, issuer, pending_login, role)
    else:
        login = _load_confirmed_login(engine, pending_login)
    return await exchange.complete_login(engine, pending_login, login)


def _load_confirmed_login(engine: JWTEngine, pending_login: OAuthState) -> Login:
    stored = engine.view.get(pending_login.result_key)
    if stored is None:
        raise DecisionPending(PENDING)
    confirmed = msgspec.msgpack.decode(stored, type=ConfirmedLogin)
    require_unchanged(confirmed.role_index, engine.view.get_modify_index(ROLES.prefix + pending_login.role))
    return confirmed.login


async def _poll_provider(engine: JWTEngine, issuer: TokenIssuer, pending_login: OAuthState, role: Role) -> Login:
    interval_seconds = pending_login.poll_interval or role.poll_interval or POLL_INTERVAL_SECONDS
    if not issuer.poll_limiter.admit(pending_login.id, interval_seconds, engine.system.now()):
        raise DecisionPending(SLOW_DOWN)
    metadata = await issuer.metadata.get()
    device_code = state.read_device_code(issuer.config.state_key, pending_login)
    verifier = exchange.derive_pkce_verifier(issuer, pending_login) if pending_login.uses_device_pkce else ""
    async with issuer.exchange_semaphore:
        try:
            tokens = await issuer.provider.poll_device(metadata, device_code, verifier)
        except WebRequestFailed as error:
            raise UpstreamFailed(f"error polling for device authorization: {error}") from error
        if error_code := str(tokens.get("error") or ""):
            if error_code in {PENDING, SLOW_DOWN}:
                raise DecisionPending(error_code)
            raise BadRequest(f"authorization failed: {issuer.provider.describe_device_error(error_code)}")
        user = await exchange.read_claims(engine, issuer, pending_login, role, tokens)
    return await exchange.build_login(engine, issuer, pending_login, role, user)
