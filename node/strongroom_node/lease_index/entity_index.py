"""The optional index from an entity to its tokens, those that it created, and its batch tokens' leases.

See docs/design/access.md#scim.

Below `lease/`:

- `entity-index` is absent, `building` or `complete`. Entries are written once it exists, and read once it is complete.
- `entity/<entity>/token/<salted token id>` is empty.
- `entity/<entity>/lease/<short lease id>` holds the lease ID.
"""

from typing import Final

from strongroom_node.lease_index.lease import Lease, shorten_lease_id
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

STATE_KEY: Final = "entity-index"
BUILDING: Final = b"building"
COMPLETE: Final = b"complete"


def build_prefix(entity_id: str, kind: str) -> str:
    """Return the prefix of an entity's entries. `kind` is `token` or `lease`."""
    return f"entity/{entity_id}/{kind}/"


class EntityIndex:
    """Maintains the entries in the transactions that store and delete tokens and leases. `view` is `lease/`."""

    def __init__(self, view: StorageView) -> None:
        self._view = view

    def put(self, tx: Transaction, record: TokenEntry | Lease) -> None:
        """Index a token or lease, if the namespace has the index."""
        for key, value in self._build_entries(tx, record).items():
            tx.for_view(self._view).put(key, value)

    def delete(self, tx: Transaction, record: TokenEntry | Lease) -> None:
        """Delete the entries of a token or lease."""
        for key in self._build_entries(tx, record):
            tx.for_view(self._view).delete(key)

    def _build_entries(self, tx: Transaction, record: TokenEntry | Lease) -> dict[str, bytes]:
        entity_ids = _list_entity_ids(record)
        if not any(entity_ids) or tx.for_view(self._view).get_cached(STATE_KEY, bytes) is None:
            return {}
        if isinstance(record, TokenEntry):
            return {build_prefix(each, "token") + record.key: b"" for each in entity_ids if each}
        return {build_prefix(each, "lease") + shorten_lease_id(record.id): record.id.encode() for each in entity_ids}


def _list_entity_ids(record: TokenEntry | Lease) -> list[str]:
    if isinstance(record, TokenEntry):
        return [record.entity_id, *[entity_id for _, entity_id in record.creators]]
    if record.guest_entity is not None:
        return [record.guest_entity[1]]
    return [] if record.batch_token_origin is None else [record.batch_token_origin[0]]
