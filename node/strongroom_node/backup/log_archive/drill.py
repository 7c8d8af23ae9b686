"""The records of recovery drills: the markers that a recovery must find, and each schedule's latest result."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct, msgpack

from strongroom_node.backup.snapshots.layout import DRILL_RESULT_KEY, DRILL_RESULT_PREFIX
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
    """Reads and writes the records. All are local to a site, like its backups.

    Version 0.6 reads and writes only the latest result of all schedules, so that one overrides its schedule's record.
    """

    def __init__(self, barrier: Barrier) -> None:
        self._view = barrier.root_view
        self._results = barrier.view(DRILL_RESULT_PREFIX)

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
        return self._view.get_cached(DRILL_RESULT_KEY, _decode_result)

    def list_results(self, schedules: Sequence[str]) -> dict[str, RecoveryDrillResult | None]:
        """Return the latest result of each schedule. `schedules` names all that archive the log."""
        results = {name: self._results.get_cached(name, _decode_result) for name in schedules}
        if (latest := self.get_result()) is not None and (name := _find_schedule(latest, schedules)):
            results[name] = latest
        return results

    async def put_result(self, marker_id: str, result: RecoveryDrillResult, schedules: Sequence[str]) -> None:
        """Store the result of the drill that wrote a marker. Raises BadRequest.

        `schedules` names all that archive the log. The results of others are deleted.
        """
        with self._view.transaction() as tx:
            if marker_id not in _decode_markers(tx.get(_MARKERS_KEY)):
                raise BadRequest('"id" is not the marker of a recent recovery drill')
            results_tx = tx.for_view(self._results)
            for obsolete_name in set(results_tx.list_page()).difference(schedules):
                results_tx.delete(obsolete_name)
            for each in (tx.get_cached(DRILL_RESULT_KEY, _decode_result), result):
                if each is not None and (name := _find_schedule(each, schedules)):
                    results_tx.put(name, msgpack.encode(each))
            tx.put(DRILL_RESULT_KEY, msgpack.encode(result))
        await tx.commit()


def _find_schedule(result: RecoveryDrillResult, schedules: Sequence[str]) -> str:
    """Return the schedule of a result, or "". The API does not require a name, which one archive does not need."""
    if not result.schedule and len(schedules) == 1:
        return schedules[0]
    return result.schedule if result.schedule in schedules else ""


def _decode_result(packed: bytes) -> RecoveryDrillResult:
    return msgpack.decode(packed, type=RecoveryDrillResult)


def _decode_markers(packed: bytes | None) -> list[str]:
    return [] if packed is None else msgpack.decode(packed, type=list[str])
