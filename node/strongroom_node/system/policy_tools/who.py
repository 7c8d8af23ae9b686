"""`sys/who` and `sys/policies/holders`: who may send a request, who has sent it, and where a policy is attached."""

import heapq
from collections.abc import Collection, Mapping
from functools import reduce
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.mounts.query_routing import RoutedQuery, find_route, route_query
from strongroom_node.expiration.owners import Owner
from strongroom_node.policy.access import Access, decide_access, reduce_policy
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.explain import explain
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.samples import select_narrower_access
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.fields import AnyValue, Bool, Int, Map, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit
from strongroom_node.system.kv_tools.search_cursor import ScanPosition
from strongroom_node.system.policy_parsing import parse_policies, run_in_thread_if_large
from strongroom_node.system.policy_tools.credentials import VERDICTS_WIDEST_FIRST, Credential, Verdict
from strongroom_node.system.policy_tools.explain import (
    API_PREFIX_HINT,
    NO_MOUNT_HINT,
    REQUEST_FIELDS,
    has_api_prefix,
    parse_query,
    require_exact_path,
    suggest_api_path,
)
from strongroom_node.system.policy_tools.holders import iter_holders
from strongroom_node.system.policy_tools.principals import Principal, PrincipalFilter, PrincipalIndex
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.system.usage.query import (
    PERIOD_RESPONSE_FIELDS,
    UsageQuery,
    declare_since_field,
    format_time,
    iter_cooperatively,
)
from strongroom_node.usage.last_activity import Actor
from strongroom_node.usage.rollup import RETENTION_SECONDS
from strongroom_node.usage.totals import WATCH, Caller, PathKind, Total

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def report_access(engine: SystemEngine, request: Request) -> Response:
    """Report the policies that allow a request, the principals that hold them, and the callers that sent it."""
    usage, limit = UsageQuery(engine, await engine.components.authorizers.load(request)), parse_limit(request)
    query = parse_query(request)
    target = route_query(find_route(engine.components.router, query.path), query)
    require_exact_path(target)
    query = target.query
    suggested_path = query.path.removeprefix("v1/") if has_api_prefix(target) else suggest_api_path(target)
    usage.warnings += filter(None, [_find_path_warning(engine, target)])
    policies = await _load_matching_policies(engine, query)
    access_by_policy = {
        name: access
        async for name, policy in iter_time_sliced(policies.items())
        if (access := await _decide_access_now(engine, [policy], query))
    }
    callers = await _load_callers(usage, query, request.get("since"))
    finder = _HolderFinder(engine, usage, query, policies, access_by_policy)
    if callers is not None:
        await finder.count_requests(callers)
    holders = await finder.list_holders(request, limit)
    totals = {"holders": finder.visible_count, "hidden_holders": finder.hidden_count, "callers": len(callers or ())}
    top_callers = heapq.nlargest(limit, (callers or {}).items(), key=lambda item: item[1].requests)
    return usage.build_response(
        path=query.path,
        suggested_path=suggested_path,
        policies=[
            _describe_policy(engine, policies[name], access, query)
            async for name, access in iter_time_sliced(access_by_policy.items())
        ],
        holders=holders,
        callers=[{**usage.describe_caller(Caller(*owner)), **_describe_total(total)} for owner, total in top_callers],
        has_usage=callers is not None,
        totals=totals,
    )


def _find_path_warning(engine: SystemEngine, target: RoutedQuery) -> str:
    """Return why the report on a path may not mean what its reader expects, or ""."""
    path = target.query.path
    if namespace_path := path.removesuffix(engine.components.descendants.locate(path)[1]):
        return (
            f"The path is in the namespace {namespace_path}, whose policies and callers are not included. "
            "Repeat the request there."
        )
    if target.route is None:
        return API_PREFIX_HINT if has_api_prefix(target) else NO_MOUNT_HINT
    if suggest_api_path(target):
        return 'The mount is KV version 2: its API paths have "data/" or "metadata/" after the mount.'
    if target.declaration is not None and not target.declaration.needs_policy:
        return "This path is not subject to ACL policies."
    return ""


async def list_policy_holders(engine: SystemEngine, request: Request) -> Response:
    """List the roles, users, groups and entities to which a policy is attached. The policy need not exist."""
    path_filter, limit = PathFilter(await engine.components.authorizers.load(request)), parse_limit(request)
    holders: list[dict[str, str]] = []
    totals = {"holders": 0, "hidden_holders": 0}
    async for holder in iter_holders(engine, request, (request.get("name").lower(),)):
        is_visible = path_filter.is_visible(holder.path)
        totals["holders" if is_visible else "hidden_holders"] += 1
        if is_visible and len(holders) < limit:
            holders.append({"kind": holder.kind, "path": holder.path})
    return Response(data={"holders": holders, "totals": totals})


async def _decide_access_now(
    engine: SystemEngine, policies: list[Policy], query: Query, identity: IdentityContext | None = None
) -> Access | None:
    return await run_in_thread_if_large(
        engine, policies, decide_access, policies, query, identity, engine.components.now()
    )


def _describe_total(total: Total | None) -> dict[str, Any]:
    return {"requests": total and total.requests, "last_time": total and format_time(total.last_time)}


def _describe_policy(engine: SystemEngine, policy: Policy, access: Access, query: Query) -> dict[str, Any]:
    now = engine.components.now()
    explanation = explain([policy], query, None, now, compile_policies([policy], now))
    rules = explanation.unrendered_rules if access is Access.TEMPLATED else explanation.rules
    _policy_name, _rendered_path, rule = rules[0]
    return {"name": policy.name, "access": access.value, "line": rule.line, "path": rule.path}


async def _load_matching_policies(engine: SystemEngine, query: Query) -> dict[str, Policy]:
    """Return the policies that have a rule for the path, reduced to those rules. This bypasses the ACL cache."""
    policies = {}
    for name in await engine.components.policies.list_names():
        await engine.scans.yield_to_others()
        stored = engine.components.policies.load_policies((name,))
        for policy in await parse_policies(engine, stored):
            reduced_policy = await run_in_thread_if_large(engine, stored, reduce_policy, policy, query)
            if reduced_policy.rules:
                policies[name] = reduced_policy
    return policies


# --- callers


async def _load_callers(usage: UsageQuery, query: Query, period_seconds: float) -> dict[Owner, Total] | None:
    """Return the `Total` of allowed requests of each past caller. An `Owner` identifies an application or user.

    Return None if usage is not tracked, or if the current token may not see it.
    """
    if not usage.engine.components.usage.process_counters.is_enabled:
        usage.warnings.append("Requests are not counted, because the server has disable_usage_tracking = true.")
        return None
    await usage.start(period_seconds)
    if not usage.paths.is_supplied_path_visible(query.path):  # the requests would reveal that something exists there
        usage.warnings.append("Requests are not shown, because the token may neither read this path nor list it.")
        return None
    operations = {*query.operations, *([WATCH] if Operation.READ in query.operations else [])}
    counters = await usage.load(
        lambda key: (
            key.is_allowed
            and key.operation in operations
            and (key.path == query.path if key.kind is PathKind.EXACT else _has_nonempty_prefix(query.path, key.path))
        )
    )
    callers: dict[Owner, Total] = {}
    async for key, total in iter_cooperatively(usage.engine, counters.items()):
        if key.kind is PathKind.EXACT:
            _add_total(callers, key.caller.owner, total)
    if any(key.kind is not PathKind.EXACT for key in counters):
        usage.warnings.append("Some requests to this mount were counted without their full paths, and are missing.")
    return callers


def _has_nonempty_prefix(path: str, prefix: str) -> bool:
    return bool(prefix) and path.startswith(prefix)


def _add_total(totals: dict[Any, Total], key: Any, total: Total) -> None:
    totals[key] = totals[key].merge(total) if key in totals else total


# --- holders


class _HolderFinder:
    """Decides one request for each principal that has a policy which allows it."""

    def __init__(
        self,
        engine: SystemEngine,
        usage: UsageQuery,
        query: Query,
        policies: Mapping[str, Policy],
        granting_policies: Collection[str],
    ) -> None:
        self._engine = engine
        self._components = engine.components
        self._paths = usage.paths
        self._filter = PrincipalFilter(engine.components, usage.authorizer, usage.paths)
        self._query = query
        self._policies = policies
        self._granting_policies = frozenset(granting_policies)
        self._restricting_policies = frozenset(
            name for name, policy in policies.items() if any(rule.is_limiting for rule in policy.rules)
        )
        self._totals: dict[Actor | Owner, Total] | None = None
        self.visible_count = 0
        self.hidden_count = 0

    async def count_requests(self, callers: Mapping[Owner, Total]) -> None:
        """Add up the requests of each entity, role and token."""
        self._totals = {}
        async for owner, total in iter_cooperatively(self._engine, callers.items()):
            for key in (owner, *self._components.usage.last_activity.iter_actors(Caller(*owner))):
                _add_total(self._totals, key, total)

    async def list_holders(self, request: Request, limit: int) -> list[dict[str, Any]]:
        """Count the holders, and describe the first ones that the caller may see."""
        holders: list[dict[str, Any]] = []
        if not self._granting_policies:
            return holders
        index = PrincipalIndex()
        await index.load(self._engine, request, self._granting_policies)
        async for _, principal in index.iter_principals(self._components, ScanPosition()):
            credentials = [each for each in principal.credentials if self._list_granting(each)] if principal else []
            if principal is None or not credentials:
                continue
            verdicts = [(await self._decide(principal, credential), credential) for credential in credentials]
            verdict, credential = min(verdicts, key=lambda each: VERDICTS_WIDEST_FIRST.index(each[0]))
            if not self._filter.is_visible(principal, credential, self._list_granting(credential)):
                self.hidden_count += 1
                continue
            self.visible_count += 1
            if len(holders) < limit:
                holders.append(await self._describe(principal, verdict, credential))
        return holders

    def _list_granting(self, credential: Credential) -> list[str]:
        return sorted(self._granting_policies.intersection(credential.policies))

    async def _decide(self, principal: Principal, credential: Credential) -> Verdict:
        # The creator of a token may omit any of a token role's policies.
        selections = [(name,) for name in self._list_granting(credential) if principal.is_token_role]
        identity = self._components.identity.get_template_context(principal.entity.id) if principal.entity else None
        accesses = []
        for names in selections or (credential.policies,):
            policies = [self._policies[name] for name in dict.fromkeys(names) if name in self._policies]
            access = await _decide_access_now(self._engine, policies, self._query, identity)
            rules = (rule for policy in policies for rule in policy.rules if principal.has_unknown_entity)
            if access and any(rule.is_templated and rule.is_restriction for rule in rules):
                access = Access.TEMPLATED
            if access and (access is not Access.TEMPLATED or principal.has_unknown_entity):
                accesses.append(access)
        access = min(accesses, key=VERDICTS_WIDEST_FIRST.index, default=None)
        if access and (guest := await credential.load_guest_authorizer(self._components, self._query.path)):
            path = self._components.descendants.locate(self._query.path)[1]
            limits = [await guest.find_access(operation, path) for operation in self._query.operations]
            limit = min(filter(None, limits), key=VERDICTS_WIDEST_FIRST.index, default=None)
            access = limit and select_narrower_access(access, limit)
        if access is None:
            return Access.OVERRIDDEN
        may_be_restricted = not self._restricting_policies.isdisjoint(credential.unknown_policies)
        return credential.find_caveat(may_be_restricted=may_be_restricted) or access

    async def _describe(self, principal: Principal, verdict: Verdict, credential: Credential) -> dict[str, Any]:
        policies = self._list_granting(credential)
        sources = await principal.map_policy_sources(self._components)
        groups = {group for name in policies for group in sources.get(name, ()) if group}
        total = None
        if self._totals is not None and principal.usage_keys:
            # An application's requests are counted under its entity, and again under its role.
            keys = principal.usage_keys[-1:] if principal.kind == "role" else principal.usage_keys
            total = reduce(Total.merge, [self._totals[key] for key in keys if key in self._totals] or [Total(0, 0, 0)])
        return {
            "kind": principal.kind,
            "name": principal.name,
            "path": principal.path or credential.mount_path,
            "entity_id": principal.entity.id if principal.entity else "",
            "policies": policies,
            "via": sorted(group for group in groups if self._paths.is_visible(f"identity/group/name/{group}")),
            "access": verdict.value,
            "source": credential.source,
            "created_by": self._filter.format_creators(credential),
            **_describe_total(total),
        }


PATHS: Final = (
    Path(
        "who",
        fields={
            **REQUEST_FIELDS,
            "since": declare_since_field(RETENTION_SECONDS),
            "limit": Int(
                f"Maximum number of holders and of callers, up to {RESULTS_MAX}.", default=100, ignores_null=True
            ),
        },
        update=report_access,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "path": Text("The path that policies are matched against."),
            "suggested_path": Text("The corrected path, if `path` lacks a KV version 2 prefix or starts with `v1/`."),
            "policies": AnyValue("The policies that allow the request, with name, access, line and path."),
            "holders": AnyValue(
                "The people, roles and tokens that have these policies, with kind, name, path, entity_id, policies, "
                "via, access, source, created_by, requests and last_time."
            ),
            "callers": AnyValue("The callers that sent the request, with requests and last_time."),
            "has_usage": Bool("Whether requests are shown."),
            "totals": Map("The numbers of holders, hidden holders and callers, including those beyond the limit."),
        },
        reaches=(Equivalent(Operation.LIST, "policies/acl/", applies_to=Operation.UPDATE),),
        help="Show who is allowed to send a request, and who has sent it.",
        description="Root tokens may send any request, and appear only as callers.",
    ),
    Path(
        "policies/holders/{name+}",
        fields={
            "name": Text("Name of the policy."),
            "limit": Int(f"Maximum number of holders, up to {RESULTS_MAX}.", default=100, query=True),
        },
        read=list_policy_holders,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            "holders": AnyValue("The roles, users, groups and entities, with kind and path."),
            "totals": Map("The numbers of holders and hidden holders, including those beyond the limit."),
        },
        reaches=(Equivalent(Operation.READ, "policies/acl/{name}"),),
        help="List the holders of a policy.",
    ),
)
