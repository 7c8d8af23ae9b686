"""Map a client's users to entities and aliases. Each function runs in one transaction over `identity/`."""

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.merge import enforce_tenant_limit
from strongroom_node.engines.identity.scim.messages import Change, build_conflict, is_valid_name
from strongroom_node.identity import entities, groups, keys, offboarding, scim, scim_users
from strongroom_node.identity.keys import lowercase_name
from strongroom_node.identity.records import Entity
from strongroom_node.identity.scim import SCIMClient, SCIMResource
from strongroom_node.sdk.internal.scim import SCIMInvalid
from strongroom_storage.transaction import Transaction


def find_linked_user(tx: Transaction, client: SCIMClient, change: Change) -> Entity | None:
    """Return the unconfirmed user that logs in under the name which a change assigns, or None."""
    if not client.alias_mount_accessor:
        holder = entities.get_by_name(tx, change.name)
    else:
        alias_name = client.select_alias_name(change.name, change.attributes)
        holder = entities.get_by_alias(tx, client.alias_mount_accessor, alias_name)
    return holder if holder is not None and scim.is_unconfirmed(tx, client, "user", holder.id) else None


def put_user(engine: IdentityEngine, tx: Transaction, client: SCIMClient, user_id: str, change: Change) -> str:
    """Update a user that the client manages, or create one if `user_id` is empty. Return the user's ID.

    A user whom an administrator has disabled stays disabled, whatever the change assigns to `active`.
    """
    now = engine.store.now()
    before = entities.get(tx, user_id)
    linked = find_linked_user(tx, client, change) if client.alias_mount_accessor else None
    if (
        before is not None
        and linked is not None
        and linked.id != before.id
        and not (before.disabled or linked.disabled)
    ):
        # The person logged in under a new name before the provider sent it, and an administrator linked that entity.
        before = merge_duplicate(engine, tx, client, before, linked, takes_alias=True)
    entity = before or entities.build_entity(tx, now, change.name)
    if change.active and entity.disabled and scim.is_deactivated_by(tx, client, entity.id):
        scim.clear_deactivation(tx, entity.id)
        entity = msgspec.structs.replace(entity, disabled=False)
    _claim_entity_name(tx, client, change.name, entity.id, now)
    # A disabled user keeps the alias. Under a new name, a login with the old one would create an enabled entity.
    if before is None or not (entity.disabled or change.active is False):
        alias_name = client.select_alias_name(change.name, change.attributes)
        if _needs_new_alias(tx, client, entity, alias_name):
            entity = set_alias(engine, tx, client, entity, alias_name)
    entity = msgspec.structs.replace(entity, name=change.name)
    if entity != before:
        entity = msgspec.structs.replace(entity, updated=now)
        entities.put(tx, before, entity)
    if change.active is False:
        _deactivate(engine, tx, client, entity)
    if scim.is_unconfirmed(tx, client, "user", entity.id):
        _attribute_memberships_to_logins(tx, entity.id)
    scim.put_resource(tx, client, "user", entity.id, SCIMResource(attributes=change.attributes, updated=now))
    return entity.id


def _attribute_memberships_to_logins(tx: Transaction, entity_id: str) -> None:
    """Keep the memberships that have no recorded writer from passing for the client's once it confirms the user."""
    for group_id in groups.list_direct_groups(tx, entity_id):
        if scim.get_owner(tx, "group", group_id) and groups.get_writer(tx, group_id, entity_id) == keys.PRESENT:
            groups.set_writer(tx, group_id, entity_id, keys.WRITTEN_BY_LOGIN)


def _needs_new_alias(tx: Transaction, client: SCIMClient, entity: Entity, name: str) -> bool:
    """Return whether to write the alias. It keeps the case of the logins, unless the provider has changed its own."""
    alias = entity.get_alias(client.alias_mount_accessor)
    resource = scim.get_resource(tx, client, "user", entity.id)
    if alias is None or resource is None:
        return bool(client.alias_mount_accessor)
    if lowercase_name(alias.name) != lowercase_name(name):
        return bool(name)
    previous_name = client.select_alias_name(entity.name, resource.attributes)
    return (
        not resource.is_unconfirmed and previous_name != name and lowercase_name(previous_name) == lowercase_name(name)
    )


def set_alias(engine: IdentityEngine, tx: Transaction, client: SCIMClient, entity: Entity, name: str) -> Entity:
    """Return the entity with an alias of this name on the client's auth method. The caller stores the entity."""
    now = engine.store.now()
    mount = engine.find_mount(client.alias_mount_accessor)
    if mount is None:
        raise SCIMInvalid("invalidValue", "the auth method of the client's alias_mount_accessor no longer exists")
    if not is_valid_name(name):
        raise SCIMInvalid("invalidValue", f"{client.alias_attribute} must be the name under which the user logs in")
    _claim_alias_name(tx, client, name, entity.id, now)
    alias = entity.get_alias(mount.accessor)
    if alias is None:
        alias = entities.build_alias(entity.id, mount.accessor, mount.type, name, now)
    else:
        alias = msgspec.structs.replace(alias, name=name, exact_case_name="", updated=now)
    other_aliases = (other for other in entity.aliases if other.id != alias.id)
    return msgspec.structs.replace(entity, aliases=(*other_aliases, alias))


def merge_duplicate(
    engine: IdentityEngine, tx: Transaction, client: SCIMClient, user: Entity, duplicate: Entity, *, takes_alias: bool
) -> Entity:
    """Merge a person's second entity into their user, whose ID the provider knows. Raises BadRequest.

    If the client or an administrator has offboarded the user, that now extends to the duplicate's tokens.
    """
    if engine.store.ancestors:
        enforce_tenant_limit(tx, [duplicate.id])
    user = scim_users.merge(tx, engine.store.mfa, client, user, duplicate, engine.store.now(), takes_alias=takes_alias)
    is_deactivated = scim.is_deactivated_by(tx, client, user.id)
    if user.disabled and offboarding.get(tx, user.id) is not None:
        user = engine.start_offboarding(tx, user)
    if is_deactivated:
        scim.record_deactivation(tx, client, user.id)
    return user


def _claim_entity_name(tx: Transaction, client: SCIMClient, name: str, claimant_id: str, now: int) -> None:
    """Free an entity name that a user has kept since the client deleted it. Raises SCIMConflict for other holders."""
    holder = entities.get_by_name(tx, name)
    if holder is None or holder.id == claimant_id:
        return
    if scim.get_owner(tx, "user", holder.id) is not None or not scim.is_deactivated_by(tx, client, holder.id):
        raise build_conflict(client, "userName is already the name of another entity")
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
        raise build_conflict(client, f"{client.alias_attribute} is already the name of another entity's alias")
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
