"""GitHub login and token renewal. Both query GitHub."""

from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from strongroom_node.auth.github.api import fetch_token_owner
from strongroom_node.auth.github.config import store_organization_id
from strongroom_node.auth.github.engine import CONFIG, USERS, Config, GitHubEngine, collect_policies
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.login import Login, LoginPreview, require_same_policies, require_unchanged
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def login(engine: GitHubEngine, request: Request) -> Response | None:
    """Identify the caller through GitHub, and grant the policies from the team and user maps."""
    token = str(request.get("token", ""))
    if not token:
        raise BadRequest("missing token")
    config = engine.get_config()
    if config is None:
        raise BadRequest("configuration has not been set")
    login = await _build_login_for_org_member(engine, config, request, token)
    response, organization = Response(login=login), login.metadata["org"]
    if organization.lower() != config.organization.lower():
        response.warn(f'the organization name has changed to "{organization}": update it in the configuration')
    return response


async def _build_login_for_org_member(engine: GitHubEngine, config: Config, request: Request, token: str) -> Login:
    """Build the login for a GitHub token. Raise PermissionDenied unless its owner is in the organization."""
    if not config.token.allows_address(request.remote_address):
        raise PermissionDenied
    caller = await fetch_token_owner(engine.web_client, config.base_url, token)
    config_before_fetch = config
    config = engine.get_config() or Config(organization="")
    # Ignore `organization_id`, because a concurrent login may have stored it in the meantime.
    require_unchanged(replace(config_before_fetch, organization_id=0), replace(config, organization_id=0))
    organization = next(
        (
            membership
            for membership in caller.organizations
            if membership.id == config.organization_id
            or (not config.organization_id and membership.login.lower() == config.organization.lower())
        ),
        None,
    )
    if organization is None:
        raise PermissionDenied("user is not part of required org")
    if not config.organization_id:
        await store_organization_id(engine, config, organization.id)
    team_names = [
        name for team in caller.teams if team.organization.id == organization.id for name in (team.slug, team.name)
    ]
    mappings = engine.find_mappings(team_names, caller.login)
    return Login(
        alias=caller.login,
        groups=list(dict.fromkeys(name for name in team_names if name)),
        display_name=caller.login,
        metadata={"username": caller.login, "org": organization.login},
        internal={"token": token},
        token=config.token.with_policies(collect_policies(mappings.values())),
        records=(CONFIG.prefix, *mappings),
    )


async def renew(engine: GitHubEngine, request: Request) -> Response | None:
    """Verify the user with GitHub again. Deny the renewal if they left the organization or their policies changed."""
    token, config = request.auth, engine.get_config()
    if token is None or config is None:
        raise BadRequest("failed to renew entry: the configuration was deleted")
    login = await _build_login_for_org_member(engine, config, request, str(request.secret_data.get("token", "")))
    require_same_policies(token, login.token)
    return Response(login=login)


def preview_logins(engine: GitHubEngine, alias: str, _metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield a member's login, without the teams, which only GitHub knows."""
    if (config := engine.get_config()) is not None:
        mappings = engine.find_mappings((), alias)
        record_path = f"map/users/{alias.lower()}" if USERS.prefix + alias.lower() in mappings else ""
        yield LoginPreview(record_path, config.token.with_policies(collect_policies(mappings.values())))


PATHS = (
    Path(
        "login",
        fields={"token": Text("A personal access token with the scope read:org.", required=True, secret=True)},
        update=login,
        unauthenticated=True,
        help="Log in with a GitHub personal access token.",
    ),
)
