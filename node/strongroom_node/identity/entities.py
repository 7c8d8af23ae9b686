"""Modify entities and their aliases. Each function runs in one transaction over `identity/`."""

from collections.abc import Sequence

import msgspec

from strongroom_node.identity import alias_index, blocked_users, groups, keys
from strongroom_node.identity.records import Alias, Entity, decode_entity, encode
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_bytes, random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


def get(tx: StorageView | Transaction, entity_id: str) -> Entity | None:
    """Return an entity by ID, as the transaction sees it."""
    return tx.get_cached(keys.ENTITY + entity_id, decode_entity) if keys.is_id(entity_id) else None


def get_by_name(tx: Transaction, name: str) -> Entity | None:
    """Return the entity with this name, or None."""
    index_entry = tx.get(keys.ENTITY_NAME + keys.encode_name(name))
    return None if index_entry is None else get(tx, keys.unpack_pair(index_entry)[0])


def get_by_alias(tx: StorageView | Transaction, accessor: str, name: str) -> Entity | None:
    """Return the entity that has this alias name on the mount, or None."""
    index_entry = alias_index.find_entry(tx, accessor, name)
    return None if index_entry is None else get(tx, index_entry[1])


def build_entity(tx: Transaction, now: int, name: str = "") -> Entity:
    """Build an entity without storing it. Generate a unique name if none is provided."""
    while not name:
        generated_name = f"entity_{random_bytes(4).hex()}"
        name = generated_name if get_by_name(tx, generated_name) is None else ""
    return Entity(id=random_uuid(), name=name, created=now, updated=now)


def build_alias(entity_id: str, accessor: str, mount_type: str, name: str, now: int) -> Alias:
    """Build an alias without storing it."""
    return Alias(
        id=random_uuid(),
        owner=entity_id,
        name=name,
        mount_accessor=accessor,
        mount_type=mount_type,
        created=now,
        updated=now,
    )


def put(tx: Transaction, before: Entity | None, after: Entity) -> None:
    """Write an entity and update its indexes. Raise BadRequest if another entity has its name or one of its aliases."""
    name_key = keys.encode_name(after.name)
    name_entry = tx.get(keys.ENTITY_NAME + name_key)
    if name_entry is not None and keys.unpack_pair(name_entry)[0] != after.id:
        raise BadRequest("entity name is already in use")
    if before is not None and keys.encode_name(before.name) != name_key:
        tx.delete(keys.ENTITY_NAME + keys.encode_name(before.name))
    tx.put(keys.ENTITY_NAME + name_key, keys.pack_pair(after.id, after.name))
    old_aliases = {} if before is None else {alias.id: alias for alias in before.aliases}
    new_aliases = {alias.id: alias for alias in after.aliases}
    for alias in old_aliases.values():
        if new_aliases.get(alias.id) != alias:
            _delete_alias_indexes(tx, alias)
    for alias in after.aliases:
        if old_aliases.get(alias.id) != alias:
            existing = alias_index.find_entry(tx, alias.mount_accessor, alias.name)
            if existing is not None and existing[0] != alias.id:
                raise BadRequest(
                    "alias with combination of mount accessor and name already exists: "
                    "it is already in use by another entity"
                )
            tx.put(keys.ALIAS + alias.id, alias.owner.encode())
            alias_index.put_entry(tx, alias)
            blocked_users.delete(tx, alias.mount_accessor, alias.name)
    tx.put(keys.ENTITY + after.id, encode(after))


def delete(tx: Transaction, entity: Entity) -> None:
    """Delete an entity with its aliases and group memberships. The entity's tokens become unusable."""
    groups.remove_all_memberships(tx, entity.id)
    _delete_record(tx, entity)


def _delete_record(tx: Transaction, entity: Entity) -> None:
    for alias in entity.aliases:
        _delete_alias_indexes(tx, alias)
    for merged_id in entity.merged_ids:
        tx.delete(keys.ENTITY_MERGED + merged_id)
    tx.delete(keys.ENTITY_NAME + keys.encode_name(entity.name))
    tx.delete(keys.ENTITY + entity.id)


def put_alias(tx: Transaction, entity: Entity, alias: Alias, now: int) -> Entity:
    """Add an alias to an entity, or replace the alias that has the same ID."""
    other_aliases = tuple(other for other in entity.aliases if other.id != alias.id)
    if any(other.mount_accessor == alias.mount_accessor for other in other_aliases):
        raise BadRequest("Alias already exists for requested entity and mount accessor")
    after = msgspec.structs.replace(entity, aliases=(*other_aliases, alias), updated=now)
    put(tx, get(tx, entity.id), after)
    return after


def remove_alias(tx: Transaction, entity: Entity, alias_id: str, now: int) -> Entity:
    """Remove an alias from an entity."""
    aliases = tuple(alias for alias in entity.aliases if alias.id != alias_id)
    after = msgspec.structs.replace(entity, aliases=aliases, updated=now)
    put(tx, entity, after)
    return after


def merge(
    tx: Transaction, target: Entity, sources: Sequence[Entity], kept_alias_ids: frozenset[str], now: int
) -> Entity:
    """Merge the source entities into the target, so that their IDs resolve to the target.

    If two entities have an alias on the same mount, the alias whose ID is in `kept_alias_ids` is retained. Raises
    BadRequest unless exactly one of the two is in `kept_alias_ids`.
    """
    aliases = {alias.mount_accessor: alias for alias in target.aliases}
    merged_ids = list(target.merged_ids)
    policies = dict.fromkeys(target.policies)
    for source in sources:
        _merge_aliases(aliases, target, source, kept_alias_ids, now)
        groups.move_memberships(tx, source.id, target.id)
        _delete_record(tx, source)
        merged_ids += (source.id, *source.merged_ids)
        for source_id in (source.id, *source.merged_ids):
            tx.put(keys.ENTITY_MERGED + source_id, target.id.encode())
        policies |= dict.fromkeys(source.policies)
    merged = msgspec.structs.replace(
        target, aliases=tuple(aliases.values()), merged_ids=tuple(merged_ids), policies=tuple(policies), updated=now
    )
    put(tx, target, merged)
    return merged


def _merge_aliases(
    aliases: dict[str, Alias], target: Entity, source: Entity, kept_alias_ids: frozenset[str], now: int
) -> None:
    """Add the source's aliases to the target's `aliases`, which are keyed by mount accessor."""
    for alias in source.aliases:
        conflicting_alias = aliases.get(alias.mount_accessor)
        if conflicting_alias is not None and (conflicting_alias.id in kept_alias_ids) == (alias.id in kept_alias_ids):
            raise BadRequest(
                "the entities to be merged have conflicting aliases on the same mount: specify exactly one alias "
                f"ID of the mount {alias.mount_accessor} in 'conflicting_alias_ids_to_keep'"
            )
        if conflicting_alias is None or alias.id in kept_alias_ids:
            aliases[alias.mount_accessor] = msgspec.structs.replace(
                alias, owner=target.id, updated=now, merged_from=(*alias.merged_from, source.id)
            )


def _delete_alias_indexes(tx: Transaction, alias: Alias) -> None:
    tx.delete(keys.ALIAS + alias.id)
    alias_index.delete_entry(tx, alias)
