"""What a restore does with people: entities, aliases and second factors stay as they are, and groups are data."""

from collections.abc import Collection, Container
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from msgspec.structs import replace

from strongroom_node.identity import blocked_users, entities, groups, keys, offboarding, scim
from strongroom_node.identity.mfa.records import (
    ENFORCEMENT_PREFIX,
    ENTITY_PREFIXES,
    METHOD_PREFIX,
    decode_enforcement,
    encode,
)
from strongroom_node.identity.records import Entity, Group
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.restore.states import Outcome, RestoreStates

_GROUP_PREFIXES: Final = ("group/", "group-alias/", keys.ENTITY_GROUP, keys.ENTITY_MEMBERSHIP_MARKER)
_ENFORCEMENT_TARGETS: Final = ("auth_method_accessors", "identity_entity_ids", "identity_group_ids")


async def keep_people(
    namespace: RestoreStates, enabled: Container[str], emptied: Collection[str], later_ids: set[str]
) -> None:
    """Copy a namespace's current people into the restored state, and adjust its groups to them.

    `enabled` has the accessors of the current auth methods, and `emptied` those that return with the snapshot's users,
    aliases and blocks. `later_ids` has the accessors, and the ancestor namespaces' entities and groups, that the
    snapshot lacks. It gets this namespace's entities and groups.
    """
    identity = namespace.narrow("identity/", "identity/")
    entity_ids = await identity.compare_names(keys.ENTITY)
    later_ids.update(entity_ids.later, await identity.list_later(keys.GROUP))
    await _report_entities(identity, Outcome.KEPT, entity_ids.later)
    await _report_entities(identity, Outcome.CHANGED, entity_ids.changed)
    deleted = await _load_entities(identity, entity_ids.deleted)
    alias_owners = await _load_entities(identity, await _list_alias_owners(identity, emptied))
    provisioned = await _load_deleted_scim_groups(identity)
    clients = [scim.get_client_by_key(identity.restored, key) for key in await identity.list_deleted(scim.CLIENT)]
    returning_blocks = [blocked_users.build_directory(accessor) for accessor in emptied]
    excluded_prefixes = (*_GROUP_PREFIXES, *returning_blocks)
    await identity.copy("", is_excluded=lambda key: key.startswith(excluded_prefixes))
    await identity.copy_existing(*returning_blocks)
    await _return_scim_records(identity, clients, provisioned)
    returned_ids = set()
    async for entity in iter_time_sliced(alias_owners):
        if _return_aliases(identity, entity, enabled, emptied):
            returned_ids.add(entity.id)
    await _keep_groups(identity, later_ids, returned_ids)
    async for entity in iter_time_sliced(deleted):
        if entity.id not in returned_ids:
            _remove_memberships(identity, entity)
    mfa = namespace.narrow("mfa/", "identity/mfa/")
    await _keep_second_factors(mfa, returned_ids)
    await _keep_enforcements(mfa, later_ids)


async def _report_entities(identity: RestoreStates, outcome: Outcome, entity_ids: list[str]) -> None:
    async for entity_id in iter_time_sliced(entity_ids):
        if (entity := entities.get(identity.current, entity_id)) is not None:
            identity.report(outcome, f"entity/name/{entity.name}")


async def _load_entities(identity: RestoreStates, entity_ids: Collection[str]) -> list[Entity]:
    """Return the snapshot's entities. One that was offboarded since is disabled."""
    return [
        entity
        if offboarding.get(identity.restored, entity_id) == offboarding.get(identity.current, entity_id)
        else replace(entity, disabled=True)
        async for entity_id in iter_time_sliced(entity_ids)
        if (entity := entities.get(identity.restored, entity_id)) is not None
    ]


async def _list_alias_owners(identity: RestoreStates, accessors: Collection[str]) -> set[str]:
    indexes = [identity.restored.sub_view(f"{keys.ALIAS_NAME}{accessor}/") for accessor in accessors]
    return {
        keys.unpack_pair(index.get(name) or b"")[1]
        for index in indexes
        async for name in iter_time_sliced(index.list_page())
    }


def _return_aliases(identity: RestoreStates, former: Entity, enabled: Container[str], emptied: Container[str]) -> bool:
    """Give an entity the snapshot's aliases on the emptied auth methods. Return whether the entity itself returns.

    It does unless it had an alias on a remaining method, which shows that the person was deleted on purpose.
    """
    with identity.restored.transaction() as tx:
        entity = entities.get(tx, (tx.get(keys.ENTITY_MERGED + former.id) or b"").decode() or former.id)
        is_deleted = entity is None
        if entity is None:
            if any(alias.mount_accessor in enabled for alias in former.aliases):
                return False
            entity = replace(former, aliases=(), merged_ids=())
            while entities.get_by_name(tx, entity.name) is not None:
                entity = replace(entity, name=f"{entity.name}-restored")
            entities.put(tx, None, entity)
            identity.report(Outcome.RETURNED, f"entity/name/{entity.name}")
        for alias in former.aliases:
            if alias.mount_accessor in emptied:
                with suppress(BadRequest):  # two entities with aliases on this method were merged since
                    entity = entities.put_alias(tx, entity, replace(alias, owner=entity.id), entity.updated)
    return is_deleted


def _remove_memberships(identity: RestoreStates, entity: Entity) -> None:
    with identity.restored.transaction() as tx:
        if target_id := tx.get(keys.ENTITY_MERGED + entity.id):
            groups.move_memberships(tx, entity.id, target_id.decode())
        else:
            groups.remove_all_memberships(tx, entity.id)
            identity.report(Outcome.STILL_DELETED, f"entity/name/{entity.name}")


type _ProvisionedGroup = tuple[str, scim.SCIMClient, scim.SCIMResource]


async def _load_deleted_scim_groups(identity: RestoreStates) -> list[_ProvisionedGroup]:
    return [
        (group_id, client, resource)
        async for group_id in iter_time_sliced(await identity.list_deleted(keys.GROUP))
        if (client := scim.get_owner(identity.restored, "group", group_id)) is not None
        and (resource := scim.get_resource(identity.restored, client, "group", group_id)) is not None
    ]


async def _return_scim_records(
    identity: RestoreStates, clients: list[scim.SCIMClient | None], provisioned: list[_ProvisionedGroup]
) -> None:
    """Store the deleted SCIM clients again, and let each client manage its groups that return."""
    async for client in iter_time_sliced(clients):
        with identity.restored.transaction() as tx:
            if client is not None and scim.get_client_by_principal(tx, client.principal) is None:
                scim.put_client(tx, None, client)
                identity.report(Outcome.RETURNED, f"scim/client/{client.name}")
    async for group_id, former_client, resource in iter_time_sliced(provisioned):
        with identity.restored.transaction() as tx:
            if (client := scim.get_client(tx, former_client.name)) is not None and client.id == former_client.id:
                scim.put_resource(tx, client, "group", group_id, resource)


async def _keep_groups(identity: RestoreStates, later_ids: Container[str], returned_ids: Container[str]) -> None:
    """Keep the later groups and the memberships of later entities, without which a token would lose its denials."""
    async for group_id in iter_time_sliced(await identity.list_later(keys.GROUP)):
        if (group := groups.get(identity.current, group_id)) is not None:
            _put_later_group(identity, group)
    async for name in iter_time_sliced(await identity.list_differences(keys.GROUP_MEMBER)):
        group_id, _, entity_id = name.partition("/")
        is_later = group_id in later_ids or entity_id in later_ids
        if is_later or (entity_id not in returned_ids and _has_provider(identity, group_id)):
            with identity.restored.transaction() as tx:
                if writer := groups.get_writer(identity.current, group_id, entity_id):
                    groups.add_member(tx, group_id, entity_id, writer)
                else:
                    groups.remove_member(tx, group_id, entity_id)
    async for name in iter_time_sliced(await identity.list_later(keys.GROUP_CHILD)):
        parent_id, _, child_id = name.partition("/")
        is_later = parent_id in later_ids or child_id in later_ids
        with identity.restored.transaction() as tx:
            if is_later and child_id not in groups.list_ancestors(tx, [parent_id]):
                groups.link_child(tx, parent_id, child_id)


def _put_later_group(identity: RestoreStates, group: Group) -> None:
    """Store a later group. The snapshot's groups keep their names and aliases, to which its policies refer."""
    with identity.restored.transaction() as tx:
        name = group.name
        while groups.get_by_name(tx, name) is not None:
            name += "-later"
        alias = None if group.alias is None or groups.is_alias_in_use(tx, group.alias) else group.alias
        groups.put(tx, None, replace(group, name=name, alias=alias))
    identity.report(Outcome.KEPT, f"group/name/{name}")
    if name != group.name:
        identity.report_rename(f"group/name/{group.name}", f"group/name/{name}")


def _has_provider(identity: RestoreStates, group_id: str) -> bool:
    """Return whether an identity provider currently decides a group's members. It never repeats a removal."""
    group = groups.get(identity.current, group_id)
    client = scim.get_owner(identity.restored, "group", group_id)
    is_provisioned = client is not None and scim.get_client(identity.current, client.name) is not None
    return is_provisioned or (group is not None and group.alias is not None)


async def _keep_second_factors(mfa: RestoreStates, returned_ids: Container[str]) -> None:
    """Copy the enrollments. A method or an entity that returns has those of the snapshot."""
    method_ids = set(await mfa.list_deleted(METHOD_PREFIX))

    def is_from_snapshot(key: str) -> bool:
        method_id, _, entity_id = key.partition("/")[2].partition("/")
        is_returning = method_id in method_ids or entity_id in returned_ids
        return key.startswith(ENFORCEMENT_PREFIX) or (
            is_returning and key.startswith((METHOD_PREFIX, *ENTITY_PREFIXES))
        )

    await mfa.copy("", is_excluded=is_from_snapshot)
    for method_id in method_ids:
        mfa.report(Outcome.RETURNED, f"method/{method_id}")


async def _keep_enforcements(mfa: RestoreStates, later_ids: Container[str]) -> None:
    """Keep the later enforcements, and the later targets of the others, whose logins would lose their second factor."""
    async for name in iter_time_sliced(await mfa.list_changed(ENFORCEMENT_PREFIX)):
        key = ENFORCEMENT_PREFIX + name
        saved, current = (view.get_cached(key, decode_enforcement) for view in (mfa.restored, mfa.current))
        if saved is not None and current is not None:
            targets = {
                field: (*getattr(saved, field), *(each for each in getattr(current, field) if each in later_ids))
                for field in _ENFORCEMENT_TARGETS
            }
            with mfa.restored.transaction() as tx:
                tx.put(key, encode(replace(saved, **targets)))
    for name in await mfa.copy_later(ENFORCEMENT_PREFIX):
        mfa.report(Outcome.KEPT, f"login-enforcement/{unquote(name)}")
