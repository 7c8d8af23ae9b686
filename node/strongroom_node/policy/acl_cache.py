"""The cache of one namespace's compiled policies, within the memory budget of the process.

A *policy set* holds the parsed policies for one list of names. ACLs are *derived* from it: one for each caller if the
policies have templates, and *canonical* ones, whose paths have normalized names, such as lowercase usernames.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final, Protocol

from strongroom_node.policy.acl import ACL, PolicySet, estimate_parsed_bytes
from strongroom_node.policy.limits import POLICIES, POLICY_SETS_BYTES_MAX, describe_memory_excess, get_bytes_max
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.rules import DEFAULT_SETTINGS, Policy, PolicySettings
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_storage.cache_budget import CacheBudget

LOOKUPS_BYTES_MAX: Final = 64 << 20
"""The memory budget for cached results that are cheap to recompute.

These are the names of a token's policies that exist, and the ACLs of callers with a token from an ancestor namespace.
"""

DERIVED_ACLS_BUDGET_BYTES_MIN: Final = 48 << 20
"""The minimum memory budget for the ACLs derived from one policy set.

It is enough for the ACLs of 10,000 entities that have the `default` policy.
"""

INLINE_CHARACTERS_MAX: Final = 16 << 10
"""Longer policies are parsed on a thread. A 57-character rule takes 20 us, so the event loop blocks for up to 6 ms."""

_STALE_GENERATION: Final = -1

_NAME_BYTES: Final = 150
"""The memory overhead of one policy name in a cache key, including its share of the cache entry."""


class Offload(Protocol):
    """Runs blocking work on a thread."""

    def __call__[T](self, work: Callable[..., T], /, *args: Any) -> Awaitable[T]:
        """Return the result of `work(*args)`."""


class PolicyNotCompiled(Exception):
    """Large policies must first be compiled with `PolicyStore.precompile`."""


class PolicyLimitExceeded(PermissionDenied):
    """The policies of a token exceed a limit, so the token may do nothing."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"permission denied: the token's policies are too large: {reason}")


class StoredPolicy:
    """A stored policy text. Its rules are parsed on first use and then cached."""

    __slots__ = ("name", "policy", "settings", "text", "version")

    def __init__(self, name: str, text: str, settings: PolicySettings = DEFAULT_SETTINGS, version: int = 1) -> None:
        self.settings = settings
        self.version = version
        self.name = name
        self.text = text
        self.policy: Policy | None = None

    def parse(self) -> Policy:
        """Return the parsed policy. Raises PolicyInvalid if a release with a different syntax stored the text."""
        if self.policy is None:
            self.policy = parse_policy(self.name, self.text)
        return self.policy


class PolicyCacheBudgets:
    """The limits of the compiled policies of all namespaces together."""

    def __init__(self) -> None:
        self.policy_sets = CacheBudget(POLICY_SETS_BYTES_MAX, lambda sets, names: sets[names].reset_use())
        self.lookups = CacheBudget(LOOKUPS_BYTES_MAX)


class _CachedSet:
    """A policy set with everything that refers to its rules, so that evicting it frees all of their memory."""

    __slots__ = (
        "acls",
        "derived_acl_bytes",
        "expires_at",
        "expiries",
        "generation",
        "idle_acls",
        "names",
        "policy_set",
    )

    def __init__(self, policy_set: PolicySet, generation: int, expiries: tuple[float, ...]) -> None:
        self.expiries = expiries
        self.expires_at = min(filter(None, expiries), default=0.0)
        """Unix time at which the first of the policies expires; 0 for never."""
        self.policy_set = policy_set
        self.names = tuple(policy.name for policy in policy_set.policies)
        self.generation = generation
        """The latest generation of the store at which the policies were found unchanged."""
        self.acls: dict[str, tuple[IdentityContext | None, ACL]] = {}
        """Each caller's identity and ACL, by entity ID. The key is "" if the rules do not depend on the caller."""
        self.idle_acls: dict[str, tuple[IdentityContext | None, ACL]] = {}
        """The entries of `acls` that have not been used since the last sweep."""
        self.derived_acl_bytes = 0
        """The memory used by `acls`, `idle_acls` and the rule tables of the canonical ACLs."""

    def reset_use(self) -> bool:
        """Evict the ACLs of idle callers, and return whether the set has been used since the previous call."""
        self.derived_acl_bytes = max(
            0, self.derived_acl_bytes - sum(_estimate_caller_bytes(*entry) for entry in self.idle_acls.values())
        )
        self.idle_acls, self.acls = self.acls, {}
        return bool(self.idle_acls)

    def reuse_idle_acl(self, key: str) -> tuple[IdentityContext | None, ACL] | None:
        """Move an entry of `idle_acls` back to `acls`, and return it."""
        if (entry := self.idle_acls.pop(key, None)) is not None:
            self.acls[key] = entry
        return entry


class ACLCache:
    """Caches compiled ACLs, keyed by policy names and by caller. Names of nonexistent policies are not in the key."""

    def __init__(
        self,
        load_policies: Callable[[tuple[str, ...]], list[StoredPolicy]],
        get_generation: Callable[[], int],
        now: Callable[[], float],
        budgets: PolicyCacheBudgets,
        offload: Offload,
        tenant: str,
    ) -> None:
        """Set up an empty cache. `load_policies` returns the named policies that exist."""
        self._load_policies = load_policies
        self._get_generation = get_generation
        self._now = now
        self._budgets = budgets
        self._offload = offload
        self._tenant = tenant
        self.bytes_max = get_bytes_max(tenant)
        """The limit on the estimated memory of one token's policies."""
        self._sets: dict[tuple[str, ...], _CachedSet] = {}
        self._existing_names: dict[tuple[str, ...], tuple[int, tuple[str, ...]]] = {}
        """For each list that names an unknown policy: the generation of the lookup, and the names that exist."""
        self._compile_lock = asyncio.Lock()

    def get_acl(self, names: tuple[str, ...], caller: IdentityContext | None = None, *, inline: bool = True) -> ACL:
        """Return the ACL for a caller's policies and identity. Unknown policy names grant nothing.

        The ACL is cached until the policies change or expire or, with templates, the identity changes. If `inline`
        is false, raises PolicyNotCompiled instead of compiling large policies inline. Raises PolicyLimitExceeded.
        """
        generation = self._get_generation()
        cached = self._sets.get(names)
        if cached is None or cached.generation != generation:
            cached = self._load_set(names, generation, inline=inline)
        identity = caller if cached.policy_set.templated else None
        entry = cached.acls.get("" if identity is None else identity.id) or cached.reuse_idle_acl(
            "" if identity is None else identity.id
        )
        if entry is not None and (entry[0] is identity or entry[0] == identity):
            acl = entry[1]
            if not acl.expires_at or self._now() < acl.expires_at:
                return acl
        if cached.expires_at and cached.expires_at <= self._now():  # an expiry does not change the store's generation
            cached.generation = _STALE_GENERATION
            return self.get_acl(names, caller, inline=inline)
        if not inline and not cached.policy_set.limit_violation:
            _reject_large_inline_compile(cached.policy_set.policies)
            if identity is not None and cached.policy_set.is_slow_to_render(identity):
                raise PolicyNotCompiled
        acl = cached.policy_set.compile_acl(identity, self._now())
        self._add_acl(cached, identity, acl)
        return acl

    async def precompile(self, names: tuple[str, ...], identity: IdentityContext | None = None) -> ACL:
        """Compile on a thread after `get_acl` raised PolicyNotCompiled. Concurrent callers share the cached result.

        Use the returned ACL instead of calling `get_acl` again. The policies may have changed during the compilation,
        and `get_acl` would then compile them on the event loop.
        """
        async with self._compile_lock:
            try:
                return self.get_acl(names, identity, inline=False)
            except PolicyNotCompiled:
                generation = self._get_generation()
                records = self._load_policies(names)
                cached = self._find_unchanged_set(records, generation)
                if cached is None:
                    policy_set = await self._offload(_parse_policy_set, records, self.bytes_max)
                    cached = _CachedSet(policy_set, generation, _list_expiries(records))
                identity = identity if cached.policy_set.templated else None
                acl = await self._offload(cached.policy_set.compile_acl, identity, self._now())
                self._add_acl(cached, identity, acl)
                return acl

    def _load_set(self, names: tuple[str, ...], generation: int, *, inline: bool) -> _CachedSet:
        """Return the current policy set for a list of names. A new set is cached only once its first ACL is added."""
        existing = self._existing_names.get(names)
        if existing is not None and existing[0] == generation:
            cached = self._sets.get(existing[1])
            if cached is not None and cached.generation == generation:
                return cached
        if len(names) > POLICIES.maximum and (reason := POLICIES.describe_excess(len(set(names)))):
            raise PolicyLimitExceeded(reason)  # names of nonexistent policies count, because each costs a lookup
        records = self._load_policies(names)
        cached = self._find_unchanged_set(records, generation)
        if cached is None:
            if not inline:
                _reject_large_inline_compile(records)
            cached = _CachedSet(_parse_policy_set(records, self.bytes_max), generation, _list_expiries(records))
        if cached.names != names:
            size_bytes = _NAME_BYTES * (len(names) + 2) + sum(map(len, names))
            self._budgets.lookups.put(self._existing_names, names, (generation, cached.names), size_bytes, self._tenant)
        return cached

    def _find_unchanged_set(self, records: list[StoredPolicy], generation: int) -> _CachedSet | None:
        """Return the cached set with exactly these policy texts, and mark it as current at `generation`."""
        cached = self._sets.get(tuple(stored.name for stored in records))
        if cached is None or cached.expiries != _list_expiries(records):
            return None
        if any(policy.text != stored.text for policy, stored in zip(cached.policy_set.policies, records, strict=True)):
            return None
        cached.generation = generation
        return cached

    def _add_acl(self, cached: _CachedSet, identity: IdentityContext | None, acl: ACL) -> None:
        """Cache a set with a caller's ACL. Raises PolicyLimitExceeded."""
        if acl.limit_violation:
            self._charge_set(cached, 0)  # the next request is rejected without parsing
            raise PolicyLimitExceeded(acl.limit_violation)
        if acl.is_root:  # all callers share this object
            self._charge_set(cached, 0)
        else:
            if cached.expires_at:
                acl.expires_at = min(acl.expires_at or cached.expires_at, cached.expires_at)
            acl.on_growth = partial(self._charge_growth, cached.names)
            added_bytes = _estimate_caller_bytes(identity, acl)
            if reason := describe_memory_excess(cached.policy_set.estimate_bytes() + added_bytes, self.bytes_max):
                raise PolicyLimitExceeded(reason)
            self._charge_set(cached, added_bytes)
        cached.acls["" if identity is None else identity.id] = identity, acl

    def _charge_growth(self, names: tuple[str, ...], size_bytes: int) -> None:
        cached = self._sets.get(names)
        if cached is not None:
            self._charge_set(cached, size_bytes)

    def _charge_set(self, cached: _CachedSet, added_bytes: int) -> None:
        """Cache a set at its new size. Evict its per-caller and canonical ACLs if they exceed their limit."""
        base_bytes = cached.policy_set.estimate_bytes()
        cached.derived_acl_bytes += added_bytes
        derived_bytes_max = max(DERIVED_ACLS_BUDGET_BYTES_MIN, 2 * base_bytes) + added_bytes
        if cached.derived_acl_bytes > min(derived_bytes_max, self.bytes_max - base_bytes):
            cached.acls.clear()
            cached.idle_acls.clear()
            cached.policy_set.clear_canonical_tables()
            cached.derived_acl_bytes = added_bytes
        self._budgets.policy_sets.put(
            self._sets, cached.names, cached, base_bytes + cached.derived_acl_bytes, self._tenant
        )


def _estimate_caller_bytes(identity: IdentityContext | None, acl: ACL) -> int:
    return acl.own_bytes + (0 if identity is None else identity.estimate_bytes())


def _list_expiries(records: list[StoredPolicy]) -> tuple[float, ...]:
    return tuple(stored.settings.expires_at for stored in records)


def _parse_with_expiry(stored: StoredPolicy) -> Policy:
    """Parse a policy, and let its rules expire with it, so that `ACL.find_expiry` covers both kinds of expiry."""
    policy = stored.parse()
    if not (expires_at := stored.settings.expires_at):
        return policy
    rules = (replace(rule, expires_at=min(rule.expires_at or expires_at, expires_at)) for rule in policy.rules)
    return replace(policy, rules=tuple(rules))


def _reject_large_inline_compile(policies: Iterable[Policy | StoredPolicy]) -> None:
    if sum(len(policy.text) for policy in policies) > INLINE_CHARACTERS_MAX:
        raise PolicyNotCompiled


def _parse_policy_set(records: list[StoredPolicy], bytes_max: int) -> PolicySet:
    """Parse policies until they exceed the memory limit. A rejected set keeps only their texts."""
    parsed_bytes = 0
    for stored in records:
        parsed_bytes += estimate_parsed_bytes(stored.parse())
        if reason := describe_memory_excess(parsed_bytes, bytes_max):
            break
    else:
        policy_set = PolicySet(tuple(map(_parse_with_expiry, records)), bytes_max)
        if not (reason := policy_set.limit_violation):
            return policy_set
    rejected = PolicySet(tuple(Policy(stored.name, (), stored.text) for stored in records), bytes_max)
    rejected.limit_violation = reason
    return rejected
