"""Share links: wrapped copies of a secret's values, which record the secret and their sender.

See docs/design/audit-and-tools.md#share-links.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from strongroom_node.audit.entry import ShareEvent
from strongroom_node.sdk.parsing.timestamps import format_rfc3339, seconds_to_micros
from strongroom_node.sdk.system import ShareSource
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

OPEN_SHARES_MAX: Final = 200
"""Maximum number of one sender's open links in a namespace. Creating or listing a link looks up each of them."""

PRUNE_ENTRIES_MAX: Final = 8
"""How many expired entries a new link deletes. More than one, so that the index shrinks after a burst."""

_PAGE_ENTRIES: Final = 256


class Share(msgspec.Struct, frozen=True):
    """The origin of a link. Its holder never sees this; only the sender and the audit log do.

    `path` starts at the root namespace, and is empty if the values have no recorded source.
    `sender` is an entity ID, or the storage key of a token without an entity.
    `shared_by` is that token's display name, and `shared_at` is in Unix seconds.
    """

    path: str
    sender: str
    shared_by: str
    shared_at: float
    mount_point: str = ""
    mount_accessor: str = ""
    """Identifies the secret's mount after it has moved. Both fields are empty in a link of release 0.6.0."""
    secret_id: str = ""
    secret_created: int = 0
    """A KV v2 secret's ID and its creation time in microseconds, which identify it after a move."""
    version: int = 0

    def build_source(self, accessor: str) -> ShareSource:
        """Build what the mount with an accessor needs to recognize the links to its secrets."""
        path = self.path.removeprefix(self.mount_point) if self.mount_accessor == accessor else ""
        return ShareSource(path, seconds_to_micros(self.shared_at), self.secret_id, self.secret_created, self.version)

    def build_event(self, operation: str) -> ShareEvent | None:
        """Build what the audit record of an operation on the link says about its source, if it has one."""
        if not self.path:
            return None
        shared_at = format_rfc3339(self.shared_at)
        return ShareEvent(operation, self.path, self.shared_by, shared_at, self.mount_point, self.mount_accessor)


class ShareIndex:
    """The keys of one namespace's link tokens by sender. An entry may outlive its token."""

    def __init__(self, view: StorageView) -> None:
        self._view = view

    def list_token_keys(self, sender: str) -> list[str]:
        """Return the storage keys of a sender's link tokens."""
        return self._view.list_page(f"sender/{sender}/")

    def iter_token_keys(self) -> Iterator[str]:
        """Yield the storage keys of all link tokens."""
        after = ""
        while names := self._view.list_page("expiry/", after, _PAGE_ENTRIES):
            yield from (name.partition("-")[2] for name in names)
            after = names[-1]

    def add(self, tx: Transaction, sender: str, entry: TokenEntry) -> None:
        """Add a new token, and delete some entries that had expired when it was created."""
        index_tx = tx.for_view(self._view)
        for name in self._view.list_page("expiry/", "", PRUNE_ENTRIES_MAX):
            expiry, _, key = name.partition("-")
            if int(expiry) < int(entry.creation_time) and (owner := index_tx.get(f"expiry/{name}")) is not None:
                index_tx.delete(f"expiry/{name}")
                self.remove(tx, owner.decode(), key)
        index_tx.put(f"expiry/{int(entry.expire_time):012}-{entry.key}", sender.encode())
        index_tx.put(f"sender/{sender}/{entry.key}", b"1")

    def remove(self, tx: Transaction, sender: str, key: str) -> None:
        """Remove a token from its sender's links."""
        tx.for_view(self._view).delete(f"sender/{sender}/{key}")
