"""Groups with their aliases and members."""

from collections import defaultdict
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec.structs import replace

from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.converters.identity import buckets, mfa
from strongroom_node.handback.converters.identity.names import (
    NameClaims,
    open_identity_store,
    qualify_id,
    replace_conflicting_name,
)
from strongroom_node.handback.converters.route_names import report_unprintable_name
from strongroom_node.handback.go_values import to_protobuf_time
from strongroom_node.handback.layout import Layout
from strongroom_node.identity import groups, keys
from strongroom_node.identity.records import Group
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_storage.codec import unpack

_GROUP: Final = Layout(
    Group,
    custom="id name type metadata policies policies_as_given created updated modify_index alias",
    ignored="is_entity_list_set is_group_list_set",  # protobuf has no empty list
)

_BUCKETS_PREFIX: Final = "packer/group/buckets/"
_GUESTS_REASON: Final = (
    "OpenBao has no members from other namespaces, so this group's rules no longer grant or narrow their access"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _GroupMessage:
    id: Annotated[str, 1]
    name: Annotated[str, 2]
    policies: Annotated[list[str], 3]
    parent_group_ids: Annotated[list[str], 4]
    member_entity_ids: Annotated[list[str], 5]
    metadata: Annotated[dict[str, str], 6]
    creation_time: Annotated[Timestamp | None, 7]
    last_update_time: Annotated[Timestamp | None, 8]
    modify_index: Annotated[int, 9]
    bucket_key: Annotated[str, 10]
    alias: Annotated[buckets.AliasMessage | None, 11]
    type: Annotated[str, 12]
    namespace_id: Annotated[str, 13]


def convert_groups(mount: HandbackMount) -> None:
    """Convert the groups. The first pass finds conflicts, so that the second holds only one bucket in memory."""
    namespace = mount.namespace
    store = open_identity_store(namespace)
    claims = NameClaims(namespace)
    ids_by_bucket = defaultdict(list)
    for record in mount.scan(keys.GROUP):
        with mount.item(f"group/id/{record.name}", "groups", is_essential=True) as item:
            group = item.decode(record, _GROUP)
            report_unprintable_name(mount.handback, item, group.name)
            claims.claim("", group.name, group.id)
            if group.alias is not None:
                claims.claim(group.alias.mount_accessor, group.alias.name, group.id)
            ids_by_bucket[buckets.compute_bucket_number(qualify_id(namespace, group.id))].append(group.id)
    for number, group_ids in ids_by_bucket.items():
        key = f"{_BUCKETS_PREFIX}{number}"
        stored = (_GROUP.decode(mount.require(keys.GROUP + group_id).peek()) for group_id in group_ids)
        messages = [_build_group(mount, store, _resolve_conflicts(mount, group, claims), key) for group in stored]
        buckets.put_bucket(mount, key, "Group", {message.id: message for message in messages})


def _resolve_conflicts(mount: HandbackMount, group: Group, claims: NameClaims) -> Group:
    """Return a group without a name or alias that the target takes for another group's."""
    product = mount.handback.product
    if ("", group.name, group.id) in claims.rivals:  # a policy template may deny by the group's name
        mfa.block_logins(mount.namespace, "group", group.id, f"{product} cannot tell its name from another group's")
        group = replace(group, name=replace_conflicting_name(mount.namespace, "group", group.name, group.id))
    alias = group.alias
    if alias is not None and (holder_id := claims.rivals.get((alias.mount_accessor, alias.name, group.id))):
        for group_id in (group.id, holder_id):
            mfa.block_logins(mount.namespace, "group", group_id, f"{product} cannot tell its alias from another's")
        group = replace(group, alias=None)
    return group


def _build_group(mount: HandbackMount, store: IdentityStore, group: Group, bucket_key: str) -> _GroupMessage:
    namespace = mount.namespace
    buckets.report_new_ids(mount, "group/id/", group.id)
    member_ids = groups.list_members(store.view, group.id)
    own_ids = {member_id for member_id in member_ids if store.view.get(keys.ENTITY + member_id) is not None}
    guest_ids = [member_id for member_id in member_ids if member_id not in own_ids]
    guest_ids += [child_id for child_id in groups.list_children(store.view, group.id) if not store.get_group(child_id)]
    if guest_ids:
        _omit_guests(mount, store, group.id, guest_ids)
    return _GroupMessage(
        id=qualify_id(namespace, group.id),
        name=group.name,
        policies=buckets.select_policies(group.policies or (), group.policies_as_given),
        parent_group_ids=[qualify_id(namespace, parent_id) for parent_id in groups.list_parents(store.view, group.id)],
        member_entity_ids=[qualify_id(namespace, member_id) for member_id in sorted(own_ids)],
        metadata=group.metadata or {},
        creation_time=to_protobuf_time(group.created),
        last_update_time=to_protobuf_time(group.updated),
        modify_index=group.modify_index,
        bucket_key=bucket_key,
        alias=None if group.alias is None else buckets.build_alias(namespace, group.alias),
        type=group.type,
        namespace_id=namespace.namespace.id,
    )


def _omit_guests(mount: HandbackMount, store: IdentityStore, group_id: str, guest_ids: list[str]) -> None:
    """Omit the members from ancestor namespaces, which OpenBao drops. Block them if the group denies them something."""
    namespace = mount.namespace
    lineage = filter(None, map(store.get_group, (group_id, *groups.list_ancestors(store.view, [group_id]))))
    denies = any(_has_restriction(namespace, name) for group in lineage for name in group.policies or ())
    reason = f"OpenBao drops it from the group {group_id} in {namespace.path}, which denies it some access"
    for ancestor in namespace.list_ancestors():
        ancestor_store = open_identity_store(ancestor)
        for guest_id in guest_ids:
            entity = ancestor_store.get_entity(guest_id)
            if (guest := entity or ancestor_store.get_group(guest_id)) is not None:
                mount.omit(f"group/id/{group_id}/members", _GUESTS_REASON)
                if denies:
                    mfa.block_logins(ancestor, "entity" if entity else "group", guest.id, reason)


def _has_restriction(namespace: HandbackNamespace, policy_name: str) -> bool:
    record = namespace.get(f"sys/policy/acl/{policy_name}")
    rules = () if record is None else parse_policy(policy_name, unpack(record.peek())["text"]).rules
    return any(rule.is_restriction for rule in rules)
