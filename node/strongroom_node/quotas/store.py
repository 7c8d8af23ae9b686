"""Storage of rate limit quotas, and the quota check for each request."""

import math
from collections.abc import Callable, Collection
from typing import Final, Protocol

import msgspec

from strongroom_node.problems.redaction import quote_input
from strongroom_node.quotas.bucket import ENTITY_GROUPINGS, SHARED_GROUP, RateLimit, RateLimitBuckets, RateLimits
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, TooManyRequests
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.request import Request
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import DecodedRecord

EXEMPT_PATHS = ("sys/generate-recovery-token/", "sys/generate-root/", "sys/health", "sys/seal-status", "sys/unseal")
"""The paths that are exempt by default, because operators need them in an emergency."""

_REMEDY_PATHS: Final = ("sys/problems", "sys/quotas/")
"""Any caller can exhaust a group that all share. The operator must still be able to see that, and change the quota."""

_RULES_PREFIX: Final = "rate-limit/"
_CHANGES_KEY: Final = "changes"
_CHANGED_NAMES_MAX: Final = 64
"""The maximum number of names in `QuotaChanges`, which is several times Terraform's default parallelism.

A process that has missed more changes reloads all rules.
"""


class QuotaConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of `sys/quotas/config`."""

    enable_rate_limit_audit_logging: bool = False
    enable_rate_limit_response_headers: bool = False
    rate_limit_exempt_paths: tuple[str, ...] = EXEMPT_PATHS
    absolute_rate_limit_exempt_paths: tuple[str, ...] = ()


class QuotaChanges(msgspec.Struct, frozen=True, kw_only=True):
    """The total number of changes, and the names of the most recently changed rules, so that only those are reloaded.

    An empty name stands for a change of the settings.
    """

    count: int = 0
    names: tuple[str, ...] = ()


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


def _get_entity_id(request: Request) -> str:
    """Return the entity that a request is counted for, or "".

    A path that needs no token has none. Otherwise, a client could avoid the `secondary_rate` on its login attempts by
    attaching any token with an entity.
    """
    if request.auth is None or (request.declaration is not None and request.declaration.unauthenticated):
        return ""
    return request.auth.entity_id


def _is_exempt(path: str, patterns: tuple[str, ...]) -> bool:
    for pattern in patterns:
        if pattern and (path == pattern or (pattern[-1] in "/*" and path.startswith(pattern.rstrip("*")))):
            return True
    return False


def _decode_rate_limit(value: bytes) -> RateLimit:
    return msgspec.msgpack.decode(value, type=RateLimit)


def _decode_changes(value: bytes) -> QuotaChanges:
    return msgspec.msgpack.decode(value, type=QuotaChanges)


class QuotaStore:
    """The stored rate limits, cached until the quota generation (a counter of changes to quota records) increases."""

    def __init__(
        self,
        barrier: Barrier,
        now: Callable[[], float],
        buckets: RateLimitBuckets,
        *,
        record_violation: Callable[[str], None] = lambda _name: None,
    ) -> None:
        """Create the store, which loads on first use. `buckets` may be shared with other processes."""
        self._barrier = barrier
        self._view = barrier.view("sys/quota/")
        self._now = now
        self._record_violation = record_violation
        self._generation = -1
        self._store_replacement_count = -1
        """How often the entire store had been replaced, for example by a snapshot, at the last load."""
        self._change_count: int | None = None
        self._rules: dict[str, DecodedRecord[RateLimit]] = {}
        """The rules by name.

        Bucket keys include the log index of the rule's last write, so rewriting a rule resets its request counts.
        """
        self._limits = RateLimits()
        self._config = QuotaConfig()
        self._buckets = buckets

    def list_names(self) -> Collection[str]:
        """Return the names of all rate limits, unsorted."""
        self._load()
        return self._rules.keys()

    def get_rule(self, name: str) -> RateLimit | None:
        """Return the rate limit with this name, or None."""
        self._load()
        record = self._rules.get(name)
        return None if record is None else record.value

    def find_duplicate(self, rule: RateLimit) -> RateLimit | None:
        """Return a rate limit with another name that has the same role and path."""
        self._load()
        return self._limits.find_duplicate(rule)

    def get_config(self) -> QuotaConfig:
        """Return the global quota settings."""
        self._load()
        return self._config

    def _load(self) -> None:
        generation = self._barrier.generation("quota")
        if generation == self._generation:
            return
        packed = self._view.get(_CHANGES_KEY)
        changes = None if packed is None else _decode_changes(packed)
        names = None if changes is None else self._list_changed_names(changes, generation)
        if names is None:
            self._rules = self._view.load_records(_RULES_PREFIX, _decode_rate_limit, self._rules)
            self._limits = RateLimits(record.value for record in self._rules.values())
        else:
            for name in filter(None, names):
                self._reload_rule(name)
        value = self._view.get("config")
        self._config = QuotaConfig() if value is None else msgspec.msgpack.decode(value, type=QuotaConfig)
        self._generation, self._store_replacement_count = generation, self._barrier.keys.store_replacement_count
        self._change_count = None if changes is None else changes.count

    def _list_changed_names(self, changes: QuotaChanges, generation: int) -> tuple[str, ...] | None:
        """Return the names that changed since the last load, or None if `changes` does not have them all."""
        if self._change_count is None or self._store_replacement_count != self._barrier.keys.store_replacement_count:
            return None
        new_count = changes.count - self._change_count
        # Several changes may increment the generation only once. If the generation grew by more than the number of
        # recorded changes, a key was written through `sys/raw`, which does not update `QuotaChanges`.
        return (
            changes.names[-new_count:] if 0 < generation - self._generation <= new_count <= _CHANGED_NAMES_MAX else None
        )

    def _reload_rule(self, name: str) -> None:
        if (old_record := self._rules.pop(name, None)) is not None:
            self._limits.remove(old_record.value)
        if (packed := self._view.get(_RULES_PREFIX + name)) is not None:
            rule = _decode_rate_limit(packed)
            self._rules[name] = DecodedRecord(
                self._store_replacement_count, self._view.get_modify_index(_RULES_PREFIX + name), rule
            )
            self._limits.add(rule)

    async def put(self, rule: RateLimit) -> None:
        """Store a rate limit, which resets the counts of its clients."""
        with self._view.transaction() as tx:
            tx.put(_RULES_PREFIX + rule.name, msgspec.msgpack.encode(rule))
            self._record_change(tx, rule.name)
        await tx.commit()

    async def delete(self, name: str) -> None:
        """Delete a rate limit."""
        with self._view.transaction() as tx:
            tx.delete(_RULES_PREFIX + name)
            self._record_change(tx, name)
        await tx.commit()

    async def configure(self, config: QuotaConfig) -> None:
        """Store the global quota settings."""
        with self._view.transaction() as tx:
            tx.put("config", msgspec.msgpack.encode(config))
            self._record_change(tx, "")
        await tx.commit()

    def _record_change(self, tx: Transaction, name: str) -> None:
        packed = tx.get(_CHANGES_KEY)
        old_changes = QuotaChanges() if packed is None else _decode_changes(packed)
        new_changes = QuotaChanges(count=old_changes.count + 1, names=(*old_changes.names, name)[-_CHANGED_NAMES_MAX:])
        tx.put(_CHANGES_KEY, msgspec.msgpack.encode(new_changes))

    def has_quota_or_exemption(self, namespace_path: str, path: str) -> bool:
        """Return whether the operator has set a quota for a path, or has exempted it."""
        config = self.get_config()
        full_path = namespace_path + path
        return (
            _is_exempt(path, config.rate_limit_exempt_paths)
            or _is_exempt(full_path, config.absolute_rate_limit_exempt_paths)
            or self._limits.find_most_specific(full_path, "", namespace_path) is not None
        )

    def is_counted_by_entity(self, request: Request) -> bool:
        """Return whether the quota that matches a request counts it for its entity alone."""
        self._load()
        if not self._rules or not _get_entity_id(request):
            return False
        return self.is_grouped_by_entity(request.resolved_namespace.path, request.path)

    def is_grouped_by_entity(self, namespace_path: str, path: str) -> bool:
        """Return whether the quota that matches a path counts each entity alone."""
        self._load()
        rule = self._limits.find_most_specific(namespace_path + path, "", namespace_path)
        return rule is not None and rule.group_by in ENTITY_GROUPINGS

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
        group, rate = rule.select_group(_get_entity_id(request), request.remote_address)
        decision = self._buckets.count_request(
            rule, f"{self._rules[rule.name].modify_index}/{group}", self._now(), rate
        )
        if decision.allowed or (group == SHARED_GROUP and full_path.startswith(_REMEDY_PATHS)):
            return
        self._record_violation(rule.name)
        headers = {"Retry-After": str(max(1, math.ceil(decision.retry_after_seconds)))}
        if self._config.enable_rate_limit_response_headers:
            headers["X-Ratelimit-Limit"] = f"{rate:g}"
            headers["X-Ratelimit-Remaining"] = "0"
            headers["X-Ratelimit-Reset"] = headers["Retry-After"]
        is_audited = self._config.enable_rate_limit_audit_logging
        raise TooManyRequests(
            f"request path {quote_input(request.path)}: rate limit quota exceeded",
            headers,
            is_recorded=is_audited,
        )
