"""LDAP login and token renewal."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from strongroom_node.auth.ldap.engine import CONFIG, GROUPS, USERS, LDAPEngine, PolicyMapping
from strongroom_node.auth.ldap.lookup import BIND_FAILED_MESSAGE, DirectoryUser, authenticate, is_valid_username
from strongroom_node.sdk.diagnosis.notes import note_failure, suggest_connection_remedy
from strongroom_node.sdk.errors import (
    BadRequest,
    CredentialsInvalid,
    LoginSystemFailed,
    PermissionDenied,
    format_multierror,
)
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.ldap.connection import DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.failures import is_transient, translate_transient_error
from strongroom_node.sdk.ldap.filters import FilterInvalid
from strongroom_node.sdk.login import Login, LoginPreview, Renewal, require_same_policies
from strongroom_node.sdk.names.validation import fold_case, is_normalized_username
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_PASSWORD_KEY: Final = "password"


async def login(engine: LDAPEngine, request: Request) -> Response | None:
    """Verify the password with the directory, and look up the user's groups."""
    username, password = str(request.fields["username"]), str(request.get("password", ""))
    if not password:
        raise BadRequest("password cannot be of zero length when passwordless binds are being denied")
    directory_user = await _authenticate(engine, username, password)
    config = engine.get_config()  # reread, because it may have changed during the directory requests
    if not config.token.allows_address(request.remote_address):
        raise PermissionDenied
    groups, mappings = _resolve_groups_and_mappings(
        engine, (username, *directory_user.spellings), directory_user.groups
    )
    upn_suffix = f"@{config.settings.upndomain}" if config.settings.upndomain else ""
    suffix = "" if config.settings.username_as_alias else upn_suffix
    # `spellings` are the forms of the username that the directory treats as equal, such as with "ss" or a sharp s.
    equivalent_names = tuple(spelling + suffix for spelling in directory_user.spellings)
    login = Login(
        alias=fold_case(username) + suffix if equivalent_names else directory_user.name,
        equivalent_aliases=equivalent_names,
        former_aliases=directory_user.former_names,
        alias_metadata={"name": username},
        groups=groups,
        display_name=username,
        metadata={"username": username},
        internal={_PASSWORD_KEY: password},  # a renewal binds again
        token=config.token.with_policies(_collect_policies(mappings)),
        records=(CONFIG.prefix, *mappings),
    )
    response = Response(data={}, login=login)
    if not directory_user.groups:
        response.warn(
            f'no LDAP groups found in groupDN "{config.settings.groupdn}"; '
            "only policies from locally-defined groups available"
        )
    return response


async def renew(engine: LDAPEngine, request: Request) -> Response | None:
    """Renew a token if the password is still valid and the policies are unchanged. Otherwise raise BadRequest."""
    token = request.auth
    username = "" if token is None else token.meta.get("username", "")
    password = str(request.secret_data.get(_PASSWORD_KEY, ""))
    if token is None or not username or not password:
        raise BadRequest("failed to renew entry: the token was not issued by a login to this mount")
    directory_user = await _authenticate(engine, username, password)
    groups, mappings = _resolve_groups_and_mappings(
        engine, (username, *directory_user.spellings), directory_user.groups
    )
    params = engine.get_config().token.with_policies(_collect_policies(mappings))
    require_same_policies(token, params)
    return Response(login=Renewal(groups=groups, token=params))


def preview_logins(engine: LDAPEngine, alias: str, metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield a user's login, without the groups that only the directory knows."""
    config = engine.get_config()
    username = engine.normalize_name(metadata.get("name") or alias.removesuffix(f"@{config.settings.upndomain}"))
    _, mappings = _resolve_groups_and_mappings(engine, (username, fold_case(username)), ())
    record_path = f"users/{username}" if engine.get_mapping(USERS, username) is not None else ""
    yield LoginPreview(record_path, config.token.with_policies(_collect_policies(mappings)))


def _resolve_groups_and_mappings(
    engine: LDAPEngine, usernames: Sequence[str], directory_groups: Sequence[str]
) -> tuple[list[str], dict[str, PolicyMapping]]:
    """Return a user's groups, both from LDAP and locally defined, and the policy mappings that apply.

    The mappings are those of the user and of each group, indexed by storage key.
    """
    users = _find_mappings(engine, USERS, usernames)
    local_groups = (name for mapping in users.values() for name in mapping.groups)
    groups = list(dict.fromkeys((*directory_groups, *local_groups)))
    return groups, users | _find_mappings(engine, GROUPS, groups)


def _find_mappings(
    engine: LDAPEngine, records: Records[PolicyMapping], names: Sequence[str]
) -> dict[str, PolicyMapping]:
    return {
        key: mapping
        for name in names
        for key, mapping in engine.find_mappings(records, engine.normalize_name(name)).items()
    }


def _collect_policies(mappings: dict[str, PolicyMapping]) -> list[str]:
    return sorted({policy for mapping in mappings.values() for policy in mapping.policies})


def resolve_login_alias(request: Request) -> str:
    """Return the username under which user lockout counts failed logins. Return "" if it is invalid or too long."""
    username = str(request.fields.get("username", ""))
    return username.lower() if is_normalized_username(username) else ""


async def _authenticate(engine: LDAPEngine, username: str, password: str) -> DirectoryUser:
    """Return the authenticated user. Raise CredentialsInvalid, SystemUnreachable or BadRequest."""
    config = engine.get_config()
    directory_user = None
    if is_valid_username(username, config.settings):
        try:
            directory_user = await engine.get_directory_client().run(
                lambda connection: authenticate(connection, config, username, password)
            )
        except DirectoryFailed as error:
            message = format_multierror(str(error))
            if not isinstance(error, DirectoryErrorResult):
                remedy = suggest_connection_remedy(str(error), "url", "certificate")
                note_failure(f"The directory is unreachable: {error}.", remedy)
            if isinstance(error, DirectoryErrorResult) and is_transient(error):
                raise translate_transient_error(error, message) from None
            raise LoginSystemFailed(message) from None  # also for a failed connection, as in Vault
        except FilterInvalid as error:  # a template function, such as `slice`, may split an escape sequence
            raise BadRequest(f"ldap operation failed: userfilter is invalid for this username: {error}") from None
    if directory_user is None:
        raise CredentialsInvalid(BIND_FAILED_MESSAGE)
    return directory_user


PATHS = (
    Path(
        "login/{username+}",
        fields={"username": Text("Name of the user."), "password": Text("Password of the user.", secret=True)},
        update=login,
        unauthenticated=True,
        help="Log in with an LDAP username and password.",
    ),
)
