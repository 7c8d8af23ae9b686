"""`sys/policies/try` and `sys/usage/denials`: evaluate the requests in the usage counters against policies.

A counter whose path the caller may not see is never evaluated. Otherwise a series of proposed rules for `a*`, `ab*` and
so on would reveal the path through the totals.
"""

import collections
import heapq
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple

import msgspec

from strongroom_node.core.mounts.query_routing import RoutedQuery, find_route, route_query
from strongroom_node.policy.acl import ACL, PolicySet
from strongroom_node.policy.explain import Explanation, Reason, explain
from strongroom_node.policy.impact import (
    Effect,
    assess_change,
    assess_denial_change,
    list_changed_patterns,
    list_lifted_conditions,
    may_match_prefix_partially,
)
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.store import StoredPolicy
from strongroom_node.policy.summary import summarize
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Int, Map
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit
from strongroom_node.system.policy_parsing import parse_policies, run_in_thread_if_large
from strongroom_node.system.policy_tools.explain import (
    BODY_BYTES_MAX,
    PATH_CHARACTERS_MAX,
    PROPOSED_POLICIES_MAX,
    honors_deny,
    lacks_kv_prefix,
    parse_proposed_policies,
)
from strongroom_node.system.policy_tools.holders import is_policy_attached
from strongroom_node.system.policy_tools.successors import SuccessorFinder
from strongroom_node.system.usage.query import (
    PERIOD_RESPONSE_FIELDS,
    UsageQuery,
    declare_since_field,
    iter_cooperatively,
)
from strongroom_node.usage.rollup import DAY, RETENTION_SECONDS
from strongroom_node.usage.totals import (
    ANCESTOR_NAMESPACE_CALLER,
    ANONYMOUS,
    WATCH,
    Caller,
    Counter,
    CounterKey,
    CounterTable,
    PathKind,
    Total,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


SUPPLIED_REQUESTS_MAX: Final = 1000
"""Maximum requests that a caller may supply in one call, so that the response can list every changed decision."""

POLICY_SETS_MAX: Final = 256
"""Maximum number of compiled policy sets that one request caches."""

_OPERATIONS: Final = {
    WATCH: Operation.READ,
    **{name: Operation(name) for name in ("read", "header", "list", "scan", "create", "update", "patch", "delete")},
}
_PLACEHOLDER_SUFFIX: Final = "\x00"
"""Appended to a recorded prefix in place of the rest of the path. Only a wildcard rule matches the result."""

_SEVERITY: Final = {Effect.DENIED: 2, Effect.UNKNOWN: 1, Effect.ALLOWED: 0}


class _SuppliedRequest(msgspec.Struct, forbid_unknown_fields=True):
    """A group of identical requests from an audit log, which the caller supplies instead of the usage counters.

    `identity_policies` is used only if the entity does not exist in this namespace.
    """

    operation: str
    path: Annotated[str, msgspec.Meta(min_length=1, max_length=PATH_CHARACTERS_MAX)]
    policies: tuple[str, ...]
    identity_policies: tuple[str, ...] = ()
    entity_id: str = ""
    caller: str = ""
    allowed: bool = True
    requests: Annotated[int, msgspec.Meta(ge=1, le=1 << 48)] = 1
    last_time: Annotated[datetime, msgspec.Meta(tz=True)] | None = None


class _CompiledPolicies(NamedTuple):
    """A caller's compiled policies."""

    policies: tuple[Policy, ...]
    identity: IdentityContext | None
    acl: ACL


class _PolicyCompiler:
    """Compiles callers' policies, with `proposed` in place of the stored ones. It bypasses the ACL cache."""

    def __init__(self, engine: SystemEngine, proposed: Mapping[str, StoredPolicy]) -> None:
        self._engine, self._proposed = engine, proposed
        self._policy_sets: dict[tuple[str, ...], PolicySet] = {}

    async def compile(self, caller: Caller) -> _CompiledPolicies:
        """Compile a caller's token policies with the current policies of its entity."""
        components = self._engine.components
        names = _list_policy_names(self._engine, caller)
        identity = components.identity.get_template_context(caller.entity_id) if caller.entity_id else None
        policy_set = self._policy_sets.get(names)
        if policy_set is None:
            stored = {policy.name: policy for policy in components.policies.load_policies(names)}
            stored |= {name: self._proposed[name] for name in names if name in self._proposed}
            if len(self._policy_sets) >= POLICY_SETS_MAX:
                self._policy_sets.clear()
            policies = await parse_policies(self._engine, list(stored.values()))
            policy_set = self._policy_sets[names] = await run_in_thread_if_large(
                self._engine, policies, PolicySet, policies, components.policies.bytes_max
            )
            acl = await run_in_thread_if_large(
                self._engine, policy_set.policies, policy_set.compile_acl, identity, components.now()
            )
        else:
            acl = policy_set.compile_acl(identity, components.now())
        return _CompiledPolicies(policy_set.policies, identity, acl)


def _list_policy_names(engine: SystemEngine, caller: Caller) -> tuple[str, ...]:
    return (*caller.policies, *(engine.components.identity.get_policies(caller.entity_id) if caller.entity_id else ()))


def _is_entity_rejected(engine: SystemEngine, caller: Caller) -> bool:
    return bool(caller.entity_id) and not engine.components.identity.is_active(caller.entity_id)


def _route_counter(engine: SystemEngine, key: CounterKey) -> RoutedQuery:
    path = key.path if key.kind is PathKind.EXACT else key.path + _PLACEHOLDER_SUFFIX
    return route_query(find_route(engine.components.router, path), Query((_OPERATIONS[key.operation],), path))


# --- sys/policies/try


class _PolicyEvaluation:
    """Compares the decisions on recorded requests under the current and the proposed policies."""

    def __init__(self, query: UsageQuery, proposed: Mapping[str, StoredPolicy], changed_patterns: set[str]) -> None:
        self.totals = collections.Counter(
            dict.fromkeys(("callers", "requests", "hidden", *(effect.value for effect in Effect)), 0)
        )
        self.changes: list[tuple[Effect, Counter]] = []
        self._query, self._engine, self._proposed = query, query.engine, proposed
        self._changed_patterns = changed_patterns
        self._is_prefix_undecidable: dict[str, bool] = {}
        self._before, self._after = _PolicyCompiler(query.engine, {}), _PolicyCompiler(query.engine, proposed)

    async def run(self, counters: Mapping[CounterKey, Total], successors: SuccessorFinder | None) -> None:
        """Evaluate the counters of the callers who have a proposed policy. Supplied requests have no `successors`."""
        by_caller: dict[Caller, list[Counter]] = {}
        async for counter in iter_cooperatively(self._engine, counters.items()):
            by_caller.setdefault(counter[0].caller, []).append(counter)
        async for caller in iter_cooperatively(self._engine, by_caller):
            if _is_entity_rejected(self._engine, caller):
                continue
            acls = [
                (successor, (await self._before.compile(successor)).acl, (await self._after.compile(successor)).acl)
                for successor in ([caller] if successors is None else await successors.find(caller))
                if not self._proposed.keys().isdisjoint(_list_policy_names(self._engine, successor))
            ]
            self.totals["callers"] += bool(acls)
            async for key, total in iter_cooperatively(self._engine, by_caller[caller] if acls else ()):
                self.totals["requests"] += total.requests
                if successors is not None and not self._query.is_visible(key):
                    self.totals["hidden"] += total.requests
                    continue
                effects = [(effect, each) for each, old, new in acls if (effect := self._assess_effect(old, new, key))]
                if effects:
                    effect, successor = max(effects, key=lambda each: _SEVERITY[each[0]])
                    self.totals[effect.value] += total.requests
                    self._add_change(effect, (msgspec.structs.replace(key, caller=successor), total))

    def _add_change(self, effect: Effect, counter: Counter) -> None:
        self.changes.append((effect, counter))
        if len(self.changes) >= 4 * RESULTS_MAX:
            self.changes = self.rank_changes(RESULTS_MAX)

    def rank_changes(self, limit: int) -> list[tuple[Effect, Counter]]:
        """Return the most severe changes, and among them those with the most requests.

        Each caller's first change is selected before any second one, so that a busy caller does not hide the others.
        """
        ranked = sorted(self.changes, key=lambda change: (-_SEVERITY[change[0]], -change[1][1].requests))
        firsts = set({key.caller.owner: index for index, (_, (key, _)) in reversed(list(enumerate(ranked)))}.values())
        selected = sorted(range(len(ranked)), key=lambda index: index not in firsts)[:limit]
        return [ranked[index] for index in sorted(selected)]

    def _assess_effect(self, before: ACL, after: ACL, key: CounterKey) -> Effect | None:
        if key.kind is not PathKind.EXACT:
            if key.path not in self._is_prefix_undecidable:
                self._is_prefix_undecidable[key.path] = self._is_partly_matched_by_changed_rule(key.path)
            if self._is_prefix_undecidable[key.path]:
                return Effect.UNKNOWN
        target = _route_counter(self._engine, key)
        if target.declaration is not None and not target.declaration.needs_policy:
            return assess_denial_change(before, after, key.path) if honors_deny(key.path) else None
        return assess_change(before, after, target.query, was_allowed=key.is_allowed)

    def _is_partly_matched_by_changed_rule(self, prefix: str) -> bool:
        """Return whether a changed rule matches only some paths below `prefix`, which is "" for unmounted paths."""
        mount_paths = () if prefix else tuple(self._engine.components.mounts.all())
        return any(
            may_match_prefix_partially(pattern, prefix) and not pattern.startswith(mount_paths)
            for pattern in self._changed_patterns
        )

    async def describe_change(self, effect: Effect, counter: Counter) -> dict[str, Any]:
        """Format a changed decision, with a summary of the deciding rule under the proposed policies."""
        key, _ = counter
        summary = "The path was not recorded in full, and the changed rules depend on the rest of it."
        if not self._is_prefix_undecidable.get(key.path) or key.kind is PathKind.EXACT:
            explanation = await _explain_counter(self._engine, self._after, key)
            summary = summarize(explanation)
            if effect is Effect.UNKNOWN:
                rules = " and ".join(f'policy "{name}", line {rule.line}' for name, _, rule in explanation.rules[:3])
                summary = f"Depends on parameters or wrapping, which are not recorded: {rules}."
        return {"effect": effect.value, **self._query.describe_counter(counter), "summary": summary}


async def try_policies(engine: SystemEngine, request: Request) -> Response:
    """Report the recorded requests whose decision would change under the proposed policies."""
    query, limit = UsageQuery(engine, await engine.components.authorizers.load(request)), parse_limit(request)
    proposed = await parse_proposed_policies(request, query.authorizer)
    if not proposed:
        raise BadRequest("proposed_policies must contain at least one policy")
    after = await parse_policies(engine, list(proposed.values()))
    before = await parse_policies(engine, engine.components.policies.load_policies(tuple(proposed)))
    has_supplied_requests = request.has("requests")
    if has_supplied_requests and request.has("since"):
        raise BadRequest('"requests" and "since" are mutually exclusive')
    if has_supplied_requests:
        counters = _parse_supplied_requests(engine, request.get("requests"))
    else:
        await query.start(request.get("since"))
        select = partial(_select_counters, proposed)
        counters = (await engine.components.usage.counters.load(query.since, select)).totals
    if any(key.kind is PathKind.OVERFLOW and key.caller == ANONYMOUS for key in counters):
        query.warnings.append("The counters reached a limit, and some requests were counted without their callers.")
    if any(key.caller == ANCESTOR_NAMESPACE_CALLER for key in counters):
        query.warnings.append("Requests with tokens of ancestor namespaces are not evaluated, even for group members.")
    evaluation = _PolicyEvaluation(
        query, proposed, await run_in_thread_if_large(engine, before + after, list_changed_patterns, before, after)
    )
    await evaluation.run(counters, None if has_supplied_requests else SuccessorFinder(engine, request))
    changes = []
    for change in evaluation.rank_changes(limit):
        await engine.scans.yield_to_others()
        changes.append(await evaluation.describe_change(*change))
    # `is_held` reports whether a role, user, group, entity or token references the policy. That scan is skipped for
    # supplied requests, because they arrive in many batches and already list their policies.
    unknown_policies = [
        {"name": name, "is_held": not has_supplied_requests and await is_policy_attached(engine, request, name)}
        for name in sorted(proposed.keys() - {policy.name for policy in before})
    ]
    return query.build_response(
        totals=dict(evaluation.totals),
        changes=changes,
        unknown_policies=unknown_policies,
        lifted_conditions=(await _describe_lifted_conditions(query, before, after))[:RESULTS_MAX],
    )


async def _describe_lifted_conditions(
    query: UsageQuery, before: tuple[Policy, ...], after: tuple[Policy, ...]
) -> list[dict[str, Any]]:
    """Describe where a policy stops requiring approval or MFA. This reveals its paths, so the caller must read it."""
    engine = query.engine
    proposed = {policy.name: policy for policy in after}
    rows = []
    for old in before:
        if (await query.authorizer.load_decision(Operation.READ, f"sys/policies/acl/{old.name}")).allowed:
            pair = [old, proposed[old.name]]
            lifted = await run_in_thread_if_large(engine, pair, list_lifted_conditions, *pair, engine.components.now())
            rows += [{"policy": old.name, "path": path, "conditions": names} for path, names in lifted.items()]
    return rows


def _select_counters(proposed: Mapping[str, StoredPolicy], chunk: list[Counter]) -> Iterator[Counter]:
    """Yield the counters that the proposed policies may affect. They also decide the requests that were held."""
    for counted_key, total in chunk:
        key = counted_key.without_hold()
        if key.operation in _OPERATIONS and _may_have_policy(key.caller, proposed):
            yield key, total


def _may_have_policy(caller: Caller, names: Mapping[str, object]) -> bool:
    """Return False if a caller certainly has none of these policies."""
    return bool(caller.entity_id) or not caller.policies or not names.keys().isdisjoint(caller.policies)


def _parse_supplied_requests(engine: SystemEngine, value: Any) -> dict[CounterKey, Total]:
    try:
        rows = msgspec.convert(value, list[_SuppliedRequest])
    except msgspec.ValidationError as error:
        raise BadRequest(f"requests is invalid: {error}") from None
    table = CounterTable(SUPPLIED_REQUESTS_MAX)
    for row in rows:
        if row.operation not in _OPERATIONS:
            raise BadRequest(f"the operation of each request must be one of {', '.join(_OPERATIONS)}")
        if row.entity_id and engine.components.identity.get_entity(row.entity_id) is not None:
            caller = Caller(row.entity_id, label=row.caller, policies=row.policies)
        else:
            caller = Caller(label=row.caller, policies=row.policies + row.identity_policies)
        time = 0 if row.last_time is None else min(max(int(row.last_time.timestamp()), 0), int(engine.components.now()))
        key = CounterKey(caller, row.operation, row.path, PathKind.EXACT, row.allowed)
        table.add([(key, Total(row.requests, time, time))])
    return table.totals


# --- sys/usage/denials


async def _explain_counter(engine: SystemEngine, compiler: _PolicyCompiler, key: CounterKey) -> Explanation:
    if key.caller == ANONYMOUS:
        return Explanation(Reason.INVALID_TOKEN)
    if _is_entity_rejected(engine, key.caller):
        return Explanation(Reason.ENTITY_DISABLED)
    target, (policies, identity, acl) = _route_counter(engine, key), await compiler.compile(key.caller)
    explanation = await run_in_thread_if_large(
        engine, policies, explain, policies, target.query, identity, engine.components.now(), acl
    )
    is_exempt = target.declaration is not None and not target.declaration.needs_policy
    if is_exempt and not (honors_deny(key.path) and explanation.reason is Reason.EXPLICIT_DENY):
        return Explanation(Reason.NO_POLICY_NEEDED)
    if key.kind is not PathKind.EXACT or lacks_kv_prefix(target):
        return replace(explanation, suggested_rule="")
    return explanation


async def _describe_denial(engine: SystemEngine, compiler: _PolicyCompiler, key: CounterKey) -> dict[str, Any]:
    if key.caller == ANCESTOR_NAMESPACE_CALLER:
        summary = "The token's policies belong to an ancestor namespace."
    elif key.caller != ANONYMOUS and not key.path:
        summary = "The path was not recorded: it is in a child namespace, or no mount serves it."
    else:
        explanation = await _explain_counter(engine, compiler, key)
        decision = {"allowed": explanation.is_allowed, "reason": explanation.reason.value}
        return {**decision, "summary": summarize(explanation), "suggested_rule": explanation.suggested_rule}
    return {"allowed": False, "reason": "unknown", "summary": summary, "suggested_rule": ""}


async def explain_denials(engine: SystemEngine, request: Request) -> Response:
    """Explain the most frequent denials of a period, under the current policies."""
    query, limit = UsageQuery(engine, await engine.components.authorizers.load(request)), parse_limit(request)
    await query.start(request.get("since"))
    counters = await query.load(lambda key: not key.is_allowed and key.operation in _OPERATIONS)
    totals = {"requests": 0, "hidden": 0}
    most_frequent: list[Counter] = []
    async for key, total in iter_cooperatively(engine, counters.items()):
        totals["requests"] += total.requests
        if not query.is_visible(key):
            totals["hidden"] += total.requests
            continue
        most_frequent.append((key, total))
        if len(most_frequent) >= 4 * RESULTS_MAX:
            most_frequent = heapq.nlargest(limit, most_frequent, key=lambda counter: counter[1].requests)
    compiler, denials = _PolicyCompiler(engine, {}), []
    for key, total in heapq.nlargest(limit, most_frequent, key=lambda counter: counter[1].requests):
        await engine.scans.yield_to_others()
        policies = {"policies": sorted(set(_list_policy_names(engine, key.caller)))}
        denials.append(query.describe_counter((key, total)) | policies | await _describe_denial(engine, compiler, key))
    return query.build_response(totals=totals, denials=denials)


PATHS: Final = (
    Path(
        "policies/try",
        fields={
            "proposed_policies": Map(
                "Policy texts by name. An empty text means deleting the policy.",
                required=True,
                max_items=PROPOSED_POLICIES_MAX,
                max_length=BULK_LENGTH_MAX,
            ),
            "since": declare_since_field(RETENTION_SECONDS),
            "requests": AnyValue(
                "Requests to evaluate instead of the usage counters, each with operation, path and policies.",
                max_items=SUPPLIED_REQUESTS_MAX,
                max_length=BULK_LENGTH_MAX,
            ),
            "limit": Int(f"Maximum number of changes, up to {RESULTS_MAX}.", default=100, ignores_null=True),
        },
        update=try_policies,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        unaudited_fields=frozenset({"requests"}),
        body_bytes_max=2 * BODY_BYTES_MAX,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "totals": Map("The numbers of callers and requests, and of the hidden, denied, allowed and unknown ones."),
            "changes": AnyValue("Changes, with effect, caller, operation, path, requests, last_time and summary."),
            "unknown_policies": AnyValue("The proposed policies that do not exist yet, with name and is_held."),
            "lifted_conditions": AnyValue("The rules that drop approval or MFA, with policy, path and conditions."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show which recent requests a policy change would deny or allow.",
        description="Changes nothing. The token also needs `update` on each policy. Requests to paths that it may not "
        "see are counted as hidden, and not evaluated.",
    ),
    Path(
        "usage/denials",
        fields={
            "since": declare_since_field(DAY, query=True),
            "limit": Int(f"Maximum number of results, up to {RESULTS_MAX}.", default=100, query=True),
        },
        read=explain_denials,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "totals": Map("The numbers of denied requests, and of those to paths that the token may not see."),
            "denials": AnyValue("Denials, with caller, operation, path, requests, summary and suggested_rule."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Explain the most frequent recent denials.",
    ),
)
