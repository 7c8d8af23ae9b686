"""The ACL: a caller's compiled policies, which decide whether a request is allowed.

An ACL does no I/O. It is built once and checked many times. The deciding rule is:

1. the rule whose path equals the request path;
2. otherwise, among the longest matching prefix (`x*`) and all matching segment rules (`a/+/b`), the one with the
  highest priority: later first wildcard, then no trailing `*`, then fewer `+`, then longer, then lexicographically
  greater;
3. for LIST and SCAN, the lookup is repeated without the trailing slash. A rule from step 1 takes precedence over one
  from step 2; otherwise the rule for the path with the slash applies. A deny rule wins if it is at least as specific as
  the other rule.

Only that rule applies, except that a restriction wholly inside it narrows it (`patterns/nesting.py`). Rules with the
same pattern in several policies are merged beforehand (deny wins).

Conditions (control groups and MFA methods) are the exception. For them, the deciding rule is looked up in each policy
separately, without its deny rules, and the conditions of all those rules apply. Adding a policy or a deny rule
therefore never removes a condition. See docs/design/access.md#control-groups.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.policy.capability import REQUIRED, list_capabilities
from strongroom_node.policy.denials import WildcardDenial
from strongroom_node.policy.limits import (
    POLICY_SETS_BYTES_MAX,
    Counts,
    count_lists,
    describe_excess,
    describe_memory_excess,
)
from strongroom_node.policy.patterns.matching import EXACT, is_inside
from strongroom_node.policy.patterns.nesting import NESTED_RESTRICTIONS_MAX, NestedRule, narrow_permission
from strongroom_node.policy.patterns.segments import RuleMatch
from strongroom_node.policy.permission import Decision, Permission
from strongroom_node.policy.rules import ControlGroup, Policy, ResolvedRule
from strongroom_node.policy.table import DEFAULT_POLICY, RuleTable, estimate_table_bytes, list_conditional_policies
from strongroom_node.policy.template import IdentityContext, render_rules
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.request import LISTS, Operation

ROOT_POLICY: Final = "root"

INLINE_COMPILE_BYTES_MAX: Final = 400 << 10
"""Larger rule tables are compiled on a thread. This is about 300 rules, which take up to 4 ms."""

_ACL_BYTES: Final = 650
_DENIAL_BYTES: Final = 1200
_DENIAL_BYTES_PER_CHARACTER: Final = 50
_PARSED_BYTES_PER_CHARACTER: Final = 12
_PARSED_RULE_BYTES: Final = 300
"""Measured memory sizes: an ACL, a `WildcardDenial` with its regular expression, and a parsed policy with its text."""

_RECENT_CONDITIONS_POLICIES_MIN: Final = 16
_RECENT_CONDITIONS_MAX: Final = 8
"""An ACL with that many conditional policies caches its latest lookups, which all subscriptions repeat."""

_COPIES: Final = 2
"""One request may compile the rules twice: as they are written, and with canonical names."""

_INLINE_GROUP_COMPARISONS_MAX: Final = 20_000
"""Each template may search all of a caller's groups. This many comparisons take about 2 ms."""

_ROOT_DECISION: Final = Decision(allowed=True, is_root=True, sudo=True, granting_policies=(ROOT_POLICY,))
_HELP_DECISION: Final = Decision(allowed=True)
_NOT_ALLOWED: Final = Decision(allowed=False)
_NO_DATA: Final[dict[str, Any]] = {}
_NO_FIELDS: Final[dict[str, Field]] = {}
_NO_CONDITIONAL_ACLS: Final[dict[str, ACL]] = {}
_EMPTY_TABLE: Final = RuleTable(())


class ACL:
    """The compiled rules of a list of policies.

    `shared` holds the rules common to all callers with these policies. `own` holds one caller's templated rules, merged
    with the `shared` rules of the same patterns. `denials` are deny rules whose templates cannot be safely filled in.
    """

    __slots__ = (
        "_binding_acls",
        "_can_use_fast_path",
        "_canonical_acls",
        "_conditional_acls",
        "_denials",
        "_exact",
        "_exemptions",
        "_own",
        "_own_exact",
        "_own_wildcards",
        "_recent_conditions",
        "_restriction_literals",
        "_segment_indexes",
        "_shared",
        "counts",
        "expires_at",
        "is_root",
        "limit_violation",
        "on_growth",
    )

    def __init__(
        self,
        shared: RuleTable,
        own: RuleTable = _EMPTY_TABLE,
        denials: tuple[WildcardDenial, ...] = (),
        *,
        is_root: bool = False,
        conditional: Mapping[str, ACL] = _NO_CONDITIONAL_ACLS,
        exemptions: ACL | None = None,
    ) -> None:
        """Combine the tables. `conditional` has the ACL of each policy with conditions, `exemptions` of `default`."""
        self.is_root = is_root
        self.counts: Counts = ()
        """The lengths of the lists in the policies. Set by `PolicySet`."""
        self.limit_violation = ""
        """The limit that the policies exceed. If set, this ACL denies everything."""
        expiries = (shared.expires_at, own.expires_at, *(denial.expires_at for denial in denials))
        self.expires_at: float = min((expiry for expiry in expiries if expiry), default=0.0)
        """Unix time at which the first rule expires and the ACL must be rebuilt; 0 for never."""
        self._shared, self._own, self._denials = shared, own, denials
        self._conditional_acls = conditional
        self._exemptions = exemptions
        self._recent_conditions: dict[tuple[Operation, str], list[tuple[str, Permission]]] = {}
        self._binding_acls = {policy: acl for policy, acl in conditional.items() if acl._has_binding_denials()}  # noqa: SLF001
        self._can_use_fast_path = not (denials or conditional)
        self._segment_indexes = tuple(table.segments for table in (own, shared) if table.segments is not None)
        self._restriction_literals = (
            ("",) if denials else tuple(each for index in self._segment_indexes for each in index.restriction_literals)
        )
        self._own_wildcards = own if own.has_wildcards else None
        self._exact, self._own_exact = shared.exact, own.exact
        self._canonical_acls: dict[PathCanonicalizer, ACL] = {}
        self.on_growth: Callable[[int], None] | None = None
        """Called with the size in bytes of each newly compiled canonical ACL. Set by the cache that holds this ACL."""

    def _has_binding_denials(self) -> bool:
        return self._shared.has_binding_denials or self._own.has_binding_denials

    @property
    def own_bytes(self) -> int:
        """Return the estimated memory of the rules that this ACL does not share with other callers."""
        denial_bytes = sum(_estimate_denial_bytes(denial.pattern) for denial in self._denials)
        acl_bytes = _ACL_BYTES * (1 + len(self._conditional_acls))
        return acl_bytes + (0 if self._own is _EMPTY_TABLE else self._own.size_bytes) + denial_bytes

    @property
    def has_conditions(self) -> bool:
        """Return whether any rule has a control group or MFA methods."""
        return bool(self._conditional_acls)

    @property
    def has_denials(self) -> bool:
        """Return whether any rule is a `deny`."""
        return bool(self._denials) or self._shared.has_denials or self._own.has_denials

    @property
    def size_bytes(self) -> int:
        """Return the estimated memory of all rules."""
        return self._shared.size_bytes + self.own_bytes

    def with_canonical_names(self, canonicalizer: PathCanonicalizer) -> ACL:
        """Return an ACL in which the names in rule paths are normalized, for example by lowercasing a username.

        Check requests against that ACL with their full path, normalized by the same canonicalizer.

        The first call for a canonicalizer compiles rules. The authorizer runs a slow compilation in a thread.
        """
        acl = self._canonical_acls.get(canonicalizer)
        if acl is not None:
            return acl
        if self.is_root or self._shared is _EMPTY_TABLE:
            return self
        return self.cache_canonical_acl(canonicalizer, self.compile_canonical(canonicalizer))

    def list_acls_slow_to_compile(self, canonicalizer: PathCanonicalizer) -> list[tuple[ACL, PathCanonicalizer]]:
        """Return the ACLs and canonicalizers whose compilation would block the event loop for too long."""
        if canonicalizer in self._canonical_acls:
            return []
        size_bytes = self.own_bytes if canonicalizer in self._shared.canonical_tables else self.size_bytes
        return [(self, canonicalizer)] if size_bytes > INLINE_COMPILE_BYTES_MAX else []

    def compile_canonical(self, canonicalizer: PathCanonicalizer) -> ACL:
        """Compile the ACL with canonical names without caching anything, so that a thread can do it."""
        policies = (*self._shared.conditional, *self._own.conditional)
        shared = self._shared.canonical_tables.get(canonicalizer)
        if shared is None:
            shared = self._shared.compile_canonical(canonicalizer).compile_conditional_tables(policies)
        own = self._own
        if own is not _EMPTY_TABLE:
            own = own.compile_canonical(canonicalizer, shared).compile_conditional_tables(policies, shared)
        denials = (
            WildcardDenial(canonicalizer.canonicalize(denial.pattern), denial.expires_at) for denial in self._denials
        )
        return _build_acl(shared, own, tuple(denials))

    def cache_canonical_acl(self, canonicalizer: PathCanonicalizer, acl: ACL) -> ACL:
        """Cache the result of `compile_canonical`, and return it."""
        shared = acl._shared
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
                return self.add_conditions(decision, operation, path) if decision.is_granted else decision
        elif permission is None and (entry := self._match_wildcard(path)) is not None:
            permission = self._narrow(entry, path) if self._restriction_literals else entry[1]
        if permission is None:
            return _HELP_DECISION if operation is Operation.HELP else _NOT_ALLOWED
        cached_decision = permission.decisions.get(operation)
        if cached_decision is not None:
            return cached_decision
        if operation is Operation.HELP:
            return _HELP_DECISION
        return permission.check(operation, _NO_DATA if data is None else data, wrap_ttl, is_wrapping_requested, fields)

    def add_conditions(self, decision: Decision, operation: Operation, path: str) -> Decision:
        """Return a granting decision with the control groups and MFA methods that apply to an operation."""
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
        if operation is Operation.HELP or not self._conditional_acls:
            return []
        permissions = self._recent_conditions.get((operation, path))
        if permissions is None:
            permissions = [
                (policy, permission)
                for policy, permission in self._find_policy_permissions(self._conditional_acls, operation, path)
                if permission.mfa_methods or (permission.control_groups and permission.select_control_groups(operation))
            ]
            if len(self._conditional_acls) >= _RECENT_CONDITIONS_POLICIES_MIN:
                if len(self._recent_conditions) >= _RECENT_CONDITIONS_MAX:
                    self._recent_conditions.clear()
                self._recent_conditions[operation, path] = permissions
        return list(permissions)

    def _find_policy_permissions(
        self, acls: Mapping[str, ACL], operation: Operation, path: str
    ) -> Iterator[tuple[str, Permission]]:
        """Yield the deciding permission of each policy, unless a more specific rule of `default` exempts the path."""
        path = path.lstrip("/")
        paths = (path, path[:-1]) if operation in LISTS and path.endswith("/") else (path,)
        exemptions = [None if self._exemptions is None else self._exemptions._match_rule(each) for each in paths]  # noqa: SLF001
        for policy, acl in acls.items():
            matches = [acl._match_rule(each) for each in paths]  # noqa: SLF001 -- same class
            if any(matches):
                entries = list(map(_choose_specific_rule, matches, exemptions, strict=False))
                entry = _choose_list_rule(*entries) if len(entries) > 1 else entries[0]
                if entry is not None and any(entry is match for match in matches):
                    yield policy, entry[1]
                if entry is not None and acl._restriction_literals:  # noqa: SLF001 -- same class
                    yield from ((policy, rule.applied) for rule in acl._find_nested(entry, path))  # noqa: SLF001

    def list_conditional_patterns(self) -> list[tuple[str, str]]:
        """Return the policy name and the pattern of each rule that has conditions."""
        rules = (*self._shared.rules, *self._own.rules)
        return [(policy, pattern) for policy, pattern, rule in rules if rule.has_conditions]

    def find_permission(self, operation: Operation, path: str) -> Permission | None:
        """Return the deciding permission, taking leading and trailing slashes and wildcard denials into account."""
        if self._binding_acls:
            for _, permission in self._find_policy_permissions(self._binding_acls, operation, path):
                if permission.is_binding_denial:
                    return permission
        path = path.lstrip("/")
        entry = self._match_rule(path)
        if operation in LISTS and path.endswith("/"):
            entry = _choose_list_rule(entry, self._match_rule(path[:-1]))
        return None if entry is None else self._narrow(entry, path)

    def _narrow(self, entry: RuleMatch, path: str) -> Permission:
        for literal in self._restriction_literals:
            if literal in path:
                nested_rules = self._find_nested(entry, path) if entry[1].grants else None
                return narrow_permission(entry[1], nested_rules) if nested_rules else entry[1]
        return entry[1]

    def _find_nested(self, entry: RuleMatch, path: str) -> list[NestedRule]:
        """Return the restrictions that match a path, and lie inside the rule that decides it."""
        if entry[0] is EXACT:
            return []
        outer = entry[1].pattern
        segments = path.split("/")
        restrictions: dict[str, RuleMatch] = {}
        for index in self._segment_indexes:  # `own` comes first, because its rules include those of `shared`
            for match in index.iter_restrictions_inside(segments, outer):
                if match[0] < entry[0]:
                    restrictions.setdefault(match[1].pattern, match)
                if len(restrictions) > NESTED_RESTRICTIONS_MAX:
                    denial = Permission(match[1].pattern, capability.DENY, is_binding_denial=True)
                    return [NestedRule(denial, denial)]
        for wildcard_denial in self._denials:
            if (priority := wildcard_denial.match_priority(path)) is not None:
                pattern = priority[-1].decode() + "*" * wildcard_denial.pattern.endswith("*")
                if is_inside(pattern, outer):
                    restrictions[pattern] = priority, wildcard_denial.permission
        nested_rules = []
        for pattern, match in restrictions.items():
            inner = (index.match_inside(segments, pattern) for index in self._segment_indexes)
            applied = max([match, *filter(None, inner)], key=lambda each: each[0])
            nested_rules.append(NestedRule(match[1], applied[1]))
        return nested_rules

    def find_expiry(self, operation: Operation, path: str) -> float:
        """Return the earliest Unix time at which an expiry can deny a request that is allowed now, or infinity."""
        if not self.expires_at:
            return math.inf
        # In a policy with conditions, an expiry can uncover a less specific rule that demands approval or MFA.
        acls = (self, self._exemptions, *self._conditional_acls.values())
        permissions = (acl.find_permission(operation, path) for acl in acls if acl is not None)
        return min(
            (each.expires_at for each in permissions if each and not each.permanent_bits & REQUIRED[operation]),
            default=math.inf,
        )

    @property
    def home_acl(self) -> ACL:
        """Return the caller's ACL in the namespace that issued its token."""
        return self

    def list_rule_paths(self, path: str) -> list[str]:
        """Return a path as the rules spell it, which differs between the layers of a nested ACL."""
        return [path]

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

    def has_matching_grant(self, path: str) -> bool:
        """Return whether any rule that grants something matches a path, even if a deny rule wins. Reads all rules."""
        return self._shared.has_matching_grant(path) or self._own.has_matching_grant(path)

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
    """Build an ACL that enforces the conditions in its tables. Call their `compile_conditional_tables` first."""
    if not (shared.has_conditions or own.has_conditions):
        return ACL(shared, own, denials)
    tables = {
        policy: (shared.conditional.get(policy, _EMPTY_TABLE), own.conditional.get(policy, _EMPTY_TABLE))
        for policy in (*shared.conditional, *own.conditional)
    }
    conditional = {policy: ACL(*pair) for policy, pair in tables.items() if any(each.has_conditions for each in pair)}
    exemptions = ACL(*tables[DEFAULT_POLICY]) if DEFAULT_POLICY in tables else None
    return ACL(shared, own, denials, conditional=conditional, exemptions=exemptions)


def build_rejecting_acl(reason: str) -> ACL:
    """Build the ACL of policies that exceed a limit. Keeping only some of their rules could drop a deny rule."""
    acl = ACL(_EMPTY_TABLE, denials=(WildcardDenial("*"),))
    acl.limit_violation = reason
    return acl


def _estimate_denial_bytes(pattern: str) -> int:
    return _DENIAL_BYTES + _DENIAL_BYTES_PER_CHARACTER * len(pattern)


def _choose_specific_rule(own: RuleMatch | None, exemption: RuleMatch | None) -> RuleMatch | None:
    """Choose between a policy's own rule and one of `default`. With the same pattern, the policy's conditions apply."""
    return own if exemption is None or (own is not None and own[0] >= exemption[0]) else exemption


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

    Rules common to all callers are compiled once; only templated rules are compiled per caller. Nothing is compiled if
    the policies exceed a limit, or if their estimated memory exceeds `bytes_max`.
    """

    __slots__ = (
        "_conditional_policies",
        "_counts",
        "_parsed_bytes",
        "_shared",
        "_shared_bytes",
        "_untemplated",
        "bytes_max",
        "is_root",
        "limit_violation",
        "policies",
        "templated",
    )

    def __init__(self, policies: tuple[Policy, ...], bytes_max: int = POLICY_SETS_BYTES_MAX) -> None:
        """Check the limits, and defer compilation until first use."""
        self.policies = policies
        self.bytes_max = bytes_max
        self.is_root = [policy.name for policy in policies] == [ROOT_POLICY]
        self._shared: RuleTable | None = None
        self._parsed_bytes = sum(map(estimate_parsed_bytes, policies))
        self._counts = count_lists(policies)
        self.limit_violation = describe_excess(self._counts)
        effective_policies = [policy for policy in policies if policy.text == DENY_ALL_TEXT] or policies
        rules = [] if self.limit_violation else list(_iter_rules(effective_policies))
        self._conditional_policies = list_conditional_policies(rules)
        self.templated = tuple(resolved for resolved in rules if resolved[2].is_templated)
        self._untemplated = [resolved for resolved in rules if not resolved[2].is_templated]
        table_bytes = estimate_table_bytes(self._untemplated, self._conditional_policies)
        self._shared_bytes = self._parsed_bytes + _COPIES * table_bytes
        self.limit_violation = self.limit_violation or describe_memory_excess(self._shared_bytes, bytes_max)

    def estimate_bytes(self) -> int:
        """Estimate the memory of the policies and of the rules that all callers share."""
        return _ACL_BYTES + self._parsed_bytes + (0 if self._shared is None else self._shared.size_bytes)

    def clear_canonical_tables(self) -> None:
        """Discard the shared rules that were compiled with canonical names."""
        if self._shared is not None:
            self._shared.canonical_tables.clear()

    def is_slow_to_render(self, identity: IdentityContext) -> bool:
        """Return whether a caller's groups or long values make even a short policy slow to compile."""
        template_count = sum(path.count("{{") for _, path, _ in self.templated)
        return (
            template_count * len(identity.groups) > _INLINE_GROUP_COMPARISONS_MAX
            or self._estimate_own_bytes(*render_rules(self.templated, identity)) > INLINE_COMPILE_BYTES_MAX
        )

    def _estimate_own_bytes(self, rendered: list[ResolvedRule], denials: list[ResolvedRule]) -> int:
        denial_bytes = sum(_estimate_denial_bytes(pattern) for _, pattern, _ in denials)
        return estimate_table_bytes(rendered, self._conditional_policies) + denial_bytes

    def compile_acl(self, identity: IdentityContext | None, now: float) -> ACL:
        """Return a caller's ACL at `now` (Unix seconds). Combined with other policies, `root` grants nothing."""
        if self.is_root:
            return ROOT
        if self.limit_violation:
            return build_rejecting_acl(self.limit_violation)
        shared = self._shared
        if shared is None or (shared.expires_at and now >= shared.expires_at):
            shared = RuleTable(self._untemplated, now).compile_conditional_tables(self._conditional_policies)
            self._shared = shared
        acl = self._compile_templates(shared, identity, now) if self.templated else _build_acl(shared)
        acl.counts = self._counts
        return acl

    def _compile_templates(self, shared: RuleTable, identity: IdentityContext | None, now: float) -> ACL:
        rendered, denied = render_rules(self.templated, identity)
        size_bytes = self._shared_bytes + _COPIES * self._estimate_own_bytes(rendered, denied)
        if reason := describe_memory_excess(size_bytes, self.bytes_max):
            return build_rejecting_acl(reason)
        denials = (WildcardDenial(path, rule.expires_at) for _, path, rule in denied if not 0 < rule.expires_at <= now)
        own = RuleTable(rendered, now, shared).compile_conditional_tables(self._conditional_policies, shared)
        return _build_acl(shared, own, tuple(denials))


def estimate_parsed_bytes(policy: Policy) -> int:
    """Estimate the memory of a parsed policy with its text."""
    text_bytes = (_PARSED_BYTES_PER_CHARACTER if policy.rules else 1) * len(policy.text)
    return _PARSED_RULE_BYTES + max(text_bytes, _PARSED_RULE_BYTES * len(policy.rules))


def compile_policies(
    policies: Iterable[Policy],
    now: float = 0.0,
    identity: IdentityContext | None = None,
    bytes_max: int = POLICY_SETS_BYTES_MAX,
) -> ACL:
    """Compile policies into an ACL that is valid at `now` (Unix seconds). `bytes_max` is that of their store."""
    return PolicySet(tuple(policies), bytes_max).compile_acl(identity, now)


def _iter_rules(policies: Iterable[Policy]) -> Iterable[ResolvedRule]:
    return ((policy.name, rule.path, rule) for policy in policies for rule in policy.rules)
