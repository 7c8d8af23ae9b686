"""Log compaction on the leader: write a snapshot when the log has grown, then delete the entries that it covers.

A snapshot is also due if rows are missing, and after a rekey: a dump can be cut back to any index that it still has,
where the retired keys would open it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_cluster.command import encode_write
from strongroom_cluster.database.connector import DatabaseConnector, LogUnreadable
from strongroom_cluster.database.local_copy import LocalCopy
from strongroom_cluster.database.log_size import find_compactable_index, measure_log_bytes
from strongroom_cluster.database.port import DatabaseRejected, DatabaseSession, DatabaseUnreachable
from strongroom_cluster.database.sleep import sleep_unless_woken
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.history import LogHistory

_log = structlog.get_logger("strongroom.database")

LOG_BYTES_MIN: Final = 64 << 20
"""The log must grow by at least this much before the next snapshot is due."""
TRAILING_ENTRIES: Final = 10_000
"""Number of entries retained after compaction, so that a node that was briefly unreachable can catch up.

Fewer are retained if their total size exceeds `LOG_BYTES_MIN`.
"""

_POLL_INTERVAL_SECONDS: Final = 5.0
_RETRY_DELAY_SECONDS: Final = 60.0  # long, because each failed attempt uploads snapshot parts that are then discarded


def is_snapshot_due(log_bytes: int, store_bytes: int, log_bytes_min: int) -> bool:
    """Return whether a snapshot is due. The threshold limits the write amplification of snapshots to 2x."""
    return log_bytes >= max(log_bytes_min, store_bytes // 2)


class LogCompactor:
    """The compaction task, which runs while this node leads. `get_term` returns 0 once leadership is lost.

    The log and its snapshots are in the shared database. `local_copy` is this node's replica of the applied state.
    """

    def __init__(
        self,
        database: DatabaseConnector,
        local_copy: LocalCopy,
        snapshots: DatabaseSnapshots,
        history: LogHistory,
        get_term: Callable[[], int],
        log_bytes_min: int = LOG_BYTES_MIN,
        trailing_entries: int = TRAILING_ENTRIES,
    ) -> None:
        self._history = history
        self._database = database
        self._local_copy = local_copy
        self._snapshots = snapshots
        self._get_term = get_term
        self._log_bytes_min = log_bytes_min
        self._trailing_entries = trailing_entries
        self._session: DatabaseSession | None = None
        self._snapshot_applied_bytes: int | None = None  # the local copy's `applied_bytes` at the latest snapshot
        self._inspected_term = 0
        self._snapshot_index = 0
        self._purged_index = 0  # the tables have no history from before this index
        self._missing_row_count = 0
        self._wakeup = asyncio.Event()
        self._is_stopping = False
        self._is_postponed = False

    @property
    def log_bytes(self) -> int:
        """Return the size of the entries since the latest snapshot, or 0 if unknown."""
        return (
            0 if self._snapshot_applied_bytes is None else self._local_copy.applied_bytes - self._snapshot_applied_bytes
        )

    async def run(self, propose: Callable[[bytes], Awaitable[int]]) -> None:
        """Check periodically whether to compact, until `stop` is called or leadership is lost."""
        self._is_stopping = False
        self._snapshot_applied_bytes = None
        while not self._is_stopping and self._get_term():
            delay = _POLL_INTERVAL_SECONDS
            try:
                await self._compact_if_due(propose)
            except LogUnreadable as error:
                _log.warning("log compaction failed", reason=str(error))  # the follower fails too, and stops the node
                return
            except Exception as error:  # noqa: BLE001 -- if this task ended, the tables would grow unnoticed
                if not self._is_stopping:
                    _log.warning("log compaction failed", reason=str(error) or type(error).__name__)
                if isinstance(error, DatabaseRejected):
                    self._database.incidents.record(error.incident, str(error))
                delay = _RETRY_DELAY_SECONDS
            await self._wait_unless_stopping(delay)
        self._snapshot_applied_bytes = None
        self._database.incidents.clear(Incident.LOG_INCOMPLETE)  # the next leader checks again
        self._close_session()

    def stop(self) -> None:
        """Abort any compaction in progress. A partial snapshot is harmless."""
        self._is_stopping = True
        self._wakeup.set()
        self._close_session()

    async def _ensure_session(self) -> DatabaseSession:
        """Return the compactor's session, reopened if necessary. Raises DatabaseUnreachable after `stop`."""
        if not self._is_stopping:
            self._session = await self._database.reuse_or_open(self._session)
        if self._is_stopping or self._session is None:
            raise DatabaseUnreachable("this node no longer leads")
        return self._session

    async def _compact_if_due(self, propose: Callable[[bytes], Awaitable[int]]) -> None:
        session = await self._ensure_session()
        await self._inspect_log_if_changed(session)
        if self._missing_row_count:
            self._database.incidents.record(Incident.LOG_INCOMPLETE, f"{self._missing_row_count} rows")
        rekey_index = self._local_copy.find_rekey_index()
        is_required = self._missing_row_count > 0 or rekey_index > self._snapshot_index
        # This follows the snapshot by one poll, so that the standbys and other sites have passed the rekey.
        if not is_required and self._purged_index < rekey_index and self._history.is_archived(rekey_index):
            await self._purge_history(session, rekey_index)
        is_due = is_snapshot_due(self.log_bytes, self._local_copy.backend.size_bytes(), self._log_bytes_min)
        is_due = is_due or is_required
        # Make room before an upload: a former leader may have left parts, and a standby's feedback may have kept the
        # last vacuum from freeing anything.
        if self._snapshots.has_obsolete_parts or (is_due and not self._is_postponed):
            await self._snapshots.delete_obsolete(session)
            await self._reclaim_space(session)
        if is_due:
            await self._compact(await self._ensure_session())
        # MySQL restores the log's table before the snapshots'. A snapshot at the last index would hide that meanwhile.
        if is_required and self._snapshot_index == self._local_copy.position.index:
            await propose(encode_write([]))

    async def _inspect_log_if_changed(self, session: DatabaseSession) -> None:
        """Measure and check the log in each term, and whenever a restore or a failover has replaced its snapshot."""
        term = self._get_term()
        latest_snapshot = await session.find_latest_snapshot()
        snapshot_index = 0 if latest_snapshot is None else latest_snapshot.log_index
        if (term, snapshot_index) == (self._inspected_term, self._snapshot_index):
            return
        self._inspected_term = 0
        self._snapshot_index = snapshot_index
        self._purged_index = 0
        applied_bytes = self._local_copy.applied_bytes
        applied_index = self._local_copy.position.index
        size = await measure_log_bytes(session, self._snapshot_index, applied_index)
        self._missing_row_count = await session.count_missing_rows(applied_index)
        if self._missing_row_count:
            _log.error("rows of the database's log are missing; writing a snapshot", count=self._missing_row_count)
        self._snapshot_applied_bytes = applied_bytes - size
        self._inspected_term = term

    async def _purge_history(self, session: DatabaseSession, index: int) -> None:
        """Delete every entry and snapshot from before an index, even those retained for a second site."""
        await self._snapshots.delete_obsolete(session)
        while await session.delete_entries(self._get_term(), index - 1):
            pass
        self._purged_index = index

    async def _compact(self, session: DatabaseSession) -> None:
        if self._local_copy.quarantine.is_active or self._local_copy.quarantine.is_suspect():
            # The snapshot would replace the entries from which the copy can be repaired.
            if not self._is_postponed:
                _log.warning("log compaction waits for a check of this node's store", log_bytes=self.log_bytes)
            self._is_postponed = True
            return
        self._is_postponed = False
        position, applied_bytes = self._local_copy.position, self._local_copy.applied_bytes
        read_view = self._local_copy.backend.open_read_view()
        try:
            snapshot = await self._snapshots.upload(session, read_view.items(), position.index, position.term)
        finally:
            read_view.close()
        await self._snapshots.commit(session, snapshot)
        self._snapshot_applied_bytes = applied_bytes
        self._snapshot_index = position.index
        if self._missing_row_count:
            self._database.incidents.clear(Incident.LOG_INCOMPLETE)
            self._database.incidents.record(Incident.LOG_REPAIRED, f"{self._missing_row_count} rows")
            self._missing_row_count = 0
        await self._snapshots.delete_obsolete(session)
        await self._delete_entries(session, position.index)
        await self._reclaim_space(session)

    async def _delete_entries(self, session: DatabaseSession, snapshot_index: int) -> None:
        """Delete the entries that the snapshot covers, except those retained for other nodes or for `LogHistory`."""
        history_bytes = self._history.keep_bytes
        keep_bytes = max(history_bytes, self._log_bytes_min)
        last_index = await find_compactable_index(session, self._local_copy.position.index, keep_bytes)
        if not history_bytes:
            last_index = max(last_index, snapshot_index - self._trailing_entries)
        while await session.delete_entries(self._get_term(), min(snapshot_index, last_index)):
            pass

    async def _reclaim_space(self, session: DatabaseSession) -> None:
        """Reclaim the space of the deleted rows. A failure does not delay the next compaction."""
        try:
            await session.reclaim_space()
        except ClusterError as error:
            if not self._is_stopping:
                _log.warning("database vacuum failed; the tables may grow until autovacuum runs", reason=str(error))

    async def _wait_unless_stopping(self, timeout_seconds: float) -> None:
        if not self._is_stopping:
            await sleep_unless_woken(self._wakeup, timeout_seconds)

    def _close_session(self) -> None:
        if self._session is not None:
            self._session.terminate()
            self._session = None
