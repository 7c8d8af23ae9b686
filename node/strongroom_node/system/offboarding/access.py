"""Decide what the caller of an offboarding may see and revoke: only what the ordinary tools would let it."""

from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Any, Final

from strongroom_node.core.authorizer import Authorizer, Parameters
from strongroom_node.core.components import Components
from strongroom_node.core.offboarding.holdings import Holdings
from strongroom_node.expiration.owners import Owner, derive_owner, get_token_origin
from strongroom_node.identity.records import Entity
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import NamespaceLocked, NotFound
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.usage.lease_owners import LeaseFilter
from strongroom_node.tokens.record import build_expiration_index_id

AUDIT_SEARCH_PARAMETERS: Final = {"path": "*"}


class Access:
    """The permissions of a request's caller in one namespace."""

    def __init__(self, components: Components, authorizer: Authorizer, request: Request) -> None:
        self.components = components
        self.authorizer = authorizer
        self._met_conditions = request.met_conditions

    @classmethod
    async def load(cls, components: Components, request: Request) -> Access:
        """Load the caller's policies in a namespace."""
        return cls(
            components, await components.authorizers.load_in_subtree(request.auth, request.identity_policies), request
        )

    async def may_use_entity(
        self, operation: Operation, entity_id: str, entity: Entity | None, parameters: dict[str, Any] | None = None
    ) -> bool:
        """Return whether the caller may send a request to an entity by ID or by name, and neither is restricted."""
        paths = [f"identity/entity/id/{entity_id}", *([f"identity/entity/name/{entity.name}"] if entity else [])]
        is_allowed = False
        for path in paths:
            if (await self.authorizer.load_decision(operation, path, parameters)).is_allowed_with(self._met_conditions):
                is_allowed = True
            elif self.authorizer.is_denied(operation, path) or self.authorizer.has_conditions(operation, path):
                return False
        return is_allowed

    def may_list_owners(self) -> bool:
        """Return whether the caller may count the leases of each entity."""
        return self._may_use_tool(Operation.LIST, "sys/leases/owners/")

    def may_list_namespaces(self) -> bool:
        """Return whether the caller may see which child namespaces exist."""
        return self._may_use_tool(Operation.LIST, "sys/namespaces/")

    def may_list_leases(self, owner: Owner) -> bool:
        """Return whether the caller may list the lease IDs of an owner."""
        return self._may_use_tool(Operation.READ, f"sys/leases/owners/{owner.id}")

    def may_see_usage(self) -> bool:
        """Return whether the caller may see who has requested any path."""
        return self._may_use_tool(Operation.UPDATE, "sys/who", Parameters.UNKNOWN)

    def may_search_audit_log(self) -> bool:
        """Return whether the caller may search the whole audit log, which only the root namespace has."""
        is_root_namespace = self.components.namespace.is_root
        return is_root_namespace and self._may_use_tool(Operation.UPDATE, "sys/audit-find", AUDIT_SEARCH_PARAMETERS)

    def may_read_version(self, path: str, version: int) -> bool:
        """Return whether the caller may read the data of a KV secret's version."""
        return self._may_use_tool(Operation.READ, path, {"version": str(version)})

    def may_revoke_owner(self, owner: Owner) -> bool:
        """Return whether the caller may revoke the tokens and leases of an owner."""
        return self._may_use_tool(Operation.UPDATE, f"sys/leases/revoke-owner/{owner.id}")

    async def may_revoke(self, holdings: Holdings) -> bool:
        """Return whether `sys/leases/revoke-owner` would revoke all holdings. A token's descendants go with it."""
        components = self.components
        request_tokens = (components.tokens.get_stored(pending.key) for pending in holdings.requests)
        entries = (
            *holdings.tokens,
            *holdings.wrapping_tokens,
            *(entry for entry, _ in holdings.shares),
            *filter(None, request_tokens),
        )
        leases = [(build_expiration_index_id(entry), entry.path, get_token_origin(entry)) for entry in entries]
        leases += [
            (lease.id, lease.path, origin) for lease in holdings.batch_leases if (origin := lease.batch_token_origin)
        ]
        lease_filter = LeaseFilter(self.authorizer, is_revocation=True)
        async for lease_id, path, origin in iter_time_sliced(leases):
            owner = derive_owner(origin, components.mounts.all())
            if lease_filter.is_denied(lease_id, path) or not self.may_revoke_owner(owner):
                return False
        return True

    def is_locked(self) -> bool:
        """Return whether the namespace's API is locked, so that no tool works there."""
        try:
            self.components.descendants.require_unlocked()
        except NamespaceLocked:
            return True
        return False

    def _may_use_tool(
        self, operation: Operation, path: str, parameters: dict[str, Any] | Parameters | None = None
    ) -> bool:
        decision = self.authorizer.decide(operation, path, parameters)
        return decision.is_allowed_with(self._met_conditions) and not self.is_locked()


async def iter_subtree_access(components: Components, request: Request) -> AsyncGenerator[Access]:
    """Yield the caller's permissions in a namespace and each descendant, which stays open until the next step."""
    async for namespace_id in components.descendants.iter_subtree_ids():
        with suppress(NotFound), components.descendants.keep_open(namespace_id) as namespace_components:
            yield await Access.load(namespace_components, request)
