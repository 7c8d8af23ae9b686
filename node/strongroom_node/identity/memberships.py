"""Decide which memberships in external groups a login may change. See ADR 0137."""

from collections.abc import Iterable

from strongroom_node.identity import groups, keys, scim
from strongroom_node.identity.groups import RecordReader
from strongroom_storage.transaction import Transaction


def compute_external_changes(
    source: RecordReader, accessor: str, entity_id: str, names: Iterable[str] | None
) -> tuple[list[str], list[str]]:
    """Return the IDs of the external groups that an entity must join, and of those that it must leave.

    `names` are the group alias names that the auth mount with this `accessor` reports for the entity, or None if the
    login did not read any. The entity also leaves external groups that have no alias, because no mount reports them.
    """
    desired_ids: set[str] = set()
    for name in names or ():
        index_entry = source.get(f"{keys.GROUP_ALIAS_NAME}{accessor}/{keys.encode_name(name)}")
        if index_entry is not None:
            desired_ids.add(keys.unpack_pair(index_entry)[1])
    current_ids = groups.list_direct_groups(source, entity_id)
    ids_to_leave = []
    for group_id in current_ids:
        group = None if group_id in desired_ids else groups.get(source, group_id)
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
    return not user.is_unconfirmed and (writer != keys.WRITTEN_BY_LOGIN or not has_read_groups)


def set_external_groups(tx: Transaction, accessor: str, entity_id: str, names: Iterable[str] | None) -> None:
    """Apply the result of `compute_external_changes`."""
    ids_to_join, ids_to_leave = compute_external_changes(tx, accessor, entity_id, names)
    for group_id in ids_to_leave:
        groups.remove_member(tx, group_id, entity_id)
    for group_id in ids_to_join:
        groups.add_member(tx, group_id, entity_id, keys.WRITTEN_BY_LOGIN)
