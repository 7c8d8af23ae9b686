"""The hold after a takeover or a recovery: the cluster modifies no external system until an operator activates it.

A takeover converts a Vault or OpenBao backup into our storage, and a recovery rebuilds a cluster from its own backups.
In both cases the old cluster may still be running.
The hold is replicated to secondary sites and included in snapshots, so every copy of the converted data is on hold too.
"""

import asyncio
from typing import Any, Final

import msgspec
import structlog

from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import VALUE_BYTES_MAX

_PREFIX: Final = "core/takeover/"
_STATE_KEY: Final = "state"
_REPORT_PREFIX: Final = "report/"
_REPORT_CHUNK_BYTES: Final = VALUE_BYTES_MAX // 2
"""The size of a stored chunk. The report lists every unconverted source record, so it may not fit into one value."""

_READS: Final = frozenset({Operation.READ, Operation.HEAD})

WARNING_INTERVAL_SECONDS: Final = 300.0

_log = structlog.get_logger("core")


class TakeoverState(msgspec.Struct, frozen=True):
    """The times of the backup's conversion and of the cluster's activation (0 while on hold), in Unix seconds."""

    converted_at: float
    activated_at: float = 0.0
    is_recovery: bool = False

    @property
    def origin(self) -> str:
        """Return the operation that created the cluster, for messages."""
        return "recovery" if self.is_recovery else "takeover"


_decode_state: Final = msgspec.msgpack.Decoder(TakeoverState).decode


def is_rejected_on_hold(engine_type: EngineType, path: Path, operation: Operation) -> bool:
    """Return whether the hold rejects an operation before its handler runs. See `Path.allowed_during_takeover_hold`."""
    if operation in LISTS or (operation in _READS and not path.side_effects and path.where is not Where.ACTIVE):
        return False
    return (
        engine_type.has_external_systems
        if path.allowed_during_takeover_hold is None
        else not path.allowed_during_takeover_hold
    )


class TakeoverHold:
    """The stored state and report of a takeover, for all namespaces."""

    def __init__(self, barrier: Barrier) -> None:
        self._view = barrier.view(_PREFIX)

    def get_state(self) -> TakeoverState | None:
        """Return the state, or None if this cluster was not created by a takeover. Raises BarrierSealed."""
        return self._view.get_cached(_STATE_KEY, _decode_state)

    def is_on_hold(self) -> bool:
        """Return whether the cluster is on hold, awaiting activation. Raises BarrierSealed."""
        state = self.get_state()
        return state is not None and not state.activated_at

    def require_no_takeover_hold(self) -> None:
        """Raise ClusterOnHold if the cluster has not been activated yet."""
        if self.is_on_hold():
            raise self.create_error()

    def create_error(self) -> ClusterOnHold:
        """Create the error for a request that the hold rejects."""
        state = self.get_state()
        return ClusterOnHold() if state is None else ClusterOnHold(origin=state.origin)

    def read_report(self) -> dict[str, Any]:
        """Return the conversion report that `operator takeover` printed."""
        chunks = (self._view.get(_REPORT_PREFIX + name) or b"" for name in self._view.list_page(_REPORT_PREFIX))
        return msgspec.json.decode(b"".join(chunks), type=dict[str, Any])

    async def start(self, report: dict[str, Any], now: float, *, is_recovery: bool = False) -> None:
        """Store the report in place of any earlier one, and put the cluster on hold."""
        with self._view.transaction() as tx:
            for name in tx.list_page(_REPORT_PREFIX):
                tx.delete(_REPORT_PREFIX + name)
        await tx.commit()
        encoded = msgspec.json.encode(report)
        for number, offset in enumerate(range(0, len(encoded), _REPORT_CHUNK_BYTES)):
            with self._view.transaction() as tx:
                tx.put(f"{_REPORT_PREFIX}{number:06}", encoded[offset : offset + _REPORT_CHUNK_BYTES])
            await tx.commit()
        await self._store_state(TakeoverState(now, is_recovery=is_recovery))

    async def activate(self, now: float) -> None:
        """Release the hold permanently. Idempotent. Raises BadRequest if the cluster was not created by a takeover."""
        state = self.get_state()
        if state is None:
            raise BadRequest("cannot activate: this cluster was not created by `operator takeover` or `recover`")
        if not state.activated_at:
            await self._store_state(msgspec.structs.replace(state, activated_at=now))

    async def warn_until_activated(self) -> None:
        """Log a warning periodically until the cluster is activated."""
        while (state := self.get_state()) is not None and self.is_on_hold():
            _log.warning(
                f"cluster is on hold after a {state.origin}: no external credential is created, revoked or rotated",
                advice="shut down the old cluster permanently, then write to sys/takeover/activate",
            )
            await asyncio.sleep(WARNING_INTERVAL_SECONDS)

    async def _store_state(self, state: TakeoverState) -> None:
        with self._view.transaction() as tx:
            tx.put(_STATE_KEY, msgspec.msgpack.encode(state))
        await tx.commit()
