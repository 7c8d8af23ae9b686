"""The `identity/entity` endpoints: create, read, update, delete and list entities."""

from collections.abc import Callable
from itertools import batched, islice
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import responses
from strongroom_node.engines.identity.engine import (
    IdentityEngine,
    IdentityName,
    describe_alias,
    describe_policies,
    list_record_names,
    parse_record_changes,
    summarize_alias,
)
from strongroom_node.identity import entities, groups, keys, scim
from strongroom_node.identity.records import Entity
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Field, Ignored, KeyValue, StringList, Text
from strongroom_node.sdk.parsing.timestamps import format_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.transaction import Transaction

_MEMBERSHIP_BATCH_SIZE: Final = 500
"""Number of memberships that one transaction removes when entities are deleted."""

_DELETE_BATCH_SIZE: Final = 500
"""Number of entities that one transaction deletes."""


def describe_entity(engine: IdentityEngine, entity: Entity) -> dict[str, Any]:
    """Return an entity in API format."""
    direct_ids, inherited_ids = engine.store.list_group_ids(entity.id)
    return {
        "aliases": [describe_alias(engine, alias) for alias in entity.aliases],
        "creation_time": format_micros(entity.created),
        "direct_group_ids": direct_ids,
        "disabled": entity.disabled,
        "group_ids": [*direct_ids, *inherited_ids],
        "id": entity.id,
        "inherited_group_ids": inherited_ids,
        "last_update_time": format_micros(entity.updated),
        "merged_entity_ids": list(entity.merged_ids) or None,
        "metadata": entity.metadata,
        "name": entity.name,
        "namespace_id": engine.system.namespace.id,
        "policies": describe_policies(entity),
        **scim.describe_owner(engine.store.view, "user", entity.id),
    }


async def read_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Read an entity by ID."""
    entity = engine.store.get_entity_ignoring_merges(request.fields["id"])
    return None if entity is None else Response(data=describe_entity(engine, entity))


async def read_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Read an entity by name."""
    entity = engine.store.get_entity_by_name(request.fields["name"])
    return None if entity is None else Response(data=describe_entity(engine, entity))


def _locate_by_name(engine: IdentityEngine, request: Request) -> RecordKeys:
    name = request.get("name", "")
    return _locate_entity(engine, engine.store.get_entity_by_name(name), name)


def _locate_by_id_or_name(engine: IdentityEngine, request: Request) -> RecordKeys:
    if not request.get("id"):
        return _locate_by_name(engine, request)
    return _locate_entity(engine, engine.store.get_entity_ignoring_merges(request.fields["id"]))


def _locate_entity(engine: IdentityEngine, entity: Entity | None, missing_name: str = "") -> RecordKeys:
    view = engine.store.view
    if entity is None:
        return view.locate_record(keys.ENTITY_NAME + keys.encode_name(missing_name))
    return view.locate_record(keys.ENTITY + entity.id, keys.ENTITY_NAME + keys.encode_name(entity.name))


def _parse_changes(request: Request) -> dict[str, Any]:
    changes = parse_record_changes(request)
    if request.has("disabled"):
        changes["disabled"] = request.fields["disabled"]
    return changes


async def _write_entity(
    engine: IdentityEngine, request: Request, find: Callable[[Transaction], Entity | None]
) -> Response | None:
    """Update the entity that `find` returns, or create one. Only a creation returns a response body."""
    changes, now = _parse_changes(request), engine.store.now()
    with engine.store.view.transaction() as tx:
        before = find(tx)
        base = before or entities.build_entity(tx, now, changes.get("name", ""))
        after = msgspec.structs.replace(base, **changes, updated=now)
        scim.check_entity_change(tx, before, after)
        if changes.get("disabled"):  # a SCIM client that had deactivated the user could otherwise enable it again
            scim.clear_deactivation(tx, after.id)
        entities.put(tx, before, after)
    await tx.commit()
    return None if before is not None else Response(data={"aliases": None, "id": base.id, "name": base.name})


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Update the entity with the provided ID or name, or create an entity."""

    def find(tx: Transaction) -> Entity | None:
        if request.get("id"):
            return _require_entity(tx, request.fields["id"])
        return entities.get_by_name(tx, request.fields["name"]) if request.get("name") else None

    return await _write_entity(engine, request, find)


async def write_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Update an entity by ID. Raise BadRequest if it does not exist."""
    return await _write_entity(engine, request, lambda tx: _require_entity(tx, request.fields["id"]))


async def write_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Create or update the entity with this name."""
    return await _write_entity(engine, request, lambda tx: entities.get_by_name(tx, request.fields["name"]))


def _require_entity(tx: Transaction, entity_id: str) -> Entity:
    entity = entities.get(tx, entity_id)
    if entity is None:
        raise BadRequest("entity not found from ID")
    return entity


async def delete_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete an entity by ID."""
    await _delete_entities(engine, [request.fields["id"]])
    return None


async def delete_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete an entity by name."""
    entity = engine.store.get_entity_by_name(request.fields["name"])
    if entity is not None:
        await _delete_entities(engine, [entity.id])
    return None


async def delete_batch(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete several entities by ID."""
    ids = request.get("entity_ids", [])
    if not ids:
        raise BadRequest("missing entity ids to delete")
    await _delete_entities(engine, ids)
    return None


async def _delete_entities(engine: IdentityEngine, ids: list[str]) -> None:
    async for entity_id in iter_time_sliced(ids):  # beforehand, because the deletion itself may disable an entity
        with engine.store.view.transaction() as tx:
            if (entity := entities.get(tx, entity_id)) is not None:
                scim.check_entity_change(tx, entity, None)
                engine.prepare_entity_deletion(tx, entity)
        await tx.commit()
    for batch in batched(ids, _DELETE_BATCH_SIZE, strict=False):
        await _delete_entity_batch(engine, batch)


async def _delete_entity_batch(engine: IdentityEngine, ids: tuple[str, ...]) -> None:
    has_more = True
    while has_more:
        with engine.store.view.transaction() as tx:
            existing = [entity for entity_id in dict.fromkeys(ids) if (entity := entities.get(tx, entity_id))]
            for entity in existing:
                scim.check_entity_change(tx, entity, None)
            has_more = _remove_excess_memberships(tx, existing)
            if not has_more:
                for entity in existing:
                    entities.delete(tx, entity)
                    engine.end_entity_access(tx, entity)
                engine.store.mfa.delete_for_entities(tx, [entity.id for entity in existing])
        await tx.commit()


def _remove_excess_memberships(tx: Transaction, members: list[Entity]) -> bool:
    """Remove one batch of memberships and return True, unless the entities have fewer than that.

    An entity is disabled as it leaves its first group, or its tokens would outlive that group's `deny` rules.
    """
    memberships = ((entity, group_id) for entity in members for group_id in groups.list_direct_groups(tx, entity.id))
    batch = list(islice(memberships, _MEMBERSHIP_BATCH_SIZE))
    if len(batch) < _MEMBERSHIP_BATCH_SIZE:
        return False
    for entity in {entity.id: entity for entity, _ in batch if not entity.disabled}.values():
        entities.put(tx, entity, msgspec.structs.replace(entity, disabled=True))
    for entity, group_id in batch:
        groups.remove_member(tx, group_id, entity.id)
    return True


async def list_ids(engine: IdentityEngine, request: Request) -> Response | None:
    """List entity IDs, with the name and aliases of each entity, and `disabled` if it is."""
    ids = engine.store.view.list_page(keys.ENTITY, *request.page)
    info = {}
    async for entity_id in iter_time_sliced(ids):
        entity = engine.store.read_entity_uncached(entity_id)
        if entity is not None:
            aliases = [summarize_alias(engine, alias) for alias in entity.aliases]
            state = {"disabled": True} if entity.disabled else {}
            info[entity_id] = pre_encode_if_many_records({"aliases": aliases, "name": entity.name, **state}, len(ids))
    return listing(ids, info)


async def list_names(engine: IdentityEngine, request: Request) -> Response | None:
    """List entity names in their original case."""
    return await list_record_names(engine, request, keys.ENTITY_NAME)


_FIELDS: Final[dict[str, Field]] = {
    "external_id": Ignored("external identifiers are a feature of Vault Enterprise; use metadata."),
    "scim_client_id": Ignored("use identity/scim/client/NAME/link."),
    "name": Text("Name of the entity.", common=True),
    "metadata": KeyValue("Metadata of the entity, also available to policy templates."),
    "policies": StringList(
        "Policies of the entity. Changes apply to its tokens immediately.", values_from="/sys/policies/acl", common=True
    ),
    "disabled": Bool("Whether the entity is disabled, which rejects its tokens."),
}
_ID: Final[dict[str, Field]] = {"id": Text("ID of the entity.")}

PATHS = (
    Path(
        "entity",
        fields={**_FIELDS, **_ID},
        update=write,
        locate_version=_locate_by_id_or_name,
        response_fields=responses.ENTITY,
        help="Create or update an entity.",
        title="Create an entity",
    ),
    Path(
        "entity/batch-delete",
        fields={"entity_ids": StringList("IDs of the entities.", values_from="/identity/entity/id", label="Entities")},
        update=delete_batch,
        help="Delete several entities.",
    ),
    Path("entity/id", fields=PAGE_FIELDS, list=list_ids, help="List entities by ID.", title="Entities by ID"),
    Path("entity/name", fields=PAGE_FIELDS, list=list_names, help="List entities by name."),
    Path(
        "entity/id/{id}",
        fields={**_FIELDS, **_ID},
        read=read_by_id,
        update=write_by_id,
        delete=delete_by_id,
        locate_version=_locate_by_id_or_name,
        response_fields=responses.ENTITY,
        help="Read, update or delete an entity.",
    ),
    Path(
        "entity/name/{name+}",
        fields={
            **_FIELDS,
            "name": IdentityName("Name of the entity."),
            "id": Ignored("the name in the path identifies the entity."),
        },
        read=read_by_name,
        update=write_by_name,
        delete=delete_by_name,
        locate_version=_locate_by_name,
        response_fields=responses.ENTITY,
        help="Create, read, update or delete an entity by name.",
        columns=("policies", "disabled"),
    ),
)
