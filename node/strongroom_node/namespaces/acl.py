"""The ACL of a caller whose token was issued by an ancestor of the request's namespace. No I/O."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.acl_cache import PolicyLimitExceeded
from strongroom_node.policy.event_types import EventTypes
from strongroom_node.policy.limits import TENANT_BYTES_MAX, add_counts, describe_excess, describe_memory_excess
from strongroom_node.policy.permission import Decision, Permission
from strongroom_node.policy.rules import ControlGroup
from strongroom_node.policy.table import DEFAULT_POLICY, RuleTable
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sdk.request import Operation, Request

CACHED_DECISIONS_MAX: Final = 16
"""Limit on a `NestedACL`'s cached results. The key is the `id()` of each layer's decision, which is cached too."""

_NO_RULES: Final = RuleTable(())
_NO_FIELDS: Final[dict[str, Field]] = {}


class ACLLayer(NamedTuple):
    """The caller's ACL in one namespace. `prefix` is the path of the request's namespace, relative to `namespace`."""

    namespace: Namespace
    prefix: str
    acl: ACL

    def qualify_canonicalizer(self, canonicalizer: PathCanonicalizer) -> PathCanonicalizer:
        """Return the canonicalizer with `prefix` added, so that it applies to the paths in this layer's policies."""
        return canonicalizer.with_mount(self.prefix)._replace(mount=self.prefix + canonicalizer.mount)


class NestedACL(ACL):
    """The ACL of a token from an ancestor namespace, with one layer of policies per namespace.

    Each namespace's policies are evaluated separately. One layer must allow a request, and a `deny` in any layer wins.
    The conditions (control groups and MFA methods) of all layers apply. Paths are relative to the request's namespace.
    """

    __slots__ = ("_cached_decisions", "_caller_info_paths", "_has_conditions", "_qualified_paths", "layers")

    def __init__(self, layers: tuple[ACLLayer, ...], caller_info_paths: frozenset[str]) -> None:
        """Combine the layers. The first is that of the token's namespace.

        `caller_info_paths` are the paths that return information only about the caller (`Path.describes_caller`).
        """
        super().__init__(_NO_RULES)
        self.layers = layers
        self._caller_info_paths = caller_info_paths
        self._qualified_paths: dict[str, str] = {}
        self._has_conditions = any(layer.acl.has_conditions for layer in layers)
        self._cached_decisions: dict[tuple[int, ...], tuple[Decision, list[Decision]]] = {}

    @property
    def size_bytes(self) -> int:
        """Return the estimated memory of all rules."""
        return sum(layer.acl.size_bytes for layer in self.layers)

    @property
    def has_conditions(self) -> bool:
        """Return whether any rule has a control group or MFA methods."""
        return self._has_conditions

    @property
    def has_denials(self) -> bool:
        """Return whether any rule is a `deny`."""
        return any(layer.acl.has_denials for layer in self.layers)

    def with_canonical_names(self, canonicalizer: PathCanonicalizer) -> ACL:
        """Return an ACL whose rules have canonical names. Check it with the full canonical path."""
        return NestedACL(
            tuple(
                layer._replace(acl=layer.acl.with_canonical_names(layer.qualify_canonicalizer(canonicalizer)))
                for layer in self.layers
            ),
            self._caller_info_paths,
        )

    def list_acls_slow_to_compile(self, canonicalizer: PathCanonicalizer) -> list[tuple[ACL, PathCanonicalizer]]:
        """Return the ACLs and canonicalizers whose compilation in `with_canonical_names` would block the event loop."""
        return [
            compilation
            for layer in self.layers
            for compilation in layer.acl.list_acls_slow_to_compile(layer.qualify_canonicalizer(canonicalizer))
        ]

    def check(
        self,
        operation: Operation,
        path: str,
        data: dict[str, Any] | None = None,
        wrap_ttl: float = 0.0,
        is_wrapping_requested: bool = False,
        fields: Mapping[str, Field] = _NO_FIELDS,
    ) -> Decision:
        """Authorize one request, like `ACL.check`."""
        decisions = [
            layer.acl.check(operation, self.qualify(layer, path), data, wrap_ttl, is_wrapping_requested, fields)
            for layer in self.layers
        ]
        key = tuple(map(id, decisions))
        cached = self._cached_decisions.get(key)
        if cached is None:
            if len(self._cached_decisions) >= CACHED_DECISIONS_MAX:
                self._cached_decisions.clear()
            # The entry keeps `decisions` alive, so that other objects cannot reuse the IDs in the key.
            cached = self._cached_decisions[key] = self._combine(decisions), decisions
        if self._has_conditions and cached[0].is_granted:
            return self.add_conditions(cached[0], operation, path)
        return cached[0]

    def add_conditions(self, decision: Decision, operation: Operation, path: str) -> Decision:
        """Return a granting decision with the control groups and MFA methods of all layers."""
        groups: list[tuple[ControlGroup, Namespace]] = []
        methods: list[tuple[str, Namespace]] = []
        for layer in self.layers:
            layer_groups, layer_methods = layer.acl.find_conditions(operation, self.qualify(layer, path))
            groups += ((group, layer.namespace) for group in layer_groups)
            methods += ((method, layer.namespace) for method in layer_methods)
        return replace(
            decision,
            allowed=not (groups or methods or decision.list_filters),
            control_groups=tuple(group for group, _ in groups),
            control_group_namespaces=tuple(namespace for _, namespace in groups),
            mfa_methods=tuple(method for method, _ in methods),
            mfa_namespaces=tuple(namespace for _, namespace in methods),
        )

    def find_conditional_permissions(self, operation: Operation, path: str) -> list[tuple[str, Permission]]:
        """Return (policy, rule) for each policy whose best-matching rule makes `operation` conditional."""
        return [
            entry
            for layer in self.layers
            for entry in layer.acl.find_conditional_permissions(operation, self.qualify(layer, path))
        ]

    def list_conditional_patterns(self) -> list[tuple[str, str]]:
        """Return the policy and pattern of each conditional rule that may apply in this namespace.

        A pattern whose wildcard may cover the namespace's own path is returned as `*`.
        """
        patterns = []
        for layer in self.layers:
            for policy, pattern in layer.acl.list_conditional_patterns():
                if pattern.startswith(layer.prefix):
                    patterns.append((policy, pattern.removeprefix(layer.prefix)))
                elif layer.prefix.startswith(pattern.removesuffix("*").partition("+")[0]):
                    patterns.append((policy, "*"))
        return patterns

    def _combine(self, decisions: list[Decision]) -> Decision:
        """Combine the layers' decisions, as if no rule had conditions."""
        bits = 0
        for decision in decisions:
            bits |= decision.capability_bits
        if bits & capability.DENY:
            return Decision(allowed=False, capability_bits=capability.DENY)
        granting_decisions = [
            (layer.namespace, decision)
            for layer, decision in zip(self.layers, decisions, strict=True)
            if decision.is_granted
        ]
        list_filters = tuple(each for _, decision in granting_decisions for each in decision.list_filters)
        return Decision(
            allowed=bool(granting_decisions) and not list_filters,
            list_filters=list_filters,
            sudo=any(decision.sudo for _, decision in granting_decisions),
            capability_bits=bits,
            granting_policies=tuple(name for _, decision in granting_decisions for name in decision.granting_policies),
            page_limit=min(
                (decision.page_limit for _, decision in granting_decisions if decision.page_limit), default=0
            ),
            event_types=EventTypes(pattern for _, decision in granting_decisions for pattern in decision.event_types),
            granting_namespaces=tuple(
                namespace for namespace, decision in granting_decisions for _ in decision.granting_policies
            ),
        )

    def qualify(self, layer: ACLLayer, path: str) -> str:
        """Return a request's path relative to a layer's namespace, for matching against that layer's policies.

        In the layer of the token's namespace, a `describes_caller` path gets no prefix if that layer's policies permit
        the unprefixed path and do not deny the prefixed one.
        """
        full_path = layer.prefix + path.lstrip("/")
        if path in self._caller_info_paths and layer is self.layers[0]:
            if path not in self._qualified_paths:
                self._qualified_paths[path] = path if _is_unprefixed(layer.acl, path, full_path) else full_path
            return self._qualified_paths[path]
        return full_path

    @property
    def home_acl(self) -> ACL:
        """Return the caller's ACL in the namespace that issued its token."""
        return self.layers[0].acl

    def list_rule_paths(self, path: str) -> list[str]:
        """Return a path as the rules of each layer spell it."""
        return [self.qualify(layer, path) for layer in self.layers]

    def _find_permissions(self, operation: Operation, path: str) -> list[Permission]:
        permissions = (layer.acl.find_permission(operation, self.qualify(layer, path)) for layer in self.layers)
        return [permission for permission in permissions if permission is not None]

    def find_permission(self, operation: Operation, path: str) -> Permission | None:
        """Return the deciding permission among those of all layers, or None.

        A denial comes first, then a permission with the operation's capability, then any other. Ties go to the layer
        nearest to root.
        """
        permissions = self._find_permissions(operation, path)
        for bits in (capability.DENY, capability.REQUIRED.get(operation, 0)):
            for permission in permissions:
                if permission.bits & bits:
                    return permission
        return next(iter(permissions), None)

    def find_expiry(self, operation: Operation, path: str) -> float:
        """Return the earliest expiry of all layers, because each can uncover a `deny`."""
        return min(layer.acl.find_expiry(operation, self.qualify(layer, path)) for layer in self.layers)

    def capabilities(self, path: str) -> list[str]:
        """Return the sorted capabilities on a path as sys/capabilities does."""
        bits = 0
        for permission in self._find_permissions(Operation.LIST, path):
            bits |= permission.bits
        return list(capability.list_capabilities(bits))

    def has_mount_access(self, prefix: str) -> bool:
        """Return whether a layer permits anything at or below a path, given with its trailing slash."""
        return any(layer.acl.has_mount_access(layer.prefix + prefix) for layer in self.layers)

    def has_same_rules_for_children(self, folder: str) -> bool:
        """Return True only if all names directly in a folder match the same rules."""
        return all(layer.acl.has_same_rules_for_children(layer.prefix + folder) for layer in self.layers)

    def may_grant_below(self, prefix: str) -> bool:
        """Return False only if nothing is permitted at or below a folder."""
        return any(layer.acl.may_grant_below(layer.prefix + prefix) for layer in self.layers)

    def describe_resultant_acl(self, namespace_path: str = "") -> dict[str, Any]:  # noqa: ARG002 -- each layer has one
        """Return the data of sys/internal/ui/resultant-acl, with paths from the root namespace."""
        resultant: dict[str, Any] = {"root": False, "exact_paths": {}, "glob_paths": {}}
        for layer in self.layers:
            layer_resultant = layer.acl.describe_resultant_acl(layer.namespace.path)
            for kind in ("exact_paths", "glob_paths"):
                for path, rule in layer_resultant[kind].items():
                    names = {*rule["capabilities"], *resultant[kind].get(path, rule)["capabilities"]}
                    resultant[kind][path] = {**rule, "capabilities": ["deny"] if "deny" in names else sorted(names)}
        return resultant


def _is_unprefixed(acl: ACL, path: str, full_path: str) -> bool:
    """Return whether the rules for a `describes_caller` path decide it, instead of those for its full path.

    A denied grant still counts. Otherwise adding a `deny` would select the full path, which may have no conditions.
    """
    if acl.check(Operation.READ, full_path).capability_bits & capability.DENY:
        return False
    permission = acl.find_permission(Operation.READ, path)
    if permission is not None and permission.bits & capability.DENY:
        return acl.has_matching_grant(path)
    return acl.is_root or (permission is not None and bool(permission.bits))


def describe_layer_excess(acls_by_path: Mapping[str, ACL]) -> str:
    """Return the limit that a guest's ACLs, given by their namespaces' paths, exceed together, or ""."""
    tenant_bytes = sum(acl.size_bytes for path, acl in acls_by_path.items() if path != ROOT_NAMESPACE.path)
    counts = add_counts(acl.counts for acl in acls_by_path.values())
    return describe_excess(counts) or describe_memory_excess(tenant_bytes, TENANT_BYTES_MAX)


def require_layers_within_limits(acls_by_path: Mapping[str, ACL]) -> None:
    """Raise PolicyLimitExceeded if a guest's ACLs exceed a limit together."""
    if reason := describe_layer_excess(acls_by_path):
        raise PolicyLimitExceeded(reason)


def find_granting_depth(acl: ACL, request: Request, *, needs_sudo: bool) -> int | None:
    """Return the depth of the highest namespace whose policies allow a request; 0 for root, None if none does.

    The token's namespace alone does not determine this depth, because a group in a child namespace may have members
    from the root namespace.
    """
    if isinstance(acl, NestedACL):
        layers = acl.layers
    else:
        is_token_from_non_root_namespace = request.auth is not None and bool(request.auth.namespace)
        layers = (
            ACLLayer(request.resolved_namespace if is_token_from_non_root_namespace else ROOT_NAMESPACE, "", acl),
        )
    fields = _NO_FIELDS if request.declaration is None else request.declaration.fields
    for namespace, prefix, layer_acl in layers:
        wrap_ttl = request.wrap_ttl
        decision = layer_acl.check(
            request.operation, prefix + request.path, request.data, wrap_ttl, wrap_ttl > 0, fields
        )
        if decision.is_granted and (decision.sudo or not needs_sudo):  # the pipeline has enforced the conditions
            return namespace.path.count("/")
    return None


def is_granted_by_exact_rule(acl: ACL, request: Request) -> bool:
    """Return whether a policy other than `default` grants a request with a rule that spells out its path.

    For a guest, a `describes_caller` path may be spelled with or without the namespace.
    """
    layers = acl.layers if isinstance(acl, NestedACL) else ()
    candidates = [(acl, request.path), *((layer.acl, layer.prefix + request.path) for layer in layers)]
    return any(
        policy != DEFAULT_POLICY
        for candidate, path in candidates
        if (permission := candidate.find_permission(request.operation, path)) is not None
        if permission.pattern.endswith(request.path)
        for policy in permission.grants.get(capability.REQUIRED[request.operation], ())
    )
