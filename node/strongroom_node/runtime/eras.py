"""Start an era of the cluster's lineage before the first write of a newly active node; see `backup/lineage.py`.

Requests are served before the active node's duties have started, so a duty would come too late.
"""

from collections.abc import Callable
from contextvars import Context

from strongroom_cluster.cluster_store import ClusterStore
from strongroom_cluster.shipping.timelines import Position
from strongroom_node.backup.lineage import start_era
from strongroom_node.core.services import NodeServices
from strongroom_node.sites.state import SiteStore


class EraRecorder:
    """Records where the history of a cluster's store may fork. Only a primary site does, for all sites."""

    def __init__(
        self, store: ClusterStore, node: NodeServices, site: SiteStore, is_primary: Callable[[], bool]
    ) -> None:
        self._is_primary = is_primary
        self._store = store
        self._node = node
        self._site = site
        store.log.watch(lambda _state: self._require_era())
        store.on_replaced.append(self._require_era)
        site.on_changed.append(lambda _previous: self._require_era() if site.state.is_secondary else None)

    def list_positions(self) -> list[Position]:
        """Return the last entry that the active node's state has of each site's log."""
        entry = self._store.history.last_entry
        forks = [timeline.fork for timeline in self._site.state.timelines if timeline.fork.site]
        own = Position(self._node.settings.cluster_id(), entry.log_index, entry.term)
        return list({position.site: position for position in (*forks, own)}.values())

    def _require_era(self) -> None:
        # The empty context keeps the era from counting as a write of the request that happens to come first.
        self._store.barrier.before_next_write = lambda: Context().run(self._start_era)

    def _start_era(self) -> None:
        barrier = self._store.barrier
        if barrier.fence.prefixes is not None or not self._is_primary():
            return
        snapshot = self._node.takeover_hold.find_restored_snapshot()  # the state has left that snapshot's history
        ends = [Position(self._node.settings.cluster_id(), snapshot.index)] if snapshot else self.list_positions()
        barrier.before_next_write = None
        future = start_era(barrier, ends)
        future.add_done_callback(lambda: self._require_era() if future.error else None)
