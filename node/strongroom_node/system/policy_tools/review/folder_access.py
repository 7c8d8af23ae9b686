"""What the identities of a namespace may do below a folder, for `sys/policies/review`.

An identity's ACL is compiled as for its requests, but outside the ACL cache, so that a review evicts no ACL in use.
With that cache, a review of 5,000 entities also caused a garbage collection of 130 ms, instead of 45.
"""

import re
from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from strongroom_node.core.mounts.query_routing import find_route, route_query
from strongroom_node.policy.access import Access, decide_operation
from strongroom_node.policy.acl import ACL, PolicySet
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import Policy, ResolvedRule
from strongroom_node.policy.samples import (
    Grant,
    GrantCollector,
    Sample,
    list_templated_grants,
    narrow_pattern,
)
from strongroom_node.policy.template import IdentityContext, render_rules
from strongroom_node.sdk.concurrency.pacing import Pacer
from strongroom_node.sdk.request import Operation
from strongroom_node.system.policy_parsing import parse_policies, run_in_thread_if_large
from strongroom_node.system.policy_tools.credentials import Credential
from strongroom_node.tokens.policies import DEFAULT_POLICY

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CREATE_TOKEN_PREFIX: Final = "auth/token/create/"

CACHED_POLICY_BYTES_MAX: Final = 16 << 20
"""The memory of the compiled policies that one page retains: several hundred typical combinations."""

CACHED_QUERIES_MAX: Final = 10_000

_CHECK_COST: Final = 0.1
"""The cost of matching one rule or checking one sample, in the records that `Pacer` counts."""

_ROUTE_PARAMETER: Final = re.compile(r"\{[^}]*\}")


class FolderAccess:
    """Decides what lists of policies allow below one folder. It caches policies, so use it for only one request."""

    def __init__(self, engine: SystemEngine, folder: str) -> None:
        """Set up empty caches."""
        self._engine = engine
        self._folder = folder
        self._omitted_policy = "" if folder else DEFAULT_POLICY  # everyone in the namespace would have its rows
        self._now = engine.components.now()
        self._pacer = Pacer()
        self._rules: dict[str, list[ResolvedRule]] = {}
        self._policy_sets: dict[frozenset[str], PolicySet] = {}
        self._policy_bytes = 0
        self._queries: dict[Sample, Query] = {}
        self._has_restrictions: dict[frozenset[str], bool] = {}
        self._namespace_path = folder.removesuffix(engine.components.descendants.locate(folder)[1])
        route = find_route(engine.components.router, folder)
        # A name in the folder is canonicalized only on a declared path, which the sample of a wildcard is not.
        self._route_patterns = [
            route.mount.path + _ROUTE_PARAMETER.sub("+", path.pattern)
            for path in (route.table.paths if route else ())
            if route and route.find_canonicalizer(path)
        ]

    async def list_rules(self, names: Collection[str]) -> list[ResolvedRule]:
        """Return the unexpired rules of these policies that may match below the folder."""
        for name in names:
            if name not in self._rules:
                rules = []
                for policy in await self._load_policies((name,)):
                    for rule in policy.rules:
                        await self._pacer.add_work(_CHECK_COST)
                        if not 0 < rule.expires_at <= self._now and narrow_pattern(rule.path, self._folder):
                            rules.append((policy.name, rule.path, rule))
                self._rules[name] = rules
                await self._pacer.add_work()
        return [rule for name in names for rule in self._rules[name]]

    async def list_grants(
        self, credential: Credential, identity: IdentityContext | None, *, has_unknown_entity: bool
    ) -> list[Grant]:
        """Return what a token may do. If its entity is unknown, add what its templates may allow."""
        rules = await self.list_rules(credential.policies)
        if not rules:
            return []
        acl = await self._compile_acl(credential.policies, identity)
        components = self._engine.components
        guest = await credential.load_guest_authorizer(components, self._folder)
        rendered_rules, _denials = render_rules(rules, identity)
        collector = GrantCollector(acl, self._folder)
        for sample in collector.iter_samples(rendered_rules, self._route_patterns, self._omitted_policy):
            access_max: Access | None = Access.ALLOWED
            if guest is not None:
                access_max = await guest.find_access(sample.operation, sample.path.removeprefix(self._namespace_path))
            if access_max is not None:
                collector.add_sample(await self._route(acl, sample), access_max)
            await self._pacer.add_work(_CHECK_COST)
        grants = collector.list_grants() + (list_templated_grants(rules, self._folder) if has_unknown_entity else [])
        return [grant for grant in grants if grant.policy != self._omitted_policy]

    async def has_restrictions(self, names: frozenset[str]) -> bool:
        """Return whether one of these policies could take access below the folder from a token."""
        if names not in self._has_restrictions:
            rules = await self.list_rules(names)
            self._has_restrictions[names] = any(rule.is_limiting for _, _, rule in rules)
        return self._has_restrictions[names]

    async def decide_token_roles(
        self, names: Collection[str], identity: IdentityContext | None, roles: Collection[str]
    ) -> dict[str, Access]:
        """Return the token roles with which a token with these policies may create a token, and on what condition."""
        accesses = {}
        if roles and (acl := await self._compile_acl(names, identity)).may_grant_below(CREATE_TOKEN_PREFIX):
            for role in roles:
                query = await self._route(acl, Sample(Operation.UPDATE, CREATE_TOKEN_PREFIX + role, is_generic=False))
                if access := decide_operation(acl, query, Operation.UPDATE):
                    accesses[role] = access
                await self._pacer.add_work(_CHECK_COST)
        return accesses

    async def _load_policies(self, names: tuple[str, ...]) -> tuple[Policy, ...]:
        return await parse_policies(self._engine, self._engine.components.policies.load_policies(names))

    async def _compile_acl(self, names: Collection[str], identity: IdentityContext | None) -> ACL:
        policy_set = self._policy_sets.get(frozenset(names))
        is_new = policy_set is None
        if policy_set is None:
            policies: list[Policy] = []
            for name in sorted(set(names)):
                policies += await self._load_policies((name,))
                await self._pacer.add_work()
            bytes_max = self._engine.components.policies.bytes_max
            policy_set = await run_in_thread_if_large(self._engine, policies, PolicySet, tuple(policies), bytes_max)
        acl = await run_in_thread_if_large(
            self._engine, policy_set.policies, policy_set.compile_acl, identity, self._now
        )
        if is_new:
            if self._policy_bytes > CACHED_POLICY_BYTES_MAX:
                self._policy_sets.clear()
                self._policy_bytes = 0
            self._policy_sets[frozenset(names)] = policy_set
            self._policy_bytes += policy_set.estimate_bytes()
        return acl

    async def _route(self, acl: ACL, sample: Sample) -> Query:
        """Route a sample as the pipeline would, and compile the rules with the canonical names of its route."""
        components = self._engine.components
        query = self._queries.get(sample)
        if query is None:
            route = find_route(components.router, sample.path)
            query = route_query(route, Query((sample.operation,), sample.path)).query
            if sample.is_generic:  # other paths of the wildcard may have a route without these restrictions
                query = replace(query, needs_sudo=False, equivalents=())
            if len(self._queries) >= CACHED_QUERIES_MAX:
                self._queries.clear()
            self._queries[sample] = query
        for candidate in (query, *query.equivalents):
            if candidate.canonicalizer is not None:
                await components.acl_resolver.compile_canonical_rules(acl, candidate.canonicalizer)
        return query
