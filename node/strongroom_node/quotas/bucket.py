"""Rate limit rules and their buckets. Does no I/O."""

from collections import Counter
from collections.abc import Iterable
from hashlib import blake2b
from struct import Struct
from typing import Final

import msgspec

BUCKET_COUNT: Final = 1 << 17
"""The number of buckets.

Two clients that hash to the same bucket reset each other's count, so a collision can only allow more requests.
"""

_BUCKET_LAYOUT: Final = Struct("=Qddd")
"""The layout of a bucket: hash of client and quota, window start, request count, block expiry. Times are in seconds."""

TABLE_BYTES: Final = BUCKET_COUNT * _BUCKET_LAYOUT.size

SHARED_GROUP: Final = "all"
ENTITY_GROUPINGS: Final = ("entity_then_ip", "entity_then_none")
GROUPINGS: Final = ("ip", "none", *ENTITY_GROUPINGS)
"""The values of `group_by`, as in Vault Enterprise."""


class RateLimit(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One `rate-limit` quota: `rate` requests per `interval` seconds for each group of requests.

    `path` is empty (global), a mount path, or a path below a mount, optionally ending in `*`. With a `role`, the quota
    counts only logins with that role. A client that exceeds it is blocked for `block_interval` seconds.
    """

    name: str
    rate: float
    path: str = ""
    role: str = ""
    interval: float = 1.0
    block_interval: float = 0.0
    inheritable: bool = False
    group_by: str = "ip"
    secondary_rate: float | None = None
    """The rate of requests without an entity; None unless the grouping is by entity."""

    def select_group(self, entity_id: str, address: str) -> tuple[str, float]:
        """Return the name and the rate of the group in which a request is counted."""
        if entity_id and self.group_by in ENTITY_GROUPINGS:
            return f"entity/{entity_id}", self.rate
        return SHARED_GROUP if self.group_by.endswith("none") else f"ip/{address}", self.secondary_rate or self.rate

    def applies_in(self, namespace_path: str) -> bool:
        """Return whether a quota that matches a path also applies in that path's namespace."""
        return self.inheritable or self.path.endswith("*") or len(self.path) >= len(namespace_path)

    def rank_match(self, path: str) -> int:
        """Rank how specifically the quota matches a path: -1 for no match, 0 for global, higher for longer paths."""
        if not self.path:
            return 0
        if self.path.endswith("*"):
            return len(self.path) if path.startswith(self.path[:-1]) else -1
        if self.path.endswith("/"):
            return len(self.path) if path.startswith(self.path) else -1
        return len(self.path) + 1 if path == self.path else -1


class RateLimits:
    """An index of all quotas. A search takes one lookup per path segment and per distinct length of a glob."""

    def __init__(self, rules: Iterable[RateLimit] = ()) -> None:
        """Index the rules by role and path."""
        self._by_role_and_path: dict[tuple[str, str], dict[str, RateLimit]] = {}
        """The rules of each role and path, by name. Concurrent writes can create more than one."""
        self._by_role: dict[str, dict[str, RateLimit]] = {"": {}}
        self._glob_counts: Counter[int] = Counter()
        self._glob_lengths: list[int] = []
        for rule in rules:
            self.add(rule)

    def add(self, rule: RateLimit) -> None:
        """Index a rule whose name is not in the index."""
        target = rule.role.lower(), rule.path
        self._by_role_and_path.setdefault(target, {})[rule.name] = rule
        self._select_rule(*target)
        self._update_glob_count(rule.path, 1)

    def remove(self, rule: RateLimit) -> None:
        """Remove a rule that was added."""
        target = rule.role.lower(), rule.path
        del self._by_role_and_path[target][rule.name]
        self._select_rule(*target)
        self._update_glob_count(rule.path, -1)

    def find_duplicate(self, rule: RateLimit) -> RateLimit | None:
        """Return a rule with another name that has the same role and path."""
        others = self._by_role_and_path.get((rule.role.lower(), rule.path), {}).values()
        return next((other for other in others if other.name != rule.name and other.role == rule.role), None)

    def _select_rule(self, role: str, path: str) -> None:
        """Choose which rule applies to a role and path. The lowest name wins, so that all processes agree."""
        if candidates := self._by_role_and_path[role, path]:
            self._by_role.setdefault(role, {})[path] = candidates[min(candidates)]
            return
        del self._by_role_and_path[role, path], self._by_role[role][path]
        if role and not self._by_role[role]:
            del self._by_role[role]

    def _update_glob_count(self, path: str, delta: int) -> None:
        if not path.endswith("*"):
            return
        length = len(path) - 1
        self._glob_counts[length] += delta
        if self._glob_counts[length] in {0, 1}:
            self._glob_lengths = sorted(+self._glob_counts, reverse=True)

    @property
    def has_roles(self) -> bool:
        """Return whether any quota is restricted to a role."""
        return len(self._by_role) > 1

    def find_most_specific(self, path: str, role: str = "", namespace_path: str = "") -> RateLimit | None:
        """Return the most specific quota for `path`, which must include the namespace prefix.

        A quota for the role of a login takes precedence.
        A quota for an ancestor of the request's namespace applies only if it is inheritable.
        """
        role_rules = self._by_role.get(role) if role else None
        if role_rules is not None and (rule := self._find_in(role_rules, path, "")) is not None:
            return rule
        return self._find_in(self._by_role[""], path, namespace_path)

    def _find_in(self, rules: dict[str, RateLimit], path: str, namespace_path: str) -> RateLimit | None:
        globs = (rules.get(path[:length] + "*") for length in self._glob_lengths if length <= len(path))
        candidates = [rules.get(path), next(filter(None, globs), None)]
        slash_index = path.rfind("/")
        while slash_index >= 0:
            candidates.append(rules.get(path[: slash_index + 1]))
            slash_index = path.rfind("/", 0, slash_index)
        candidates.append(rules.get(""))
        if namespace_path:
            candidates = [rule for rule in candidates if rule is not None and rule.applies_in(namespace_path)]
        return max(
            (rule for rule in candidates if rule is not None), key=lambda rule: rule.rank_match(path), default=None
        )


class RateLimitDecision(msgspec.Struct, frozen=True):
    """Whether a request is allowed and, if not, when to retry."""

    allowed: bool
    retry_after_seconds: float


class RateLimitBuckets:
    """Fixed-window counters by (quota, client). They are deterministic, because the caller passes `now`.

    Several processes may share one `table` without locking: if two count the same client in the same microsecond, one
    request may go uncounted. A secret `key` prevents clients from choosing their bucket.
    """

    def __init__(self, table: memoryview | bytearray | None = None, key: bytes = b"") -> None:
        """Start every client with its full allowance. A `table` must have `TABLE_BYTES` bytes, initially zero."""
        self._table = bytearray(TABLE_BYTES) if table is None else table
        self._key = key

    def count_request(self, rule: RateLimit, client: str, now: float, rate: float = 0.0) -> RateLimitDecision:
        """Count one request of `client` under `rule`. A `rate` replaces that of the rule."""
        client_hash, offset = self._locate(f"{client}\0{rule.name}")
        stored_hash, window_start, request_count, blocked_until = _BUCKET_LAYOUT.unpack_from(self._table, offset)
        if stored_hash != client_hash:
            window_start, request_count, blocked_until = now, 0.0, 0.0
        if now >= window_start + rule.interval or now < window_start:
            window_start, request_count = now, 0.0
        if now < blocked_until:
            retry_after = blocked_until - now
        elif request_count + 1.0 > max(rate or rule.rate, 1.0):
            blocked_until = now + rule.block_interval if rule.block_interval else 0.0
            retry_after = max(window_start + rule.interval, blocked_until) - now
        else:
            request_count, blocked_until, retry_after = request_count + 1.0, 0.0, 0.0
        _BUCKET_LAYOUT.pack_into(self._table, offset, client_hash, window_start, request_count, blocked_until)
        return RateLimitDecision(allowed=not retry_after, retry_after_seconds=retry_after)

    def count_writes(self, name: str, rate: float, count: int, now: float) -> None:
        """Charge `count` writes to a budget of `rate` per second. Any count is accepted, and may leave a debt."""
        client_hash, offset = self._locate(f"writes\0{name}")
        paid_at = max(self._get_paid_time(name, now), now) + count / rate
        _BUCKET_LAYOUT.pack_into(self._table, offset, client_hash, now, 0.0, paid_at)

    def get_write_delay(self, name: str, now: float) -> float:
        """Return the seconds until a budget allows more writes. It allows a burst of one second."""
        return max(0.0, self._get_paid_time(name, now) - now - 1.0)

    def _get_paid_time(self, name: str, now: float) -> float:
        client_hash, offset = self._locate(f"writes\0{name}")
        stored_hash, charged_at, _, paid_at = _BUCKET_LAYOUT.unpack_from(self._table, offset)
        return float(paid_at) if stored_hash == client_hash and charged_at <= now else 0.0

    def _locate(self, bucket_id: str) -> tuple[int, int]:
        """Return the hash that identifies a bucket, and the bucket's offset in the table."""
        digest = blake2b(bucket_id.encode(errors="surrogatepass"), digest_size=8, key=self._key).digest()
        client_hash = int.from_bytes(digest) or 1
        return client_hash, client_hash % BUCKET_COUNT * _BUCKET_LAYOUT.size
