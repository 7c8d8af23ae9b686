"""Guests: callers whose token belongs to an ancestor of the request's namespace.

A token's home namespace is the namespace that issued it.
"""

from functools import partial
from typing import TYPE_CHECKING

from strongroom_node.core.acl_resolver import ACLResolver, PolicySource
from strongroom_node.identity.store import IdentityStore, ResolvedEntity
from strongroom_node.namespaces.acl import ACLLayer, NestedACL, require_layers_within_limits
from strongroom_node.namespaces.names import parse_namespace_suffix
from strongroom_node.policy.acl import ACL, NO_RULES
from strongroom_node.policy.store import PolicyNotCompiled, PolicyStore
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.cache_budget import CacheBudget

if TYPE_CHECKING:
    from strongroom_node.namespaces.dependencies import TreeDependencies


class TenantACLResolver(ACLResolver):
    """Builds callers' ACLs in a namespace other than root. A guest's token and entity are in an ancestor."""

    def __init__(
        self,
        deps: TreeDependencies,
        policies: PolicyStore,
        identity: IdentityStore,
        tokens: TokenStore,
        budget: CacheBudget,
    ) -> None:
        super().__init__(policies, identity, tokens)
        self._deps = deps
        self._budget = budget
        self._nested_acls: dict[tuple[tuple[str, ACL], ...], NestedACL] = {}
        self.lookup_token = partial(_lookup_token, deps, tokens, deps.namespace.suffix)

    def get_identity_policies(self, entry: TokenEntry) -> tuple[str, ...] | None:
        """Return the entity's policies in the token's home namespace, or None if the entity is disabled or deleted."""
        if entry.namespace == self._token_namespace_id:
            return super().get_identity_policies(entry)
        home = self._deps.ancestors.get(entry.namespace)
        return None if home is None else self._deps.open_ancestor(home).acl_resolver.get_identity_policies(entry)

    def get_token_store(self, entry: TokenEntry) -> TokenStore:
        """Return the store that holds a caller's token."""
        home = self._deps.ancestors.get(entry.namespace)
        return self._tokens if home is None else self._deps.open_ancestor(home).tokens

    def get_identity_store(self, entry: TokenEntry) -> IdentityStore:
        """Return the identity store of the namespace that issued a caller's token."""
        home = self._deps.ancestors.get(entry.namespace)
        return self._identity if home is None else self._deps.open_ancestor(home).identity

    def find_identity_store(self, entity_id: str) -> IdentityStore:
        """Return the store that holds an entity, for an engine's templates: this namespace's, or an ancestor's."""
        if self._identity.get_entity(entity_id) is None:
            for ancestor in reversed(self._deps.ancestors.values()):
                identity = self._deps.open_ancestor(ancestor).identity
                if identity.get_entity(entity_id) is not None:
                    return identity
        return self._identity

    def list_identity_stores(self) -> dict[str, IdentityStore]:
        """Return the identity stores from the root namespace down to this one, keyed by `TokenEntry.namespace`."""
        deps = self._deps
        stores = {
            namespace_id: deps.open_ancestor(ancestor).identity for namespace_id, ancestor in deps.ancestors.items()
        }
        return {**stores, self._token_namespace_id: self._identity}

    def get_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...], *, inline: bool = True) -> ACL:
        """Return the caller's ACL. With `inline=False`, raise PolicyNotCompiled if compiling it would be slow."""
        if entry.namespace == self._token_namespace_id:
            return super().get_acl(entry, identity_policies, inline=inline)
        home = self._deps.ancestors.get(entry.namespace)
        if home is None:
            return NO_RULES
        acl = self._deps.open_ancestor(home).acl_resolver.get_acl(entry, identity_policies, inline=inline)
        if acl.is_root:
            return acl
        acls_by_path = {home.path: acl}
        for namespace, policies, entity in self.list_memberships(entry) if entry.entity_id else ():
            if entity.policies:
                acls_by_path[namespace.path] = policies.get_acl(entity.policies, entity.context, inline=inline)
        return self._nest_acls(acls_by_path)

    def _nest_acls(self, acls_by_path: dict[str, ACL]) -> NestedACL:
        """Combine a guest's ACLs, given by the paths of their namespaces."""
        key = tuple(acls_by_path.items())  # an ACL is the same object while its policies are unchanged
        nested_acl = self._nested_acls.get(key)
        if nested_acl is None:
            require_layers_within_limits(acls_by_path)
            chain = (*self._deps.ancestors.values(), self._deps.namespace)
            layers = tuple(
                self._build_layer(namespace, acls_by_path[namespace.path])
                for namespace in chain
                if namespace.path in acls_by_path
            )
            nested_acl = NestedACL(layers, self._deps.list_caller_info_paths())
            # The cache entry's size includes its layers, because it keeps their ACLs alive after they are evicted.
            self._budget.put(self._nested_acls, key, nested_acl, nested_acl.size_bytes, self._deps.namespace.tenant)
        return nested_acl

    def list_policy_sources(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> list[PolicySource]:
        """Return the policies that `get_acl` compiles for a valid token, by namespace, the token's own first."""
        home = self._deps.ancestors.get(entry.namespace)
        if home is None:
            return super().list_policy_sources(entry, identity_policies)
        return self._deps.open_ancestor(home).acl_resolver.list_policy_sources(entry, identity_policies) + [
            PolicySource(namespace, policies, entity.policies, entity.context)
            for namespace, policies, entity in self.list_memberships(entry)
            if entity.policies
        ]

    async def load_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> ACL:
        """Return the ACL of any caller, yielding to other requests while a slow compilation runs."""
        home = self._deps.ancestors.get(entry.namespace)
        if home is None:
            return await super().load_acl(entry, identity_policies)
        try:
            return self.get_acl(entry, identity_policies, inline=False)
        except PolicyNotCompiled:
            pass
        acl = await self._deps.open_ancestor(home).acl_resolver.load_acl(entry, identity_policies)
        if acl.is_root:
            return acl
        acls_by_path = {home.path: acl}
        for namespace, policies, entity in self.list_memberships(entry):
            if entity.policies:
                acls_by_path[namespace.path] = await policies.precompile(entity.policies, entity.context)
                require_layers_within_limits(acls_by_path)  # before the next layer takes more memory
        return self._nest_acls(acls_by_path)

    def list_memberships(self, entry: TokenEntry) -> list[tuple[Namespace, PolicyStore, ResolvedEntity]]:
        """Resolve a guest's entity in each namespace below its home namespace, down to this one.

        Each item is a namespace, its policy store, and the entity with the policies of its groups there.
        """
        deps = self._deps
        home = self._deps.ancestors.get(entry.namespace)
        if home is None or not entry.entity_id:
            return []
        entity = deps.open_ancestor(home).identity.resolve(entry.entity_id)
        memberships = []
        for namespace in deps.ancestors.values():
            if len(namespace.path) > len(home.path):
                components = deps.open_ancestor(namespace)
                entity = components.identity.resolve_guest(entity)
                memberships.append((namespace, components.policies, entity))
        return [*memberships, (deps.namespace, self._policies, self._identity.resolve_guest(entity))]

    def _build_layer(self, namespace: Namespace, acl: ACL) -> ACLLayer:
        return ACLLayer(namespace, self._deps.namespace.path[len(namespace.path) :], acl)


def _lookup_token(deps: TreeDependencies, own_store: TokenStore, own_suffix: str, token: str) -> TokenEntry | None:
    """Look a token up in the namespace that issued it. Only this namespace and its ancestors are ever searched."""
    if token.endswith(own_suffix):
        return own_store.lookup(token)
    return deps.open_ancestor(deps.ancestors.get(parse_namespace_suffix(token), ROOT_NAMESPACE)).tokens.lookup(token)
