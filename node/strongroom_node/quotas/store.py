"""Storage of rate limit quotas, and the quota check for each request."""

import math
from collections.abc import Callable
from typing import Protocol

import msgspec

from strongroom_node.quotas.bucket import RateLimit, RateLimitBuckets, RateLimits
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, TooManyRequests
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.request import Request
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.view import PrefixState

EXEMPT_PATHS = ("sys/generate-recovery-token/", "sys/generate-root/", "sys/health", "sys/seal-status", "sys/unseal")
"""The paths that are exempt by default, because operators need them in an emergency."""


class QuotaConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of `sys/quotas/config`."""

    enable_rate_limit_audit_logging: bool = False
    enable_rate_limit_response_headers: bool = False
    rate_limit_exempt_paths: tuple[str, ...] = EXEMPT_PATHS
    absolute_rate_limit_exempt_paths: tuple[str, ...] = ()


class QuotaRoute(Protocol):
    """The part of a mount that rate limits need."""

    @property
    def type(self) -> EngineType:
        """Return the mount's engine type."""
        ...

    @property
    def engine(self) -> Engine:
        """Return the mount's engine."""
        ...


def _get_login_role(request: Request, route: QuotaRoute | None) -> str:
    """Return a login's role as its auth method stores it, or "" for any other request."""
    declaration = request.declaration
    if route is None or route.type.get_login_role is None or declaration is None or not declaration.unauthenticated:
        return ""
    try:
        fields = coerce_fields(declaration.fields, request.data, request.fields)
        return route.type.get_login_role(route.engine, msgspec.structs.replace(request, fields=fields))
    except BadRequest:
        return ""  # the request will be rejected, but still counts


def _is_exempt(path: str, patterns: tuple[str, ...]) -> bool:
    for pattern in patterns:
        if pattern and (path == pattern or (pattern[-1] in "/*" and path.startswith(pattern.rstrip("*")))):
            return True
    return False


def _decode_rate_limit(value: bytes) -> RateLimit:
    return msgspec.msgpack.decode(value, type=RateLimit)


class QuotaStore:
    """The stored rate limits, cached until the quota generation changes."""

    def __init__(self, barrier: Barrier, now: Callable[[], float], buckets: RateLimitBuckets) -> None:
        """Create the store, which loads on first use. `buckets` may be shared with other processes."""
        self._barrier = barrier
        self._view = barrier.view("sys/quota/")
        self._now = now
        self._generation = -1
        self._rules: dict[str, RateLimit] = {}
        self._state: PrefixState | None = None
        self._indexes: dict[str, int] = {}
        """A rule's index is part of its bucket keys, so rewriting the rule resets them in every process."""
        self._limits = RateLimits()
        self._config = QuotaConfig()
        self._buckets = buckets

    def get_rules(self) -> dict[str, RateLimit]:
        """Return all rate limits by name."""
        self._load()
        return self._rules

    def get_config(self) -> QuotaConfig:
        """Return the global quota settings."""
        self._load()
        return self._config

    def _load(self) -> None:
        generation = self._barrier.generation("quota")
        if generation == self._generation:
            return
        names, state = self._view.list_changes("rate-limit/", self._state)
        rules, indexes = self._rules.copy(), self._indexes.copy()
        for name in names:
            packed = self._view.get("rate-limit/" + name)
            if packed is None:
                rules.pop(name, None)
                indexes.pop(name, None)
            else:
                rules[name], indexes[name] = _decode_rate_limit(packed), self._view.index_of("rate-limit/" + name)
        self._rules, self._indexes, self._state = rules, indexes, state
        value = self._view.get("config")
        self._config = QuotaConfig() if value is None else msgspec.msgpack.decode(value, type=QuotaConfig)
        self._limits, self._generation = RateLimits(self._rules.values()), generation

    async def put(self, rule: RateLimit) -> None:
        """Store a rate limit, which resets the counts of its clients."""
        with self._view.transaction() as tx:
            tx.put("rate-limit/" + rule.name, msgspec.msgpack.encode(rule))
        await tx.commit()

    async def delete(self, name: str) -> None:
        """Delete a rate limit."""
        with self._view.transaction() as tx:
            tx.delete("rate-limit/" + name)
        await tx.commit()

    async def configure(self, config: QuotaConfig) -> None:
        """Store the global quota settings."""
        with self._view.transaction() as tx:
            tx.put("config", msgspec.msgpack.encode(config))
        await tx.commit()

    def check(self, request: Request, route: QuotaRoute | None = None) -> None:
        """Count the request against the quota that governs it. Raises TooManyRequests."""
        self._load()
        if not self._rules:
            return
        config, namespace_path = self._config, request.resolved_namespace.path
        full_path = namespace_path + request.path
        if _is_exempt(request.path, config.rate_limit_exempt_paths) or _is_exempt(
            full_path, config.absolute_rate_limit_exempt_paths
        ):
            return
        role = _get_login_role(request, route) if self._limits.has_roles else ""
        rule = self._limits.find_most_specific(full_path, role, namespace_path)
        if rule is None:
            return
        decision = self._buckets.count_request(
            rule, f"{self._indexes[rule.name]}/{request.remote_address}", self._now()
        )
        if decision.allowed:
            return
        headers = {"Retry-After": str(max(1, math.ceil(decision.retry_after_seconds)))}
        if self._config.enable_rate_limit_response_headers:
            headers["X-Ratelimit-Limit"] = f"{rule.rate:g}"
            headers["X-Ratelimit-Remaining"] = "0"
            headers["X-Ratelimit-Reset"] = headers["Retry-After"]
        raise TooManyRequests(
            f'request path "{request.path}": rate limit quota exceeded',
            headers,
            is_recorded=self._config.enable_rate_limit_audit_logging,
        )
