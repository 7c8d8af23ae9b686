"""The hold of a copied cluster: it modifies no external system until an operator activates it.

A takeover converts a Vault or OpenBao backup into our storage, a recovery rebuilds a cluster from its own backups, and
a restore may install another cluster's snapshot. A secondary site whose replication is disabled is held like a restore.
In all cases the old cluster may still be running.
The hold is replicated to secondary sites and included in snapshots, so every copy of the converted data is on hold too.

A mount on hold may issue, renew and revoke its *own* credentials: new ones, which the old cluster does not know.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final

import msgspec
import structlog

from strongroom_node.ha.catch_up.ledger import CatchUpLedger
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.transaction import Transaction

HOLD_PREFIX: Final = "core/takeover/"
STATE_KEY: Final = "state"
REPORT_PREFIX: Final = "report/"
_REPORT_CHUNK_BYTES: Final = VALUE_BYTES_MAX // 2
"""The size of a stored chunk. The report lists every unconverted source record, so it may not fit into one value."""

_READS: Final = frozenset({Operation.READ, Operation.HEAD})

WARNING_INTERVAL_SECONDS: Final = 300.0

RESTORED_SNAPSHOT_KEY: Final = "core/recovery-hold"
"""The storage key of a `RestoredSnapshot`. It is in plaintext, because a restore may not know the snapshot's keys."""

DISABLED_SECONDARY_ID: Final = "none (disabled secondary)"
"""The `id` of a `RestoredSnapshot` that stands for a former secondary's data. Its `index` is of that site's own log."""

_log = structlog.get_logger("core")


class TakeoverState(msgspec.Struct, frozen=True):
    """The times of the backup's conversion and of the cluster's activation (0 while on hold), in Unix seconds."""

    converted_at: float
    activated_at: float = 0.0
    is_recovery: bool = False
    activated_mounts: dict[str, str] = {}
    """The path of each mount that was activated before the cluster, by UUID."""
    trial_mounts: dict[str, str] = {}
    """The path of each mount whose external plugin may run on hold, by UUID."""
    source_index: int = 0
    """For a recovery, the old cluster's log index up to which this cluster has its writes; 0 if it is unknown."""
    is_restore: bool = False
    """Whether the recovery was a restore of another cluster's snapshot."""
    source_start: float = 0.0
    """With `source_index`, the old cluster's own `converted_at`, or 0 if it was no copy."""

    @property
    def origin(self) -> str:
        """Return the operation that created the cluster, for messages."""
        return "restore" if self.is_restore else "recovery" if self.is_recovery else "takeover"


def get_copy_start(state: TakeoverState | None) -> float:
    """Return the time that identifies a copy of a cluster, or 0 for a cluster that is no copy."""
    return 0.0 if state is None else state.converted_at


class RestoredSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Another cluster's snapshot, whose hold has no stored `TakeoverState` yet. `restored_at` is in Unix seconds."""

    restored_at: float
    id: str
    index: int
    created: str

    def build_state(self, source: TakeoverState | None) -> TakeoverState:
        """Return the state with which the hold starts. `source` is the state in the snapshot."""
        return TakeoverState(
            self.restored_at,
            is_recovery=True,
            source_index=0 if self.id == DISABLED_SECONDARY_ID else self.index,
            is_restore=True,
            source_start=get_copy_start(source),
        )

    def build_report(self) -> dict[str, Any]:
        """Return the hold's report, in the form of a recovery's."""
        source = "a secondary site" if self.id == DISABLED_SECONDARY_ID else "restored from another cluster's snapshot"
        return {
            "origin": "recovery",
            "source": {"snapshot": self.id},
            "recovered": {"time": self.created, "index": self.index},
            "later": None,
            "warnings": [f"this cluster was {source}, and knows no later revocation"],
        }


_decode_state: Final = msgspec.msgpack.Decoder(TakeoverState).decode
_decode_restored_snapshot: Final = msgspec.msgpack.Decoder(RestoredSnapshot).decode


@dataclass(slots=True)
class _Permit:
    is_valid: bool = True


_own_credentials_permit: Final[ContextVar[_Permit | None]] = ContextVar("own_credentials_permit", default=None)


@contextmanager
def permit_own_credentials() -> Iterator[None]:
    """Let the block change external systems on hold, to issue, renew or revoke a credential of this cluster's own."""
    permit = _Permit()
    token = _own_credentials_permit.set(permit)
    try:
        yield
    finally:
        permit.is_valid = False  # a task that the block has started inherits the context, but not the permission
        _own_credentials_permit.reset(token)


def is_rejected_on_hold(engine_type: EngineType, path: Path, operation: Operation) -> bool:
    """Return whether the hold rejects an operation before its handler runs. See `Path.allowed_during_takeover_hold`."""
    if path.issues_own_credentials:
        return False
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
        self._barrier = barrier
        self._view = barrier.view(HOLD_PREFIX)
        self.catch_up = CatchUpLedger(barrier)

    def get_state(self) -> TakeoverState | None:
        """Return the state, or None if this cluster was not created by a takeover. Raises BarrierSealed."""
        state = self._view.get_cached(STATE_KEY, _decode_state)
        snapshot = self.find_restored_snapshot()
        return state if snapshot is None or _is_hold_of(state, snapshot) else snapshot.build_state(state)

    def find_restored_snapshot(self) -> RestoredSnapshot | None:
        """Return the snapshot whose hold `complete_restore` has yet to store, or None. This works while sealed."""
        packed = self._barrier.get_plain(RESTORED_SNAPSHOT_KEY)
        return None if packed is None else _decode_restored_snapshot(packed)

    async def complete_restore(self) -> None:
        """Store the hold of a restored snapshot like any other, so that other sites see it."""
        if (snapshot := self.find_restored_snapshot()) is None:
            return
        with self._view.transaction() as tx:
            state = tx.get_cached(STATE_KEY, _decode_state)
            if not _is_hold_of(state, snapshot):
                tx.delete_tree(REPORT_PREFIX)
                tx.put(f"{REPORT_PREFIX}{0:06}", msgspec.json.encode(snapshot.build_report()))
                self.catch_up.erase_source(tx)
                _put_state(tx, snapshot.build_state(state))
        await tx.commit()
        await self.catch_up.erase_all()
        await self._barrier.put_plain({RESTORED_SNAPSHOT_KEY: None})

    def is_on_hold(self) -> bool:
        """Return whether the cluster is on hold, awaiting activation. Raises BarrierSealed."""
        state = self.get_state()
        return state is not None and not state.activated_at

    def is_mount_on_hold(self, mount: Mount) -> bool:
        """Return whether neither the cluster nor a mount has been activated."""
        state = self.get_state()
        return state is not None and not state.activated_at and mount.uuid not in state.activated_mounts

    def is_on_trial(self, mount: Mount) -> bool:
        """Return whether an operator has allowed a mount's external plugin to run on hold."""
        state = self.get_state()
        return state is not None and mount.uuid in state.trial_mounts

    def is_own_lease(self, lease: Lease) -> bool:
        """Return whether a lease was issued during this hold. One from an earlier hold belongs to the old cluster."""
        state = self.get_state()
        return state is not None and lease.hold_start != 0 and lease.hold_start == state.converted_at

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
        if (snapshot := self.find_restored_snapshot()) is not None:
            return snapshot.build_report()
        chunks = (self._view.get(REPORT_PREFIX + name) or b"" for name in self._view.list_page(REPORT_PREFIX))
        return msgspec.json.decode(b"".join(chunks), type=dict[str, Any])

    async def start(
        self, report: dict[str, Any], now: float, *, is_recovery: bool = False, source_index: int = 0
    ) -> None:
        """Store the report in place of any earlier one, and put the cluster on hold."""
        with self._view.transaction() as tx:
            for name in tx.list_page(REPORT_PREFIX):
                tx.delete(REPORT_PREFIX + name)
        await tx.commit()
        if is_recovery:
            await self.catch_up.erase_all()  # a recovered copy of a cluster on hold must not keep its source's key
        encoded = msgspec.json.encode(report)
        for number, offset in enumerate(range(0, len(encoded), _REPORT_CHUNK_BYTES)):
            with self._view.transaction() as tx:
                tx.put(f"{REPORT_PREFIX}{number:06}", encoded[offset : offset + _REPORT_CHUNK_BYTES])
            await tx.commit()
        source_start = get_copy_start(self.get_state())
        state = TakeoverState(now, is_recovery=is_recovery, source_index=source_index, source_start=source_start)
        await self._store_state(state)

    async def activate(self, now: float) -> None:
        """Release the hold permanently. Idempotent. Raises BadRequest if the cluster was not created by a takeover."""
        await self.complete_restore()
        with self._view.transaction() as tx:
            state = _require_state(tx)
            if not state.activated_at:
                self.catch_up.erase_source(tx)
                _put_state(tx, msgspec.structs.replace(state, activated_at=now))
        await tx.commit()
        await self.catch_up.erase_all()

    async def activate_mount(self, mount: Mount, path: str) -> None:
        """Release the hold of one mount permanently, like `activate`. `path` includes the mount's namespace.

        This ends the possibility of a catch-up, whose snapshot would lack the passwords that the mount has rotated.
        """
        await self.complete_restore()
        with self._view.transaction() as tx:
            state = _require_state(tx)
            if not state.activated_at:
                self.catch_up.erase_source(tx)
                mounts = state.activated_mounts | {mount.uuid: path}
                _put_state(tx, msgspec.structs.replace(state, activated_mounts=mounts))
        await tx.commit()
        await self.catch_up.erase_all()

    async def start_trial(self, mount: Mount, path: str) -> None:
        """Let a mount's external plugin run on hold. `path` includes the mount's namespace."""
        await self.complete_restore()
        if self.catch_up.is_possible():  # at any time, the plugin may store a password that it has rotated
            await self.catch_up.record_write(path)
        with self._view.transaction() as tx:
            state = _require_state(tx)
            self.catch_up.require_not_running()
            _put_state(tx, msgspec.structs.replace(state, trial_mounts=state.trial_mounts | {mount.uuid: path}))
        await tx.commit()

    async def warn_until_activated(self) -> None:
        """Log a warning periodically until the cluster is activated."""
        while (state := self.get_state()) is not None and self.is_on_hold():
            _log.warning(
                f"cluster is on hold after a {state.origin}: no credential of the old cluster is revoked or rotated",
                advice="shut down the old cluster permanently, then run `strongroom operator activate`",
            )
            await asyncio.sleep(WARNING_INTERVAL_SECONDS)

    async def _store_state(self, state: TakeoverState) -> None:
        with self._view.transaction() as tx:
            _put_state(tx, state)
        await tx.commit()


def _is_hold_of(state: TakeoverState | None, snapshot: RestoredSnapshot) -> bool:
    return state is not None and state.converted_at == snapshot.restored_at


def _require_state(tx: Transaction) -> TakeoverState:
    state = tx.get_cached(STATE_KEY, _decode_state)
    if state is None:
        raise BadRequest("cannot activate: this cluster was not created by `operator takeover` or `recover`")
    return state


def _put_state(tx: Transaction, state: TakeoverState) -> None:
    tx.put(STATE_KEY, msgspec.msgpack.encode(state))


class MountHold:
    """The hold as it applies to one mount's engine."""

    def __init__(self, hold: TakeoverHold, mount: Mount, namespace_id: str) -> None:
        self._hold = hold
        self._mount = mount
        self._namespace_id = namespace_id

    def require_released(self) -> None:
        """Raise ClusterOnHold unless the engine may change its external system now."""
        if self._hold.is_mount_on_hold(self._mount) and not self._is_permitted():
            raise self._hold.create_error()

    def mark_own_lease(self, tx: Transaction, lease: Lease) -> Lease:
        """Return a new lease as it must be stored: marked as this cluster's own if it is issued on hold."""
        state = self._hold.get_state()
        if state is None or not self._hold.is_mount_on_hold(self._mount) or not self._is_permitted():
            return lease
        self._hold.catch_up.record_lease(tx, self._namespace_id, lease.id)
        return msgspec.structs.replace(lease, hold_start=state.converted_at)

    def _is_permitted(self) -> bool:
        permit = _own_credentials_permit.get()
        return (permit is not None and permit.is_valid) or self._hold.is_on_trial(self._mount)
