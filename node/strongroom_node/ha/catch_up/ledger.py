"""What a cluster on hold stores so that it can catch up with a newer snapshot of its source.

Below `core/takeover/catch-up/`: `source` has the source's keys, `writes/` the areas that clients have written to, and
`leases/` the leases that were issued on hold; `takeover/manifest.py` defines the rest.
All of it is erased by the first activation, of a mount or the cluster.
"""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import DELETE_TREE_KEYS_MAX, Transaction

CATCH_UP_PREFIX: Final = "core/takeover/catch-up/"
_SOURCE_KEY: Final = "source"
_WRITES: Final = "writes/"
_LEASES: Final = "leases/"
CLIENT_CHANGE_PREFIXES: Final = (CATCH_UP_PREFIX + _WRITES, CATCH_UP_PREFIX + _LEASES)


class CatchUpSource(msgspec.Struct, frozen=True):
    """The root key that opens the source's keyring, and the Raft index of the snapshot that was last converted."""

    root_key: bytes
    raft_index: int
    unseal_key: bytes = b""
    """The key that authenticates a snapshot's checksums; empty if the source has auto-unseal."""
    settings: bytes = b""
    """What the converters need of the source's configuration, in their own encoding."""

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<CatchUpSource {self.raft_index}>"


class CatchUpLedger:
    """The stored records of a possible catch-up, and whether this node is running one."""

    def __init__(self, barrier: Barrier) -> None:
        self.view = barrier.view(CATCH_UP_PREFIX)
        self._is_running = False

    def is_possible(self) -> bool:
        """Return whether the source's key is stored. This does not decrypt it."""
        return self.view.get_modify_index(_SOURCE_KEY) != 0

    def read_source(self) -> CatchUpSource | None:
        """Return the source's record, which is never cached, or None."""
        with self.view.transaction() as tx:  # sees an activation that is not committed yet
            packed = tx.get(_SOURCE_KEY)
        return None if packed is None else msgspec.msgpack.decode(packed, type=CatchUpSource)

    async def store_source(self, source: CatchUpSource) -> None:
        """Store the source's record."""
        with self.view.transaction() as tx:
            tx.put(_SOURCE_KEY, msgspec.msgpack.encode(source))
        await tx.commit()

    def erase_source(self, tx: Transaction) -> None:
        """Erase the source's key. Raises Unavailable during a catch-up, which would undo the caller's transaction."""
        self.require_not_running()
        tx.for_view(self.view).delete(_SOURCE_KEY)

    async def erase_all(self) -> None:
        """Delete the remaining records, after `erase_source`."""
        deleted_count = DELETE_TREE_KEYS_MAX
        while deleted_count == DELETE_TREE_KEYS_MAX:
            with self.view.transaction() as tx:
                deleted_count = tx.delete_tree("")
            await tx.commit()

    @contextmanager
    def block_writes(self) -> Iterator[None]:
        """Reject the writes of clients on this node, which must be the active one, for the duration of a catch-up."""
        self.require_not_running()
        self._is_running = True
        try:
            yield
        finally:
            self._is_running = False

    def require_not_running(self) -> None:
        """Raise Unavailable during a catch-up."""
        if self._is_running:
            raise Unavailable("a catch-up is replacing this cluster's data; retry when it has completed")

    async def record_write(self, area: str) -> None:
        """Record a write to a mount or to a part of `sys/`. If this raises, the write must not be acknowledged."""
        self.require_not_running()
        key = _WRITES + _hash(area)
        if not self.view.get_modify_index(key):
            with self.view.transaction() as tx:
                tx.put(key, area.encode())
            await tx.commit()

    def list_written_areas(self) -> list[str]:
        """Return the areas of all recorded writes, including those that are not committed yet."""
        with self.view.transaction() as tx:
            return sorted((tx.get(_WRITES + name) or b"").decode() for name in tx.list_page(_WRITES))

    def record_lease(self, tx: Transaction, namespace_id: str, lease_id: str) -> None:
        """Record a lease that a catch-up must revoke. Raises Unavailable during a catch-up, which could miss it."""
        self.require_not_running()
        if self.is_possible():
            tx.for_view(self.view).put(_LEASES + _hash(lease_id), msgspec.msgpack.encode((namespace_id, lease_id)))

    def list_leases(self) -> list[tuple[str, str]]:
        """Return the namespace ID and the ID of each lease that was issued on hold. Some may be revoked already."""
        with self.view.transaction() as tx:
            records = [tx.get(_LEASES + name) or b"" for name in tx.list_page(_LEASES)]
        return [msgspec.msgpack.decode(record, type=tuple[str, str]) for record in records]


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]
