"""An overlay of unapplied writes on the store, so that transactions can read them."""

from collections.abc import Iterable, Mapping

from sortedcontainers import SortedList

from strongroom_storage.backend import Seek


class Overlay:
    """A map from keys to new plaintext, or to None for deletions. The keys are sorted lazily, on the first seek."""

    __slots__ = ("_sorted_keys", "_writers", "values")

    def __init__(self) -> None:
        self.values: dict[bytes, bytes | None] = {}
        self._writers: dict[bytes, int] = {}
        self._sorted_keys: SortedList[bytes] | None = None

    def set(self, key: bytes, value: bytes | None) -> None:
        """Set a key's value, or None for a deletion."""
        if self._sorted_keys is not None and key not in self.values:
            self._sorted_keys.add(key)
        self.values[key] = value

    def add_transaction_writes(self, writes: Mapping[bytes, bytes | None], writer: int) -> None:
        """Set all keys that transaction `writer` has written."""
        for key, value in writes.items():
            if self._sorted_keys is not None and key not in self.values:
                self._sorted_keys.add(key)
            self.values[key] = value
            self._writers[key] = writer

    def remove_transaction_writes(self, keys: Iterable[bytes], writer: int) -> None:
        """Remove the entries that transaction `writer` set, except those that a later transaction has overwritten."""
        writers = self._writers
        for key in keys:
            if writers.get(key) == writer:
                del writers[key]
                del self.values[key]
                if self._sorted_keys is not None:
                    self._sorted_keys.remove(key)
        if not writers:
            self._sorted_keys = None

    def clear(self) -> None:
        """Remove all entries."""
        self.values.clear()
        self._writers.clear()
        self._sorted_keys = None

    def seek(self, key: bytes) -> bytes | None:
        """Return the first key at or after `key`, including deleted keys, or None."""
        if not self.values:
            return None
        if self._sorted_keys is None:
            self._sorted_keys = SortedList(self.values)
        position = self._sorted_keys.bisect_left(key)
        return self._sorted_keys[position] if position < len(self._sorted_keys) else None


def merge_seekers(base: Seek, *overlays: Overlay, prefix: bytes = b"") -> Seek:
    """Return a seek function over a store and its overlays. Earlier overlays take precedence.

    It ends after the keys under `prefix`. Otherwise each listing would step over all deleted keys that follow them.
    """

    def seek(position: bytes) -> bytes | None:
        while True:
            next_key = base(position)
            for overlay in overlays:
                key = overlay.seek(position)
                if key is not None and (next_key is None or key < next_key):
                    next_key = key
            if next_key is None or not next_key.startswith(prefix):
                return None
            if not _is_deleted(next_key, overlays):
                return next_key
            position = next_key + b"\x00"

    return seek


def _is_deleted(key: bytes, overlays: tuple[Overlay, ...]) -> bool:
    for overlay in overlays:
        if key in overlay.values:
            return overlay.values[key] is None
    return False
