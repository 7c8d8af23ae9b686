"""Decide which events a subscriber may see, by its current token and policies."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from strongroom_node.core.components import Components
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.core.mounts.router import Router
from strongroom_node.events.event import Event
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.errors import NamespaceLocked, NotFound, PermissionDenied
from strongroom_node.sdk.parsing.cidr import is_address_allowed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


class _NamespaceACL(NamedTuple):
    """The caller's ACL in one namespace, and the router that canonicalizes its paths."""

    acl: ACL
    router: Router


class TokenEventAccess:
    """Decides which events a token may see. Implements `SubscriberAccess`.

    It keeps no reference to a namespace's `Components`, because they may be evicted from memory during a subscription.
    """

    def __init__(self, descendants: DescendantAccess, request: Request) -> None:
        self._descendants = descendants
        self._namespace_id = request.resolved_namespace.id
        self._token = request.token
        self._address = request.remote_address
        self._path = request.path
        self._parameters = request.data
        self._fields = {} if request.declaration is None else request.declaration.fields

    def authorize(self) -> Callable[[Event], bool]:
        """Return a predicate for visible events. Raises PermissionDenied or NamespaceLocked if access was lost."""
        try:
            namespace_acl = self._get_namespace_acl(self._namespace_id)
        except NotFound:
            raise PermissionDenied from None
        if not namespace_acl.acl.check(Operation.READ, self._path, self._parameters, fields=self._fields).allowed:
            raise PermissionDenied
        return partial(self._is_event_allowed, {self._namespace_id: namespace_acl})

    def _is_event_allowed(self, acls_by_namespace: dict[str, _NamespaceACL], event: Event) -> bool:
        """Return whether the caller has `list`, and `subscribe` for the event's type, on the event's path."""
        try:
            if event.namespace_id not in acls_by_namespace:
                acls_by_namespace[event.namespace_id] = self._get_namespace_acl(event.namespace_id)
            (acl, router), path = acls_by_namespace[event.namespace_id], event.path
            if acl.is_root or not path:
                return acl.is_root
            canonicalizer = router.find_canonicalizer(path)
        except (NotFound, NamespaceLocked, PermissionDenied):  # also if the namespace is not a descendant
            return False
        if canonicalizer is not None:
            if acl.list_acls_slow_to_compile(canonicalizer):
                raise PolicyNotCompiled
            acl, path = acl.with_canonical_names(canonicalizer), canonicalizer.canonicalize(path)
        decision = acl.check(Operation.LIST, path)
        return decision.allowed and decision.event_types.matches(event.type)

    async def compile_policies(self, event: Event | None) -> None:
        """Compile the ACLs for the subscription's path and, if there is an event, for the event's path."""
        await self._compile(self._namespace_id, self._path)
        if event is not None:
            await self._compile(event.namespace_id, event.path)

    async def _compile(self, namespace_id: str, path: str) -> None:
        with suppress(NotFound, PermissionDenied), self._descendants.keep_open(namespace_id) as components:
            acl = await components.acl_resolver.load_acl(*self._authenticate(components))
            if (canonicalizer := components.router.find_canonicalizer(path)) is not None:
                await components.acl_resolver.load_canonical_acl(acl, canonicalizer)

    def _get_namespace_acl(self, namespace_id: str) -> _NamespaceACL:
        components = self._descendants.open(namespace_id)
        components.descendants.require_unlocked()
        acl = components.acl_resolver.get_acl(*self._authenticate(components), inline=False)
        return _NamespaceACL(acl, components.router)

    def _authenticate(self, components: Components) -> tuple[TokenEntry, tuple[str, ...]]:
        """Return the token's entry and its entity's policies. Raises PermissionDenied."""
        entry = components.acl_resolver.lookup_token(self._token)
        if entry is None or (entry.bound_cidrs and not is_address_allowed(self._address, entry.bound_cidrs)):
            raise PermissionDenied
        if (policies := components.acl_resolver.get_identity_policies(entry)) is None:
            raise PermissionDenied
        return entry, policies
