"""When each node last left the cluster, which bounds the period that its lost audit files cover.

An anchor is no such bound: an idle node sends none, and may be lost right after its next request.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Final

from msgspec import msgpack

from strongroom_storage.barrier.barrier import Barrier

DEPARTURE_MARGIN_SECONDS: Final = 10.0
"""How long after its departure a node may have written records, given requests in flight and clock skew."""

_KEY: Final = "core/raft/departures"


class DepartureStore:
    """One record with the Unix time of each node's latest departure. It remains if the node ID is used again."""

    def __init__(self, barrier: Barrier, now: Callable[[], float]) -> None:
        self._view = barrier.root_view
        self._now = now

    def all(self) -> Mapping[str, float]:
        """Return the times by node ID."""
        return self._view.get_cached(_KEY, _decode_times) or {}

    def list_unrecorded(self, last_seen: Mapping[str, float]) -> list[str]:
        """Return the former members that have no departure since the Unix time at which they were last seen."""
        times = self.all()
        return [
            node_id
            for node_id, seen_at in last_seen.items()
            if node_id not in times or times[node_id] + DEPARTURE_MARGIN_SECONDS < seen_at
        ]

    async def record(self, node_ids: Collection[str]) -> None:
        """Record that the nodes have left by now. Call on the active node."""
        if not node_ids:
            return
        with self._view.transaction() as tx:
            times = tx.get_cached(_KEY, _decode_times) or {}
            tx.put(_KEY, msgpack.encode(times | dict.fromkeys(node_ids, self._now())))
        await tx.commit()


def _decode_times(packed: bytes) -> dict[str, float]:
    return msgpack.decode(packed, type=dict[str, float])
