"""A size limit that the caches of all namespaces share."""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Any


class CacheBudget:
    """Limits the total size of several dictionaries, evicting the oldest entry of any of them.

    Lookups go straight to the dictionary, so only an insertion pays for the limit.
    """

    def __init__(self, entries_max: int) -> None:
        self._entries_max = entries_max
        self._entries: OrderedDict[tuple[int, Hashable], dict[Any, Any]] = OrderedDict()

    def put(self, cache: dict[Any, Any], key: Hashable, value: object) -> None:
        """Insert or replace an entry of a cache."""
        entries = self._entries
        entries.pop((id(cache), key), None)
        while len(entries) >= self._entries_max:
            (_, oldest_key), oldest_cache = entries.popitem(last=False)
            oldest_cache.pop(oldest_key, None)
        cache[key] = value
        entries[id(cache), key] = cache
