"""Map a client's users to entities and aliases. Each function runs in one transaction over `identity/`."""

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim.messages import Change
from strongroom_node.identity import entities, groups, scim
from strongroom_node.identity.records import Entity
from strongroom_node.identity.scim import SCIMClient, SCIMResource
from strongroom_node.sdk.internal._scim import SCIMConflict, SCIMInvalid
from strongroom_storage.transaction import Transaction


def put_user(engine: IdentityEngine, tx: Transaction, client: SCIMClient, user_id: str, change: Change) -> str:
    """Update a user that the client manages, or create one if `user_id` is empty. Return the user's ID."""
    now = engine.store.now()
    before = entities.get(tx, user_id)
    entity = before or entities.build_entity(tx, now, change.name)
    if change.active and entity.disabled:
        if not scim.is_deactivated_by(tx, client, entity.id):
            raise SCIMInvalid("mutability", "an administrator has disabled this user, and must enable the entity again")
        scim.clear_deactivation(tx, entity.id)
        entity = msgspec.structs.replace(entity, disabled=False)
    _claim_entity_name(tx, client, change.name, entity.id, now)
    entity = msgspec.structs.replace(entity, name=change.name)
    # A disabled user keeps the alias. Under a new name, a login with the old one would create an enabled entity.
    if before is None or not (entity.disabled or change.active is False):
        entity = _set_alias(engine, tx, client, entity, now)
    if entity != before:
        entity = msgspec.structs.replace(entity, updated=now)
        entities.put(tx, before, entity)
    if change.active is False:
        _deactivate(engine, tx, client, entity)
    scim.put_resource(tx, client, "user", entity.id, SCIMResource(attributes=change.attributes, updated=now))
    return entity.id


def _set_alias(engine: IdentityEngine, tx: Transaction, client: SCIMClient, entity: Entity, now: int) -> Entity:
    """Return the entity with an alias of its own name on the client's auth method."""
    accessor = client.alias_mount_accessor
    alias = entity.get_alias(accessor)
    if not accessor or (alias is not None and alias.name == entity.name):
        return entity
    mount = engine.find_mount(accessor)
    if mount is None:
        raise SCIMInvalid("invalidValue", "the auth method of the client's alias_mount_accessor no longer exists")
    _claim_alias_name(tx, client, entity.name, entity.id, now)
    if alias is None:
        alias = entities.build_alias(entity.id, accessor, mount.type, entity.name, now)
    else:
        alias = msgspec.structs.replace(alias, name=entity.name, exact_case_name="", updated=now)
    other_aliases = (other for other in entity.aliases if other.id != alias.id)
    return msgspec.structs.replace(entity, aliases=(*other_aliases, alias))


def _claim_entity_name(tx: Transaction, client: SCIMClient, name: str, claimant_id: str, now: int) -> None:
    """Free an entity name that a user has kept since the client deleted it. Raises SCIMConflict for other holders."""
    holder = entities.get_by_name(tx, name)
    if holder is None or holder.id == claimant_id:
        return
    if scim.get_owner(tx, "user", holder.id) is not None or not scim.is_deactivated_by(tx, client, holder.id):
        raise SCIMConflict("userName is already the name of another entity")
    entities.put(tx, holder, msgspec.structs.replace(holder, name=f"deleted_{holder.id}", updated=now))


def _claim_alias_name(tx: Transaction, client: SCIMClient, name: str, claimant_id: str, now: int) -> None:
    """Free an alias name that a user has kept since the client deactivated it, and then renamed or deleted it.

    Raises SCIMConflict for any other holder: the client would otherwise take over its logins, or evade an administrator
    who has disabled it.
    """
    holder = entities.get_by_alias(tx, client.alias_mount_accessor, name)
    if holder is None or holder.id == claimant_id:
        return
    if not scim.is_deactivated_by(tx, client, holder.id):
        raise SCIMConflict("userName is already the name of another entity's alias")
    aliases = tuple(alias for alias in holder.aliases if alias.mount_accessor != client.alias_mount_accessor)
    entities.put(tx, holder, msgspec.structs.replace(holder, aliases=aliases, updated=now))


def _deactivate(engine: IdentityEngine, tx: Transaction, client: SCIMClient, entity: Entity) -> None:
    """Offboard an entity. The client may enable it again only if no administrator had disabled it."""
    if scim.is_deactivated_by(tx, client, entity.id):
        return
    engine.start_offboarding(tx, entity)
    if not entity.disabled:
        scim.record_deactivation(tx, client, entity.id)


def delete_user(engine: IdentityEngine, tx: Transaction, client: SCIMClient, user_id: str, limit: int) -> int:
    """Offboard a user that the client manages, and remove it from the client's resources and groups.

    The entity remains, disabled and with its aliases. Without them, the next login would create an enabled entity.

    Returns the number of removed memberships. If that is `limit`, the user is only deactivated and needs another call.
    """
    entity = entities.get(tx, user_id)
    if entity is not None:
        _deactivate(engine, tx, client, entity)
    removed_count = 0
    for group_id in groups.list_direct_groups(tx, user_id):
        if scim.get_resource(tx, client, "group", group_id) is not None:
            groups.remove_member(tx, group_id, user_id)
            removed_count += 1
            if removed_count == limit:
                return removed_count
    scim.delete_resource(tx, client, "user", user_id)
    return removed_count
