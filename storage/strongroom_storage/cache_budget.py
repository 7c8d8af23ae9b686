"""The memory limits that the caches of all namespaces share, and the eviction of unused entries.

See docs/design/requests.md#memory-and-eviction.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from typing import Any, Final

TENANT_SHARE: Final = 0.25
"""The fraction of the tenants' total budget that one tenant may use.

A tenant is a top-level namespace with its descendants, so that creating child namespaces does not increase its share.
"""

_SWEEP_BATCH_ENTRIES: Final = 256
"""Entries that a sweep checks between two pauses. They take about a millisecond."""

_EVICTION_STEPS: Final = 64
"""A full `CacheGroup` frees this fraction of its limit at once, so that it rarely searches for the largest owner."""

type ResetUse = Callable[[dict[Any, Any], Any], bool]
"""Marks a cache's entry as unused, and returns whether it has been used since it was last marked."""

type _EntryID = tuple[int, Hashable]
"""The identity of a cache, and a key in it."""

type _Entry = tuple[dict[Any, Any], int, str, int]
"""The cache that holds an entry, the entry's size, its tenant, and the number of sweeps before its insertion."""


class _CacheUsage:
    """The cache entries that count against one limit, in insertion order, and their total size."""

    __slots__ = ("entries", "size_bytes")

    def __init__(self) -> None:
        self.entries: OrderedDict[_EntryID, _Entry] = OrderedDict()
        self.size_bytes = 0


class CacheBudget:
    """Limits the estimated memory of several dictionaries, evicting the oldest entry of any of them.

    The root namespace may use `bytes_max`. All tenants together have a separate budget of the same size, so a tenant
    never evicts an entry of the root namespace. A tenant that has used its share evicts only its own entries. Lookups
    go straight to the dictionary, so the limit adds overhead only to insertions.
    """

    def __init__(self, bytes_max: int, reset_use: ResetUse | None = None) -> None:
        """Set the limit. Without `reset_use`, the second sweep after an insertion evicts even an entry in use."""
        self._reset_use = reset_use
        self.bytes_max = bytes_max
        self.group: CacheGroup | None = None
        self._sweep_count = 0
        self._root = _CacheUsage()
        self._all_tenants = _CacheUsage()
        self._by_tenant: dict[str, _CacheUsage] = {}

    @property
    def size_bytes(self) -> int:
        """Return the total size of the entries."""
        return self._root.size_bytes + self._all_tenants.size_bytes

    def list_usages(self, *, of_tenants: bool) -> list[_CacheUsage]:
        """Return the entries of each tenant, or those of the root namespace."""
        return list(self._by_tenant.values()) if of_tenants else [self._root]

    def put(self, cache: dict[Any, Any], key: Hashable, value: object, size_bytes: int, tenant: str = "") -> None:
        """Insert or replace an entry of a cache. `tenant` is "" for the root namespace.

        An entry that exceeds its owner's limit is rejected: it evicts nothing, and the key's previous value is removed.
        """
        entry_id = id(cache), key
        self._release(entry_id)
        limit = int(self.bytes_max * TENANT_SHARE) if tenant else self.bytes_max
        if size_bytes > limit:
            cache.pop(key, None)
            return
        entry = cache, size_bytes, tenant, self._sweep_count
        if tenant:
            usage = self._by_tenant.get(tenant) or _CacheUsage()
            self._charge(usage, limit, entry_id, entry)
            self._charge(self._all_tenants, self.bytes_max, entry_id, entry)
            self._by_tenant[tenant] = usage
        else:
            self._charge(self._root, limit, entry_id, entry)
        cache[key] = value
        if (group := self.group) is not None:
            group.free_bytes -= size_bytes
            if group.free_bytes < 0:
                group.evict_excess(entry_id)

    def evict(self, cache: dict[Any, Any], key: Hashable) -> None:
        """Remove an entry of a cache, if it exists."""
        cache.pop(key, None)
        self._release((id(cache), key))

    def sweep(self) -> Iterator[None]:
        """Evict the entries that were neither inserted nor used since the previous sweep.

        The caches may be used whenever this yields.
        """
        self._sweep_count += 1
        # `dict.keys` skips the order, which would hash every key.
        entry_ids = [*dict.keys(self._root.entries), *dict.keys(self._all_tenants.entries)]
        for number, entry_id in enumerate(entry_ids, 1):
            if entry := self._root.entries.get(entry_id) or self._all_tenants.entries.get(entry_id):
                cache, key = entry[0], entry_id[1]
                is_used = self._reset_use is not None and key in cache and self._reset_use(cache, key)
                if not is_used and entry[3] < self._sweep_count - 1:
                    self.evict(cache, key)
            if not number % _SWEEP_BATCH_ENTRIES:
                yield

    def _charge(self, usage: _CacheUsage, limit: int, entry_id: _EntryID, entry: _Entry) -> None:
        """Count an entry against a limit, first evicting the oldest entries until the new entry fits."""
        size_bytes = entry[1]
        while usage.size_bytes + size_bytes > limit:
            oldest_id, oldest = next(iter(usage.entries.items()))
            self.evict(oldest[0], oldest_id[1])
        usage.entries[entry_id] = entry
        usage.size_bytes += size_bytes

    def _release(self, entry_id: _EntryID) -> None:
        """Stop counting an entry, if it is counted."""
        if entry := self._root.entries.pop(entry_id, None):
            self._root.size_bytes -= entry[1]
        elif entry := self._all_tenants.entries.pop(entry_id, None):
            _, size_bytes, tenant, _ = entry
            usage = self._by_tenant[tenant]
            del usage.entries[entry_id]
            usage.size_bytes -= size_bytes
            self._all_tenants.size_bytes -= size_bytes
            if not usage.entries:
                del self._by_tenant[tenant]

    def clear(self) -> None:
        """Evict all entries."""
        for usage in (self._root, self._all_tenants):
            for (_, key), (cache, *_) in usage.entries.items():
                cache.pop(key, None)
        self._root = _CacheUsage()
        self._all_tenants = _CacheUsage()
        self._by_tenant = {}


class CacheGroup:
    """Limits the sum of several budgets, all of which are used on one thread.

    Over the limit, the tenants lose entries if they use more than half of it, and otherwise the root namespace does.
    On that side, the owner that uses the most of one budget loses its oldest entries.
    """

    def __init__(self, bytes_max: int, *budgets: CacheBudget) -> None:
        self.bytes_max = bytes_max
        self.budgets = budgets
        self.free_bytes = bytes_max - self.size_bytes
        """A lower bound: insertions decrease it, and only `evict_excess` notices the entries that were removed."""
        for budget in budgets:
            budget.group = self

    @property
    def size_bytes(self) -> int:
        """Return the total size of the entries."""
        return sum(budget.size_bytes for budget in self.budgets)

    def evict_excess(self, inserted_id: _EntryID) -> None:
        """Evict entries until the group is within its limit, or until the entry just inserted would be next.

        That entry may exceed the limit by itself, and its caller would otherwise rebuild it for every request.
        """
        while self.size_bytes > self.bytes_max:
            budget, usage = self._find_largest_owner()
            target_bytes = usage.size_bytes - self.bytes_max // _EVICTION_STEPS
            if next(iter(usage.entries)) == inserted_id:
                break
            while usage.entries and usage.size_bytes >= target_bytes:
                oldest_id, oldest = next(iter(usage.entries.items()))
                if oldest_id == inserted_id:
                    break
                budget.evict(oldest[0], oldest_id[1])
        self.free_bytes = self.bytes_max - self.size_bytes

    def _find_largest_owner(self) -> tuple[CacheBudget, _CacheUsage]:
        owners = [(budget, usage) for budget in self.budgets for usage in budget.list_usages(of_tenants=True)]
        if sum(usage.size_bytes for _, usage in owners) <= self.bytes_max // 2:
            owners = [(budget, usage) for budget in self.budgets for usage in budget.list_usages(of_tenants=False)]
        return max(owners, key=lambda owner: owner[1].size_bytes)
