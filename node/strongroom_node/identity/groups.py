"""Modify groups, their members and their aliases. Each function runs in one transaction over `identity/`."""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

import msgspec

from strongroom_node.identity import keys
from strongroom_node.identity.records import Alias, Group, decode_entity, decode_group, encode
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_bytes, random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

GROUPS_MAX: Final = 4096
"""Maximum number of groups that operators may add one entity to, and of ancestors of one group.

The limit exists because an entity's groups are read again after each identity change. Existing memberships, and the
groups that an auth method reports, apply even above the limit, because ignoring some of them would unpredictably drop
policies that grant or deny access.
"""


_GROUP_COUNT_PREFIX: Final = b"<="


class IndexReader(Protocol):
    """The subset of a view or transaction that is needed to read an index."""

    def list_page(self, path: str = "", after: str = "", limit: int = -1) -> list[str]:
        """List the names under a path."""


class RecordReader(IndexReader, Protocol):
    """The subset of a view or transaction that is needed to read records."""

    def get(self, path: str) -> bytes | None:
        """Return the value stored at a path."""

    def get_cached[T](self, path: str, decode: Callable[[bytes], T]) -> T | None:
        """Return the decoded value stored at a path."""


def get(source: RecordReader, group_id: str) -> Group | None:
    """Return a group by ID, as the view or transaction sees it."""
    return source.get_cached(keys.GROUP + group_id, decode_group) if keys.is_id(group_id) else None


def get_by_name(tx: Transaction, name: str) -> Group | None:
    """Return the group with this name, or None."""
    index_entry = tx.get(keys.GROUP_NAME + keys.encode_name(name))
    return None if index_entry is None else get(tx, keys.unpack_pair(index_entry)[0])


def build_group(tx: Transaction, now: int, name: str, group_type: str) -> Group:
    """Build a group without storing it. Generate a unique name if none is provided."""
    while not name:
        generated_name = f"group_{random_bytes(4).hex()}"
        name = generated_name if get_by_name(tx, generated_name) is None else ""
    return Group(id=random_uuid(), name=name, type=group_type, created=now, updated=now, modify_index=0)


def put(tx: Transaction, before: Group | None, after: Group) -> None:
    """Write a group and update its indexes. Raise BadRequest if another group has its name or alias."""
    name_key = keys.encode_name(after.name)
    require_unique_name(tx, after)
    if before is not None and keys.encode_name(before.name) != name_key:
        tx.delete(keys.GROUP_NAME + keys.encode_name(before.name))
    tx.put(keys.GROUP_NAME + name_key, keys.pack_pair(after.id, after.name))
    existing = None if after.alias is None else tx.get(_build_alias_key(after.alias))
    if after.alias is not None and existing is not None and keys.unpack_pair(existing)[0] != after.alias.id:
        raise BadRequest("group alias is already in use by another group")
    if before is not None and before.alias is not None and before.alias != after.alias:
        _delete_alias_indexes(tx, before.alias)
    if after.alias is not None:
        tx.put(keys.GROUP_ALIAS + after.alias.id, after.id.encode())
        tx.put(_build_alias_key(after.alias), keys.pack_pair(after.alias.id, after.id))
    tx.put(keys.GROUP + after.id, encode(msgspec.structs.replace(after, modify_index=after.modify_index + 1)))


def require_unique_name(tx: Transaction, group: Group) -> None:
    """Raise BadRequest if another group has this group's name."""
    name_entry = tx.get(keys.GROUP_NAME + keys.encode_name(group.name))
    if name_entry is not None and keys.unpack_pair(name_entry)[0] != group.id:
        raise BadRequest("group name is already in use")


def delete(tx: Transaction, group: Group) -> None:
    """Delete a group. Its member entities and groups are not deleted."""
    for entity_id in list_members(tx, group.id):
        remove_member(tx, group.id, entity_id)
    for child in list_children(tx, group.id):
        unlink_child(tx, group.id, child)
    for parent in list_parents(tx, group.id):
        unlink_child(tx, parent, group.id)
    if group.alias is not None:
        _delete_alias_indexes(tx, group.alias)
    tx.delete(keys.GROUP_NAME + keys.encode_name(group.name))
    tx.delete(keys.GROUP_SIZE + group.id)
    tx.delete(keys.GROUP + group.id)


def list_members(source: IndexReader, group_id: str) -> list[str]:
    """Return the IDs of a group's member entities."""
    return source.list_page(f"{keys.GROUP_MEMBER}{group_id}/")


def has_member(view: StorageView, group_id: str, entity_id: str) -> bool:
    """Return whether an entity is a direct member of a group."""
    return keys.is_id(entity_id) and view.get_modify_index(f"{keys.GROUP_MEMBER}{group_id}/{entity_id}") > 0


def has_members(source: IndexReader, group_id: str) -> bool:
    """Return whether a group has a member entity or a member group."""
    return any(source.list_page(f"{index}{group_id}/", limit=1) for index in (keys.GROUP_MEMBER, keys.GROUP_CHILD))


def count_members(view: StorageView, group_id: str) -> int:
    """Return the number of a group's member entities."""
    size = view.get(keys.GROUP_SIZE + group_id)
    return view.count(f"{keys.GROUP_MEMBER}{group_id}/") if size is None else int(size)


def list_children(source: IndexReader, group_id: str) -> list[str]:
    """Return the IDs of a group's member groups."""
    return source.list_page(f"{keys.GROUP_CHILD}{group_id}/")


def list_parents(source: IndexReader, group_id: str) -> list[str]:
    """Return the IDs of a group's parent groups."""
    return source.list_page(f"{keys.GROUP_PARENT}{group_id}/")


def list_direct_groups(source: IndexReader, entity_id: str) -> list[str]:
    """Return the IDs of the groups that an entity is a direct member of."""
    return source.list_page(f"{keys.ENTITY_GROUP}{entity_id}/")


def list_ancestors(source: IndexReader, group_ids: Iterable[str]) -> list[str]:
    """Return the sorted IDs of all ancestors of these groups.

    One of the input groups is included only if it is an ancestor of another.
    """
    ancestor_ids: set[str] = set()
    pending = list(group_ids)
    while pending:
        for parent in list_parents(source, pending.pop()):
            if parent not in ancestor_ids:
                ancestor_ids.add(parent)
                pending.append(parent)
    return sorted(ancestor_ids)


def get_writer(source: RecordReader, group_id: str, entity_id: str) -> bytes | None:
    """Return who wrote a membership, `keys.PRESENT` if that was not recorded, or None if the entity is no member."""
    return source.get(f"{keys.GROUP_MEMBER}{group_id}/{entity_id}") if keys.is_id(entity_id) else None


def set_writer(tx: Transaction, group_id: str, entity_id: str, writer: bytes) -> None:
    """Record the writer of an existing membership."""
    tx.put(f"{keys.GROUP_MEMBER}{group_id}/{entity_id}", writer)


def add_member(tx: Transaction, group_id: str, entity_id: str, writer: bytes = keys.PRESENT) -> None:
    """Add an entity to a group."""
    _write_memberships(tx, group_id, {entity_id: True}, writer=writer)


def remove_member(tx: Transaction, group_id: str, entity_id: str) -> None:
    """Remove an entity from a group."""
    _write_memberships(tx, group_id, {entity_id: False})


def _write_memberships(
    tx: Transaction,
    group_id: str,
    is_member_by_id: dict[str, bool],
    markers: dict[str, bytes] | None = None,
    writer: bytes = keys.PRESENT,
) -> None:
    """Add and remove members of a group, and update its member count once. `markers` are by entity ID."""
    markers = markers or {}
    prefix = f"{keys.GROUP_MEMBER}{group_id}/"
    existing_count = sum(tx.get(prefix + entity_id) is not None for entity_id in is_member_by_id)
    if difference := sum(is_member_by_id.values()) - existing_count:
        _adjust_member_count(tx, group_id, difference)
    for entity_id, is_member in is_member_by_id.items():
        for key, value in ((prefix + entity_id, writer), (f"{keys.ENTITY_GROUP}{entity_id}/{group_id}", keys.PRESENT)):
            if is_member:
                tx.put(key, value)
            else:
                tx.delete(key)
        tx.put(keys.ENTITY_MEMBERSHIP_MARKER + entity_id, markers.get(entity_id, keys.PRESENT))


def move_memberships(tx: Transaction, source_id: str, target_id: str) -> None:
    """Replace one entity with another in all its groups. This takes half the writes of adding and removing."""
    group_ids = list_direct_groups(tx, source_id)
    for group_id in group_ids:
        member_key = f"{keys.GROUP_MEMBER}{group_id}/{target_id}"
        if tx.get(member_key) is None:
            # Without a writer, the membership would pass for one that the target's SCIM client wrote.
            writer = get_writer(tx, group_id, source_id) or keys.PRESENT
            tx.put(member_key, keys.WRITTEN_BY_LOGIN if writer == keys.PRESENT else writer)
            tx.put(f"{keys.ENTITY_GROUP}{target_id}/{group_id}", keys.PRESENT)
        else:
            _adjust_member_count(tx, group_id, -1)
        tx.delete(f"{keys.GROUP_MEMBER}{group_id}/{source_id}")
        tx.delete(f"{keys.ENTITY_GROUP}{source_id}/{group_id}")
    if group_ids:
        tx.put(keys.ENTITY_MEMBERSHIP_MARKER + target_id, keys.PRESENT)
    tx.delete(keys.ENTITY_MEMBERSHIP_MARKER + source_id)


def _adjust_member_count(tx: Transaction, group_id: str, difference: int) -> None:
    """Update a group's stored member count. Call this before writing the membership itself."""
    size = tx.get(keys.GROUP_SIZE + group_id)
    previous_size = len(list_members(tx, group_id)) if size is None else int(size)
    tx.put(keys.GROUP_SIZE + group_id, b"%d" % (previous_size + difference))


def remove_members_batch(tx: Transaction, group_id: str, limit: int) -> bool:
    """Remove up to `limit` members from a group, to bound the transaction's size. Return True if more may remain."""
    page = tx.list_page(f"{keys.GROUP_MEMBER}{group_id}/", limit=limit)
    _write_memberships(tx, group_id, dict.fromkeys(page, False))
    return len(page) == limit


def unlink_batch(tx: Transaction, group_id: str, limit: int) -> bool:
    """Remove up to `limit` links of a group, its children before its parents. Return True if more may remain."""
    links = [(group_id, child) for child in tx.list_page(f"{keys.GROUP_CHILD}{group_id}/", limit=limit)]
    links += [(each, group_id) for each in tx.list_page(f"{keys.GROUP_PARENT}{group_id}/", limit=limit - len(links))]
    for parent, child in links:
        unlink_child(tx, parent, child)
    return len(links) == limit


def remove_all_memberships(tx: Transaction, entity_id: str) -> None:
    """Remove all group memberships of an entity that is being deleted."""
    for group_id in list_direct_groups(tx, entity_id):
        remove_member(tx, group_id, entity_id)
    tx.delete(keys.ENTITY_MEMBERSHIP_MARKER + entity_id)


MemberChange = tuple[str, bool]
"""An entity ID, and whether the entity joins (True) or leaves (False) the group."""


def compute_member_changes(tx: Transaction, group_id: str, entity_ids: Iterable[str]) -> list[MemberChange]:
    """Return the changes that set a group's members to exactly these entities: removals first, then additions."""
    desired_ids, current_ids = set(entity_ids), set(list_members(tx, group_id))
    removed_ids, added_ids = sorted(current_ids - desired_ids), sorted(desired_ids - current_ids)
    return [*((entity_id, False) for entity_id in removed_ids), *((entity_id, True) for entity_id in added_ids)]


def change_members(
    tx: Transaction, group_id: str, changes: Iterable[MemberChange], ancestors: Iterable[RecordReader] = ()
) -> None:
    """Apply membership changes. Raise BadRequest if an added entity does not exist or would be in too many groups.

    `ancestors` are the identity views of the ancestor namespaces, whose entities may also be added.
    """
    sources = (tx, *ancestors)
    is_member_by_id = dict(changes)
    markers = {}
    for entity_id, is_added in is_member_by_id.items():
        if not is_added:
            continue
        if not has_entity(sources, entity_id):
            raise BadRequest(f'invalid entity ID "{entity_id[:64]}"')
        if (group_count := _estimate_group_count(tx, entity_id)) >= GROUPS_MAX:
            raise BadRequest(f"entity {entity_id} has reached the limit of {GROUPS_MAX} group memberships")
        markers[entity_id] = b"%s%d" % (_GROUP_COUNT_PREFIX, group_count + 1)
    _write_memberships(tx, group_id, is_member_by_id, markers)


def has_entity(sources: Iterable[RecordReader], entity_id: str) -> bool:
    """Return whether one of the views or transactions has an entity with exactly this ID."""
    return keys.is_id(entity_id) and any(
        source.get_cached(keys.ENTITY + entity_id, decode_entity) is not None for source in sources
    )


def _estimate_group_count(tx: Transaction, entity_id: str) -> int:
    """Return an upper bound on an entity's direct groups. It is `GROUPS_MAX` only if the entity has reached the limit.

    `change_members` stores the bound in the entity's marker. Every other membership change overwrites the marker
    without reading it, so a stored bound is never stale.
    """
    marker = tx.get(keys.ENTITY_MEMBERSHIP_MARKER + entity_id)
    if marker is None:
        return 0
    if marker.startswith(_GROUP_COUNT_PREFIX) and (bound := int(marker.removeprefix(_GROUP_COUNT_PREFIX))) < GROUPS_MAX:
        return bound
    return len(tx.list_page(f"{keys.ENTITY_GROUP}{entity_id}/", limit=GROUPS_MAX))


def set_children(tx: Transaction, group_id: str, child_ids: Iterable[str], limit: int | None = None) -> list[str]:
    """Replace a group's member groups with `child_ids`, and return those that were removed or added.

    At most `limit` of them change, removals first. Raises BadRequest for a cycle, or too many ancestors of a group.
    """
    desired_ids = set(child_ids)
    current_ids = set(list_children(tx, group_id))
    missing_ids = desired_ids - current_ids
    ancestor_ids = {group_id, *list_ancestors(tx, [group_id])} if missing_ids else set()
    if cyclic_ids := missing_ids & ancestor_ids:
        raise BadRequest(f'cyclic relationship detected for member group ID "{min(cyclic_ids)}"')
    changed_ids = [*sorted(current_ids - desired_ids), *sorted(missing_ids)][:limit]
    other_ancestor_counts = _count_ancestors(tx, [each for each in changed_ids if each in missing_ids], ancestor_ids)
    for child in changed_ids:
        if child in current_ids:
            unlink_child(tx, group_id, child)
        elif len(ancestor_ids) + other_ancestor_counts[child] > GROUPS_MAX:
            raise BadRequest(f'group "{child}" would exceed the limit of {GROUPS_MAX} ancestor groups')
        else:
            link_child(tx, group_id, child)
    return changed_ids


def _count_ancestors(source: IndexReader, group_ids: list[str], excluded_ids: set[str]) -> dict[str, int]:
    """Count each group's ancestors outside `excluded_ids`, which must include their own ancestors.

    Each group is read once, because thousands of groups may share thousands of ancestors.
    """
    parents: dict[str, set[str]] = {}
    lineages: dict[str, int] = {}  # a bit set of each group with its ancestors
    pending = [(group_id, False) for group_id in group_ids]
    while pending:
        group_id, are_parents_done = pending.pop()
        if are_parents_done:
            for parent in parents[group_id]:
                lineages[group_id] |= lineages[parent]
        elif group_id not in lineages:
            lineages[group_id] = 1 << len(lineages)
            parents[group_id] = set(list_parents(source, group_id)) - excluded_ids
            pending.append((group_id, True))
            pending += [(parent, False) for parent in parents[group_id]]
    return {group_id: lineages[group_id].bit_count() - 1 for group_id in group_ids}


def link_child(tx: Transaction, parent: str, child: str) -> None:
    """Make a group a member of another, without the checks of `set_children`."""
    tx.put(f"{keys.GROUP_CHILD}{parent}/{child}", keys.PRESENT)
    tx.put(f"{keys.GROUP_PARENT}{child}/{parent}", keys.PRESENT)


def unlink_child(tx: Transaction, parent: str, child: str) -> None:
    """Remove a member group from its parent."""
    tx.delete(f"{keys.GROUP_CHILD}{parent}/{child}")
    tx.delete(f"{keys.GROUP_PARENT}{child}/{parent}")


def is_alias_in_use(tx: Transaction, alias: Alias) -> bool:
    """Return whether a group has this alias, or another with its mount and name."""
    return any(tx.get(key) is not None for key in (keys.GROUP_ALIAS + alias.id, _build_alias_key(alias)))


def _build_alias_key(alias: Alias) -> str:
    return f"{keys.GROUP_ALIAS_NAME}{alias.mount_accessor}/{keys.encode_name(alias.name)}"


def _delete_alias_indexes(tx: Transaction, alias: Alias) -> None:
    tx.delete(keys.GROUP_ALIAS + alias.id)
    tx.delete(_build_alias_key(alias))
