"""The records of recovery drills: the markers that a recovery must find, and the latest result."""

from typing import Final

from msgspec import Struct, msgpack

from strongroom_node.backup.snapshots.layout import DRILL_RESULT_KEY
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.barrier import Barrier

MARKERS_MAX: Final = 32
"""The markers that are retained. A drill writes two, so that sixteen drills can run at the same time."""

_MARKERS_KEY: Final = "core/raft/drill-markers"


class RecoveryDrillResult(Struct, frozen=True, kw_only=True):
    """A drill's result, as the CLI reported it at `end_time`, in Unix seconds."""

    end_time: float
    schedule: str
    loss_window_seconds: float
    recovery_seconds: float
    recovered_with: tuple[str, ...]
    problems: tuple[str, ...]


class RecoveryDrillStore:
    """Reads and writes the records. Both are local to a site, like its backups."""

    def __init__(self, barrier: Barrier) -> None:
        self._view = barrier.root_view

    def has_marker(self, marker_id: str) -> bool:
        """Return whether the state includes the write of a marker."""
        return marker_id in _decode_markers(self._view.get(_MARKERS_KEY))

    async def add_marker(self, marker_id: str) -> int:
        """Write a marker, and return the log index of that write."""
        with self._view.transaction() as tx:
            marker_ids = [*_decode_markers(tx.get(_MARKERS_KEY)), marker_id]
            tx.put(_MARKERS_KEY, msgpack.encode(marker_ids[-MARKERS_MAX:]))
        return await tx.commit()

    def get_result(self) -> RecoveryDrillResult | None:
        """Return the result of the latest drill, if there was one."""
        packed = self._view.get(DRILL_RESULT_KEY)
        return None if packed is None else msgpack.decode(packed, type=RecoveryDrillResult)

    async def put_result(self, marker_id: str, result: RecoveryDrillResult) -> None:
        """Store the result of the drill that wrote a marker. Raises BadRequest."""
        with self._view.transaction() as tx:
            if marker_id not in _decode_markers(tx.get(_MARKERS_KEY)):
                raise BadRequest('"id" is not the marker of a recent recovery drill')
            tx.put(DRILL_RESULT_KEY, msgpack.encode(result))
        await tx.commit()


def _decode_markers(packed: bytes | None) -> list[str]:
    return [] if packed is None else msgpack.decode(packed, type=list[str])
