"""One path per role field, so that a policy can grant access to a single field."""

from dataclasses import replace
from typing import Any, Final

from strongroom_node.auth.approle.engine import ROLES, AppRoleEngine
from strongroom_node.auth.approle.roles import NAME_FIELD, ROLE_FIELDS, describe_role, update_role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_RESET_VALUES: Final[dict[str, Any]] = {
    "bind_secret_id": True,
    "secret_id_bound_cidrs": [],
    "token_bound_cidrs": [],
    "token_policies": [],
}
"""The value to which a DELETE resets each field. Fields that are not listed are reset to 0."""


def _declare_field_path(last_segment: str, field: str, deprecated: str = "") -> Path:
    """Declare the path `role/<name>/<last_segment>` for one field, which also accepts its `deprecated` name."""
    names = [name for name in (field, deprecated) if name]
    # Vault rejects an empty `secret_id_bound_cidrs` on this path, so null must not clear the CIDR restriction either.
    ignores_null = field == "secret_id_bound_cidrs"
    fields: dict[str, Field] = {name: replace(ROLE_FIELDS[name], ignores_null=ignores_null) for name in names}
    if deprecated == "bound_cidr_list":  # the only name that Vault accepts on this path
        fields[field] = replace(fields[field], alias_of=(deprecated,))

    async def read(engine: AppRoleEngine, request: Request) -> Response | None:
        role = ROLES.find(engine, request)
        if role is None:
            return None
        return Response(data={name: value for name, value in describe_role(role).items() if name in names})

    async def write(engine: AppRoleEngine, request: Request) -> Response | None:
        if field != "token_bound_cidrs" and not any(request.has(name) for name in names):  # as in Vault
            raise BadRequest(f"missing {field}")
        return await update_role(engine, request)

    async def delete(engine: AppRoleEngine, request: Request) -> Response | None:
        if ROLES.exists(engine, request):
            request.fields[field] = _RESET_VALUES.get(field, 0)
            await update_role(engine, request)
        return None

    return Path(
        f"role/{{role_name}}/{last_segment}",
        fields={**NAME_FIELD, **fields},
        read=read,
        update=write,
        delete=delete,
        locate_version=ROLES.locate_version,
        help=f"Read, update or reset {field} of a role.",
    )


async def read_local_secret_ids(engine: AppRoleEngine, request: Request) -> Response | None:
    """Return whether the role's secret IDs are local to this cluster."""
    role = ROLES.find(engine, request)
    return None if role is None else Response(data={"local_secret_ids": role.local_secret_ids})


PATHS = (
    _declare_field_path("bind-secret-id", "bind_secret_id"),
    _declare_field_path("bound-cidr-list", "secret_id_bound_cidrs", "bound_cidr_list"),
    _declare_field_path("period", "token_period", "period"),
    _declare_field_path("policies", "token_policies", "policies"),
    _declare_field_path("secret-id-bound-cidrs", "secret_id_bound_cidrs"),
    _declare_field_path("secret-id-num-uses", "secret_id_num_uses"),
    _declare_field_path("secret-id-ttl", "secret_id_ttl"),
    _declare_field_path("token-bound-cidrs", "token_bound_cidrs"),
    _declare_field_path("token-max-ttl", "token_max_ttl"),
    _declare_field_path("token-num-uses", "token_num_uses"),
    _declare_field_path("token-ttl", "token_ttl"),
    Path(
        "role/{role_name}/local-secret-ids",
        fields=NAME_FIELD,
        read=read_local_secret_ids,
        help="Read whether a role's secret IDs are local to this cluster.",
    ),
)
