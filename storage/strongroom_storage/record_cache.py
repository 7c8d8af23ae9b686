"""A cache of decoded records. An entry is valid only while its record's last-modified index is unchanged."""

from collections.abc import Callable
from typing import Any, Final

from strongroom_storage.cache_budget import CacheBudget

# Negative entries have their own limit, so that requests for nonexistent names cannot evict useful entries.
NEGATIVE_ENTRIES_MAX: Final = 1_024

BYTES_MAX: Final = 128 << 20
"""The cache's size limit: about 30,000 tokens, more than the tokens, policies and keys a busy node uses in a minute."""

_ENTRY_OVERHEAD_BYTES: Final = 1024
_DECODED_BYTES_PER_BYTE: Final = 8
"""Estimated ratio of a decoded object's memory to its record's size, typical of short strings and parsed policies."""

DecodedWrite = tuple[str, bytes, Callable[[bytes], Any], Any]
"""A path, the value written to it, a decoder, and the decoded object."""

_NO_EPOCH: Final = -1


def _reset_use(entries: dict[str, Any], key: str) -> bool:
    """Make the next use of an entry compare its index, which restores its epoch. A deleted record never passes."""
    epoch, *rest = entries[key]
    entries[key] = (_NO_EPOCH, *rest)
    return bool(epoch != _NO_EPOCH)


class RecordCache:
    """A bounded map from path to (epoch of the last check, record index, decoder, object).

    The epoch is a counter that increases whenever the store changes. An entry is used only if its index has been
    compared with the store in the current epoch, so it is never stale. When the cache is full, the oldest entry is
    evicted, subject to each tenant's share of the cache (see `CacheBudget`).

    `negative_entries` is the negative cache: it maps paths without a record to the epoch of that lookup.
    """

    __slots__ = ("_find_tenant", "budget", "entries", "negative_entries")

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.entries: dict[str, tuple[int, int, Callable[[bytes], Any], Any]] = {}
        self.negative_entries: dict[str, int] = {}
        self._find_tenant: Callable[[str], str] | None = None
        self.budget = CacheBudget(bytes_max, _reset_use)

    def partition_by_tenant(self, find_tenant: Callable[[str], str]) -> None:
        """Divide the cache among tenants. `find_tenant` returns a path's tenant, or "" for root."""
        self._find_tenant = find_tenant

    def store(
        self, key: str, epoch: int, index: int, decode: Callable[[bytes], Any], value: Any, record_bytes: int
    ) -> None:
        """Cache an object, replacing any previous entry for the key."""
        tenant = "" if self._find_tenant is None else self._find_tenant(key)
        size_bytes = _ENTRY_OVERHEAD_BYTES + _DECODED_BYTES_PER_BYTE * record_bytes
        self.budget.put(self.entries, key, (epoch, index, decode, value), size_bytes, tenant)

    def update_if_cached(
        self, key: str, index: int, decode: Callable[[bytes], Any], value: Any, record_bytes: int
    ) -> None:
        """Cache the object that was written at `index`, but only if the key is already cached."""
        if key in self.entries:
            self.store(key, _NO_EPOCH, index, decode, value, record_bytes)

    def add_negative_entry(self, key: str, epoch: int) -> None:
        """Record that a key does not exist in this epoch."""
        if key in self.entries:
            self.budget.evict(self.entries, key)
        if len(self.negative_entries) >= NEGATIVE_ENTRIES_MAX:
            self.negative_entries.clear()
        self.negative_entries[key] = epoch

    def clear(self) -> None:
        """Remove all entries."""
        self.budget.clear()
        self.negative_entries.clear()
