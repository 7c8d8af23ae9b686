"""Roles: the type and the policies of generated tokens."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.api import BadRequest, Bool, Records, Request, StringList, Text, apply_request_fields
from strongroom_node.sdk.records import ROLES_MAX


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The permissions of generated tokens."""

    policies: tuple[str, ...] = ()
    type: str = "client"
    is_global: bool = False


ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)


def update_role(before: Role | None, request: Request) -> Role:
    """Apply a request to a role. As in Vault, every write of a management role must repeat its type."""
    role = before or Role()
    role = apply_request_fields(
        role, request, type=request.get("type", "client"), is_global=request.get("global", role.is_global)
    )
    if role.type not in {"client", "management"}:
        raise BadRequest('type must be "client" or "management"')
    if role.type == "client" and not role.policies:
        raise BadRequest("policies cannot be empty when using client tokens")
    if role.type == "management" and role.policies:
        raise BadRequest("policies should be empty when using management tokens")
    return role


def _describe_role(role: Role) -> dict[str, Any]:
    return {"type": role.type, "global": role.is_global, "policies": role.policies or None}


PATHS = ROLES.paths(
    "role/{name}",
    fields={
        "name": Text("Name of the role."),
        "policies": StringList("Nomad policies of generated tokens. Required for the type client.", common=True),
        "type": Text(
            "Token type: client, or management for tokens with every permission.",
            default="client",
            common=True,
            options=("client", "management"),
        ),
        "global": Bool("Whether tokens are replicated to all regions."),
    },
    build_record=update_role,
    describe=_describe_role,
    has_create=True,
    help="Manage roles.",
    list_help="List roles.",
)
