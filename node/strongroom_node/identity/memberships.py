"""Decide which memberships in external groups a login may change.

See docs/design/access.md#memberships-in-external-groups.
"""

from collections.abc import Container, Iterable
from typing import NamedTuple

from strongroom_node.identity import groups, keys, scim
from strongroom_node.identity.groups import RecordReader
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


class GroupUpdate(NamedTuple):
    """The changes of membership that a login makes once it has passed MFA. A pending login stores it as an array."""

    names_to_join: list[str] | None
    """None if the login read no groups."""
    ids_to_leave: list[str]
    role: str


def plan_update(
    source: RecordReader, accessor: str, entity_id: str, names: list[str] | None, only: Container[str] | None, role: str
) -> GroupUpdate | None:
    """Return what `set_external_groups` would change, if anything. Applying only that undoes no change since then."""
    ids_to_join, ids_to_leave = compute_external_changes(source, accessor, entity_id, names, only)
    new_names = [group.alias.name for key in ids_to_join if (group := groups.get(source, key)) and group.alias]
    return GroupUpdate(names and new_names, ids_to_leave, role) if ids_to_join or ids_to_leave else None


def compute_external_changes(
    source: RecordReader, accessor: str, entity_id: str, names: Iterable[str] | None, only: Container[str] | None = None
) -> tuple[list[str], list[str]]:
    """Return the IDs of the external groups that an entity must join, and of those that it must leave.

    `names` are the group alias names that the auth mount with this `accessor` reports for the entity, or None if the
    login did not read any. The entity also leaves external groups that have no alias, because no mount reports them.
    `only` limits the groups that it leaves.
    """
    desired_ids: set[str] = set()
    for name in names or ():
        index_entry = source.get(f"{keys.GROUP_ALIAS_NAME}{accessor}/{keys.encode_name(name)}")
        if index_entry is not None:
            desired_ids.add(keys.unpack_pair(index_entry)[1])
    current_ids = groups.list_direct_groups(source, entity_id)
    ids_to_leave = []
    for group_id in current_ids:
        is_kept = group_id in desired_ids or (only is not None and group_id not in only)
        group = None if is_kept else groups.get(source, group_id)
        if group is None or group.type != "external" or (group.alias and group.alias.mount_accessor != accessor):
            continue
        if not _is_reserved_for_scim(source, group_id, entity_id, has_read_groups=names is not None):
            ids_to_leave.append(group_id)
    return sorted(desired_ids.difference(current_ids)), ids_to_leave


def _is_reserved_for_scim(source: RecordReader, group_id: str, entity_id: str, *, has_read_groups: bool) -> bool:
    """Return whether a login must keep a membership, or it would shed the denials and MFA that a provider assigned."""
    client = scim.get_owner(source, "group", group_id)
    user = None if client is None else scim.get_resource(source, client, "user", entity_id)
    if client is None or user is None or scim.is_unconfirmed(source, client, "group", group_id):
        return False
    writer = groups.get_writer(source, group_id, entity_id)
    if writer == keys.WRITTEN_BY_SCIM:
        return True
    # Releases up to 0.6.0 stored no writer. And a provider does not add a member that it finds in the group.
    return not user.is_unconfirmed and (writer == keys.PRESENT or not has_read_groups)


def set_external_groups(
    tx: Transaction,
    accessor: str,
    entity_id: str,
    names: Iterable[str] | None,
    only: Container[str] | None = None,
    role: str = "",
) -> None:
    """Apply the result of `compute_external_changes`."""
    ids_to_join, ids_to_leave = compute_external_changes(tx, accessor, entity_id, names, only)
    for group_id in ids_to_leave:
        groups.remove_member(tx, group_id, entity_id)
    for group_id in ids_to_join:
        groups.add_member(tx, group_id, entity_id, _encode_writer(role))


def get_role(source: RecordReader, group_id: str, entity_id: str) -> str:
    """Return the role of the login that wrote a membership, or "" if none is recorded."""
    return (groups.get_writer(source, group_id, entity_id) or b"").partition(b":")[2].decode()


async def record_role(view: StorageView, group_id: str, entity_id: str, role: str) -> None:
    """Record the role that reported a membership, before a login replaces that role in the alias's metadata."""
    if role in {"", get_role(view, group_id, entity_id)}:
        return
    with view.transaction() as tx:
        if groups.get_writer(tx, group_id, entity_id) not in {None, keys.WRITTEN_BY_SCIM}:
            groups.set_writer(tx, group_id, entity_id, _encode_writer(role))
    await tx.commit()


def _encode_writer(role: str) -> bytes:
    return b":".join((keys.WRITTEN_BY_LOGIN, role.encode())) if role else keys.WRITTEN_BY_LOGIN
