"""Keep people deleted, disabled and offboarded, and keep their second factors as they are now."""

from msgspec.structs import replace

from strongroom_node.identity import entities, groups, keys, offboarding, scim
from strongroom_node.identity.mfa.records import ENTITY_PREFIXES, LOGIN_PREFIX, METHOD_PREFIX
from strongroom_node.identity.mount_aliases import ENTITY_ALIAS_PREFIX, decode_alias
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.restore.comparison import Comparison, NamespaceComparison
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_storage.transaction import Transaction


async def keep_people(namespace: NamespaceComparison) -> None:
    """Apply the decisions about one namespace's entities."""
    identity = namespace.records.narrow("identity/")
    await _delete_entities(namespace, identity)
    await _delete_aliases(namespace, identity)
    trashed_aliases = await _load_trashed_aliases(namespace)
    async for difference in identity.narrow(keys.ENTITY).iter_differences():
        if (entity := entities.get(identity.current, difference.key)) is not None and entity.disabled:
            aliases = [alias for owner in (entity.id, *entity.merged_ids) for alias in trashed_aliases.get(owner, ())]
            _disable_person(namespace, identity, replace(entity, aliases=(*entity.aliases, *aliases)))
    await _copy_offboardings(identity)
    await _remove_provisioned_members(identity)
    await _copy_second_factors(namespace, identity)
    for directory in (f"mfa/{LOGIN_PREFIX}", "oidc/grant/"):  # completed logins, and used authorization codes
        single_use = namespace.records.narrow(directory)
        async for key in single_use.iter_deleted():
            single_use.copy(key)


async def _load_trashed_aliases(namespace: NamespaceComparison) -> dict[str, list[Alias]]:
    """Return the aliases of the restored auth methods that are currently in the trash, by the ID of their entity."""
    aliases: dict[str, list[Alias]] = {}
    for mount in namespace.restored.mounts.all().values():
        if mount.is_auth:
            backup = namespace.records.narrow(mount.storage_prefix + ENTITY_ALIAS_PREFIX)
            async for difference in backup.iter_differences():
                if (packed := backup.current.get(difference.key)) is not None:
                    alias = decode_alias(packed)
                    aliases.setdefault(alias.owner, []).append(alias)
    return aliases


async def _delete_entities(namespace: NamespaceComparison, identity: Comparison) -> None:
    async for entity_id in identity.narrow(keys.ENTITY).iter_deleted():
        entity = entities.get(identity.restored, entity_id)
        is_merged = identity.current.get_modify_index(keys.ENTITY_MERGED + entity_id)
        if entity is None or is_merged or entity.disabled:  # without a disabled entity, a login would get a new one
            continue
        with identity.restored.transaction() as tx:
            if offboarding.get(identity.current, entity_id) != offboarding.get(tx, entity_id):
                entities.put(tx, entity, replace(entity, disabled=True))
            elif not _is_gone_with_its_mounts(namespace, entity):
                if (client := scim.get_owner(tx, "user", entity_id)) is not None:
                    scim.delete_resource(tx, client, "user", entity_id)
                entities.delete(tx, entity)
                namespace.restored.identity.mfa.delete_for_entities(tx, [entity_id])
                identity.counts["deleted entities"] += 1


def _is_gone_with_its_mounts(namespace: NamespaceComparison, entity: Entity) -> bool:
    """Return whether all auth methods of an entity were disabled too, as by `terraform destroy`."""
    is_enabled = [namespace.is_enabled(alias.mount_accessor) for alias in entity.aliases]
    return not namespace.has_current_data or (bool(is_enabled) and not any(is_enabled))


async def _delete_aliases(namespace: NamespaceComparison, identity: Comparison) -> None:
    async for alias_id in identity.narrow(keys.ALIAS).iter_deleted():
        entity = namespace.restored.identity.get_entity_by_alias_id(alias_id)
        if entity is None or entities.get(identity.current, entity.id) is None:
            continue
        if any(alias.id == alias_id and namespace.is_enabled(alias.mount_accessor) for alias in entity.aliases):
            with identity.restored.transaction() as tx:
                entities.remove_alias(tx, entity, alias_id, seconds_to_micros(namespace.restored.now()))
            identity.counts["deleted aliases"] += 1


def _disable_person(namespace: NamespaceComparison, identity: Comparison, current: Entity) -> None:
    """Disable every entity that a currently disabled person would get, and store theirs if the snapshot lacks it."""
    with identity.restored.transaction() as tx:
        was_disabled = (stored := entities.get(tx, current.id)) is not None and stored.disabled
        aliases = [
            alias for alias in current.aliases if namespace.restored.mounts.get_by_accessor(alias.mount_accessor)
        ]
        holders = {alias.id: entities.get_by_alias(tx, alias.mount_accessor, alias.name) for alias in aliases}
        for entity_id in {*current.merged_ids, *(holder.id for holder in holders.values() if holder)}:
            if (entity := entities.get(tx, entity_id)) is not None:
                entities.put(tx, entity, replace(entity, disabled=True))
        before = entities.get(tx, current.id)
        entity = before or _build_later_entity(tx, current)
        by_accessor = {alias.mount_accessor: alias for alias in entity.aliases}
        by_accessor |= {
            alias.mount_accessor: replace(alias, owner=entity.id) for alias in aliases if holders[alias.id] is None
        }
        entities.put(tx, before, replace(entity, disabled=True, aliases=tuple(by_accessor.values())))
        client = scim.get_owner(tx, "user", current.id)
        if client and scim.get_client(identity.current, client.name) and not _is_provisioned(identity, current.id):
            scim.delete_resource(tx, client, "user", current.id)
    identity.copy(scim.DEACTIVATED + current.id)  # it lets the provider enable the user again
    identity.counts["disabled entities"] += not was_disabled


def _build_later_entity(tx: Transaction, current: Entity) -> Entity:
    """Return an entity that was created after the snapshot, without the aliases and names that others have there."""
    name = current.name if entities.get_by_name(tx, current.name) is None else entities.build_entity(tx, 0).name
    return replace(current, name=name, aliases=(), merged_ids=())


def _is_provisioned(identity: Comparison, entity_id: str) -> bool:
    return scim.get_owner(identity.current, "user", entity_id) is not None


async def _copy_offboardings(identity: Comparison) -> None:
    """Copy the generations, which invalidate batch tokens. The replay of revocations resumes a pending offboarding."""
    async for difference in identity.narrow(keys.ENTITY_OFFBOARDED).iter_differences():
        restored = offboarding.get(identity.restored, difference.key)
        current = offboarding.get(identity.current, difference.key)
        if current and not current.is_pending and current.generation > (restored.generation if restored else 0):
            identity.copy(keys.ENTITY_OFFBOARDED + difference.key)


async def _remove_provisioned_members(identity: Comparison) -> None:
    """Repeat the removals that an identity provider has reported, through SCIM or at a login.

    A SCIM client never sends a removal again, and a member's other tokens would have the group until the next login.
    """
    async for key in identity.narrow(keys.GROUP_MEMBER).iter_deleted():
        group_id, _, entity_id = key.partition("/")
        client = scim.get_owner(identity.restored, "group", group_id)
        is_provisioned = client is not None and scim.get_client(identity.current, client.name) is not None
        group = groups.get(identity.current, group_id)
        if is_provisioned or (group and group.alias and entities.get(identity.current, entity_id)):
            with identity.restored.transaction() as tx:
                groups.remove_member(tx, group_id, entity_id)
            identity.counts["removed members of SCIM or external groups"] += 1


async def _copy_second_factors(namespace: NamespaceComparison, identity: Comparison) -> None:
    """Copy the TOTP secrets, passkeys, invitations and used passcodes, where both states have method and entity."""
    mfa = namespace.records.narrow("mfa/")
    for directory in ENTITY_PREFIXES:
        async for difference in mfa.iter_differences(directory):
            method_id, _, entity_id = difference.key.removeprefix(directory).partition("/")
            has_method = all(view.get_modify_index(METHOD_PREFIX + method_id) for view in (mfa.restored, mfa.current))
            if has_method and all(entities.get(view, entity_id) for view in (identity.restored, identity.current)):
                mfa.copy(difference.key)
