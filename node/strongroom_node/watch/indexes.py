"""Compute the index of a watched path: the log index of its records' last change, or a fingerprint of its listing."""

import hashlib
import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.path import Path

KEYS_MAX: Final = 4096
"""How many storage keys one check of a watch may read, and how many it may list. Each takes about two milliseconds."""

LISTING_NAMES_MAX: Final = 1000
CACHED_PATHS_MAX: Final = 4096

_FINGERPRINT_BYTES: Final = 6
"""The size of a listing's fingerprint. A fingerprint must be below 2**53, because some clients parse it as a float."""

_INDEX_BITS: Final = 40
_SITES_MAX: Final = (1 << (53 - _INDEX_BITS)) - 1


def fingerprint_listing(names: Sequence[str]) -> int:
    """Return a number that differs between listings; 0 for an empty one.

    A listing has no record of its own, and the latest index among its entries would not reveal a deletion.
    """
    if not names:
        return 0
    return int.from_bytes(hashlib.sha256("\0".join(names).encode()).digest()[:_FINGERPRINT_BYTES]) or 1


def compute_site_offset(site_id: str) -> int:
    """Return the offset that a replicated site adds to its record indexes, so that they differ between sites."""
    return (1 + zlib.crc32(site_id.encode()) % _SITES_MAX) << _INDEX_BITS


def compute_index(engine: Engine, declaration: Path, captures: Mapping[str, str]) -> tuple[int | None, int]:
    """Return the index of a read, or None if it cannot be watched, and the number of keys read."""
    keys = None if declaration.locate_record is None else declaration.locate_record(engine, captures)
    if keys is None or isinstance(keys, int):
        return keys, 1
    keys = (keys,) if isinstance(keys, str) else keys
    return max(map(engine.view.get_modify_index, keys), default=0), len(keys)


def compute_listing_index(engine: Engine, declaration: Path, captures: Mapping[str, str]) -> tuple[int | None, int]:
    """Return the index of a listing, or None if it cannot be watched, and the number of keys read."""
    prefix = None if declaration.locate_listing is None else declaration.locate_listing(engine, captures)
    if prefix is None:
        return None, 0
    names = engine.view.list_page(prefix, "", LISTING_NAMES_MAX + 1)
    return fingerprint_listing(names) if len(names) <= LISTING_NAMES_MAX else None, len(names)


class IndexCache:
    """Caches the index of each watched path, so that watchers of the same path share the work.

    The cache is valid for one epoch. The epoch is a counter that changes with every change to this node's store.
    """

    def __init__(self) -> None:
        self._epoch = -1
        self._entries: dict[str, tuple[int | None, int]] = {}

    def get(self, path: str, epoch: int, compute: Callable[[], tuple[int | None, int]]) -> tuple[int | None, int]:
        """Return the result of `compute` for a path, calling it at most once per epoch."""
        if epoch != self._epoch or len(self._entries) >= CACHED_PATHS_MAX:
            self._epoch, self._entries = epoch, {}
        if path not in self._entries:
            self._entries[path] = compute()
        return self._entries[path]

    def clear(self) -> None:
        """Evict everything, because a sealed node must not retain the names of secrets."""
        self._entries = {}
