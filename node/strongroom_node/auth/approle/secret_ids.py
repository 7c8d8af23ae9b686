"""Issue, look up and destroy secret IDs, by value or by accessor."""

from contextlib import suppress
from typing import Any, Final

from strongroom_node.auth.approle.engine import ROLES, AppRoleEngine, Role
from strongroom_node.auth.approle.roles import NAME_FIELD
from strongroom_node.auth.approle.secret_id_store import (
    ACCESSOR_PREFIX,
    SecretID,
    build_secret_id_storage_key,
    delete_secret_id,
    find_in_transaction,
    find_key_by_accessor,
    find_secret_id,
    put_secret_id,
)
from strongroom_node.sdk.errors import BadRequest, BadRequestAs500, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Duration, Field, Int, KeyValue, Map, StringList, Text
from strongroom_node.sdk.parsing.cidr import is_within, parse_cidr_blocks
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.errors import InputRefused

SECRET_ID_CHARACTERS_MAX: Final = 4096
METADATA_CHARACTERS_MAX: Final = 4096
"""The size limit of a secret ID's metadata, which is copied into every token issued for the secret ID."""

_GO_ZERO_TIME: Final = "0001-01-01T00:00:00Z"


async def generate(engine: AppRoleEngine, request: Request) -> Response | None:
    """Issue a random secret ID."""
    return await _create_secret_id(engine, request, random_uuid(), is_generated=True)


async def register_custom(engine: AppRoleEngine, request: Request) -> Response | None:
    """Register a custom secret ID that the caller provides."""
    secret_id = str(request.get("secret_id", ""))
    if not secret_id:
        raise BadRequest("missing secret_id")
    if len(secret_id) > SECRET_ID_CHARACTERS_MAX:
        raise BadRequest(f"secret_id must have at most {SECRET_ID_CHARACTERS_MAX} characters")
    return await _create_secret_id(engine, request, secret_id, is_generated=False)


async def _create_secret_id(engine: AppRoleEngine, request: Request, secret_id: str, *, is_generated: bool) -> Response:
    name, now = ROLES.key(request), engine.system.now()
    with engine.view.transaction() as tx:
        role = ROLES.get(tx, name)
        if role is None:
            raise NotFound(f'role "{name}" does not exist')
        secret = _build_record(role, request, now, engine.system.max_lease_ttl(), is_generated=is_generated)
        key = build_secret_id_storage_key(role, secret_id)
        if find_in_transaction(tx, key, now) is not None:
            raise BadRequest("failed to store secret_id: SecretID is already registered")
        delete_secret_id(tx, key)  # an expired record may not have been tidied yet
        put_secret_id(tx, key, secret)
    await tx.commit()
    data = {
        "secret_id": secret_id,
        "secret_id_accessor": secret.accessor,
        "secret_id_num_uses": secret.uses_left,
        "secret_id_ttl": int(secret.ttl),
    }
    response = Response(data=data, accessor=secret.accessor)
    if (requested_ttl := request.get("ttl", role.secret_id_ttl)) > secret.ttl:
        response.warn(
            f"The secret ID expires after {int(secret.ttl)}s instead of {int(requested_ttl)}s, because of the mount's "
            'max_lease_ttl. Raise that limit with "auth tune -max-lease-ttl", then create another secret ID.'
        )
    return response


def _build_record(role: Role, request: Request, now: float, ttl_max: float, *, is_generated: bool) -> SecretID:
    """Build the secret ID record from the request. Raise BadRequest if it exceeds the role's limits."""
    if not role.bind_secret_id:
        raise BadRequest("bind_secret_id is not set on the role")
    uses, ttl = request.get("num_uses", role.secret_id_num_uses), request.get("ttl", role.secret_id_ttl)
    if uses < 0:
        raise BadRequest("num_uses cannot be negative")
    if role.secret_id_num_uses and not 0 < uses <= role.secret_id_num_uses:
        raise BadRequest("num_uses cannot be higher than the role's secret_id_num_uses")
    if role.secret_id_ttl and not 0 < ttl <= role.secret_id_ttl:
        raise BadRequest("ttl cannot be longer than the role's secret_id_ttl")
    metadata = request.get("metadata", {})
    if sum(len(name) + len(value) for name, value in metadata.items()) > METADATA_CHARACTERS_MAX:
        raise BadRequest(f"metadata must have at most {METADATA_CHARACTERS_MAX} characters")
    ttl = min(ttl, ttl_max)
    return SecretID(
        accessor=random_uuid(),
        created=now,
        updated=now,
        ttl=ttl,
        expires=now + ttl if ttl else 0.0,
        uses_left=uses,
        metadata=metadata,
        bound_cidrs=_parse_cidr_subset(request, "cidr_list", role.secret_id_bound_cidrs),
        token_bound_cidrs=_parse_cidr_subset(request, "token_bound_cidrs", role.token.bound_cidrs),
        is_generated=is_generated,
    )


def _parse_cidr_subset(request: Request, field: str, role_cidrs: tuple[str, ...]) -> tuple[str, ...]:
    blocks = parse_cidr_blocks(request.get(field, []))
    for block in blocks:
        if not is_within(block, role_cidrs):
            raise BadRequest(f"{field} contains {block}, which is not a subset of the role's CIDR blocks")
    return blocks


async def list_accessors(engine: AppRoleEngine, request: Request) -> Response | None:
    """List the accessors of a role's secret IDs."""
    prefix = f"{ACCESSOR_PREFIX}{_require_role(engine, request, BadRequest).secret_id_prefix}/"
    return listing(engine.view.list_page(prefix, *request.page))


async def lookup(engine: AppRoleEngine, request: Request) -> Response | None:
    """Return the properties of a secret ID, or no response if it does not exist."""
    secret = find_secret_id(engine, _find_key_by_secret_id(engine, request))
    return None if secret is None else Response(data=_describe_secret_id(secret))


async def destroy(engine: AppRoleEngine, request: Request) -> Response | None:
    """Destroy a secret ID."""
    key = _find_key_by_secret_id(engine, request)
    with suppress(InputRefused):  # a secret ID need not be a valid storage key
        if find_key_by_accessor(engine, _require_role(engine, request), request.get("secret_id")) is not None:
            raise BadRequest("nothing was destroyed: this is an accessor; use the role's secret-id-accessor/destroy")
    await _destroy_secret_id(engine, request, key)
    return None


async def lookup_accessor(engine: AppRoleEngine, request: Request) -> Response | None:
    """Return the properties of the secret ID with this accessor. Raise NotFound if there is none."""
    secret = find_secret_id(engine, _find_key_by_accessor(engine, request))
    if secret is None:
        raise NotFound(_UNKNOWN_ACCESSOR_MESSAGE)
    return Response(data=_describe_secret_id(secret))


async def destroy_accessor(engine: AppRoleEngine, request: Request) -> Response | None:
    """Destroy the secret ID with this accessor. Raise NotFound if there is none."""
    await _destroy_secret_id(engine, request, _find_key_by_accessor(engine, request))
    return None


async def _destroy_secret_id(engine: AppRoleEngine, request: Request, key: str) -> None:
    """Delete a secret ID and rewrite its role, which invalidates logins that are waiting for MFA.

    Such a login is rejected if a storage record that it depends on (`Login.records`) has changed. It depends on the
    role's record instead of the secret ID's, because the login itself deletes the secret ID on its last use.
    """
    name = ROLES.key(request)
    with engine.view.transaction() as tx:
        delete_secret_id(tx, key)
        role = ROLES.get(tx, name)
        if role is not None:
            ROLES.put(tx, name, role, role)
    await tx.commit()


_UNKNOWN_ACCESSOR_MESSAGE: Final = (
    "failed to find accessor entry for secret_id_accessor: no secret id of the role has this accessor"
)


def _require_role(engine: AppRoleEngine, request: Request, error_type: type[BadRequest] = BadRequestAs500) -> Role:
    """Return the request's role, or raise `error_type`.

    Terraform recognizes a deleted role by this error message together with status 500.
    """
    name = ROLES.key(request)
    role = engine.get_role(name)
    if role is None:
        raise error_type(f'role "{name}" does not exist')
    return role


def _find_key_by_secret_id(engine: AppRoleEngine, request: Request) -> str:
    """Return the storage key of the request's secret ID. Raise BadRequest if it is missing or the role is unknown."""
    secret_id = str(request.get("secret_id", ""))
    if not secret_id:
        raise BadRequest("missing secret_id")
    return build_secret_id_storage_key(_require_role(engine, request), secret_id)


def _find_key_by_accessor(engine: AppRoleEngine, request: Request) -> str:
    """Return the storage key of the secret ID with the request's accessor. Raise BadRequest or NotFound."""
    accessor = str(request.get("secret_id_accessor", ""))
    if not accessor:
        raise BadRequest("missing secret_id_accessor")
    key = find_key_by_accessor(engine, _require_role(engine, request), accessor)
    if key is None:
        raise NotFound(_UNKNOWN_ACCESSOR_MESSAGE)
    return key


def _describe_secret_id(secret: SecretID) -> dict[str, Any]:
    return {
        "cidr_list": list(secret.bound_cidrs),
        "creation_time": format_rfc3339(secret.created),
        "expiration_time": format_rfc3339(secret.expires) if secret.expires else _GO_ZERO_TIME,
        "last_updated_time": format_rfc3339(secret.updated),
        "metadata": secret.metadata,
        "secret_id_accessor": secret.accessor,
        "secret_id_num_uses": secret.uses_left,
        "secret_id_ttl": int(secret.ttl),
        "token_bound_cidrs": list(secret.token_bound_cidrs),
    }


_CREATE_FIELDS: Final[dict[str, Field]] = {
    **NAME_FIELD,
    "cidr_list": StringList(
        "IP addresses or CIDR blocks from which the secret ID may be used; a subset of the role's."
    ),
    "metadata": KeyValue("JSON object of strings, added to the metadata of issued tokens."),
    "num_uses": Int("Number of logins allowed. The role's value is the default and the maximum."),
    "token_bound_cidrs": StringList("IP addresses or CIDR blocks from which issued tokens may be used."),
    "ttl": Duration("TTL of the secret ID. The role's value is the default and the maximum."),
}
_SECRET_ID_FIELD: Final[dict[str, Field]] = {"secret_id": Text("The secret ID.", secret=True)}
_ACCESSOR_FIELDS: Final[dict[str, Field]] = {**NAME_FIELD, "secret_id_accessor": Text("Accessor of the secret ID.")}

_COMMON_RESPONSE_FIELDS = {
    "secret_id_accessor": Text("Accessor of the secret ID."),
    "secret_id_ttl": Duration("TTL of the secret ID; 0 for no expiry."),
}
_CREATE_RESPONSE_FIELDS = {
    "secret_id": Text("The secret ID. It cannot be read again.", secret=True),
    **_COMMON_RESPONSE_FIELDS,
}
_LOOKUP_RESPONSE_FIELDS = {
    **_COMMON_RESPONSE_FIELDS,
    "metadata": Map("Metadata of the secret ID."),
    "cidr_list": StringList("CIDR blocks from which the secret ID may be used."),
    "token_bound_cidrs": StringList("CIDR blocks from which issued tokens may be used."),
}

PATHS = (
    Path(
        "role/{role_name}/secret-id",
        fields={**_CREATE_FIELDS, **PAGE_FIELDS},
        update=generate,
        list=list_accessors,
        response_fields=_CREATE_RESPONSE_FIELDS,
        write_exposure=Exposure.SECRET_ID,
        help="Generate a secret ID, or list the accessors of existing ones.",
        title="Generate a secret ID",
        ui_shown_if=({"bind_secret_id": True},),
        shown_once=True,
    ),
    Path(
        "role/{role_name}/custom-secret-id",
        fields={**_CREATE_FIELDS, **_SECRET_ID_FIELD},
        update=register_custom,
        response_fields=_CREATE_RESPONSE_FIELDS,
        write_exposure=Exposure.SECRET_ID,
        help="Register a custom secret ID.",
        ui_shown_if=({"bind_secret_id": True},),
    ),
    Path(
        "role/{role_name}/secret-id/lookup",
        fields={**NAME_FIELD, **_SECRET_ID_FIELD},
        update=lookup,
        response_fields=_LOOKUP_RESPONSE_FIELDS,
        write_exposure=Exposure.NOTHING,
        help="Look up a secret ID.",
    ),
    Path(
        "role/{role_name}/secret-id/destroy",
        fields={**NAME_FIELD, **_SECRET_ID_FIELD},
        update=destroy,
        delete=destroy,
        write_exposure=Exposure.NOTHING,
        help="Destroy a secret ID.",
    ),
    Path(
        "role/{role_name}/secret-id-accessor/lookup",
        fields=_ACCESSOR_FIELDS,
        update=lookup_accessor,
        response_fields=_LOOKUP_RESPONSE_FIELDS,
        write_exposure=Exposure.NOTHING,
        help="Look up a secret ID by its accessor.",
    ),
    Path(
        "role/{role_name}/secret-id-accessor/destroy",
        fields=_ACCESSOR_FIELDS,
        update=destroy_accessor,
        delete=destroy_accessor,
        write_exposure=Exposure.NOTHING,
        help="Destroy a secret ID by its accessor.",
    ),
)
