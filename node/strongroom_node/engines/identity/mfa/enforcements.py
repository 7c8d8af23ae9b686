"""Paths of login enforcements: which logins need a second factor."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import responses
from strongroom_node.engines.identity.engine import IdentityEngine, validate_name
from strongroom_node.identity.mfa.records import Enforcement
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

_TARGET_FIELDS: Final = ("auth_method_accessors", "auth_method_types", "identity_group_ids", "identity_entity_ids")
_TOKEN_AUTH_TYPE: Final = "token"
_TOKEN_WARNING: Final = "the token auth method has no effect here: MFA applies to logins, and never to tokens"


async def read(engine: IdentityEngine, request: Request) -> Response | None:
    """Read an enforcement by name."""
    enforcement = engine.store.mfa.get_enforcement(request.fields["name"])
    return None if enforcement is None else Response(data=enforcement.describe(engine.system.namespace))


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Create an enforcement, or update the provided fields. Raise BadRequest for a new target that does not exist."""
    name = validate_name(request.fields["name"])
    lists_by_field = {field: tuple(request.get(field, [])) for field in ("mfa_method_ids", *_TARGET_FIELDS)}
    changes: dict[str, Any] = {field: value for field, value in lists_by_field.items() if request.has(field)}

    def apply_fields(before: Enforcement) -> Enforcement:
        after = msgspec.structs.replace(before, name=name, **changes)
        if not after.mfa_method_ids:
            raise BadRequest("missing method ids")
        if not any(getattr(after, field) for field in _TARGET_FIELDS):
            raise BadRequest(f"One of {', '.join(_TARGET_FIELDS)} must be specified")
        token_target_count = _count_token_targets(engine, after.auth_method_types, after.auth_method_accessors)
        if token_target_count == sum(len(getattr(after, field)) for field in _TARGET_FIELDS):
            raise BadRequest(
                "the enforcement would protect nothing, because the token auth method has no login: target another "
                "auth method, a group or an entity, or require MFA for requests with a policy's mfa_methods"
            )
        return after

    # A target that was deleted since stays listed, and must not block a change of the others.
    stored = engine.store.mfa.get_enforcement(name)
    await _validate_targets(
        engine, {field: set(lists_by_field[field]).difference(getattr(stored, field, ())) for field in _TARGET_FIELDS}
    )
    await engine.store.mfa.put_enforcement(name, apply_fields)
    has_token_target = _count_token_targets(
        engine, request.get("auth_method_types", ()), request.get("auth_method_accessors", ())
    )
    return Response(warnings=[_TOKEN_WARNING]) if has_token_target else None


def _count_token_targets(engine: IdentityEngine, types: Iterable[str], accessors: Iterable[str]) -> int:
    mounts = filter(None, map(engine.find_mount, accessors))
    return [*types, *(mount.type for mount in mounts)].count(_TOKEN_AUTH_TYPE)


async def _validate_targets(engine: IdentityEngine, targets_by_field: Mapping[str, set[str]]) -> None:
    """Raise BadRequest for an unknown target, because a misspelled one would protect nothing."""
    store = engine.store
    mounts = [engine.find_mount(accessor) for accessor in targets_by_field["auth_method_accessors"]]
    if not all(mount is not None and mount.is_auth for mount in mounts):
        raise BadRequest("one of the auth method accessors provided is invalid")
    if not {_TOKEN_AUTH_TYPE, *engine.auth_types()}.issuperset(targets_by_field["auth_method_types"]):
        raise BadRequest("one of the auth method types provided is invalid")
    async for group_id in iter_time_sliced(targets_by_field["identity_group_ids"]):
        if store.get_group(group_id) is None:
            raise BadRequest("one of the provided group ids doesn't exist")
    async for entity_id in iter_time_sliced(targets_by_field["identity_entity_ids"]):
        if store.get_entity(entity_id) is None:
            raise BadRequest("one of the provided entity ids doesn't exist")


async def delete(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete an enforcement."""
    await engine.store.mfa.delete_enforcement(request.fields["name"])
    return None


async def list_names(engine: IdentityEngine, request: Request) -> Response | None:  # noqa: ARG001  -- handler signature
    """List enforcement names, with the settings of each."""
    enforcements = [enforcement async for enforcement in iter_time_sliced(engine.store.mfa.iter_enforcements())]
    info = {
        enforcement.name: pre_encode_if_many_records(enforcement.describe(engine.system.namespace), len(enforcements))
        async for enforcement in iter_time_sliced(enforcements)
    }
    return listing(list(info), info)


_FIELDS: Final[dict[str, Field]] = {
    "name": Text("Name of the enforcement."),
    "mfa_method_ids": StringList(
        "IDs of the MFA methods; a login must pass one of them.",
        values_from="/identity/mfa/method",
        label="MFA methods",
    ),
    "auth_method_accessors": StringList(
        "Accessors of auth methods whose logins require MFA.", values_from="/sys/auth", label="Auth methods"
    ),
    "auth_method_types": StringList("Types of auth methods whose logins require MFA."),
    "identity_group_ids": StringList(
        "IDs of groups whose members require MFA.", values_from="/identity/group/id", label="Groups"
    ),
    "identity_entity_ids": StringList(
        "IDs of entities that require MFA.", values_from="/identity/entity/id", label="Entities"
    ),
}

PATHS = (
    Path("mfa/login-enforcement", list=list_names, help="List login enforcements."),
    Path(
        "mfa/login-enforcement/{name}",
        fields=_FIELDS,
        read=read,
        update=write,
        delete=delete,
        locate_version=lambda engine, request: engine.store.mfa.locate_enforcement(request.fields["name"]),
        response_fields=responses.RECORD,
        help="Create, read, update or delete a login enforcement.",
        title="Login enforcement",
        columns=("mfa_method_ids",),
    ),
)
