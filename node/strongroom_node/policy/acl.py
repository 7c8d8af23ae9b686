"""The ACL: a caller's compiled policies, which decide whether a request is allowed.

An ACL does no I/O. It is built once and checked many times. The deciding rule is:

1. the rule whose path equals the request path;
2. otherwise, among the longest matching prefix (`x*`) and all matching segment rules (`a/+/b`), the one with the
  highest priority: later first wildcard, then no trailing `*`, then fewer `+`, then longer, then lexicographically
  greater;
3. for LIST and SCAN, the lookup is repeated without the trailing slash. A rule from step 1 takes precedence over one
  from step 2; otherwise the rule for the path with the slash applies. A deny rule wins if it is at least as specific as
  the other rule.

Only that rule applies. Rules with the same pattern in several policies are merged beforehand (deny wins).

Conditions (control groups and MFA methods) are the exception. For them, the deciding rule is looked up in each policy
separately, and the conditions of all those rules apply. Adding a policy to a token therefore never removes a condition.
See ADR 0061.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.policy.capability import list_capabilities
from strongroom_node.policy.denials import WildcardDenial
from strongroom_node.policy.permission import Decision, Permission
from strongroom_node.policy.rules import ControlGroup, Policy, ResolvedRule
from strongroom_node.policy.segments import EXACT, RuleMatch
from strongroom_node.policy.table import RuleTable
from strongroom_node.policy.template import IdentityContext, render_rules
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.request import LISTS, Operation

ROOT_POLICY: Final = "root"

INLINE_COMPILE_BYTES_MAX: Final = 400 << 10
"""Larger rule tables are compiled on a thread. This is about 300 rules, which take up to 4 ms."""

_ACL_BYTES: Final = 500
_DENIAL_BYTES: Final = 1200
_DENIAL_BYTES_PER_CHARACTER: Final = 50
_PARSED_BYTES_PER_CHARACTER: Final = 12
"""Measured memory sizes: an ACL, a `WildcardDenial` with its regular expression, a parsed policy with its text."""

_ROOT_DECISION: Final = Decision(allowed=True, is_root=True, sudo=True, granting_policies=(ROOT_POLICY,))
_HELP_DECISION: Final = Decision(allowed=True)
_NOT_ALLOWED: Final = Decision(allowed=False)
_NO_DATA: Final[dict[str, Any]] = {}
_NO_FIELDS: Final[dict[str, Field]] = {}
_NO_CONDITIONAL_ACLS: Final[dict[str, "ACL"]] = {}
_EMPTY_TABLE: Final = RuleTable(())


class ACL:
    """The compiled rules of a list of policies.

    `shared` holds the rules common to all callers with these policies. `own` holds one caller's templated rules, merged
    with the `shared` rules of the same patterns. `denials` are deny rules whose templates cannot be safely filled in.
    """

    __slots__ = (
        "_can_use_fast_path",
        "_canonical_acls",
        "_conditional_acls",
        "_denials",
        "_exact",
        "_own",
        "_own_exact",
        "_own_wildcards",
        "_shared",
        "expires_at",
        "is_root",
        "on_growth",
    )

    def __init__(
        self,
        shared: RuleTable,
        own: RuleTable = _EMPTY_TABLE,
        denials: tuple[WildcardDenial, ...] = (),
        *,
        is_root: bool = False,
        conditional: Mapping[str, "ACL"] = _NO_CONDITIONAL_ACLS,
    ) -> None:
        """Combine the tables. `conditional` maps each policy with conditions to its own ACL; see `_build_acl`."""
        self.is_root = is_root
        expiries = (shared.expires_at, own.expires_at, *(denial.expires_at for denial in denials))
        self.expires_at: float = min((expiry for expiry in expiries if expiry), default=0.0)
        """Unix time at which the first rule expires and the ACL must be rebuilt; 0 for never."""
        self._shared, self._own, self._denials = shared, own, denials
        self._conditional_acls = conditional
        self._can_use_fast_path = not (denials or conditional)
        self._own_wildcards = own if own.has_wildcards else None
        self._exact, self._own_exact = shared.exact, own.exact
        self._canonical_acls: dict[PathCanonicalizer, ACL] = {}
        self.on_growth: Callable[[int], None] | None = None
        """Called with the size in bytes of each newly compiled canonical ACL. Set by the cache that holds this ACL."""

    @property
    def own_bytes(self) -> int:
        """Return the estimated memory of the rules that this ACL does not share with other callers."""
        denial_bytes = sum(
            _DENIAL_BYTES + _DENIAL_BYTES_PER_CHARACTER * len(denial.pattern) for denial in self._denials
        )
        condition_bytes = sum(
            acl.own_bytes if policy in self._shared.conditional else acl.size_bytes
            for policy, acl in self._conditional_acls.items()
        )
        return _ACL_BYTES + (0 if self._own is _EMPTY_TABLE else self._own.size_bytes) + denial_bytes + condition_bytes

    @property
    def has_conditions(self) -> bool:
        """Return whether any rule has a control group or MFA methods."""
        return bool(self._conditional_acls)

    @property
    def size_bytes(self) -> int:
        """Return the estimated memory of all rules."""
        return self._shared.size_bytes + self.own_bytes

    def with_canonical_names(self, canonicalizer: PathCanonicalizer) -> "ACL":
        """Return an ACL in which the names in rule paths are normalized, for example by lowercasing a username.

        Check requests against that ACL with their full path, normalized by the same canonicalizer.

        The first call for a canonicalizer compiles rules. Prefer `ACLResolver.load_canonical_acl` on the event loop.
        """
        acl = self._canonical_acls.get(canonicalizer)
        if acl is not None:
            return acl
        if self.is_root or self._shared is _EMPTY_TABLE:
            return self
        return self.cache_canonical_acl(canonicalizer, self.compile_canonical(canonicalizer))

    def list_acls_slow_to_compile(self, canonicalizer: PathCanonicalizer) -> list[tuple["ACL", PathCanonicalizer]]:
        """Return the ACLs and canonicalizers whose compilation would block the event loop for too long."""
        if canonicalizer in self._canonical_acls:
            return []
        size_bytes = self.own_bytes if canonicalizer in self._shared.canonical_tables else self.size_bytes
        return [(self, canonicalizer)] if size_bytes > INLINE_COMPILE_BYTES_MAX else []

    def compile_canonical(self, canonicalizer: PathCanonicalizer) -> "ACL":
        """Compile the ACL with canonical names without caching anything, so that a thread can do it."""
        shared = (
            self._shared.canonical_tables.get(canonicalizer)
            or self._shared.compile_canonical(canonicalizer).compile_conditional_tables()
        )
        own = self._own if self._own is _EMPTY_TABLE else self._own.compile_canonical(canonicalizer, shared)
        denials = (
            WildcardDenial(canonicalizer.canonicalize(denial.pattern), denial.expires_at) for denial in self._denials
        )
        return _build_acl(shared, own, tuple(denials))

    def cache_canonical_acl(self, canonicalizer: PathCanonicalizer, acl: "ACL") -> "ACL":
        """Cache the result of `compile_canonical`, and return it."""
        shared = acl._shared  # noqa: SLF001 -- same class
        if self.on_growth is not None:
            is_shared = self._shared.canonical_tables.get(canonicalizer) is shared
            self.on_growth(acl.own_bytes if is_shared else acl.size_bytes)
        self._shared.canonical_tables.setdefault(canonicalizer, shared)
        self._canonical_acls[canonicalizer] = acl
        return acl

    def check(
        self,
        operation: Operation,
        path: str,
        data: dict[str, Any] | None = None,
        wrap_ttl: float = 0.0,
        is_wrapping_requested: bool = False,
        fields: Mapping[str, Field] = _NO_FIELDS,
    ) -> Decision:
        """Authorize one request. `path` is the full path below /v1/; `wrap_ttl` is in seconds.

        `data` is the body or query as sent, and `fields` are the path's declared fields. For a root-protected path, the
        caller must deny the request unless the decision has `sudo` set.
        """
        if self.is_root:
            return _ROOT_DECISION
        permission = self._own_exact.get(path) or self._exact.get(path)
        if not self._can_use_fast_path or path[-1:] == "/" or path[:1] == "/":
            permission = self.find_permission(operation, path)
            if self._conditional_acls and permission is not None and operation is not Operation.HELP:
                decision = permission.decisions.get(operation) or permission.check(
                    operation, _NO_DATA if data is None else data, wrap_ttl, is_wrapping_requested, fields
                )
                return self._add_conditions(decision, operation, path) if decision.allowed else decision
        elif permission is None and (entry := self._match_wildcard(path)) is not None:
            permission = entry[1]
        if permission is None:
            return _HELP_DECISION if operation is Operation.HELP else _NOT_ALLOWED
        cached_decision = permission.decisions.get(operation)
        if cached_decision is not None:
            return cached_decision
        if operation is Operation.HELP:
            return _HELP_DECISION
        return permission.check(operation, _NO_DATA if data is None else data, wrap_ttl, is_wrapping_requested, fields)

    def _add_conditions(self, decision: Decision, operation: Operation, path: str) -> Decision:
        control_groups, mfa_methods = self.find_conditions(operation, path)
        if not (control_groups or mfa_methods):
            return decision
        return replace(decision, allowed=False, control_groups=control_groups, mfa_methods=mfa_methods)

    def find_conditions(self, operation: Operation, path: str) -> tuple[tuple[ControlGroup, ...], tuple[str, ...]]:
        """Return the control groups and the MFA methods of an operation, whether or not a rule grants it."""
        permissions = [permission for _, permission in self.find_conditional_permissions(operation, path)]
        if not permissions:
            return (), ()
        groups = (group for permission in permissions for group in permission.select_control_groups(operation))
        methods = (method for permission in permissions for method in permission.mfa_methods)
        return tuple(dict.fromkeys(groups)), tuple(dict.fromkeys(methods))

    def find_conditional_permissions(self, operation: Operation, path: str) -> list[tuple[str, Permission]]:
        """Return each policy whose own deciding rule has conditions for an operation, with that rule."""
        if operation is Operation.HELP:
            return []
        return [
            (policy, permission)
            for policy, acl in self._conditional_acls.items()
            if (permission := acl.find_permission(operation, path)) is not None
            and (permission.mfa_methods or (permission.control_groups and permission.select_control_groups(operation)))
        ]

    def list_conditional_patterns(self) -> list[tuple[str, str]]:
        """Return the policy name and the pattern of each rule that has conditions."""
        rules = (*self._shared.rules, *self._own.rules)
        return [(policy, pattern) for policy, pattern, rule in rules if rule.has_conditions]

    def find_permission(self, operation: Operation, path: str) -> Permission | None:
        """Return the deciding permission, taking leading and trailing slashes and wildcard denials into account."""
        path = path.lstrip("/")
        entry = self._match_rule(path)
        if operation in LISTS and path.endswith("/"):
            entry = _choose_list_rule(entry, self._match_rule(path[:-1]))
        return None if entry is None else entry[1]

    def _match_rule(self, path: str) -> RuleMatch | None:
        """Return the rule that matches the path as given, with its priority."""
        exact = self._own_exact.get(path) or self._exact.get(path)
        entry = self._match_wildcard(path) if exact is None else (EXACT, exact)
        for denial in self._denials:
            priority = denial.match_priority(path)
            if priority is not None and (entry is None or priority >= entry[0]):
                entry = priority, denial.permission
        return entry

    def _match_wildcard(self, path: str) -> RuleMatch | None:
        shared = self._shared.match_wildcard(path)
        own = None if self._own_wildcards is None else self._own_wildcards.match_wildcard(path)
        return own if own is not None and (shared is None or own[0] >= shared[0]) else shared

    def capabilities(self, path: str) -> list[str]:
        """Return the sorted capabilities on a path as sys/capabilities does: `["root"]`, `["deny"]` or names."""
        if self.is_root:
            return ["root"]
        permission = self.find_permission(Operation.LIST, path)
        return list(list_capabilities(0 if permission is None else permission.bits))

    def has_mount_access(self, prefix: str) -> bool:
        """Return whether anything is permitted at or below a mount path, given with its trailing slash."""
        if self.is_root or self.capabilities(prefix) != ["deny"]:
            return True
        # An exact rule on the mount path applies only to that path, not to the paths below it.
        wildcard = self._match_wildcard(prefix)
        if wildcard is not None and wildcard[1].grants:
            return True
        return self._shared.grants_below(prefix) or self._own.grants_below(prefix)

    def has_same_rules_for_children(self, folder: str) -> bool:
        """Return True only if the same rule applies to all direct children of a folder.

        A scan then needs only one ACL check for the folder.
        """
        return (
            not self._denials
            and self._shared.has_same_rules_for_children(folder)
            and self._own.has_same_rules_for_children(folder)
        )

    def may_grant_below(self, prefix: str) -> bool:
        """Return False only if nothing is permitted at or below a folder, so that a scan can skip the folder."""
        return self.is_root or self._shared.may_grant_below(prefix) or self._own.may_grant_below(prefix)

    def describe_resultant_acl(self, namespace_path: str = "") -> dict[str, Any]:
        """Return the data of sys/internal/ui/resultant-acl, with paths relative to the root namespace."""
        if self.is_root:
            return {"root": True}
        (exact, globs), (own_exact, own_globs) = self._shared.describe(), self._own.describe()
        return {
            "root": False,
            "exact_paths": {namespace_path + path: rule for path, rule in (exact | own_exact).items()},
            "glob_paths": {namespace_path + path: rule for path, rule in (globs | own_globs).items()},
        }


def _build_acl(shared: RuleTable, own: RuleTable = _EMPTY_TABLE, denials: tuple[WildcardDenial, ...] = ()) -> ACL:
    """Build an ACL that enforces the conditions in its tables. Call `shared.compile_conditional_tables` first."""
    conditional = {}
    for policy in dict.fromkeys((*shared.conditional, *own.list_conditional_policies())):
        base = shared.conditional.get(policy) or shared.compile_policy_table(policy)
        conditional[policy] = ACL(base, own.compile_policy_table(policy, base) if own.rules else _EMPTY_TABLE)
    return ACL(shared, own, denials, conditional=conditional or _NO_CONDITIONAL_ACLS)


def _choose_list_rule(with_slash: RuleMatch | None, without_slash: RuleMatch | None) -> RuleMatch | None:
    """Choose the rule that decides a LIST: the one for the path with its trailing slash, or the one without."""
    if with_slash is None or without_slash is None:
        return with_slash or without_slash
    if without_slash[1].bits & capability.DENY:
        return without_slash if without_slash[0] >= with_slash[0] else with_slash
    return without_slash if without_slash[0] == EXACT != with_slash[0] else with_slash


ROOT: Final = ACL(_EMPTY_TABLE, is_root=True)
"""The rules of the policy `root`, which allows everything."""

NO_RULES: Final = ACL(_EMPTY_TABLE)
"""The empty ACL of a token that is used outside the namespace that issued it and that namespace's descendants."""


class PolicySet:
    """The policies for one list of policy names.

    Rules common to all callers are compiled once; only templated rules are compiled per caller.
    """

    __slots__ = ("_effective_policies", "_parsed_bytes", "_shared", "is_root", "policies", "templated")

    def __init__(self, policies: tuple[Policy, ...]) -> None:
        """Defer compilation until first use."""
        self.policies = policies
        self._effective_policies = tuple(policy for policy in policies if policy.text == DENY_ALL_TEXT) or policies
        self.is_root = [policy.name for policy in policies] == [ROOT_POLICY]
        self.templated = tuple(
            resolved for resolved in _iter_rules(self._effective_policies) if resolved[2].is_templated
        )
        self._shared: RuleTable | None = None
        self._parsed_bytes = _PARSED_BYTES_PER_CHARACTER * sum(len(policy.text) for policy in policies)

    def estimate_bytes(self) -> int:
        """Estimate the memory of the policies and of the rules that all callers share."""
        return _ACL_BYTES + self._parsed_bytes + (0 if self._shared is None else self._shared.size_bytes)

    def clear_canonical_tables(self) -> None:
        """Discard the shared rules that were compiled with canonical names."""
        if self._shared is not None:
            self._shared.canonical_tables.clear()

    def compile_acl(self, identity: IdentityContext | None, now: float) -> ACL:
        """Return a caller's ACL at `now` (Unix seconds). Combined with other policies, `root` grants nothing."""
        if self.is_root:
            return ROOT
        shared = self._shared
        if shared is None or (shared.expires_at and now >= shared.expires_at):
            untemplated_rules = (
                resolved for resolved in _iter_rules(self._effective_policies) if not resolved[2].is_templated
            )
            shared = self._shared = RuleTable(untemplated_rules, now).compile_conditional_tables()
        if not self.templated:
            return _build_acl(shared)
        rendered, denials = render_rules(self.templated, identity)
        denials = tuple(denial for denial in denials if not denial.expires_at or now < denial.expires_at)
        return _build_acl(shared, RuleTable(rendered, now, shared), denials)


def compile_policies(policies: Iterable[Policy], now: float = 0.0, identity: IdentityContext | None = None) -> ACL:
    """Compile policies into an ACL that is valid at `now` (Unix seconds)."""
    return PolicySet(tuple(policies)).compile_acl(identity, now)


def _iter_rules(policies: Iterable[Policy]) -> Iterable[ResolvedRule]:
    return ((policy.name, rule.path, rule) for policy in policies for rule in policy.rules)
