"""Find the descendant namespaces in which a caller has any permission.

A descendant's components are loaded only if the caller belongs to one of its identity groups. Any other descendant is
checked with the ACL of an ancestor.
"""

from collections.abc import AsyncIterator

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.identity.store import ResolvedEntity, list_guest_group_ids
from strongroom_node.namespaces.descendants import Descendants
from strongroom_node.namespaces.guests import TenantACLResolver
from strongroom_node.namespaces.store import NamespaceRecord
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.token import TokenEntry


async def list_accessible_paths(
    components: Components, descendants: Descendants, entry: TokenEntry, identity_policies: tuple[str, ...]
) -> list[str]:
    """Return the relative paths of the descendants in which the caller's policies permit anything."""

    async def walk(
        parent: NamespaceRecord | None, authorizer: Authorizer, base_path: str, entity: ResolvedEntity | None
    ) -> AsyncIterator[str]:
        """Walk below `parent` with the authorizer and the entity of the namespace at the path `base_path`."""
        async for child in descendants.iter_children(parent=parent):
            if child.tainted:
                continue
            child_authorizer, child_base_path, child_entity = authorizer, base_path, entity
            # A guest is a caller whose token belongs to an ancestor namespace.
            if entity is not None and list_guest_group_ids(descendants.create_view(child, "identity/"), entity):
                try:
                    with descendants.keep_open(child.id) as child_components:
                        child_authorizer = await child_components.authorizers.load_in_subtree(entry, identity_policies)
                        child_base_path = child.path
                        child_entity = _resolve_entity(child_components, entry)
                except NotFound:  # deleted in the meantime
                    continue
            if child_authorizer.has_mount_access(child.path[len(child_base_path) :]):
                yield child.path[len(components.namespace.path) :]
            async for path in walk(child, child_authorizer, child_base_path, child_entity):
                yield path

    own_authorizer = await components.authorizers.load_for_token(entry, identity_policies)
    return [
        path async for path in walk(None, own_authorizer, components.namespace.path, _resolve_entity(components, entry))
    ]


def _resolve_entity(components: Components, entry: TokenEntry) -> ResolvedEntity | None:
    """Return the caller's entity as resolved in a namespace, or None if the token has no entity."""
    resolver = components.acl_resolver
    if isinstance(resolver, TenantACLResolver) and (memberships := resolver.list_memberships(entry)):
        _namespace, _policy_store, entity = memberships[-1]
        return entity
    return components.identity.resolve(entry.entity_id) if entry.entity_id else None
