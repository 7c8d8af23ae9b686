"""What replication needs from the node that it runs on. The layer above implements these protocols.

A site is one cluster that takes part in replication, as the primary or as a secondary.
"""

from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol

from strongroom_node.backup.services import SnapshotServices
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.ha.forwarder import RequestForwarder

BackgroundLoop = Callable[[], Coroutine[Any, Any, None]]


class SiteCluster(Protocol):
    """The cluster that forms this site."""

    @property
    def node_id(self) -> str:
        """Return this node's ID in the cluster."""

    @property
    def forwarder(self) -> RequestForwarder | None:
        """Return the forwarder, which sends messages to the active node, or None for a standalone node."""

    @property
    def snapshot_services(self) -> SnapshotServices | None:
        """Return the snapshot components, or None if the storage has none."""

    def list_peers(self) -> Mapping[str, Peer]:
        """Return every other node by its ID."""


class NodeLifecycle(Protocol):
    """The node's role in its cluster, and its reactions to a change of the site's role."""

    @property
    def is_active(self) -> bool:
        """Return whether this node is unsealed and is the leader."""

    @property
    def is_tracking_leadership(self) -> bool:
        """Return whether the node starts and stops its duties (active-only background tasks) as leadership changes."""

    def on_role_changed(self) -> None:
        """Restart the duties, because this site became a secondary or stopped being one."""

    def ensure_duty(self, name: str, loop: BackgroundLoop) -> None:
        """Start a duty of the active node, unless it is running."""
