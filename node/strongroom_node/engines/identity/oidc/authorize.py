"""The authorization endpoint, where a logged-in user authorizes a client to learn their identity.

A web page calls the endpoint on the user's behalf, and redirects the user to the client with the code.
"""

import re
from typing import Final

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import grants
from strongroom_node.engines.identity.oidc.assignments import is_entity_assigned
from strongroom_node.engines.identity.oidc.clients import find_client_by_id
from strongroom_node.engines.identity.oidc.errors import OAuthError, build_invalid_request_error
from strongroom_node.engines.identity.oidc.keyring import get_unix_time
from strongroom_node.engines.identity.oidc.providers import find_provider
from strongroom_node.engines.identity.oidc.records import Grant, OIDCClient, OIDCProvider
from strongroom_node.engines.identity.oidc.store import OPENID
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.internal.list_fields import SpaceSeparatedText
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_plain_response
from strongroom_node.sdk.web.redirects import matches_redirect_uri

CODE: Final = "code"
PARAMETER_CHARACTERS_MAX: Final = 4096
"""Limit for `nonce` and `scope`, which are stored until the code is exchanged."""

PKCE_METHODS: Final = ("plain", "S256")
_CODE_CHALLENGE_PATTERN: Final = re.compile(r"[A-Za-z0-9._~-]{43,128}")
"""The syntax of a PKCE code challenge (RFC 7636, section 4.2)."""


async def authorize(engine: IdentityEngine, request: Request) -> Response | None:
    """Issue an authorization code, which the client exchanges for tokens."""
    state = str(request.get("state", ""))
    try:
        grant = _build_grant(engine, request)
    except OAuthError as error:
        return error.to_response(state)
    with engine.store.oidc.transaction() as tx:
        code = grants.issue_grant(tx, CODE, grant, get_unix_time(engine) + grants.CODE_TTL_SECONDS)
    await tx.commit()
    return build_plain_response({"code": code, "state": state})


def _build_grant(engine: IdentityEngine, request: Request) -> Grant:
    """Validate the authorization request and build its grant. Raise OAuthError if it is invalid."""
    name = request.fields["name"]
    provider = find_provider(engine, name)
    if provider is None:
        raise build_invalid_request_error("provider not found")
    client_name, client = _require_client(engine, request, provider)
    redirect_uri = request.get("redirect_uri", "")
    if not redirect_uri:
        raise build_invalid_request_error("redirect_uri parameter is required")
    if not any(matches_redirect_uri(registered, redirect_uri) for registered in client.redirect_uris):
        raise OAuthError("invalid_redirect_uri", "redirect_uri is not allowed for the client")
    for unsupported_field in ("request", "request_uri"):
        if unsupported_field in request.data:
            raise OAuthError(f"{unsupported_field}_not_supported", f"{unsupported_field} parameter is not supported")
    scopes = request.get("scope", "").split()
    if OPENID not in scopes:
        raise build_invalid_request_error('scope parameter must contain the "openid" value')
    if request.get("response_type", "") != CODE:
        raise OAuthError("unsupported_response_type", "unsupported response_type value")
    if max(len(request.get(field, "")) for field in ("nonce", "scope")) > PARAMETER_CHARACTERS_MAX:
        raise build_invalid_request_error(f"nonce and scope must have at most {PARAMETER_CHARACTERS_MAX} characters")
    challenge, method = _parse_pkce_challenge(request, client)
    entity_id = _authorize_entity(engine, request, client)
    return Grant(
        provider=name,
        client=client_name,
        client_id=client.client_id,
        entity_id=entity_id,
        entity_generation=engine.store.get_generation(entity_id),
        scopes=tuple(sorted(set(scopes) & set(provider.scopes_supported))),
        redirect_uri=redirect_uri,
        nonce=request.get("nonce", ""),
        auth_time=_require_recent_login(engine, request),
        code_challenge=challenge,
        code_challenge_method=method,
    )


def _require_client(engine: IdentityEngine, request: Request, provider: OIDCProvider) -> tuple[str, OIDCClient]:
    client_id = request.get("client_id", "")
    if not client_id:
        raise OAuthError("invalid_client_id", "client_id parameter is required")
    named_client = find_client_by_id(engine, client_id)
    if named_client is None:
        raise OAuthError("invalid_client_id", "client with client_id not found")
    if not provider.allows_client(client_id):
        raise OAuthError("unauthorized_client", "client is not authorized to use the provider")
    return named_client


def _parse_pkce_challenge(request: Request, client: OIDCClient) -> tuple[str, str]:
    """Return the PKCE challenge and method (RFC 7636). A public client must provide a challenge."""
    challenge, method = request.get("code_challenge", ""), request.get("code_challenge_method", PKCE_METHODS[0])
    if not challenge:
        if client.client_type == "public":
            raise build_invalid_request_error("PKCE is required for public clients")
        return "", ""
    if method not in PKCE_METHODS:
        raise build_invalid_request_error("invalid code_challenge_method")
    if _CODE_CHALLENGE_PATTERN.fullmatch(challenge) is None:
        raise build_invalid_request_error("invalid code_challenge")
    return challenge, method


def _authorize_entity(engine: IdentityEngine, request: Request, client: OIDCClient) -> str:
    entity_id = "" if request.auth is None else request.auth.entity_id
    identity = engine.store.get_template_context(entity_id) if entity_id else None
    if identity is None:
        raise OAuthError("access_denied", "identity entity must be associated with the request")
    if not is_entity_assigned(engine, identity.id, client):
        raise OAuthError("access_denied", "identity entity not authorized by client assignment")
    return identity.id


def _require_recent_login(engine: IdentityEngine, request: Request) -> int:
    """Enforce `max_age` and return the time of the user's login. Return 0 if the request has no `max_age`."""
    max_age = request.fields.get("max_age")
    if max_age is None or request.auth is None:
        return 0
    if max_age < 1:
        raise build_invalid_request_error("max_age must be greater than zero")
    login_time = int(request.auth.creation_time)
    if get_unix_time(engine) - login_time > max_age:
        raise OAuthError("max_age_violation", "active re-authentication is required by max_age")
    return login_time


PATHS = (
    Path(
        "oidc/provider/{name}/authorize",
        fields={
            "name": Text("Name of the provider."),
            "client_id": Text("ID of the client.", required=True),
            "redirect_uri": Text("URI to which the user is redirected.", required=True),
            "response_type": Text("`code`.", required=True, choices=(CODE,)),
            "scope": SpaceSeparatedText("`openid` and additional scopes, separated by spaces.", required=True),
            "state": Text("Opaque value that is returned to the client."),
            "nonce": Text("Value for the nonce claim of the ID token."),
            "max_age": Int("Maximum number of seconds since the user authenticated."),
            "code_challenge": Text("PKCE code challenge."),
            "code_challenge_method": Text(
                "PKCE challenge method: plain or S256.", default=PKCE_METHODS[0], choices=PKCE_METHODS
            ),
        },
        read=authorize,
        update=authorize,
        where=Where.ACTIVE,
        side_effects=True,
        read_exposure=Exposure.IDENTITY_TOKEN,
        write_exposure=Exposure.IDENTITY_TOKEN,
        help="Authorize a client to receive the caller's identity.",
        ui_hidden=True,
    ),
)
