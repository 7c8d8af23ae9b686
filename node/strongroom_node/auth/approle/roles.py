"""Create, read and update AppRole roles."""

from typing import Any, Final

from strongroom_node.auth.approle.engine import ROLE_ID_CHARACTERS_MAX, ROLES, AppRoleEngine, Role
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Name, StringList, Text
from strongroom_node.sdk.parsing.cidr import parse_cidr_blocks
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params
from strongroom_storage.crypto.entropy import random_base62, random_uuid

_PREFIX_CHARACTERS: Final = 20  # 119 bits, so no two roles share a storage prefix.
_HASH_KEY_CHARACTERS: Final = 43  # 256 bits. The key is text, because Vault stores it as a JSON string.

NAME_FIELD: Final[dict[str, Field]] = {"role_name": Name("Name of the role; not case-sensitive.")}
ROLE_ID_FIELD: Final[dict[str, Field]] = {"role_id": Text("Identifier of the role for logins; random by default.")}
ROLE_FIELDS: Final[dict[str, Field]] = {
    "bind_secret_id": Bool("Whether a login requires a secret ID.", default=True),
    "secret_id_bound_cidrs": StringList("IP addresses or CIDR blocks from which a secret ID may be used."),
    "secret_id_num_uses": Int("Number of logins allowed per secret ID; 0 for unlimited.", common=True),
    "secret_id_ttl": Duration("TTL of a secret ID; 0 for no expiry.", common=True),
    **TOKEN_FIELDS,
    "bound_cidr_list": StringList("Use secret_id_bound_cidrs.", deprecated=True),
    "period": DEPRECATED_TOKEN_FIELDS["period"],
    "policies": DEPRECATED_TOKEN_FIELDS["policies"],
}


def describe_role(role: Role) -> dict[str, Any]:
    """Return a role in API format, without its role ID."""
    return {
        "bind_secret_id": role.bind_secret_id,
        "local_secret_ids": role.local_secret_ids,
        "secret_id_bound_cidrs": list(role.secret_id_bound_cidrs) or None,
        "secret_id_num_uses": role.secret_id_num_uses,
        "secret_id_ttl": int(role.secret_id_ttl),
        **role.token.describe(),
    }


def apply_role_fields(role: Role, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest for invalid values or combinations."""
    cidrs = request.fields.get("secret_id_bound_cidrs", request.fields.get("bound_cidr_list"))
    blocks = role.secret_id_bound_cidrs if cidrs is None else parse_cidr_blocks(cidrs)
    role = apply_request_fields(
        role, request, secret_id_bound_cidrs=blocks, token=parse_token_params(request, role.token)
    )
    return validate_role(role)


def validate_role(role: Role) -> Role:
    """Return the role unchanged. Raise BadRequest for invalid values or combinations."""
    if not 0 < len(role.role_id) <= ROLE_ID_CHARACTERS_MAX:
        raise BadRequest(f"role_id must have 1 to {ROLE_ID_CHARACTERS_MAX} characters")
    if role.secret_id_num_uses < 0:
        raise BadRequest("secret_id_num_uses cannot be negative")
    if not (role.bind_secret_id or role.secret_id_bound_cidrs or role.token.bound_cidrs):
        raise BadRequest("at least one constraint should be enabled on the role: a secret ID or bound CIDRs")
    return role


def generate_secret_id_prefix() -> str:
    """Generate the storage prefix for the secret IDs of a new role."""
    return random_base62(_PREFIX_CHARACTERS)


def _create_or_update_role(before: Role | None, request: Request) -> Role:
    if before is None:
        before = Role(
            role_id=random_uuid(),
            secret_id_prefix=generate_secret_id_prefix(),
            hash_key=random_base62(_HASH_KEY_CHARACTERS).encode(),
            uses_hmac=True,
            local_secret_ids=request.get("local_secret_ids", False),
        )
    elif request.get("local_secret_ids", before.local_secret_ids) != before.local_secret_ids:
        raise BadRequest("local_secret_ids can only be modified during role creation")
    return apply_role_fields(before, request)


def _update_existing_role(before: Role | None, request: Request) -> Role:
    """Return the updated role. Raise UnsupportedPath if the role does not exist."""
    if before is None:
        raise UnsupportedPath
    return apply_role_fields(before, request)


async def _write_role(engine: AppRoleEngine, request: Request) -> Response | None:
    await ROLES.update_from_request(engine, request, _create_or_update_role)
    return None


async def update_role(engine: AppRoleEngine, request: Request) -> Response | None:
    """Update an existing role."""
    await ROLES.update_from_request(engine, request, _update_existing_role)
    return None


async def read_role_id(engine: AppRoleEngine, request: Request) -> Response | None:
    """Return the role's role ID."""
    role = ROLES.find(engine, request)
    return None if role is None else Response(data={"role_id": role.role_id})


async def write_role_id(engine: AppRoleEngine, request: Request) -> Response | None:
    """Set the role's role ID. The previous one becomes invalid immediately."""
    if not request.get("role_id"):
        raise BadRequest("missing role_id")
    return await update_role(engine, request)


PATHS = (
    *ROLES.paths(
        "role/{role_name}",
        fields={
            **NAME_FIELD,
            **ROLE_ID_FIELD,
            **ROLE_FIELDS,
            "local_secret_ids": Bool(
                "Keep secret IDs local to this cluster. Can only be set when the role is created."
            ),
        },
        describe=describe_role,
        build_record=_create_or_update_role,
        write=_write_role,
        has_create=True,
        help="Manage roles.",
        list_help="List roles.",
        columns=("token_policies", "token_ttl", "secret_id_ttl"),
        form_sections={"Role ID and secret IDs": "role_id *secret_id*"},
    ),
    Path(
        "role/{role_name}/role-id",
        fields={**NAME_FIELD, **ROLE_ID_FIELD},
        read=read_role_id,
        update=write_role_id,
        locate_version=ROLES.locate_version,
        read_exposure=Exposure.UNKNOWN,
        help="Read or set the role ID of a role.",
    ),
)
