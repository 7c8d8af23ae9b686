"""Azure login and token renewal."""

from typing import Final

from strongroom_node.auth.azure.bindings import ClaimedResource, check_identity, select_confirmed_fields
from strongroom_node.auth.azure.engine import CONFIG, ROLES, AzureAuthEngine, Role
from strongroom_node.auth.azure.resources import verify_resource
from strongroom_node.auth.azure.tenant import IdentityClaims
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.login import Login, Renewal, require_unchanged
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

NAME_CHARACTERS_MAX: Final = 256
"""Maximum length of a name in a login request. Azure allows 90 for a resource group, and 64 for a virtual machine."""
RESOURCE_ID_CHARACTERS_MAX: Final = 2048


async def login(engine: AzureAuthEngine, request: Request) -> Response | None:
    """Log in with an access token.

    The token and its principal are verified first, so that only a bound identity can cause calls to Resource Manager.
    """
    token, name = _require_field(request, "jwt").strip(), _require_field(request, "role")
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f'invalid role name "{name[:64]}"')
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    claimed_resource = ClaimedResource(*(request.get(field, "") for field in ClaimedResource._fields))
    claimed_resource.validate()
    config = CONFIG.get(engine.view)
    claims = await engine.get_verifier(config).verify(token, engine.require_setting(config, "resource"))
    check_identity(role, claims)
    if role.binds_resource:
        verified = await verify_resource(engine, role, claims, claimed_resource)
    else:
        verified = select_confirmed_fields(claimed_resource, claims)
    require_unchanged((role, config), (engine.get_role(name), CONFIG.get(engine.view)))
    return Response(login=_build_login(name, role, claims, verified))


def resolve_login_role(_engine: AzureAuthEngine, request: Request) -> str:
    """Return the name of the requested role."""
    return str(request.get("role", "")).lower()


def _require_field(request: Request, name: str) -> str:
    if not (value := str(request.get(name, ""))):
        raise BadRequest(f"{name} is required")
    return value


def _build_login(role_name: str, role: Role, claims: IdentityClaims, verified: ClaimedResource) -> Login:
    """Build the login. Policy templates trust alias metadata, so it has only the fields that were verified."""
    fields = {**verified._asdict(), "app_id": claims.appid}
    metadata = {"subscription_id": "", "resource_group_name": ""} | {
        name: text for name, text in fields.items() if text
    }
    return Login(
        alias=claims.oid,
        alias_metadata=metadata,
        display_name=claims.oid,
        metadata={**metadata, "role": role_name},
        groups=[group for group in claims.groups if group],
        internal={"role": role_name},
        token=role.token,
        records=(CONFIG.prefix, ROLES.prefix + role_name.lower()),  # storage keys that this login depends on
    )


async def renew(engine: AzureAuthEngine, request: Request) -> Response | None:
    """Renew a token with the role's current TTLs. Raises BadRequest if the role no longer exists."""
    role = engine.get_role(str(request.secret_data.get("role", "")))
    if role is None:
        raise BadRequest("failed to renew entry: the role no longer exists")
    return Response(login=Renewal(token=role.token))


PATHS = (
    Path(
        "login",
        fields={
            "role": Text("Name of the role to log in with.", required=True, max_length=NAME_CHARACTERS_MAX),
            "jwt": Text("An Entra ID access token for the configured resource.", required=True, secret=True),
            "subscription_id": Text("Subscription of the caller's resource.", max_length=NAME_CHARACTERS_MAX),
            "resource_group_name": Text("Resource group of the caller's resource.", max_length=NAME_CHARACTERS_MAX),
            "vm_name": Text("Name of the virtual machine.", max_length=NAME_CHARACTERS_MAX),
            "vmss_name": Text("Name of the scale set; takes precedence over vm_name.", max_length=NAME_CHARACTERS_MAX),
            "resource_id": Text("ID of any other resource with an identity.", max_length=RESOURCE_ID_CHARACTERS_MAX),
        },
        update=login,
        unauthenticated=True,
        help="Log in with an Entra ID access token.",
    ),
)
