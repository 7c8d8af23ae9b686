"""Convert groups and their members.

A group that cannot be converted is reported as omitted. It is stored under a placeholder name with its members, and
gets a policy that denies them everything.
"""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import replace

from strongroom_node.identity import groups
from strongroom_node.identity.records import Group
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.identity import buckets
from strongroom_node.takeover.converters.identity.entities import disable_entity
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_node.takeover.records import Record

DENY_ALL_POLICY: Final = "takeover-deny-all"

# Field numbers in Vault's protobuf message `Group`
_ID_FIELD: Final = 1
_NAME_FIELD: Final = 2
_POLICIES_FIELD: Final = 3
_PARENT_IDS_FIELD: Final = 4
_MEMBER_IDS_FIELD: Final = 5
_METADATA_FIELD: Final = 6
_CREATION_TIME_FIELD: Final = 7
_LAST_UPDATE_TIME_FIELD: Final = 8
_MODIFY_INDEX_FIELD: Final = 9
_BUCKET_KEY_FIELD: Final = 10
_ALIAS_FIELD: Final = 11
_TYPE_FIELD: Final = 12
_NAMESPACE_ID_FIELD: Final = 13

_MEMBERS_PER_TRANSACTION: Final = 1000
_ALIAS_CONFLICT_REASON: Final = "another group has the same alias (compared case-insensitively)"
_FOREIGN_MEMBER_REASON: Final = "it is a member of a group outside its namespace and that namespace's descendants"


def convert_groups(namespace: SourceNamespace) -> None:
    """Convert the groups, without their members."""
    for record, fields in _iter_groups(namespace):
        with buckets.require_readable(record):
            _convert_group(namespace, fields)


def convert_memberships(namespace: SourceNamespace) -> None:
    """Add the members and parents of the groups, once the entities and groups of all namespaces exist."""
    lineage = buckets.list_namespace_and_ancestors(namespace)
    for record, fields in _iter_groups(namespace):
        with buckets.require_readable(record):
            _add_entities(lineage, fields.text(_ID_FIELD), fields.texts(_MEMBER_IDS_FIELD))
            for parent_id in fields.texts(_PARENT_IDS_FIELD):
                _add_to_parent(lineage, fields.text(_ID_FIELD), parent_id)


def _iter_groups(namespace: SourceNamespace) -> Iterator[tuple[Record, ProtobufFields]]:
    """Yield the groups, except those with another namespace's ID, because OpenBao deletes those when it unseals."""
    mount = namespace.mounts["identity/"]
    for record in mount.scan("packer/group/buckets/", include_processed=True):
        with buckets.require_readable(record):
            messages = buckets.unpack_bucket(mount, record).values()
            own_groups = [
                fields
                for fields in messages
                if buckets.find_record_namespace(namespace, fields.text(_NAMESPACE_ID_FIELD)) is namespace
            ]
        yield from ((record, fields) for fields in own_groups)


def _convert_group(namespace: SourceNamespace, fields: ProtobufFields) -> None:
    group = _read_group(namespace, fields)
    store = namespace.components.identity
    conflicting_group = group.alias and store.get_group_by_alias(group.alias.mount_accessor, group.alias.name)
    with namespace.item(f"identity/group/id/{group.id}", "groups") as item:
        item.track(fields)
        buckets.report_root_policy(item, fields.texts(_POLICIES_FIELD))
        if group.type not in {"internal", "external"}:
            raise Omitted("its type is not supported")
        if store.get_group_by_name(group.name):
            buckets.report_duplicate(namespace)
            raise Corrections(namespace, item).build_omission("name", "equals another group's, ignoring case")
        if conflicting_group:
            raise Omitted(_ALIAS_CONFLICT_REASON)
        groups.put(item.tx.for_view(store.view), None, group)
        item.report_write_time(group.updated / 1e6)
    if item.is_converted:
        return
    with store.view.transaction() as tx:
        groups.put(
            tx, None, replace(group, name=f"omitted-{group.id}", alias=None if conflicting_group else group.alias)
        )
    _deny_members(namespace, group.id, "it cannot be converted")
    if conflicting_group:  # logins with the shared alias now join only the conflicting group
        _deny_members(namespace, conflicting_group.id, _ALIAS_CONFLICT_REASON)


def _read_group(namespace: SourceNamespace, fields: ProtobufFields) -> Group:
    fields.ignore(_BUCKET_KEY_FIELD)
    group_id = buckets.require_id(fields.text(_ID_FIELD))
    fields.texts(_PARENT_IDS_FIELD)  # `convert_memberships` adds the parents
    return Group(
        id=group_id,
        name=fields.text(_NAME_FIELD),
        type=fields.text(_TYPE_FIELD) or "internal",
        metadata=fields.text_map(_METADATA_FIELD) or None,
        created=fields.microseconds(_CREATION_TIME_FIELD),
        updated=fields.microseconds(_LAST_UPDATE_TIME_FIELD),
        modify_index=fields.integer(_MODIFY_INDEX_FIELD) - 1,  # `put` increments it
        alias=buckets.read_alias(fields.message(_ALIAS_FIELD), group_id, namespace)
        if fields.has(_ALIAS_FIELD)
        else None,
        is_entity_list_set=bool(fields.texts(_MEMBER_IDS_FIELD)),
        **buckets.build_policy_fields(fields.texts(_POLICIES_FIELD)) if fields.has(_POLICIES_FIELD) else {},
    )


def _deny_members(namespace: SourceNamespace, group_id: str, reason: str) -> None:
    """Attach the deny-all policy to a stored group, and report an omission.

    Call this if the conversion drops something that may have restricted the members, so that they gain no access.
    """
    components = namespace.components
    with components.identity.view.transaction() as tx:
        if group := groups.get(tx, group_id):
            components.policies.put_in_transaction(tx, DENY_ALL_POLICY, DENY_ALL_TEXT)
            groups.put(
                tx, group, replace(group, **buckets.build_policy_fields((*(group.policies or ()), DENY_ALL_POLICY)))
            )
    path = f"identity/group/id/{group_id}"
    namespace.omit(path, reason)
    namespace.report_change(path, f"its members are denied all access until you remove its policy {DENY_ALL_POLICY}")


def _add_entities(lineage: list[SourceNamespace], group_id: str, entity_ids: tuple[str, ...]) -> None:
    """Add the members. Vault leaves the IDs of some deleted entities in a group, and ignores them."""
    member_ids = []
    for entity_id in entity_ids:
        owner = _find_namespace(lineage, IdentityStore.get_entity_ignoring_merges, entity_id)
        if owner in lineage:
            member_ids.append(entity_id)
        elif owner:
            disable_entity(owner, entity_id, _FOREIGN_MEMBER_REASON)
    for start in range(0, len(member_ids), _MEMBERS_PER_TRANSACTION):
        with lineage[0].components.identity.view.transaction() as tx:
            for entity_id in member_ids[start : start + _MEMBERS_PER_TRANSACTION]:
                groups.add_member(tx, group_id, entity_id)


def _add_to_parent(lineage: list[SourceNamespace], group_id: str, parent_id: str) -> None:
    owner = _find_namespace(lineage, IdentityStore.get_group, parent_id)
    if owner is None:
        return
    if not owner.path.startswith(lineage[0].path):
        _deny_members(lineage[0], group_id, _FOREIGN_MEMBER_REASON)
        return
    with owner.components.identity.view.transaction() as tx:
        groups.link_child(tx, parent_id, group_id)


def _find_namespace(
    lineage: list[SourceNamespace], get: Callable[[IdentityStore, str], object], record_id: str
) -> SourceNamespace | None:
    """Return the namespace that has an entity or group, searching `lineage` first."""
    for candidates in (lineage, lineage[0].conversion.namespaces.values()):
        for namespace in candidates:
            if get(namespace.components.identity, record_id):
                return namespace
    return None
