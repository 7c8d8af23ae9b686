"""Create, read and update roles of the Azure auth method."""

from typing import Any, Final

from strongroom_node.auth.azure.bindings import UNBOUND_IDENTITY_MESSAGE
from strongroom_node.auth.azure.engine import ROLES, AzureAuthEngine, Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Name, StringList
from strongroom_node.sdk.internal.field_aliases import declare_token_aliases
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

_ENTIRE_TENANT_WARNING: Final = (
    "every application and user of the tenant can log in, including guests; bind specific IDs or a resource group"
)
_BINDINGS: Final = {
    "bound_service_principal_ids": StringList(
        'Object IDs of the principals that may log in; "*" for all.', common=True
    ),
    "bound_group_ids": StringList('Object IDs of the groups whose members may log in; "*" for all.', common=True),
    "bound_subscription_ids": StringList("Subscriptions that the caller's resource must be in."),
    "bound_resource_groups": StringList("Resource groups that the caller's resource must be in."),
    "bound_locations": StringList("Regions that the caller's resource must be in."),
    "bound_scale_sets": StringList("Scale sets that the caller's virtual machine must be in."),
}


def _describe_role(role: Role) -> dict[str, Any]:
    return {name: getattr(role, name) for name in _BINDINGS} | role.token.describe()


def update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if it binds nothing."""
    role = before or Role()
    role = apply_request_fields(role, request, token=parse_token_params(request, role.token))
    if not any(getattr(role, name) for name in _BINDINGS):
        raise BadRequest("must have at least one bound constraint when creating/updating a role")
    return role


async def _write_role(engine: AzureAuthEngine, request: Request) -> Response | None:
    """Store a role. As in Vault, it may lack a principal and a group, but then no login succeeds."""
    role = await ROLES.update_from_request(engine, request, update_role)
    if not role.has_valid_identity_bindings:
        return Response(warnings=[f"every login will fail: {UNBOUND_IDENTITY_MESSAGE}"])
    if (*role.bound_service_principal_ids, *role.bound_group_ids) == ("*",) and not role.binds_resource:
        return Response(warnings=[_ENTIRE_TENANT_WARNING])
    return None


PATHS = ROLES.paths(
    "role/{name}",
    fields={
        "name": Name("Name of the role."),
        **_BINDINGS,
        **TOKEN_FIELDS,
        **DEPRECATED_TOKEN_FIELDS,
        **declare_token_aliases("bound_cidrs"),
    },
    describe=_describe_role,
    write=_write_role,
    has_create=True,
    help="Manage roles, which map Azure identities to policies.",
    list_help="List roles.",
)
