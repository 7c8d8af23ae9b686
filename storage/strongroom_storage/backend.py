"""The interface of a local store: an ordered map of bytes, changed atomically."""

from collections.abc import Callable, Sequence
from typing import Protocol

# Returns the first key at or after the given key, or None. Valid until the next `apply`.
Seek = Callable[[bytes], bytes | None]

# Starts a scan at the first key at or after the given key. The returned function takes a count and returns the next
# batch of at most that many keys. Valid until the next `apply`.
KeyScanner = Callable[[bytes], Callable[[int], list[bytes]]]

# Like `KeyScanner`, but returns (key, record) pairs.
RecordScanner = Callable[[bytes], Callable[[int], list[tuple[bytes, bytes]]]]

# Returns the record stored under a key, or None.
Get = Callable[[bytes], bytes | None]

# (key, record), or (key, None) to delete.
Change = tuple[bytes, bytes | None]


class Backend(Protocol):
    """An ordered map from keys to records. Not thread-safe: it belongs to the event loop's thread."""

    @property
    def epoch(self) -> int:
        """Return a number that changes whenever the content may have changed.

        The result of a read stays valid until this number changes.
        """
        ...

    def get(self, key: bytes, /) -> bytes | None:
        """Return the record stored under a key, or None."""
        ...

    def create_seeker(self) -> Seek:
        """Return a function that seeks keys in order. The `listing` module is built on it."""
        ...

    def scan_keys(self, key: bytes, /) -> Callable[[int], list[bytes]]:
        """Return a function that reads keys in batches from `key` on, much faster than one seek per key."""
        ...

    def scan_records(self, key: bytes, /) -> Callable[[int], list[tuple[bytes, bytes]]]:
        """Scan like `scan_keys`, but return (key, record) pairs."""
        ...

    def apply(self, changes: Sequence[Change]) -> None:
        """Apply the changes in order, atomically. Deleting a missing key is not an error."""
        ...

    def size_bytes(self) -> int:
        """Return the approximate size of the content."""
        ...

    def close(self) -> None:
        """Release the store."""
        ...
