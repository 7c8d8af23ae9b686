"""Map a client's groups to identity groups. Those that it creates are internal; a linked one keeps its type."""

import re
from collections.abc import Iterable
from typing import Final

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim.messages import Change, build_conflict
from strongroom_node.identity import groups, keys, memberships, scim
from strongroom_node.identity.groups import MemberChange, RecordReader
from strongroom_node.identity.records import Group
from strongroom_node.identity.scim import SCIMClient, SCIMResource
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.scim import SCIMConflict, SCIMInvalid
from strongroom_storage.transaction import Transaction

MEMBERSHIP_BATCH_SIZE: Final = 1000
"""Number of memberships that one transaction changes, as in `identity/group`. Changes up to this size are atomic."""
_FORMER_NAMES_MAX: Final = 16
"""Bounds a group's record. A stale role is reported from the first rename on."""

_OBJECT_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_GROUP_NAME_MARKER: Final = re.compile(r"group_names|groups\.names", re.IGNORECASE)
_TEMPLATE_GROUP_NAME: Final = re.compile(r"identity\.groups\.names\.([^.]*)\.")


def find_linked_group(tx: Transaction, client: SCIMClient, change: Change) -> Group | None:
    """Return the unconfirmed group that a creation means. Entra ID's claim has the `externalId`, Okta's the name.

    An external group never matches by its own name: the provider's group of that name may be another team.
    """
    names = (change.attributes.get("externalId", ""), change.name) if client.alias_mount_accessor else ()
    candidates = [_get_by_alias(tx, client, name) for name in names]
    renamed_ids = tx.list_page(scim.build_display_name_prefix(client, change.name), limit=1)
    namesakes = (groups.get_by_name(tx, change.name), *(groups.get(tx, group_id) for group_id in renamed_ids))
    candidates += [each for each in namesakes if each is not None and each.type == "internal"]
    return next((each for each in candidates if each and scim.is_unconfirmed(tx, client, "group", each.id)), None)


def _require_same_object_id(group: Group, change: Change) -> None:
    """Raise SCIMConflict unless a change has the ID in a group's alias. Any group can be named after that ID."""
    alias_name = "" if group.alias is None else group.alias.name
    if _OBJECT_ID.fullmatch(alias_name) and alias_name.lower() != change.attributes.get("externalId", "").lower():
        raise SCIMConflict("externalId must be the object ID that the linked group has as its alias")


def _get_by_alias(tx: Transaction, client: SCIMClient, name: str) -> Group | None:
    index_entry = tx.get(f"{keys.GROUP_ALIAS_NAME}{client.alias_mount_accessor}/{keys.encode_name(name)}")
    return None if index_entry is None else groups.get(tx, keys.unpack_pair(index_entry)[1])


def find_pushed_group(store: IdentityStore, client: SCIMClient, group: Group) -> Group | None:
    """Return the client's group for the same team as an external group that no client manages, or None."""
    view = store.view
    alias = group.alias
    if alias is None or alias.mount_accessor != client.alias_mount_accessor or scim.get_owner(view, "group", group.id):
        return None
    group_ids = view.list_page(scim.build_external_id_prefix(client, "group", alias.name), limit=1)
    if not group_ids and not _OBJECT_ID.fullmatch(alias.name):  # any owner of a group could name it after another's ID
        holder = store.get_group_by_name(alias.name)
        resource = None if holder is None else scim.get_resource(view, client, "group", holder.id)
        if resource is not None and not resource.display_name:
            return holder
        group_ids = view.list_page(scim.build_display_name_prefix(client, alias.name), limit=1)
    return store.get_group(group_ids[0]) if group_ids else None


def nest_group_batch(tx: Transaction, client: SCIMClient, group: Group, pushed: Group, now: int) -> bool:
    """Replace an external group's members with the provider's group, which takes the alias. Return True when done.

    Both groups keep their IDs: the provider has stored one, and policies and MFA enforcements may refer to the other.
    """
    resource = scim.get_resource(tx, client, "group", pushed.id)
    if resource is None or group.alias is None:
        raise BadRequest(f"the group {pushed.id} has just changed; request a plan for the rest")
    groups.set_children(tx, group.id, [*groups.list_children(tx, group.id), pushed.id])
    for entity_id in tx.list_page(f"{keys.GROUP_MEMBER}{group.id}/", limit=MEMBERSHIP_BATCH_SIZE):
        user = scim.get_resource(tx, client, "user", entity_id)
        is_unreported = user is None or user.is_unconfirmed  # the provider has not reported this person's teams
        if is_unreported and groups.get_writer(tx, pushed.id, entity_id) is None:
            groups.add_member(tx, pushed.id, entity_id, keys.WRITTEN_BY_LOGIN)
    if groups.remove_members_batch(tx, group.id, MEMBERSHIP_BATCH_SIZE):
        return False
    alias = msgspec.structs.replace(group.alias, owner=pushed.id, updated=now)
    groups.put(tx, group, msgspec.structs.replace(group, type="internal", alias=None, updated=now))
    groups.put(tx, pushed, msgspec.structs.replace(pushed, type="external", alias=alias, updated=now))
    resource = msgspec.structs.replace(resource, display_name=resource.display_name or pushed.name)
    scim.put_resource(tx, client, "group", pushed.id, resource)
    return True


def get_claim_name(group: Group, resource: SCIMResource) -> str:
    """Return the name that a login's groups claim is expected to have for a client's group."""
    return group.alias.name if group.alias is not None else resource.display_name or group.name


def is_display_name_taken(tx: Transaction, client: SCIMClient, name: str, group_id: str) -> bool:
    """Return whether another of the client's groups has this `displayName`."""
    if any(each != group_id for each in tx.list_page(scim.build_display_name_prefix(client, name), limit=2)):
        return True
    holder = groups.get_by_name(tx, name)
    resource = None if holder is None or holder.id == group_id else scim.get_resource(tx, client, "group", holder.id)
    return resource is not None and not resource.display_name


def _follow_new_name(tx: Transaction, client: SCIMClient, group: Group, previous_name: str, change: Change) -> None:
    """Rename a linked group's alias if the groups claim has names. Each login would otherwise end a membership."""
    alias = group.alias
    if alias is None or alias.mount_accessor != client.alias_mount_accessor:
        return
    if keys.lowercase_name(alias.name) != keys.lowercase_name(previous_name):
        return
    if alias.name in {change.name, change.attributes.get("externalId")} or _OBJECT_ID.fullmatch(alias.name):
        return
    if (holder := _get_by_alias(tx, client, change.name)) is not None and holder.id != group.id:
        raise SCIMConflict("displayName is already the name of another group's alias")
    groups.put(tx, group, msgspec.structs.replace(group, alias=msgspec.structs.replace(alias, name=change.name)))


def put_group(engine: IdentityEngine, tx: Transaction, client: SCIMClient, group_id: str, change: Change) -> str:
    """Update a group that the client manages, or create one if `group_id` is empty. Return the group's ID.

    The group's own record is written only for a new name, because that invalidates every cached entity.
    """
    now = engine.store.now()
    before = groups.get(tx, group_id)
    group = before or groups.build_group(tx, now, change.name, "internal")
    if is_display_name_taken(tx, client, change.name, group.id):
        raise SCIMConflict("displayName is already the name of another group")
    stored = scim.get_resource(tx, client, "group", group.id)
    if stored is not None and stored.is_unconfirmed:
        _require_same_object_id(group, change)
    resource = SCIMResource(attributes=change.attributes, updated=now)
    if stored is not None and stored.display_name:
        resource = msgspec.structs.replace(resource, display_name=change.name)
        if not (stored.is_unconfirmed and keys.lowercase_name(group.name) == keys.lowercase_name(change.name)):
            _follow_new_name(tx, client, group, stored.display_name, change)
    elif before is None or before.name != change.name:
        holder = groups.get_by_name(tx, change.name)
        if holder is not None and holder.id != group.id:
            raise build_conflict(client, "displayName is already the name of another group")
        groups.put(tx, before, msgspec.structs.replace(group, name=change.name, updated=now))
    if stored is not None:
        current_name = get_claim_name(groups.get(tx, group.id) or group, resource)
        names = [name for name in (*stored.former_names, get_claim_name(group, stored)) if name != current_name]
        resource = msgspec.structs.replace(resource, former_names=tuple(names[-_FORMER_NAMES_MAX:]))
    scim.put_resource(tx, client, "group", group.id, resource)
    return group.id


def list_member_changes(tx: Transaction, group_id: str, change: Change) -> list[MemberChange]:
    """Return the memberships to change. The current members are read only if the request replaces all of them."""
    if not change.replaces_members:
        return list(change.members.items())
    member_ids = [entity_id for entity_id, is_member in change.members.items() if is_member]
    changes = dict(groups.compute_member_changes(tx, group_id, member_ids))
    if (group := groups.get(tx, group_id)) is not None and group.type == "external":
        changes |= dict.fromkeys(member_ids, True)  # the client becomes the writer of those that logins added
    return list(changes.items())


async def attribute_members_to_logins(store: IdentityStore, client: SCIMClient, group_id: str) -> None:
    """Record that logins wrote the members of an unconfirmed external group, before the client first writes it."""
    group = store.get_group(group_id)
    after = ""
    while group is not None and group.type == "external":
        with store.view.transaction() as tx:
            if not scim.is_unconfirmed(tx, client, "group", group_id):
                return
            page = tx.list_page(f"{keys.GROUP_MEMBER}{group_id}/", after, MEMBERSHIP_BATCH_SIZE)
            for entity_id in page:
                if not memberships.get_role(tx, group_id, entity_id):
                    groups.set_writer(tx, group_id, entity_id, keys.WRITTEN_BY_LOGIN)
        await tx.commit()
        if len(page) < MEMBERSHIP_BATCH_SIZE:
            return
        after = page[-1]


def require_own_user(source: RecordReader, client: SCIMClient, entity_id: str) -> None:
    """Raise SCIMInvalid unless the client manages this entity. The error does not reveal whether the entity exists."""
    owner = scim.get_owner(source, "user", entity_id)
    if owner is None or owner.id != client.id:
        raise SCIMInvalid("invalidValue", "a member must be the ID of a user of this client", entity_id[:64])


def change_members(tx: Transaction, client: SCIMClient, group_id: str, changes: Iterable[MemberChange]) -> None:
    """Add users of the client to its group, and remove members. Removing one that is absent has no effect."""
    for entity_id, is_added in changes:
        writer = groups.get_writer(tx, group_id, entity_id)
        is_member = writer is not None
        if is_added and not is_member:
            require_own_user(tx, client, entity_id)
        if is_added != is_member:
            groups.change_members(tx, group_id, [(entity_id, is_added)])
        if is_added and writer != keys.WRITTEN_BY_SCIM and scim.get_owner(tx, "user", entity_id) is not None:
            groups.set_writer(tx, group_id, entity_id, keys.WRITTEN_BY_SCIM)


def withdraw_group_batch(tx: Transaction, client: SCIMClient, group_id: str, now: int) -> bool:
    """Apply one batch of a provider's deletion of a group. Return True when done.

    A linked group is emptied and becomes unconfirmed again: its policies, alias and parents are an administrator's.
    """
    resource = scim.get_resource(tx, client, "group", group_id)
    group = groups.get(tx, group_id)
    if group is None or resource is None or not resource.display_name:
        return delete_group_batch(tx, client, group_id)
    if groups.remove_members_batch(tx, group_id, MEMBERSHIP_BATCH_SIZE):
        return False
    name = get_claim_name(group, resource)
    resource = msgspec.structs.replace(resource, attributes={}, updated=now, is_unconfirmed=True, display_name=name)
    scim.put_resource(tx, client, "group", group_id, resource)
    return True


def delete_group_batch(tx: Transaction, client: SCIMClient, group_id: str) -> bool:
    """Remove some members of a group that the client manages, or delete it and return True if few are left."""
    if groups.remove_members_batch(tx, group_id, MEMBERSHIP_BATCH_SIZE):
        return False
    if groups.unlink_batch(tx, group_id, MEMBERSHIP_BATCH_SIZE):
        return False
    group = groups.get(tx, group_id)
    if group is not None:
        groups.delete(tx, group)
    scim.delete_resource(tx, client, "group", group_id)
    return True


async def reject_name_used_by_policy(engine: IdentityEngine, name: str) -> None:
    """Raise SCIMConflict if a policy refers to a group by this name.

    By taking the name, the client would choose who approves a control group, or for whom a templated rule applies.
    """
    async for policy_name in iter_time_sliced(await engine.policies.list_names()):
        stored = engine.policies.read(policy_name)
        if stored is None or not _GROUP_NAME_MARKER.search(stored.text):
            continue
        if await engine.system.run_blocking(_refers_to_group, stored.text, name):
            raise SCIMConflict("displayName is reserved, because a policy refers to a group by that name")


def _refers_to_group(policy_text: str, name: str) -> bool:
    try:
        rules = parse_policy("", policy_text).rules
    except PolicyInvalid:
        return keys.lowercase_name(name) in keys.lowercase_name(policy_text)
    names: list[str] = []
    for rule in rules:
        names += _TEMPLATE_GROUP_NAME.findall(rule.path)
        for factor in rule.control_group.factors if rule.control_group else ():
            names += factor.group_names
    return keys.encode_name(name) in map(keys.encode_name, names)
