"""The authorizer: the one place that decides whether a caller could send a request.

See docs/design/access.md#authorization.

It validates the token, loads the ACL, routes the path, canonicalizes names, and applies `sudo`, constraints, conditions
and the restrictions of equivalent requests. No other module obtains a caller's ACL.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from enum import Enum
from typing import Any, Final

import msgspec

from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.mounts.query_routing import RoutedQuery, apply_declaration, find_route, route_query
from strongroom_node.core.mounts.router import Route, Router
from strongroom_node.policy import capability
from strongroom_node.policy.access import Access, decide_operation
from strongroom_node.policy.acl import ACL, INLINE_COMPILE_BYTES_MAX, PolicySet
from strongroom_node.policy.acl_cache import PolicyLimitExceeded
from strongroom_node.policy.explain import Reason
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.permission import Decision
from strongroom_node.policy.query import (
    Query,
    add_equivalent_conditions,
    check_equivalents,
    decide,
    find_blocking_equivalent,
    find_permission,
    is_denied,
    matches_pattern,
)
from strongroom_node.policy.rules import ListFilter
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.policy.visibility import SecretFilter
from strongroom_node.sdk.concurrency.pacing import Pacer, iter_time_sliced
from strongroom_node.sdk.errors import PermissionDenied, PolicyDenied
from strongroom_node.sdk.parsing.cidr import is_address_allowed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry

_DENIED: Final = Decision(allowed=False)

_DENY_ALL: Final = 'path "*" { capabilities = ["deny"] }'
"""An empty ACL would not do, because reports hide only what a `deny` covers."""

_FILTER_PATH_CHARACTERS_MAX: Final = 4096
"""A list filter hides a key for which it renders a longer path. A storage key has at most 500 bytes."""


class Parameters(Enum):
    """Stands for the parameters of a request that a tool does not send."""

    UNKNOWN = "unknown"
    """Any constraint denies the request. Checking it against stored values would let the caller guess them."""


class Authorizer:
    """Decides what the policies of one caller allow in one namespace. Paths are spelled as a client sends them.

    Names in some paths are case-insensitive, and the first decision on such a path compiles rules. `load_decision`
    runs a slow compilation in a thread. The synchronous methods compile on the event loop, or raise PolicyNotCompiled
    if the authorizer comes from `Authorizers.open_stream`; `compile_rules` prevents both.
    """

    __slots__ = ("_acl", "_may_block", "_resolver", "_router", "is_root")

    def __init__(self, acl: ACL, router: Router, resolver: ACLResolver, *, may_block: bool = True) -> None:
        self._acl = acl
        self._router = router
        self._resolver = resolver
        self._may_block = may_block
        self.is_root: Final = acl.is_root

    # --- decisions on requests -----------------------------------------------------------------------

    def decide(
        self,
        operation: Operation,
        path: str,
        parameters: dict[str, Any] | Parameters | None = None,
        wrap_ttl: float = 0.0,
    ) -> Decision:
        """Return the pipeline's decision on a request to a path that needs a policy. `wrap_ttl` is in seconds."""
        return self.decide_routed(self.route(operation, path, parameters, wrap_ttl))

    async def load_decision(
        self,
        operation: Operation,
        path: str,
        parameters: dict[str, Any] | Parameters | None = None,
        wrap_ttl: float = 0.0,
    ) -> Decision:
        """Return the result of `decide`, and yield to other requests while rules are compiled."""
        target = self.route(operation, path, parameters, wrap_ttl)
        await _compile_rules(self._resolver, self._acl, target.query)
        return self.decide_routed(target)

    def decide_routed(self, target: RoutedQuery) -> Decision:
        """Decide a request that `route` has returned."""
        query = target.query
        if "//" in "/" + query.path:  # the pipeline rejects it, because some handlers would trim the slashes
            return _DENIED
        return decide(self._acl.home_acl if target.is_handled_at_home else self._acl, query, query.operations[0])

    async def require_equivalents(
        self, request: Request, equivalents: Iterable[Query], *, needs_grants: bool = True
    ) -> None:
        """Raise PolicyDenied if equivalents that a handler has found restrict its request, as declared ones would.

        A handler cannot defer a request, so a condition that the request has not met denies it too. Without
        `needs_grants`, only a `deny` or a condition does.
        """
        operation = request.operation
        routed = (route_query(self.find_route(each.path), each, finds_equivalents=False).query for each in equivalents)
        query = replace(self.route(operation, request.path, request.data).query, equivalents=tuple(routed))
        await _compile_rules(self._resolver, self._acl, query)
        if needs_grants:
            is_blocked = False
            # Each check may compare a group's members with a constraint, up to the comparison limit of one request.
            async for _, is_blocking in iter_time_sliced(check_equivalents(self._acl, query, operation)):
                is_blocked |= is_blocking
        else:
            is_blocked = is_denied(self._acl, query)
        decision = add_equivalent_conditions(self._acl, query, Decision(allowed=True))
        if is_blocked or not decision.is_allowed_with(request.met_conditions):
            request.is_allowed = False
            raise PolicyDenied

    def route(
        self,
        operation: Operation,
        path: str,
        parameters: dict[str, Any] | Parameters | None = None,
        wrap_ttl: float = 0.0,
    ) -> RoutedQuery:
        """Find the mount, the declaration and the canonical path of a request."""
        data = parameters if isinstance(parameters, dict) else {}
        query = Query((operation,), path, data, wrap_ttl, has_unknown_parameters=parameters is Parameters.UNKNOWN)
        target = route_query(self.find_route(path), query)
        if not self._may_block and _is_slow_to_compile(self._acl, target.query):
            raise PolicyNotCompiled
        return target

    def find_route(self, path: str) -> Route | None:
        """Return the route of a path, or None if it has no mount or the mount's plugin is not installed."""
        return find_route(self._router, path)

    async def compile_rules(self, operation: Operation, path: str) -> None:
        """Compile the rules that a decision on a path needs, in a thread if that is slow."""
        query = route_query(self.find_route(path), Query((operation,), path)).query
        await _compile_rules(self._resolver, self._acl, query)

    def is_denied(self, operation: Operation, path: str) -> bool:
        """Return whether a `deny` rule applies to a request, as opposed to no rule granting it."""
        return is_denied(self._acl, self.route(operation, path).query)

    def has_conditions(self, operation: Operation, path: str) -> bool:
        """Return whether a policy demands approval or MFA for a request, whether or not a rule grants it."""
        if not self._acl.has_conditions:
            return False
        query = self.route(operation, path).query
        for candidate in (query, *query.equivalents):
            acl, canonical_path = candidate.canonicalize_acl(self._acl)
            if acl.find_conditional_permissions(candidate.operations[0], canonical_path):
                return True
        return False

    def find_expiry(self, entry: TokenEntry, operation: Operation, path: str) -> float:
        """Return the earliest Unix time at which the caller can lose this access without a write, or infinity."""
        expires_at = self._resolver.get_token_store(entry).find_lineage_expiry(entry)
        query = self.route(operation, path).query
        for candidate in (query, *query.equivalents):
            acl, canonical_path = candidate.canonicalize_acl(self._acl)
            expires_at = min(expires_at, acl.find_expiry(candidate.operations[0], canonical_path))
        return expires_at

    async def find_access(self, operation: Operation, path: str) -> Access | None:
        """Return on what condition a request is allowed, whatever its parameters, or None."""
        await self.compile_rules(operation, path)
        return decide_operation(self._acl, self.route(operation, path).query, operation)

    def has_sudo(self, operation: Operation, path: str) -> bool:
        """Return whether the rule for a request has `sudo`, whatever else it allows."""
        acl, canonical_path = self.route(operation, path).query.canonicalize_acl(self._acl)
        return acl.check(operation, canonical_path).sudo

    def is_named_by_rule(self, operation: Operation, path: str) -> bool:
        """Return whether the rule for a request spells out its path, so that the caller already knows the path."""
        query = self.route(operation, path).query
        permission = find_permission(self._acl, query)
        return permission is not None and permission.pattern.endswith(query.canonicalize(query.path))

    def may_subscribe(self, path: str, event_type: str) -> bool:
        """Return whether the caller has `list`, and `subscribe` for an event's type, on its path, as in Vault.

        For a lease's event, `read` can replace `list`, as in the policy that Vault Secrets Operator is tested with.
        """
        acl, canonical_path = self.route(Operation.HELP, path).query.canonicalize_acl(self._acl)
        decision = acl.check(Operation.LIST, canonical_path)
        if not decision.allowed and event_type.startswith("lease/"):
            decision = acl.check(Operation.READ, canonical_path)
        return decision.allowed and decision.event_types.matches(event_type)

    def list_capabilities(self, path: str) -> list[str]:
        """Return the capabilities on a path as `sys/capabilities` does, without those that an equivalent blocks."""
        target = self.route(Operation.HELP, path)
        acl, canonical_path = target.query.canonicalize_acl(self._acl)
        names = acl.capabilities(canonical_path)
        if self.is_root or target.declaration is None or not target.declaration.equivalents:
            return names
        blocked_bits = 0
        for operation in target.declaration.handlers:
            if find_blocking_equivalent(self._acl, self.route(operation, path).query, operation) is not None:
                blocked_bits |= capability.REQUIRED[operation]
        return [name for name in names if not capability.BITS_BY_NAME[name] & blocked_bits] or ["deny"]

    # --- the shape of the rules, for scans and overviews ---------------------------------------------

    @property
    def has_denials(self) -> bool:
        """Return whether any rule is a `deny`. Most callers have none, so a search for one can be skipped."""
        return self._acl.has_denials

    def has_mount_access(self, prefix: str) -> bool:
        """Return whether anything is permitted at or below a mount path, given with its trailing slash."""
        return self._acl.has_mount_access(prefix)

    def may_grant_below(self, prefix: str) -> bool:
        """Return False only if nothing is permitted at or below a folder."""
        return self._acl.may_grant_below(prefix)

    def has_same_rules_for_children(self, folder: str) -> bool:
        """Return True only if the same rule applies to all direct children of a folder."""
        return self._acl.has_same_rules_for_children(folder)

    def create_secret_filter(
        self, mount_path: str, *, is_versioned: bool, start: str = "", require_listable_ancestors: bool = False
    ) -> SecretFilter:
        """Create the filter for the secrets of a KV mount, whose paths have only one spelling. See `SecretFilter`."""
        return SecretFilter(
            self._acl,
            mount_path,
            is_versioned=is_versioned,
            start=start,
            require_listable_ancestors=require_listable_ancestors,
        )

    def create_metadata_filter(self, mount_path: str, request: Request) -> Callable[[str], bool]:
        """Return a function that decides whether a detailed listing may include a KV v2 secret, given its name.

        A `deny` hides the secret. A rule that was written for the listing grants the others, as in OpenBao. A wildcard
        that also covers `metadata/` may have been written for Vault, so it needs `read` there.
        """
        secret_filter = self.create_secret_filter(mount_path, is_versioned=True)
        permission = find_permission(self._acl, self.route(request.operation, request.path).query)
        is_written_for_listing = permission is not None and not any(
            matches_pattern(permission.pattern, request.operation, path)
            for path in self._acl.list_rule_paths(f"{mount_path}metadata/{request.relative.partition('/')[2]}")
        )

        def is_visible(name: str) -> bool:
            if secret_filter.is_denied(name):
                return False
            path = f"{mount_path}metadata/{name}"
            if is_written_for_listing and not self.has_conditions(Operation.READ, path):
                return True
            return self.decide(Operation.READ, path).allowed

        return is_visible

    def list_conditional_patterns(self) -> list[tuple[str, str]]:
        """Return the policy name and the pattern of each rule that has conditions."""
        return self._acl.list_conditional_patterns() if self._acl.has_conditions else []

    async def describe_rules(self, namespace_path: str) -> dict[str, Any]:
        """Return the data of `sys/internal/ui/resultant-acl`."""
        if self._acl.size_bytes <= INLINE_COMPILE_BYTES_MAX:
            return self._acl.describe_resultant_acl(namespace_path)
        return await self._resolver.offload(self._acl.describe_resultant_acl, namespace_path)

    def evaluate[T](self, request: Request, function: Callable[[ACL, Request], T]) -> T:
        """Apply a function of `namespaces/acl.py`, which knows an ACL's layers, to a request with canonical names."""
        acl, path = self.route(request.operation, request.path).query.canonicalize_acl(self._acl)
        return function(acl, msgspec.structs.replace(request, path=path))


class Authorizers:
    """Creates the authorizers of one namespace's callers, and decides the requests in its pipeline."""

    def __init__(self, resolver: ACLResolver, router: Router) -> None:
        self._resolver = resolver
        self._router = router

    def validate_token(self, entry: TokenEntry, address: str | None) -> tuple[str, ...] | Reason:
        """Return the identity policies of a token that may be used from an address, or why it may not.

        With None for the address, the token's bound CIDRs are not checked.
        """
        if address is not None and entry.bound_cidrs and not is_address_allowed(address, entry.bound_cidrs):
            return Reason.ADDRESS_NOT_ALLOWED
        policies = self._resolver.get_identity_policies(entry)
        return Reason.ENTITY_DISABLED if policies is None else policies

    def authenticate(self, token: str, address: str) -> tuple[TokenEntry, tuple[str, ...]]:
        """Return a token's entry and identity policies as they are now. Raises PermissionDenied."""
        entry = self._resolver.lookup_token(token)
        if entry is None or isinstance(policies := self.validate_token(entry, address), Reason):
            raise PermissionDenied
        return entry, policies

    async def load(self, request: Request) -> Authorizer:
        """Return the authorizer of a request's caller. Raises PermissionDenied if the request has no token."""
        if request.auth is None:
            raise PermissionDenied
        return await self.load_for_token(request.auth, request.identity_policies)

    async def load_for_token(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> Authorizer:
        """Return the authorizer of any token, and yield to other requests while its policies are compiled."""
        return Authorizer(await self._resolver.load_acl(entry, identity_policies), self._router, self._resolver)

    async def load_in_subtree(self, entry: TokenEntry | None, identity_policies: tuple[str, ...]) -> Authorizer:
        """Return a token's authorizer for a request that spans namespaces. Above a policy limit, it denies every path.

        A tenant can give policies to an ancestor's entity, which must not make that request fail in other namespaces.
        """
        if entry is None:
            raise PermissionDenied
        try:
            return await self.load_for_token(entry, identity_policies)
        except PolicyLimitExceeded:
            acl = PolicySet((parse_policy("deny", _DENY_ALL),)).compile_acl(None, 0)
            return Authorizer(acl, self._router, self._resolver)

    def get(self, request: Request) -> Authorizer:
        """Return the authorizer of a request that has just passed the policy check, which compiled its policies."""
        if request.auth is None:
            raise PermissionDenied
        acl = self._resolver.get_acl(request.auth, request.identity_policies)
        return Authorizer(acl, self._router, self._resolver)

    def open_stream(self, token: str, address: str) -> tuple[TokenEntry, Authorizer]:
        """Authenticate the caller of a watch or subscription again. The result is valid until the next `await`.

        Raises PermissionDenied, or PolicyNotCompiled instead of blocking the event loop.
        """
        entry, policies = self.authenticate(token, address)
        acl = self._resolver.get_acl(entry, policies, inline=False)
        return entry, Authorizer(acl, self._router, self._resolver, may_block=False)

    def decide_simple_request(self, request: Request, entry: TokenEntry, route: Route | None) -> Decision | None:
        """Decide a request in the pipeline without awaiting, or return None if it needs `decide_request`.

        This shortcut serves most requests: their path has one spelling, no equivalent and no need for `sudo`.
        """
        declaration = request.declaration
        if declaration is None or route is None:
            return None
        if declaration.sudo or declaration.equivalents or id(declaration) in route.canonicalizable_paths:
            return None
        try:
            acl = self._resolver.get_acl(entry, request.identity_policies, inline=False)
        except PolicyNotCompiled:
            return None
        wrap_ttl = request.wrap_ttl
        return acl.check(request.operation, request.path, request.data, wrap_ttl, wrap_ttl > 0, declaration.fields)

    async def decide_request(self, request: Request, entry: TokenEntry, route: Route | None) -> Decision:
        """Decide any request in the pipeline, which has matched its declaration and canonicalized its path."""
        acl = await self._resolver.load_acl(entry, request.identity_policies)
        query = Query((request.operation,), request.path, request.data, request.wrap_ttl)
        if route is not None and request.declaration is not None and not acl.is_root:
            query = apply_declaration(route, request.declaration, request.fields, query)
            await _compile_rules(self._resolver, acl, query)
        return decide(acl, query, request.operation)

    async def load_metadata_filter(self, request: Request, mount_path: str) -> Callable[[str], bool]:
        """Return `Authorizer.create_metadata_filter` for a request's caller."""
        return (await self.load(request)).create_metadata_filter(mount_path, request)

    async def filter_listing(self, request: Request, response: Response) -> None:
        """Remove the keys that the request's list filters hide. As in OpenBao, a key needs `read`, and a folder `list`.

        Raises PermissionDenied for a response whose keys cannot be filtered.
        """
        templates = [
            each.split_around_key(request.path) for each in request.met_conditions if isinstance(each, ListFilter)
        ]
        if not templates:
            return
        data = response.data or {}
        keys = data.get("keys") or []
        if response.raw is not None or response.stream is not None or not all(isinstance(key, str) for key in keys):
            raise PermissionDenied("permission denied: list_scan_response_keys_filter_path cannot filter this response")
        authorizer = await self.load(request)
        keys = await _select_visible_keys(authorizer, templates, keys, request.page_limit)
        # Other members could repeat the hidden keys, as `policies` does in `sys/policy`.
        response.data = {name: keys for name, value in data.items() if value == data.get("keys")}
        if key_info := data.get("key_info"):
            response.data["key_info"] = {key: key_info[key] for key in keys if key in key_info}

    async def is_allowed_at(self, request: Request, path: str) -> bool:
        """Return whether the caller could send the same request to another path, with the conditions that it met."""
        if request.auth is None:
            return False
        authorizer = await self.load(request)
        decision = await authorizer.load_decision(request.operation, path, request.data, request.wrap_ttl)
        needs_sudo = request.declaration is None or request.declaration.sudo
        return decision.is_allowed_with(request.met_conditions) and (decision.sudo or not needs_sudo)


async def _select_visible_keys(
    authorizer: Authorizer, templates: list[list[str]], keys: list[str], limit: int
) -> list[str]:
    """Return the first `limit` keys that pass every filter, or all of them for 0."""
    visible_keys: list[str] = []
    pacer = Pacer()
    for key in keys:
        if all([await _is_key_visible(authorizer, pieces, key) for pieces in templates]):
            visible_keys.append(key)
            if len(visible_keys) == limit:
                break
        await pacer.add_work(len(templates))
    return visible_keys


async def _is_key_visible(authorizer: Authorizer, pieces: list[str], key: str) -> bool:
    if sum(map(len, pieces)) + len(key) * (len(pieces) - 1) > _FILTER_PATH_CHARACTERS_MAX:
        return False
    path = key.join(pieces).removeprefix("/")
    return (await authorizer.load_decision(Operation.LIST if path.endswith("/") else Operation.READ, path)).is_granted


def _is_slow_to_compile(acl: ACL, query: Query) -> bool:
    if query.canonicalizer is not None and acl.list_acls_slow_to_compile(query.canonicalizer):
        return True
    return any(_is_slow_to_compile(acl, equivalent) for equivalent in query.equivalents)


async def _compile_rules(resolver: ACLResolver, acl: ACL, query: Query) -> None:
    for candidate in (query, *query.equivalents):
        if candidate.canonicalizer is not None:
            await resolver.compile_canonical_rules(acl, candidate.canonicalizer)
