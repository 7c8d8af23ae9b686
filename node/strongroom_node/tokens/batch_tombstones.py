"""Tombstones for batch tokens, which no task can remove. They stay until the tokens that they cover have expired.

They are apart from those of service tokens, which they would slow down for weeks, and which version 0.10 deletes after
its scan. A token is covered if it is not younger than the tombstone, and does not record its ID as an exemption. The
time admits the tokens of version 0.10, which records none; the exemption admits those of a clock that is behind.

Below `lease/batch-tombstone/<mount path>`, `selectors` has the mount's selectors, and a hash names each tombstone.

A token from before a lower max TTL can outlast its tombstone. So each mount has a *cutoff*, the time of its latest
expired tombstone, and rejects each earlier token that may have done so. `lease/tombstone-cutoffs` has them by path.
"""

from collections.abc import Iterator
from heapq import nlargest
from math import inf
from operator import itemgetter
from typing import Final

import msgspec

from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.tombstones import (
    EXEMPTIONS_KEY,
    TokenSelector,
    Tombstone,
    build_relative_key,
    decode_tombstone,
    generate_id,
    get_exemptions,
    read_name,
)
from strongroom_storage.errors import KeyInvalid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

MOUNT_FIELD: Final = "auth method"
"""The `field` of a selector for all tokens of a mount. The name is this text too."""

_PREFIX: Final = "lease/batch-tombstone/"
_SELECTORS_NAME: Final = "selectors"
_CUTOFFS_KEY: Final = "lease/tombstone-cutoffs"

RETENTION_SECONDS_MIN: Final = 32 * 86_400.0
"""How long every tombstone stays: the default max TTL, which a token may have from before any setting."""

CUTOFFS_MAX: Final = 256
"""The latest are kept, in about 10 kB. They outlive their mounts, of which a namespace rarely has had this many."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_selectors: Final = msgspec.msgpack.Decoder(tuple[TokenSelector, ...]).decode
_decode_cutoffs: Final = msgspec.msgpack.Decoder(dict[str, float]).decode


class BatchTombstoneStore:
    """The tombstones that can cover a namespace's batch tokens. `view` is the namespace's whole scope."""

    def __init__(self, view: StorageView) -> None:
        self._view = view

    def is_invalidated(self, entry: TokenEntry) -> bool:
        """Return whether a batch token precedes the end of its user, role or auth method."""
        if entry.creation_ttl > RETENTION_SECONDS_MIN and self._precedes_cutoff(entry):
            return True
        tombstones = self._list_covering(entry)
        return bool(tombstones) and any(
            entry.creation_time <= tombstone.time and tombstone.id not in get_exemptions(entry)
            for tombstone in tombstones
        )

    def _precedes_cutoff(self, entry: TokenEntry) -> bool:
        cutoffs = self._view.get_cached(_CUTOFFS_KEY, _decode_cutoffs) or {}
        return any(entry.creation_time <= cutoffs.get(each, -inf) for each in _iter_directories(entry.path))

    def add_exemptions(self, draft: TokenEntry) -> dict[str, object]:
        """Return a new token's internal data, with the IDs of the tombstones that its time does not clearly follow."""
        ids = [tombstone.id for tombstone in self._list_covering(draft) if draft.creation_time <= tombstone.time]
        return {**draft.internal, EXEMPTIONS_KEY: ids} if ids else draft.internal

    def _list_covering(self, entry: TokenEntry) -> list[Tombstone]:
        tombstones: list[Tombstone] = []
        for directory in _iter_directories(entry.path):
            try:
                selectors = self._view.get_cached(_PREFIX + directory + _SELECTORS_NAME, _decode_selectors)
            except KeyInvalid:  # this directory is part of a username, and no mount has such a path
                break
            if selectors:
                tombstones += self._iter_selected(entry, selectors)
        return tombstones

    def _iter_selected(self, entry: TokenEntry, selectors: tuple[TokenSelector, ...]) -> Iterator[Tombstone]:
        for selector in selectors:
            name = MOUNT_FIELD if selector.field == MOUNT_FIELD else read_name(entry, selector.field)
            tombstone = self._view.get_cached(_PREFIX + build_relative_key(selector, name), decode_tombstone)
            if tombstone is not None:
                yield tombstone

    def put(self, tx: Transaction, selector: TokenSelector, name: str, now: float) -> str:
        """Invalidate the existing batch tokens that have a name. Return the key for `delete`."""
        tx = tx.for_view(self._view)
        key = build_relative_key(selector, name)
        replaced = tx.get_cached(_PREFIX + key, decode_tombstone)
        time = now if replaced is None else max(now, replaced.time)  # a clock that is behind must revive no token
        tx.put(_PREFIX + key, _encode(Tombstone(generate_id(), time, keeps_leases=True)))
        selectors_key = _PREFIX + selector.mount_path + _SELECTORS_NAME
        selectors = tx.get_cached(selectors_key, _decode_selectors) or ()
        if selector not in selectors:
            tx.put(selectors_key, _encode((*selectors, selector)))
        return key

    async def delete(self, key: str) -> None:
        """Replace a tombstone with its mount's cutoff, and delete the mount's selectors with the last one."""
        mount_path = key.rpartition("/")[0] + "/"
        directory = _PREFIX + mount_path
        with self._view.transaction() as tx:
            if (tombstone := tx.get_cached(_PREFIX + key, decode_tombstone)) is not None:
                _raise_cutoff(tx, mount_path, tombstone.time)
            tx.delete(_PREFIX + key)
            if tx.list_page(directory, limit=2) == [_SELECTORS_NAME]:
                tx.delete(directory + _SELECTORS_NAME)
        await tx.commit()


def _raise_cutoff(tx: Transaction, mount_path: str, time: float) -> None:
    cutoffs = dict(tx.get_cached(_CUTOFFS_KEY, _decode_cutoffs) or {})
    cutoffs[mount_path] = max(time, cutoffs.get(mount_path, time))
    tx.put(_CUTOFFS_KEY, _encode(dict(nlargest(CUTOFFS_MAX, cutoffs.items(), key=itemgetter(1)))))


def _iter_directories(path: str) -> Iterator[str]:
    """Yield each directory of a token's path that could be its mount, which may be gone."""
    end = path.find("/", len("auth/")) + 1
    while end:
        yield path[:end]
        end = path.find("/", end) + 1
