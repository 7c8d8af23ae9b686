"""The metadata that a login writes to its alias.

Policy templates apply it to all tokens of the entity, so a login that may still be rejected defers the write.
"""

from dataclasses import replace
from typing import NamedTuple

import msgspec

from strongroom_node.identity import entities
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.policy.template import IdentityContext
from strongroom_storage.transaction import Transaction


class MetadataUpdate(NamedTuple):
    """The metadata that a login writes once it has passed MFA. A pending login stores it as an array."""

    alias_id: str
    metadata: dict[str, str] | None
    custom_metadata: dict[str, str] | None


def apply(alias: Alias, metadata: dict[str, str] | None, custom_metadata: dict[str, str] | None) -> Alias:
    """Return an alias with a login's metadata. `custom_metadata` is merged into the operator's."""
    merged = {**(alias.custom_metadata or {}), **custom_metadata} if custom_metadata else alias.custom_metadata
    return msgspec.structs.replace(alias, metadata=metadata, custom_metadata=merged)


def plan_update(
    entity: Entity | None, accessor: str, metadata: dict[str, str] | None, custom_metadata: dict[str, str] | None
) -> MetadataUpdate | None:
    """Return the update of an entity's alias on a mount, or None if the alias would not change."""
    alias = None if entity is None else entity.get_alias(accessor)
    if alias is None or apply(alias, metadata, custom_metadata) == alias:
        return None
    return MetadataUpdate(alias.id, metadata, custom_metadata)


def preview(context: IdentityContext, update: MetadataUpdate) -> IdentityContext:
    """Return an entity's context as it would be after an update."""
    aliases = (
        replace(
            alias,
            metadata=update.metadata or {},
            custom_metadata={**alias.custom_metadata, **(update.custom_metadata or {})},
        )
        if alias.id == update.alias_id
        else alias
        for alias in context.aliases
    )
    return replace(context, aliases=tuple(aliases))


def write(tx: Transaction, entity_id: str, update: MetadataUpdate, now: int) -> None:
    """Store an update, unless the alias has left the entity since the login."""
    entity = entities.get(tx, entity_id)
    if entity is None:
        return
    for alias in entity.aliases:
        if alias.id == update.alias_id and (updated := apply(alias, update.metadata, update.custom_metadata)) != alias:
            entities.put_alias(tx, entity, msgspec.structs.replace(updated, updated=now), now)
