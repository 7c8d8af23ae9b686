"""Tombstones, which invalidate the tokens of a deleted user, role or entity until a task has removed them.

A tombstone has a *selector* and a name: it covers the service tokens of one auth mount that have this name in one
field, and their descendants. A token that is issued while a tombstone covers it records the tombstone's random ID,
which exempts it. See docs/design/access.md#deleted-users-and-roles.

Below `lease/`, which does not count against a namespace's `max_bytes`:

- `tombstones` holds the summary. While it has no selector, it is the only record that a token lookup reads here.
- `tombstone/<mount path>/<hash of the field and the name>` holds a tombstone.
"""

from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Final, cast

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.login_records import TOKEN_ROLE_FIELD
from strongroom_node.sdk.names.validation import fold_case
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.record import ANCESTORS_MAX, SHADOW, decode_entry
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

ENTITY_FIELD: Final = "entity ID"
"""The `field` of a selector for `TokenEntry.entity_id`."""

PREFIX: Final = "lease/tombstone/"
_SUMMARY_KEY: Final = "lease/tombstones"
EXEMPTIONS_KEY: Final = "tombstone_ids"
"""A key of `TokenEntry.internal`, because an older node would drop a new field when it renews the token."""
_ID_CHARACTERS: Final = 16  # 95 bits, so that no two deletions share an ID


class TokenSelector(msgspec.Struct, frozen=True):
    """An auth mount's path, and the field of its tokens that names their user, role or entity."""

    mount_path: str
    field: str


class Tombstone(msgspec.Struct, frozen=True):
    """One deletion. `time` is in Unix seconds."""

    id: str
    time: float
    keeps_leases: bool


class TombstoneSummary(msgspec.Struct, frozen=True):
    """The ID of a namespace's latest tombstone, and the selectors of the tombstones that may still exist."""

    latest_id: str = ""
    selectors: tuple[TokenSelector, ...] = ()


_NO_TOMBSTONES: Final = TombstoneSummary()
_encode: Final = msgspec.msgpack.Encoder().encode
_decode_summary: Final = msgspec.msgpack.Decoder(TombstoneSummary).decode
decode_tombstone: Final = msgspec.msgpack.Decoder(Tombstone).decode


class TombstoneStore:
    """The tombstones that can cover a namespace's tokens.

    `view` is the namespace's whole scope, and `ancestors` are those of its ancestors, by `TokenEntry.namespace`.
    """

    def __init__(self, view: StorageView, namespace_id: str, ancestors: Mapping[str, StorageView]) -> None:
        self.view = view
        self._views = {namespace_id: view, **ancestors}

    def find(self, entry: TokenEntry) -> Tombstone | None:
        """Return the tombstone that invalidates a service token, or None. One that revokes leases takes precedence."""
        for view in self._views.values():
            summary = view.get_cached(_SUMMARY_KEY, _decode_summary)
            if summary is not None and summary.selectors:
                return min(self._iter_invalidating(entry), key=lambda each: each.keeps_leases, default=None)
        return None

    def _iter_invalidating(self, entry: TokenEntry) -> Iterator[Tombstone]:
        for _ in range(ANCESTORS_MAX + 1):
            for tombstone in _iter_covering(self._views.get(entry.namespace, self.view), entry):
                if tombstone.id not in get_exemptions(entry):
                    yield tombstone
            if not entry.parent or (parent := self._find_stored_token(entry.parent)) is None:
                return
            entry = parent

    def _find_stored_token(self, key: str) -> TokenEntry | None:
        entries = (view.get_cached(TOKEN_ID_PREFIX + key, decode_entry) for view in self._views.values())
        return next((entry for entry in entries if entry is not None and entry.type != SHADOW), None)

    def add_exemptions(self, tx: Transaction, draft: TokenEntry) -> dict[str, object]:
        """Return a new token's internal data, with the IDs of the tombstones that precede it and would cover it."""
        ids = [tombstone.id for tombstone in _iter_covering(tx.for_view(self.view), draft)]
        return {**draft.internal, EXEMPTIONS_KEY: ids} if ids else draft.internal

    def list_key_hashes(self, entry: TokenEntry) -> list[str]:
        """Return `hash_key` of the tombstones that deleting the user or entity of an invalidated token would store."""
        return [
            hash_key(_build_key(TokenSelector(selector.mount_path, field), name))
            for selector in self.get_summary().selectors
            if entry.path.startswith(selector.mount_path)
            for field in (selector.field, ENTITY_FIELD)
            if (name := read_name(entry, field))
        ]

    def get_summary(self, tx: Transaction | None = None) -> TombstoneSummary:
        """Return the namespace's summary from the applied state, or as `tx` sees it."""
        return read_summary(self.view if tx is None else tx.for_view(self.view))

    def put(self, tx: Transaction, selector: TokenSelector, name: str, now: float, *, keeps_leases: bool) -> None:
        """Invalidate the existing tokens that have a name. The caller must schedule their removal."""
        scope_tx = tx.for_view(self.view)
        key = _build_key(selector, name)
        replaced = scope_tx.get_cached(key, decode_tombstone)  # its tokens may still have leases to revoke
        keeps_leases = keeps_leases and (replaced is None or replaced.keeps_leases)
        tombstone = Tombstone(generate_id(), now, keeps_leases)
        scope_tx.put(key, _encode(tombstone))
        self.add_selector(tx, selector, tombstone.id)

    def add_selector(self, tx: Transaction, selector: TokenSelector, latest_id: str) -> None:
        """Make token lookups check the stored tombstones of a selector."""
        selectors = tuple(dict.fromkeys((*self.get_summary(tx).selectors, selector)))
        tx.for_view(self.view).put(_SUMMARY_KEY, _encode(TombstoneSummary(latest_id, selectors)))

    def delete_selectors(self, tx: Transaction, mount_path: str) -> bool:
        """Delete a mount's selectors and return True, unless it still has a tombstone."""
        scope_tx = tx.for_view(self.view)
        if scope_tx.walk(PREFIX + mount_path, limit=1):
            return False
        summary = self.get_summary(tx)
        selectors = tuple(selector for selector in summary.selectors if selector.mount_path != mount_path)
        scope_tx.put(_SUMMARY_KEY, _encode(TombstoneSummary(summary.latest_id, selectors)))
        return True


class DeletionGuard:
    """Detects that a user or role is deleted while a token is being issued for it, even if it is created again.

    `record_indexes` has the current modify index of each record in `view` that the token is based on. A mere change
    of a record passes, unless something in the namespace is deleted meanwhile.
    """

    def __init__(self, tombstones: TombstoneStore, view: StorageView, record_indexes: Mapping[str, int]) -> None:
        self._tombstones = tombstones
        self._view = view
        self._record_indexes = record_indexes
        self._latest_id = tombstones.get_summary().latest_id

    def check(self, tx: Transaction | None = None) -> None:
        """Raise BadRequest if a record may have been deleted. `tx` stores the token, unless it is a batch token."""
        if self._tombstones.get_summary(tx).latest_id == self._latest_id:
            return
        view = self._view
        for key, index in self._record_indexes.items():
            if view.get_modify_index(key) != index or (tx is not None and tx.for_view(view).get(key) != view.get(key)):
                raise BadRequest("the user or role was deleted or changed during the request: try again")


def read_summary(reader: StorageView | Transaction) -> TombstoneSummary:
    """Return the summary of the namespace whose whole scope `reader` reads."""
    return reader.get_cached(_SUMMARY_KEY, _decode_summary) or _NO_TOMBSTONES


def hash_key(key: str) -> str:
    """Return the name under which detached leases are indexed for the tombstone with a storage key."""
    return sha256(key.encode()).hexdigest()


def _iter_covering(reader: StorageView | Transaction, entry: TokenEntry) -> Iterator[Tombstone]:
    for selector in read_summary(reader).selectors:
        if entry.path.startswith(selector.mount_path) and (name := read_name(entry, selector.field)):
            tombstone = reader.get_cached(_build_key(selector, name), decode_tombstone)
            if tombstone is not None:
                yield tombstone


def generate_id() -> str:
    """Generate a tombstone's ID."""
    return random_base62(_ID_CHARACTERS)


def get_exemptions(entry: TokenEntry) -> list[str]:
    """Return the IDs of the tombstones that precede a token."""
    return cast("list[str]", entry.internal.get(EXEMPTIONS_KEY, []))


def read_name(entry: TokenEntry, field: str) -> str:
    """Return the name that a token has in a selector's field, or an empty string."""
    if field == ENTITY_FIELD:
        return entry.entity_id
    if field == TOKEN_ROLE_FIELD:
        return entry.role
    return str(entry.internal.get(field) or entry.meta.get(field, ""))


def _build_key(selector: TokenSelector, name: str) -> str:
    return PREFIX + build_relative_key(selector, name)


def build_relative_key(selector: TokenSelector, name: str) -> str:
    """Build a tombstone's key. A token may have the name as its caller typed it; only token roles differ by case."""
    folded_name = name if selector.field == TOKEN_ROLE_FIELD else fold_case(name)
    return selector.mount_path + sha256(f"{selector.field}/{folded_name}".encode(errors="replace")).hexdigest()
