"""The shared dependencies of replication: the node, its site's records, and its last contact with the other sites."""

import asyncio
import hashlib
import math
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache
from typing import Final

import msgspec

from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.formats import find_latest_format
from strongroom_cluster.history import ENTRY_OVERHEAD_BYTES
from strongroom_cluster.port import NodeStore
from strongroom_cluster.shipping.envelope import LinkKeys
from strongroom_cluster.shipping.timelines import Position, build_position
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sites.host import SiteCluster
from strongroom_node.sites.messages import SiteStatus
from strongroom_node.sites.state import SiteStore
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.codec import pack

LINKS_MAX: Final = 16
"""Maximum number of secondary sites.

Each sends the primary five pulls (requests for new log entries) per second. The primary also keeps a read view open
while it sends a secondary a full copy (a snapshot of its data).
"""

_INLINE_BYTES_MAX: Final = 256 << 10
"""The largest message that is encrypted and signed on the event loop, which takes about a millisecond."""


class LinkStatus(msgspec.Struct):
    """The status of communication with a linked site. `time` is when its last message arrived, in Unix seconds."""

    time: float = 0.0
    address: str = ""
    """The address that last responded."""
    error: str = ""
    """Why the last request to the other site failed."""
    index: int = 0
    """The log index that the secondary reported in its last pull."""


class SiteContext:
    """The shared dependencies, and the state that exists only in memory."""

    def __init__(
        self,
        node_store: NodeStore,
        namespaces: NamespaceTree,
        *,
        now: Callable[[], float],
        get_cluster: Callable[[], SiteCluster],
        store_usage: Callable[[str, bytes], Awaitable[None]],
    ) -> None:
        """Construct the context without reading anything.

        `get_cluster` is a callback because the cluster is built later: its request routing depends on `SiteGate`, this
        site's replication check. `store_usage` takes a namespace's ID and a secondary's encoded usage counters.
        """
        self.node_store = node_store
        self.namespaces = namespaces
        self.now = now
        self.store_usage = store_usage
        self._get_cluster = get_cluster
        self.barrier = node_store.barrier
        self.history = node_store.history
        self.config = namespaces.node.config
        self.settings = namespaces.node.settings
        self.require_active = namespaces.node.require_active
        self.store = SiteStore(self.barrier, is_restoring=self._is_restoring)
        self.link_statuses: dict[str, LinkStatus] = {}
        self.caught_up_at = -math.inf
        """This secondary has every write that the primary acknowledged before this monotonic time."""
        self.last_error = ""
        """Why this secondary is not making progress."""
        self.unseal_time = 0.0
        """When this node was unsealed, in Unix seconds."""
        self.load_keys = lru_cache(2 * LINKS_MAX)(LinkKeys)
        # Cached because an idle secondary sends the same position in every pull, and verifying it may read the disk.
        self._verified_position = Position()
        self._reported_encryptions = (0, 0)  # a barrier key's term, and its encryption count at the last pull
        self.barrier.add_format_check(lambda number: not self._list_older_sites(number))
        self.barrier.add_format_blockers(self._list_older_sites)

    @property
    def cluster(self) -> SiteCluster:
        """Return the cluster that forms this site."""
        return self._get_cluster()

    @property
    def site_id(self) -> str:
        """Return this site's own cluster ID."""
        return self.settings.cluster_id()

    @property
    def lag_seconds(self) -> float:
        """Return the replication lag: the time since this node was last known to be caught up; infinite if unknown."""
        return time.monotonic() - self.caught_up_at

    @property
    def cluster_format(self) -> int:
        """Return the latest log and storage format that all nodes of this site can read."""
        return find_latest_format(self.barrier.cluster_supports_format)

    def get_link_status(self, link_id: str) -> LinkStatus:
        """Return the status of communication with a linked site."""
        return self.link_statuses.setdefault(link_id, LinkStatus())

    def list_addresses(self) -> tuple[str, ...]:
        """Return the `api_addr` of this site's nodes."""
        peers = (peer.api_address for peer in self.cluster.list_peers().values())
        return tuple(sorted({address.rstrip("/") for address in (self.config.api_addr, *peers) if address}))

    def build_site_status(self) -> SiteStatus:
        """Build the status that this site sends to other sites. Each timeline in it is a period with one primary."""
        state = self.store.state
        return SiteStatus(
            self.site_id,
            state.phase,
            state.timelines,
            self.list_addresses(),
            self.cluster_format,
            state.offered_loss_report_id,
        )

    def build_end_position(self) -> Position:
        """Return the position of the last applied entry of this site's log."""
        return build_position(self.site_id, self.history.last_entry, self.history.last_write)

    async def has_position(self, position: Position) -> bool:
        """Return whether this site's log matches a position at an applied index. Raises LogTruncated."""
        entry = await self.history.read_entry(position.index)
        if not position.matches(entry):
            return False
        if position.write_index and not entry.command and position != self._verified_position:
            with suppress(LogTruncated):  # if the write was compacted, only the term can be compared
                if not await self._matches_since_write(position):
                    return False
            self._verified_position = position
        return True

    async def _matches_since_write(self, position: Position) -> bool:
        """Return whether the log matches a position from `write_index` through `index`. Raises LogTruncated."""
        index = position.write_index - 1
        while index < position.index:
            # The byte limit fits all empty entries up to the position, and no entry beyond it.
            entries = await self.history.read_after(index, (position.index - index) * ENTRY_OVERHEAD_BYTES)
            if not entries or not all(map(position.matches, entries)):
                return False
            index = entries[-1].log_index
        return True

    def get_keyring(self) -> Keyring:
        """Return a keyring that decrypts every applied record."""
        self.barrier.keys.refresh()
        return self.barrier.keys.require_keyring()

    async def adopt_keyring(self, encoded: bytes) -> bool:
        """Store the primary's keyring. Return False if it lacks a key that is in use."""
        is_adopted = await self.barrier.keyring.adopt(Keyring.decode(encoded))
        self._reported_encryptions = (0, 0)  # the count now includes the primary's own uses
        return is_adopted

    def count_encryptions(self) -> int:
        """Return the active key's encryptions since the last call. They count toward the primary's rotation limit."""
        status = self.barrier.keyring.status()
        term, reported_count = self._reported_encryptions
        self._reported_encryptions = (status.term, status.encryptions)
        return status.encryptions - reported_count if term == status.term else 0

    def _list_older_sites(self, number: int) -> list[str]:
        """Name the sites only after this one is finalized, because a finalization does not wait for them."""
        if not self.barrier.cluster_supports_format(number):
            return []
        return [
            f'the linked site "{link.id}" (after its upgrade, run `strongroom operator finalize-upgrade` there)'
            for link in self.store.state.active_links
            if link.peer_format < number
        ]

    def _is_restoring(self) -> bool:
        snapshot_services = self.cluster.snapshot_services
        return snapshot_services is not None and snapshot_services.restorer.is_replacing_state


def hash_keyring(keyring: Keyring) -> bytes:
    """Return a hash of the keys and the rotation settings, but not of the counts, which differ between sites."""
    rotation = keyring.rotation
    settings = [rotation.operations_max, rotation.interval_seconds, rotation.is_enabled]
    return hashlib.sha256(pack([[[term.term, term.key.reveal()] for term in keyring.terms], settings])).digest()


async def run_in_thread_if_large[T](size_bytes: int, function: Callable[[], T]) -> T:
    """Run cryptographic work on a message: inline if the message is small, and otherwise on a thread."""
    return function() if size_bytes <= _INLINE_BYTES_MAX else await asyncio.to_thread(function)
