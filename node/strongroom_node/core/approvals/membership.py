"""Find the groups of many entities at once. A set of entities is an integer, in which bit N represents entity N.

Resolving each entity separately would read their common ancestor groups again for each of them: up to 4,096 groups for
each of 128 approvers. Here every membership is read once.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from strongroom_node.identity import groups
from strongroom_node.identity.store import IdentityStore


def index_members(stores: Sequence[IdentityStore], entities: Sequence[tuple[int, str]]) -> dict[str, int]:
    """Return the enabled entities that are, directly or indirectly, in each group, by the group's ID.

    `stores` are those of a namespace and its ancestors, starting with root. An entity is given as the index of its
    store and its ID. As in `IdentityStore.resolve_guest`, entities and groups can be members in descendant namespaces.
    """
    bits_by_group: defaultdict[str, int] = defaultdict(int)
    guest_ids: list[tuple[str, int]] = []
    for depth, store in enumerate(stores):
        own_entities = [
            (entity, 1 << index)
            for index, (entity_depth, entity_id) in enumerate(entities)
            if entity_depth == depth and (entity := store.get_entity(entity_id)) is not None and not entity.disabled
        ]
        for entity_id, bit in (*guest_ids, *((entity.id, bit) for entity, bit in own_entities)):
            for group_id in groups.list_direct_groups(store.view, entity_id):
                bits_by_group[group_id] |= bit
        for group_id, parent_ids in _sort_children_first(store, list(bits_by_group)):
            for parent_id in parent_ids:
                bits_by_group[parent_id] |= bits_by_group[group_id]
        guest_ids += [(entity_id, bit) for entity, bit in own_entities for entity_id in (entity.id, *entity.merged_ids)]
    return bits_by_group


def _sort_children_first(store: IdentityStore, group_ids: list[str]) -> Iterable[tuple[str, list[str]]]:
    """Return these groups and their ancestors, each with its parents, in reverse postorder of a depth-first search."""
    parents_by_group: dict[str, list[str]] = {}
    postorder: list[tuple[str, list[str]]] = []
    stack = [(group_id, False) for group_id in group_ids]
    while stack:
        group_id, is_complete = stack.pop()
        if is_complete:
            postorder.append((group_id, parents_by_group[group_id]))
        elif group_id not in parents_by_group:
            parents_by_group[group_id] = groups.list_parents(store.view, group_id)
            stack.append((group_id, True))
            stack += [(parent_id, False) for parent_id in parents_by_group[group_id]]
    return reversed(postorder)
