"""Paths of the token store's roles."""

from typing import Final

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.tokens.mount import TokenEngine
from strongroom_node.tokens.roles import FIELDS, ROLES, TokenRole, describe_role, update_role


async def write_role(engine: TokenEngine, request: Request) -> Response | None:
    """Create a role, or update the fields that the request provides."""
    name = request.fields["role_name"]
    warnings = list[str]()
    if not name.strip():
        raise BadRequest("role name cannot be empty")
    max_ttl = engine.support.get_mount_ttl_limits("auth/token/").max

    def apply_changes(old_role: TokenRole | None, request: Request) -> TokenRole:
        role, role_warnings = update_role(old_role or TokenRole(name=name), request, max_ttl)
        warnings.extend(role_warnings)
        return role

    await ROLES.update_from_request(engine, request, apply_changes)
    return Response(warnings=warnings) if warnings else None


ROLE_PATHS: Final = ROLES.paths(
    "roles/{role_name}",
    fields=FIELDS,
    describe=describe_role,
    write=write_role,
    response_fields={"name": Text("Name of the role.")},
    has_create=True,
    help="Read, write or delete a role.",
    list_help="List the roles.",
    columns=("allowed_policies", "token_type", "orphan"),
)
