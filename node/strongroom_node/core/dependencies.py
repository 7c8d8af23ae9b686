"""How one namespace's components reach other namespaces. The package `namespaces` implements these protocols."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Protocol

from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.scope import Scope
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.core.components import Components


class DescendantAccess(Protocol):
    """Opens the namespaces below one namespace. Paths are relative to it, and reach no ancestor or sibling."""

    def locate(self, path: str) -> tuple[str, str]:
        """Split a path into the ID of its namespace, possibly this one, and the path relative to that namespace."""

    def find_within(self, namespace_id: str) -> Namespace | None:
        """Return this namespace or a descendant by its ID; None for any other, or one that is being deleted."""

    def iter_subtree_ids(self) -> AsyncIterator[str]:
        """Yield the IDs of this namespace and all its descendants, each before its own children."""

    def open(self, namespace_id: str) -> Components:
        """Return the components of this namespace or a descendant. They are valid only until the next await."""

    def keep_open(self, namespace_id: str) -> AbstractContextManager[Components]:
        """Yield the components of this namespace or a descendant. Raises NotFound for any other namespace."""

    def lookup_token(self, token: str) -> TokenEntry | None:
        """Return the entry of a token that this namespace or a descendant issued, or None."""

    def require_unlocked(self) -> None:
        """Raise NamespaceLocked if this namespace or an ancestor is locked."""

    def has_rate_limit(self) -> bool:
        """Return whether this namespace or an ancestor has a `rate`."""

    def charge_writes(self, count: int) -> None:
        """Charge a request's writes to the `rate` of this namespace and its ancestors. Raises TooManyRequests."""


class NamespaceDependencies(Protocol):
    """The dependencies of a namespace's components that vary with its position in the tree."""

    namespace: Namespace
    scope: Scope
    """The part of the store that holds the namespace's data."""
    child_namespace_names: StorageView
    """A view with one key for the name of each child namespace."""
    schedule_expiration: Callable[[], None] | None
    """Schedules a run of the namespace's lease expiration; None for root, which has a background loop of its own."""

    @property
    def descendants(self) -> DescendantAccess:
        """Return the object that opens this namespace's descendants."""

    def list_ancestor_views(self, prefix: str) -> tuple[StorageView, ...]:
        """Return the view of a prefix in each ancestor, starting with root."""

    def create_token_store(self, index: LeaseIndex) -> TokenStore:
        """Create the namespace's token store."""

    def create_acl_resolver(self, policies: PolicyStore, identity: IdentityStore, tokens: TokenStore) -> ACLResolver:
        """Create the resolver that builds the ACL of a caller's token."""

    def find_issuing_namespace_components(self, token: str) -> Components | None:
        """Return the components of the namespace that issued a wrapping token, or None if this namespace issued it.

        Raises NamespaceLocked.
        """

    def run_request(self, request: Request) -> Awaitable[Response | None]:
        """Handle a request on this node, like one that a client has just sent."""
