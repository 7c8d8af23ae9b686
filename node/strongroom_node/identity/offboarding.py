"""The record of an entity's offboarding, which invalidates all of its earlier credentials.

See docs/design/access.md#offboarding.
"""

from collections.abc import Collection
from typing import Final, Protocol

import msgspec

from strongroom_node.identity import entities, keys
from strongroom_node.identity.records import Entity, encode
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


class Offboarding(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The latest offboarding of an entity ID. It is never deleted, so that no merge or import revives a token."""

    generation: int
    """How often the ID was offboarded. A credential is valid only if it carries this number."""
    time: float
    """Unix seconds."""
    merged_ids: tuple[str, ...] = ()
    """The IDs that had been merged into the entity. Each has a record of its own, for its generation."""
    is_pending: bool = False
    """Whether some of the entity's tokens, leases, shares or requests may still have to be revoked."""
    excluded_namespace_ids: tuple[str, ...] = ()
    """The descendant namespaces in which the caller was not allowed to revoke anything."""


decode_offboarding: Final = msgspec.msgpack.Decoder(Offboarding).decode


class Offboarder(Protocol):
    """Offboards the entities of one namespace. `core/offboarding` implements it."""

    def start(self, tx: Transaction, entity: Entity) -> Entity:
        """Disable an entity, invalidate its tokens and schedule the revocation of the rest. Raises BadRequest."""

    async def finish(self, entity_id: str) -> bool:
        """Run a pending revocation for a limited time. Return whether it is complete."""

    async def build_indexes(self) -> None:
        """Index the tokens and leases by entity, so that an offboarding reads only the person's own."""

    async def list_distinct_tokens(self, entity_id: str) -> list[TokenEntry]:
        """Return an entity's valid service tokens: the last to expire for each role and set of policies."""

    def is_token_role_open(self, name: str) -> bool:
        """Return whether a token role turns its callers' policies into periodic orphans, which offboarding misses."""


def get(source: StorageView | Transaction, entity_id: str) -> Offboarding | None:
    """Return the latest offboarding of exactly this ID from a view of `identity/`, or None."""
    return source.get_cached(keys.ENTITY_OFFBOARDED + entity_id, decode_offboarding) if keys.is_id(entity_id) else None


def put(tx: Transaction, entity_id: str, offboarding: Offboarding) -> None:
    """Store the state of an offboarding."""
    tx.put(keys.ENTITY_OFFBOARDED + entity_id, encode(offboarding))


def begin(tx: Transaction, entity: Entity, now: float, excluded_namespace_ids: Collection[str]) -> Entity:
    """Disable an entity and start a new generation for each of its IDs. Return the entity as it is stored now."""
    for entity_id in (entity.id, *entity.merged_ids):
        previous = get(tx, entity_id) or Offboarding(generation=0, time=now)
        offboarding = msgspec.structs.replace(previous, generation=previous.generation + 1, time=now)
        if entity_id == entity.id:
            excluded_ids = set(excluded_namespace_ids)
            if previous.is_pending:  # a caller with fewer permissions must not cancel a part of an earlier revocation
                excluded_ids &= set(previous.excluded_namespace_ids)
            offboarding = msgspec.structs.replace(
                offboarding,
                merged_ids=entity.merged_ids,
                is_pending=True,
                excluded_namespace_ids=tuple(sorted(excluded_ids)),
            )
        put(tx, entity_id, offboarding)
    # Writing the entity also invalidates its cached generations.
    disabled_entity = msgspec.structs.replace(entity, disabled=True, updated=seconds_to_micros(now))
    entities.put(tx, entity, disabled_entity)
    return disabled_entity


def restore(tx: Transaction, entity_id: str, lost: Offboarding) -> bool:
    """Store a lost offboarding as pending, and disable the entity. Return False if its generation was reached."""
    current = get(tx, entity_id)
    if current is not None and current.generation >= lost.generation:
        return False
    put(tx, entity_id, msgspec.structs.replace(lost, is_pending=True))
    target_id = (tx.get(keys.ENTITY_MERGED + entity_id) or b"").decode()
    if (entity := entities.get(tx, target_id or entity_id)) is not None:
        # The target of a merge stays as it is. It is written only to invalidate its cached generations.
        entities.put(tx, entity, msgspec.structs.replace(entity, disabled=entity.disabled or not target_id))
    return True
