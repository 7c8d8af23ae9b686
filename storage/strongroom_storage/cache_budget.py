"""A memory limit that the caches of all namespaces share."""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Any, Final, TypeAlias

TENANT_SHARE: Final = 0.25
"""The fraction of the tenants' total budget that one tenant may use.

A tenant is a top-level namespace with its descendants, so that creating child namespaces does not increase its share.
"""

_EntryID: TypeAlias = tuple[int, Hashable]
"""The identity of a cache, and a key in it."""

_Entry: TypeAlias = tuple[dict[Any, Any], int, str]
"""The cache that holds an entry, the entry's size, and its tenant."""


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

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self._root = _CacheUsage()
        self._all_tenants = _CacheUsage()
        self._by_tenant: dict[str, _CacheUsage] = {}

    @property
    def size_bytes(self) -> int:
        """Return the total size of the entries."""
        return self._root.size_bytes + self._all_tenants.size_bytes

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
        entry = cache, size_bytes, tenant
        if tenant:
            usage = self._by_tenant.get(tenant) or _CacheUsage()
            self._charge(usage, limit, entry_id, entry)
            self._charge(self._all_tenants, self.bytes_max, entry_id, entry)
            self._by_tenant[tenant] = usage
        else:
            self._charge(self._root, limit, entry_id, entry)
        cache[key] = value

    def _charge(self, usage: _CacheUsage, limit: int, entry_id: _EntryID, entry: _Entry) -> None:
        """Count an entry against a limit, first evicting the oldest entries until the new entry fits."""
        size_bytes = entry[1]
        while usage.size_bytes + size_bytes > limit:
            oldest_id, (oldest_cache, _, _) = next(iter(usage.entries.items()))
            oldest_cache.pop(oldest_id[1], None)
            self._release(oldest_id)
        usage.entries[entry_id] = entry
        usage.size_bytes += size_bytes

    def _release(self, entry_id: _EntryID) -> None:
        """Stop counting an entry, if it is counted."""
        if entry := self._root.entries.pop(entry_id, None):
            self._root.size_bytes -= entry[1]
        elif entry := self._all_tenants.entries.pop(entry_id, None):
            _, size_bytes, tenant = entry
            usage = self._by_tenant[tenant]
            del usage.entries[entry_id]
            usage.size_bytes -= size_bytes
            self._all_tenants.size_bytes -= size_bytes
            if not usage.entries:
                del self._by_tenant[tenant]

    def clear(self) -> None:
        """Evict all entries."""
        for usage in (self._root, self._all_tenants):
            for (_, key), (cache, _, _) in usage.entries.items():
                cache.pop(key, None)
        self._root = _CacheUsage()
        self._all_tenants = _CacheUsage()
        self._by_tenant = {}
