"""The dependencies injected into a namespace's components, which are their only access to other namespaces."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.components import Components
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.namespaces.descendants import Descendants
from strongroom_node.namespaces.guests import TenantACLResolver
from strongroom_node.namespaces.store import ROOT_LINEAGE, NamespaceLineage, build_locked_error
from strongroom_node.namespaces.tokens import TenantTokenStore
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.tokens.revocation import TokenTree
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.namespaces.tree import NamespaceTree


class TreeDependencies:
    """Gives one namespace access to its part of the store (its scope), its ancestors and its descendants.

    Any other namespace is accessible only as the issuer of a wrapping token.
    """

    def __init__(self, tree: NamespaceTree, lineage: NamespaceLineage) -> None:
        self._tree = tree
        self.namespace = lineage.namespace
        self.ancestors = {ancestor.token_namespace_id: ancestor for ancestor in lineage.chain[:-1]}
        """The ancestors from root down to the parent, keyed by the `TokenEntry.namespace` of their tokens."""
        self.scope = tree.store.create_scope(self.namespace.id)
        self.child_namespace_names = tree.store.get_child_names_view(self.namespace.id)
        self.descendants = Descendants(tree, lineage)
        self.schedule_expiration: Callable[[], None] | None = (
            None if self.namespace.is_root else partial(tree.scheduler.request_job, self.namespace.id)
        )

    def open_ancestor(self, ancestor: Namespace) -> Components:
        """Return the components of one of `ancestors`."""
        return (self._tree.open(ancestor.id) if ancestor.path else self._tree.root).components

    def list_ancestor_views(self, prefix: str) -> tuple[StorageView, ...]:
        """Return the view of a prefix in each ancestor, starting with root."""
        return tuple(self._tree.store.create_scope(ancestor.id).view(prefix) for ancestor in self.ancestors.values())

    def list_caller_info_paths(self) -> frozenset[str]:
        """Return the `sys/` paths that only describe the caller (`Path.describes_caller`)."""
        return self._tree.root.components.router.list_caller_info_paths()

    def create_token_store(self, index: LeaseIndex) -> TokenStore:
        """Create the namespace's token store."""
        arguments = self.scope, index, self._tree.node.now, self.namespace, self._open_token_tree
        record_duration = self._tree.node.metrics.record_duration
        if self.namespace.is_root:
            return TokenStore(*arguments, record_duration=record_duration)
        ancestors = dict(zip(self.ancestors, self.list_ancestor_views(""), strict=True))
        return TenantTokenStore(*arguments, ancestors, record_duration=record_duration)

    def create_acl_resolver(self, policies: PolicyStore, identity: IdentityStore, tokens: TokenStore) -> ACLResolver:
        """Create the resolver that builds the ACL of a caller's token."""
        if self.namespace.is_root:
            return ACLResolver(policies, identity, tokens)
        return TenantACLResolver(self, policies, identity, tokens, self._tree.node.policy_budgets.lookups)

    def find_issuing_namespace_components(self, token: str) -> Components | None:
        """Return the components of the namespace that issued a wrapping token. Raises NamespaceLocked.

        Return None if that is this namespace.
        """
        issuer_lineage = self._tree.store.find_by_suffix(token) or ROOT_LINEAGE
        if issuer_lineage.namespace.id == self.namespace.id or not token:
            return None
        components = self._tree.open(issuer_lineage.namespace.id).components
        # The error reveals the namespace's path, so it is raised only for a valid token.
        if issuer_lineage.locked_path and components.tokens.lookup(token) is not None:
            raise build_locked_error(issuer_lineage)
        return components

    def run_request(self, request: Request) -> Awaitable[Response | None]:
        """Handle a request on this node, like one that a client has just sent."""
        return self._tree.router.handle(request)

    def _open_token_tree(self, namespace_id: str) -> TokenTree | None:
        """Return a descendant's token tree without opening the namespace.

        Leases that the token tree marks as expired are still scheduled for revocation, because every write updates the
        ledger, which records each namespace's next due times.
        """
        tree = self._tree
        lineage = self._tree.store.find_by_id(namespace_id)
        if lineage is None or lineage.is_tainted:
            return None
        scope = tree.store.create_scope(namespace_id)
        return TokenTree(scope, LeaseIndex(scope, tree.node.lease_rate_limiter), tree.node.now, self._open_token_tree)
