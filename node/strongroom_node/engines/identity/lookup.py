"""Look up entities and groups by ID, name or alias."""

from typing import Final

from strongroom_node.engines.identity import entity, group, responses
from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_VALUE_CHARACTERS_MAX: Final = 4096
"""Maximum length of a lookup value. No valid name, ID or accessor is this long.

The limit bounds CPU time, because normalizing a name takes 0.2 microseconds per character.
"""


def _parse_query(request: Request) -> tuple[str, str, str]:
    """Return the lookup criterion and its one or two values. Raise BadRequest unless there is exactly one criterion."""
    criteria = [
        (criterion, str(request.get(criterion)), "")
        for criterion in ("id", "name", "alias_id")
        if request.get(criterion)
    ]
    alias_name, accessor = str(request.get("alias_name", "")), str(request.get("alias_mount_accessor", ""))
    if bool(alias_name) != bool(accessor):
        raise BadRequest("both 'alias_name' and 'alias_mount_accessor' needs to be set")
    if alias_name:
        criteria.append(("alias", accessor, alias_name))
    if not criteria:
        raise BadRequest("query parameter not supplied")
    if len(criteria) > 1:
        raise BadRequest("query parameters conflict")
    if max(map(len, criteria[0])) > _VALUE_CHARACTERS_MAX:
        raise BadRequest(f"the lookup value has more than {_VALUE_CHARACTERS_MAX} characters")
    return criteria[0]


async def lookup_entity(engine: IdentityEngine, request: Request) -> Response | None:
    """Return the matching entity, or no response if there is none."""
    store = engine.store
    match _parse_query(request):
        case "id", value, _:
            matched_entity = store.get_entity_ignoring_merges(value)
        case "name", value, _:
            matched_entity = store.get_entity_by_name(value)
        case "alias_id", value, _:
            matched_entity = store.get_entity_by_alias_id(value)
        case _, accessor, name:
            matched_entity = store.get_entity_by_alias(accessor, name)
    return None if matched_entity is None else Response(data=entity.describe_entity(engine, matched_entity))


async def lookup_group(engine: IdentityEngine, request: Request) -> Response | None:
    """Return the matching group, or no response if there is none."""
    store = engine.store
    match _parse_query(request):
        case "id", value, _:
            matched_group = store.get_group(value)
        case "name", value, _:
            matched_group = store.get_group_by_name(value)
        case "alias_id", value, _:
            matched_group = store.get_group_by_alias_id(value)
        case _, accessor, name:
            matched_group = store.get_group_by_alias(accessor, name)
    return None if matched_group is None else Response(data=group.describe_group(engine, matched_group))


_FIELDS: Final[dict[str, Field]] = {
    "id": Text("ID of the entity or group."),
    "name": Text("Name of the entity or group."),
    "alias_id": Text("ID of an alias."),
    "alias_name": Text("Name of an alias; needs alias_mount_accessor."),
    "alias_mount_accessor": Text(
        "Accessor of the alias's mount; needs alias_name.", values_from="/sys/auth", label="Auth method"
    ),
}

PATHS = (
    Path(
        "lookup/entity",
        fields=_FIELDS,
        update=lookup_entity,
        where=Where.ANY_NODE,
        response_fields=responses.ENTITY,
        write_exposure=Exposure.NOTHING,
        help="Look up an entity.",
    ),
    Path(
        "lookup/group",
        fields=_FIELDS,
        update=lookup_group,
        where=Where.ANY_NODE,
        response_fields=responses.GROUP,
        write_exposure=Exposure.NOTHING,
        help="Look up a group.",
    ),
)
