"""RADIUS login and token renewal."""

from collections.abc import Iterator, Mapping
from typing import Final

import structlog

from strongroom_node.auth.radius.engine import CONFIG, USERS, Config, RADIUSEngine, build_user_key
from strongroom_node.auth.radius.exchange import RADIUSTimeout, is_password_accepted
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied, SystemUnreachable, Unavailable
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.login import Login, LoginPreview, Renewal, require_same_policies
from strongroom_node.sdk.names.validation import is_normalized_username, list_legacy_spellings, lower_case
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

LOGINS_IN_FLIGHT_MAX: Final = 128
"""Maximum number of logins that may wait for the server. Each uses its own socket."""

_PASSWORD_KEY: Final = "password"
_log = structlog.get_logger("radius")


async def login(engine: RADIUSEngine, request: Request) -> Response | None:
    """Verify the password with the RADIUS server."""
    username = str(request.get("username", "") or request.get("urlusername", ""))
    password = str(request.get("password", ""))
    for name, value in (("username", username), ("password", password)):
        if not value:
            raise BadRequest(f"{name} cannot be empty")
    config = await _verify_password(engine, username, password)
    if not config.token.allows_address(request.remote_address):
        raise PermissionDenied
    policies = _resolve_policies(engine, config, username)
    keys = USERS.keys(engine, engine.view, build_user_key(username))
    return Response(
        login=Login(
            alias=lower_case(username),
            former_aliases=list_legacy_spellings(username),
            display_name=username,
            metadata={"username": username, "policies": ",".join(policies)},
            internal={_PASSWORD_KEY: password},  # a renewal authenticates with the server again
            token=config.token.with_policies(policies),
            records=(CONFIG.prefix, *(USERS.prefix + key for key in keys)),
        )
    )


async def renew(engine: RADIUSEngine, request: Request) -> Response | None:
    """Renew a token if the password is still valid and the policies are unchanged. Otherwise raise BadRequest."""
    token = request.auth
    username = "" if token is None else token.meta.get("username", "")
    password = str(request.secret_data.get(_PASSWORD_KEY, ""))
    if token is None or not username or not password:
        raise BadRequest("failed to renew entry: the token was not issued by a login to this mount")
    config = await _verify_password(engine, username, password)
    params = config.token.with_policies(_resolve_policies(engine, config, username))
    require_same_policies(token, params)
    return Response(login=Renewal(token=params))


def preview_logins(engine: RADIUSEngine, alias: str, _metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield a user's login, if the mount is configured."""
    if (config := engine.get_config()) is not None:
        record_path = "" if engine.get_user_policies(alias) is None else f"users/{lower_case(alias)}"
        yield LoginPreview(record_path, config.token.with_policies(_resolve_policies(engine, config, alias)))


async def _verify_password(engine: RADIUSEngine, username: str, password: str) -> Config:
    """Verify the password and return the current configuration.

    Raises CredentialsInvalid, SystemUnreachable, or Unavailable if too many logins are waiting.
    """
    config = _require_config(engine)
    if engine.logins_in_flight >= LOGINS_IN_FLIGHT_MAX:
        raise Unavailable("too many concurrent RADIUS logins; retry later")
    engine.logins_in_flight += 1
    try:
        if not is_normalized_username(username) or not await is_password_accepted(config, username, password):
            raise CredentialsInvalid("access denied by the authentication server")
    except (RADIUSTimeout, OSError, UnicodeError) as error:  # UnicodeError: an invalid host name
        reason = describe_connection_error(error)
        _log.warning("no response from the radius server", host=config.host, reason=reason)
        raise SystemUnreachable(f"the authentication server did not respond: {reason}") from None
    finally:
        engine.logins_in_flight -= 1
    return _require_config(engine)  # reread, because it may have changed during the request


def _require_config(engine: RADIUSEngine) -> Config:
    config = engine.get_config()
    if config is None:
        raise BadRequest("radius backend not configured")
    return config


def _resolve_policies(engine: RADIUSEngine, config: Config, username: str) -> tuple[str, ...]:
    registered = engine.get_user_policies(username)
    return config.unregistered_user_policies if registered is None else registered


_FIELDS: Final[dict[str, Field]] = {
    "username": Text("Name of the user."),
    "password": Text("Password of the user.", secret=True),
}
PATHS = (
    Path("login", fields=_FIELDS, update=login, unauthenticated=True, help="Log in with a username and password."),
    Path(
        "login/{urlusername+}",
        fields={**_FIELDS, "urlusername": Text("Name of the user. A username in the request body takes precedence.")},
        update=login,
        unauthenticated=True,
        help="Log in with a username and password.",
    ),
)
