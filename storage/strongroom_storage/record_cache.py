"""A cache of decoded records. An entry is valid only while its record's index of last change is the same."""

from collections.abc import Callable
from typing import Any, Final

# Negative entries have their own limit, so that requests for invented names cannot evict useful entries.
ABSENCES_MAX: Final = 1_024

# About the tokens, policies and keys a busy node uses in a minute; at 2 KiB an object this is 32 MiB.
OBJECTS_MAX: Final = 16_384

Decoded = tuple[str, bytes, Callable[[bytes], Any], Any]
"""A path, the value written to it, a decoder, and the decoded object."""

_NO_EPOCH: Final = -1


class RecordCache:
    """A bounded map from path to (epoch of the last check, record index, decoder, object).

    An entry is used only if its index has been compared with the store in the current epoch, so it is never stale. When
    the cache is full, the oldest entry is evicted.

    `absences` is the negative cache: it maps paths without a record to the epoch of that lookup.
    """

    __slots__ = ("absences", "entries", "objects_max")

    def __init__(self, objects_max: int = OBJECTS_MAX) -> None:
        self.entries: dict[str, tuple[int, int, Callable[[bytes], Any], Any]] = {}
        self.absences: dict[str, int] = {}
        self.objects_max = objects_max

    def store(self, key: str, epoch: int, index: int, decode: Callable[[bytes], Any], value: Any) -> None:
        """Cache an object, replacing any previous entry for the key."""
        entries = self.entries
        entries[key] = (epoch, index, decode, value)
        if len(entries) > self.objects_max:
            del entries[next(iter(entries))]

    def update_if_cached(self, key: str, index: int, decode: Callable[[bytes], Any], value: Any) -> None:
        """Cache the object that was written at `index`, but only if the key is already cached."""
        if key in self.entries:
            self.entries[key] = (_NO_EPOCH, index, decode, value)

    def record_absence(self, key: str, epoch: int) -> None:
        """Record that a key does not exist in this epoch."""
        self.entries.pop(key, None)
        if len(self.absences) >= ABSENCES_MAX:
            self.absences.clear()
        self.absences[key] = epoch

    def clear(self) -> None:
        """Remove all entries."""
        self.entries.clear()
        self.absences.clear()
