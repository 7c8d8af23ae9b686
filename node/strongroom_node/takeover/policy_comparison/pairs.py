"""Compare what a namespace's policies decide together, here and in the other server. No I/O.

A token may have any set of policies, but one rule decides on each server. So if a set decides a request differently,
two of its rules do so alone. Only overlapping rules are paired, and a rule that many policies repeat counts once.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from strongroom_node.differences import policies as differences
from strongroom_node.differences.row import Difference
from strongroom_node.policy import capability
from strongroom_node.policy.mistakes.nested import describe_nested_restrictions
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.takeover.policy_comparison import detailed_metadata
from strongroom_node.takeover.policy_comparison.decisions import RuleSet
from strongroom_node.takeover.policy_comparison.examples import ANY_NAME, TEMPLATE, bind_templates, build_common_path
from strongroom_node.takeover.policy_comparison.index import PatternIndex
from strongroom_node.takeover.policy_comparison.routes import RouteIndex, TrialRequest
from strongroom_node.takeover.policy_comparison.single_rules import OWN_ENTITY_RULE

EXAMPLES_MAX: Final = 20
"""The most conflicts of a rule that are repeated for each policy that has the rule. The others are named only once."""

_LISTING_BITS: Final = capability.LIST | capability.SCAN

_OWNERS_MAX: Final = 4
"""If more policies share a rule, they are not searched for other rules that cancel its difference."""


@dataclass(slots=True, eq=False)
class _SharedRule:
    """The rules that differ only in their templates and in the values of their constraints."""

    pattern: str
    rule: PathRule
    rules_by_policy: dict[str, list[PathRule]] = field(default_factory=dict)
    conflicts: dict[Difference, dict[_SharedRule, list[TrialRequest]]] = field(default_factory=dict)
    """The other rules and the requests whose difference is reported for this rule's policies."""
    unnamed: dict[Difference, list[_SharedRule]] = field(default_factory=dict)
    """The other rules of `conflicts` that no description has named yet."""

    @property
    def listing_bits(self) -> int | None:
        """The capabilities that decide a listing, or None if the rule also has constraints."""
        rule = self.rule
        is_plain = rule == PathRule(rule.path, rule.capabilities)
        return rule.capabilities & (_LISTING_BITS | capability.SUDO) if is_plain else None


_Trial = tuple[_SharedRule, TrialRequest]


class PolicyComparison:
    """The differences of a namespace's policies. `added_routes` are OpenBao's routes with equivalent requests."""

    def __init__(
        self,
        policies: Mapping[str, Sequence[PathRule]],
        routes: RouteIndex,
        product: str,
        added_routes: Sequence[Query] = (),
    ) -> None:
        self._routes = routes
        self._product = product
        self._equivalents = PatternIndex(
            (_to_pattern(each.path), (route, each)) for route in added_routes for each in route.equivalents
        )
        self._detailed_listings = detailed_metadata.DetailedListings(added_routes)
        self._future_grant = _SharedRule("*", PathRule("*", capability.ALL))
        self._rules_by_policy: dict[str, list[tuple[_SharedRule, PathRule]]] = defaultdict(list)
        self.depends_on_request_spelling = False
        """Whether a grant lacks an unusual spelling there. That holds for most named grants, so it is reported once."""
        self._nested_restrictions = describe_nested_restrictions(policies)
        shared_rules = self._group_rules(policies)
        self._index = PatternIndex((shared.pattern, shared) for shared in shared_rules)
        self._indexes_by_listing_bits = {
            bits: PatternIndex((shared.pattern, shared) for shared in shared_rules if shared.listing_bits == bits)
            for bits in dict.fromkeys(shared.listing_bits for shared in shared_rules)
        }
        for shared in shared_rules:
            self._record_conflicts(shared, self._iter_listings(shared))
            self._record_conflicts(shared, self._iter_spellings(shared))
            self._record_conflicts(shared, self._iter_slashed_requests(shared))
            self._record_conflicts(shared, self._iter_equivalents(shared))
            self._record_conflicts(shared, self._iter_detailed_listings(shared))

    def _group_rules(self, policies: Mapping[str, Sequence[PathRule]]) -> list[_SharedRule]:
        shared_rules: dict[object, _SharedRule] = {}
        for name, rules in policies.items():
            for rule in rules:
                if name == "default" and rule == OWN_ENTITY_RULE:
                    continue  # it narrows every grant of `identity/*`, but no operator wrote it as a restriction
                pattern = TEMPLATE.sub("{{}}", rule.path)
                constraints = (
                    rule.allowed_parameters or rule.denied_parameters or rule.required_parameters,
                    rule.min_wrapping_ttl or rule.max_wrapping_ttl,
                    rule.page_limit or rule.list_filter,
                )
                key = pattern, rule.capabilities, *map(bool, constraints)
                shared = shared_rules.setdefault(key, _SharedRule(pattern, rule))
                shared.rules_by_policy.setdefault(name, []).append(rule)
                self._rules_by_policy[name].append((shared, rule))
        return list(shared_rules.values())

    def _iter_listings(self, shared: _SharedRule) -> Iterator[_Trial]:
        """Yield the listings of the folders that a rule matches either with or without their slash."""
        own_bits = shared.listing_bits
        indexes = [  # if two rules allow the same listings, it does not matter which one decides
            index
            for bits, index in self._indexes_by_listing_bits.items()
            if bits is None or own_bits is None or bits != own_bits
        ]
        for folder in list_folders(shared.pattern):
            if folder.endswith("*"):
                continue
            for other in (each for index in indexes for each in index.find(folder, f"{folder}/")):
                bits = shared.rule.capabilities | other.rule.capabilities
                if other.pattern == shared.pattern or not bits & _LISTING_BITS:
                    continue
                for path in filter(None, (build_common_path(folder, each) for each in list_folders(other.pattern))):
                    yield from ((other, request) for request in self._routes.list_listing_requests(path))

    def _iter_spellings(self, shared: _SharedRule) -> Iterator[_Trial]:
        for route in self._routes.find_named_routes(shared.pattern):
            others = self._find_folder_rules(map(route.narrow, list_folders(shared.pattern)))
            if shared.rule.is_restriction:
                others.insert(0, self._future_grant)
            for other in others:
                yield from ((other, request) for request in route.iter_requests(shared.pattern, other.pattern))
        yield from ((shared, request) for request in self._routes.iter_inner_tune_requests(shared.pattern))

    def _iter_slashed_requests(self, shared: _SharedRule) -> Iterator[_Trial]:
        """Yield the requests that a rule matches only with or only without a slash that the other server ignores.

        Nearly every policy has a rule for a folder, which counts only if a secret has the folder's name.
        """
        pattern = shared.pattern
        if (folder := list_folders(pattern)[0]) != pattern:
            for request in self._routes.iter_slashed_requests(folder, self._product, needs_secret=True):
                yield shared, request
        if pattern.endswith(("*", "/")):
            return
        is_folder = bool(shared.rule.capabilities & _LISTING_BITS) and not pattern.endswith("+")
        for request in self._routes.iter_slashed_requests(pattern, self._product, needs_secret=is_folder):
            if shared.rule.is_restriction:
                yield self._future_grant, request
            narrowed = request.query.path.replace(ANY_NAME, "{{}}")
            for other in self._index.find(f"{narrowed}/"):
                for path in filter(None, (build_common_path(narrowed, each) for each in list_folders(other.pattern))):
                    yield other, request._replace(query=replace(request.query, path=path), sent_path=f"{path}/")

    def _find_folder_rules(self, folders: Iterable[str]) -> list[_SharedRule]:
        return self._index.find(*(folder + slash for folder in folders for slash in ("", "/")))

    def _iter_detailed_listings(self, shared: _SharedRule) -> Iterator[_Trial]:
        for mount, names in self._detailed_listings.iter_withheld_secrets(shared.rule):
            for other in self._find_folder_rules(detailed_metadata.list_ancestors(mount, names)):
                for folder in list_folders(other.pattern) if other.rule.capabilities & _LISTING_BITS else ():
                    yield from ((other, request) for request in detailed_metadata.iter_requests(mount, names, folder))

    def _iter_equivalents(self, shared: _SharedRule) -> Iterator[_Trial]:
        """Yield the requests to OpenBao's added routes whose equivalent request a rule may restrict."""
        for route, equivalent in self._equivalents.find(shared.pattern, f"{shared.pattern}/"):
            if _is_plain_grant(shared.rule, equivalent):
                continue
            for name in _iter_names(equivalent, shared.pattern):
                pattern = _to_pattern(route.path.replace(WILDCARD_ONLY_NAME, name, 1))
                for other in self._index.find(pattern, pattern.removesuffix("/")):
                    names = (build_common_path(name, each) for each in _iter_names(route, other.pattern))
                    for query in (_fill_route(route, each) for each in names if each):
                        yield other, TrialRequest(query, query.path, differences.EQUIVALENT_ROUTE)

    def _record_conflicts(self, shared: _SharedRule, trials: Iterable[_Trial]) -> None:
        """Assign each difference to the `deny` that it escapes, or else to the rule that decides in the other server.

        That is the broader rule, so an administrator's policy gets one entry, and not each application's policy.
        """
        rule_sets: dict[object, RuleSet] = {}
        for other, request in trials:
            rules = [(_bind(each.pattern, each.pattern, request), each.rule) for each in (shared, other)]
            key = other, rules[0][0], rules[1][0]
            if key not in rule_sets:
                rule_sets[key] = RuleSet(rules, self._product)
            for difference, their_pattern in dict.fromkeys(rule_sets[key].iter_differences(request)):
                if difference is differences.REQUEST_SPELLING:
                    self.depends_on_request_spelling |= other is not self._future_grant
                elif their_pattern is not None or other is shared:
                    owner, partner = (shared, other) if their_pattern == rules[0][0] else (other, shared)
                    if difference is request.gain and partner.rule.is_restriction:
                        owner, partner = partner, owner
                    owner.conflicts.setdefault(difference, {}).setdefault(partner, []).append(request)

    def describe_differences(self, policy: str) -> dict[Difference, str]:
        """Return a policy's differences, each with the rules that cause it. Call this once for each policy."""
        texts: dict[Difference, list[str]] = defaultdict(list)
        if policy in self._nested_restrictions:
            texts[differences.NESTED_RESTRICTION].append(self._nested_restrictions[policy])
        for shared, rule in self._rules_by_policy[policy]:
            for difference in shared.conflicts:
                texts[difference] += self._describe_conflicts(policy, rule, shared, difference)
        return {difference: ", ".join(dict.fromkeys(each)) for difference, each in texts.items() if each}

    def _describe_conflicts(
        self, policy: str, rule: PathRule, shared: _SharedRule, difference: Difference
    ) -> list[str]:
        conflicts = shared.conflicts[difference]

        def confirm(others: Iterable[_SharedRule]) -> Iterator[tuple[_SharedRule, str]]:
            for other in others:
                texts = (self._confirm(policy, rule, (other, each), difference) for each in conflicts.get(other, ()))
                if text := next(filter(None, texts), ""):
                    yield other, text

        if named := dict(confirm([self._future_grant])):
            return list(named.values())
        confirmed = confirm(conflicts)
        named = dict(islice(confirmed, EXAMPLES_MAX))
        unnamed = shared.unnamed.get(difference, conflicts)
        if len(named) == EXAMPLES_MAX:
            named.update(confirm([other for other in unnamed if other not in named]))
        is_complete = len(unnamed) == len(conflicts) or all(other in named for other, _ in confirmed)
        shared.unnamed[difference] = [other for other in unnamed if other not in named]
        remainder = [] if is_complete else [f"{rule.path} with more rules that another policy's entry names"]
        return [*named.values(), *remainder]

    def _confirm(self, policy: str, rule: PathRule, trial: _Trial, difference: Difference) -> str:
        """Describe a conflict, or return "" if the remaining rules of the two policies cancel it."""
        other, request = trial
        paths = (request.query.path, request.sent_path, *(each.path for each in request.query.equivalents))
        nearby = self._find_folder_rules(path.removesuffix("/") for path in paths)

        def render(name: str, source: PathRule) -> list[tuple[str, PathRule]]:
            rules = (each for shared in nearby for each in shared.rules_by_policy.get(name, ()))
            return [(_bind(each.path, source.path, request), each) for each in rules]

        def differs(other_rules: list[tuple[str, PathRule]]) -> bool:
            rule_set = RuleSet(render(policy, rule) + other_rules, self._product)
            return any(each is difference for each, _ in rule_set.iter_differences(request))

        owners = other.rules_by_policy
        for name in dict.fromkeys((policy, *islice(owners, _OWNERS_MAX))):
            for partner in owners.get(name, ()):
                if differs(render(name, partner)):
                    origin = "" if name == policy else f" of {name}{' and others' * (len(owners) > 1)}"
                    return rule.path if partner is rule else f"{rule.path} with {partner.path}{origin}"
        if 0 < len(owners) <= _OWNERS_MAX or not differs([(_bind(other.pattern, other.pattern, request), other.rule)]):
            return ""
        return f"{rule.path} with {other.rule.path} of other policies" if owners else rule.path


def list_folders(pattern: str) -> list[str]:
    """Return the patterns, without a trailing slash, of the folders whose listing a rule can decide."""
    return [pattern[:-2], pattern] if pattern.endswith(("/*", "/+")) else [pattern.removesuffix("/")]


def _bind(pattern: str, source: str, request: TrialRequest) -> str:
    """Render a pattern for a caller whose values make `source` match the request, or one of its equivalents."""
    if "{{" not in pattern:
        return pattern
    paths = (each.path for each in request.query.equivalents if build_common_path(source, each.path))
    return bind_templates(pattern, next(paths, request.query.path), source)


def _is_plain_grant(rule: PathRule, query: Query) -> bool:
    is_granted = bool(rule.capabilities & capability.REQUIRED[query.operations[0]])
    return is_granted and rule == PathRule(rule.path, rule.capabilities)


def _to_pattern(path: str) -> str:
    """Return the pattern of a route's paths. The last placeholder of a listing is a folder at any depth."""
    return path[:-2] + "*" if path.endswith((f"{WILDCARD_ONLY_NAME}/", "*/")) else path.replace(WILDCARD_ONLY_NAME, "+")


def _iter_names(query: Query, pattern: str) -> Iterator[str]:
    """Yield the patterns of the values of a route's first placeholder for which a rule matches the route."""
    head, placeholder, tail = query.path.partition(WILDCARD_ONLY_NAME)
    for folder in list_folders(pattern):
        if path := build_common_path(_to_pattern(query.path).removesuffix("/"), folder):
            name = path[len(head) :].replace(ANY_NAME, "{{}}") if placeholder else "+"
            if tail != "/":
                yield name.partition("/")[0]
            else:
                yield name.removesuffix("{{}}") + "*" if folder.endswith("*") else name


def _fill_route(route: Query, name: str) -> Query:
    def fill(query: Query) -> str:
        return query.path.replace(WILDCARD_ONLY_NAME, name, 1)

    equivalents = tuple(replace(each, path=fill(each)) for each in route.equivalents)
    return replace(route, path=fill(route).removesuffix("/"), equivalents=equivalents)
