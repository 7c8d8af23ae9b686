"""Verify that the database has every entry that a node has applied, and append lost entries again.

A failover changes the server, and a restore replaces the tables or shortens the log. After either, this node uses the
log only once it has compared it with its own copy and with its peers.
docs/design/storage.md#a-database-that-goes-back has the safety argument.
"""

import time
from collections.abc import Awaitable, Callable, Mapping
from enum import IntEnum
from typing import Final, NamedTuple

import structlog

from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.decision import LEASE_SECONDS, LeaderRow
from strongroom_cluster.database.divergence import (
    LogExtent,
    describe_divergence,
    describe_remedies,
    is_peer_ahead,
    is_peer_leading_elsewhere,
    is_superseded,
    may_be_restored,
)
from strongroom_cluster.database.local_copy import LocalCopy
from strongroom_cluster.database.port import DatabaseDiverged, DatabaseSession, DatabaseUnreachable
from strongroom_cluster.health.incidents import Incident
from strongroom_cluster.network.identity import LogPosition

_log = structlog.get_logger("strongroom.database")

PEER_REPAIR_SECONDS: Final = 10.0
"""How long a peer may take to reconnect and append its entries, before this node reports a divergence."""


class Check(IntEnum):
    """What the log must be compared with before its next use. Each includes those above it."""

    NONE = 0
    OWN_COPY = 1
    PEERS = 2


class _AwaitedPosition(NamedTuple):
    position: LogPosition
    since: float  # when the peer first reported that it is ahead, in monotonic seconds


async def _query_no_peers() -> Mapping[str, LogPosition | None]:
    return {}


class LogVerifier:
    """Decides whether this node may use the log. `directory` names the local copy in messages."""

    def __init__(self, database: DatabaseConnector, copy: LocalCopy, directory: str) -> None:
        self.query_peers: Callable[[], Awaitable[Mapping[str, LogPosition | None]]] = _query_no_peers
        """Exchanges positions with the reachable peers. A node of another cluster, or of 0.7.0, reports None."""
        self.divergence = ""
        """Why an operator must choose between the database and a node's copy, or ""."""
        self.highest_term = 0
        """The highest term that this node or a peer has seen."""
        self.failover_term: int | None = None
        """The leader row's term when this node last found another server, on which no leader had appended yet."""
        self.report_count = 0
        """How often this node has told a peer its position."""
        self.unverified_index = -1
        """The copy's index, if the log no longer had that entry to compare."""
        self._database = database
        self._copy = copy
        self._directory = directory
        self._due_check = Check.PEERS
        self._last_row: LeaderRow | None = None  # the latest row of a log that had all of this node's entries
        self._server_id = ""  # of the server that sent that row
        self._accepted_at = 0.0
        self._awaited: dict[str, _AwaitedPosition] = {}  # by peer
        self._queried_at = 0.0
        self._is_superseded = False

    def schedule(self, check: Check) -> None:
        """Accept no further row until `verify_if_due` has made a check."""
        self._due_check = max(self._due_check, check)

    def accept(self, row: LeaderRow, applied_index: int) -> bool:
        """Return whether a row continues the verified log. `applied_index` is from before the query."""
        last_row = self._last_row
        if last_row is None or row.last_index < applied_index or may_be_restored(row, last_row):
            self.schedule(Check.PEERS)
        elif row.term != last_row.term:
            self.schedule(Check.OWN_COPY if row.term > last_row.term else Check.PEERS)
        if self._due_check:
            return False
        self._database.record_format(row.format)
        self._last_row = row
        self._accepted_at = time.monotonic()
        self._copy.retained.expire(self._accepted_at)
        return True

    async def verify_if_due(self, session: DatabaseSession) -> None:
        """Verify and repair the log behind the follower's session.

        Raises DatabaseDiverged, DatabaseUnreachable, DatabaseRejected or LogUnreadable.
        """
        check = self._due_check
        if not check and not self._was_paused():
            return
        self._due_check = Check.NONE  # a check that is scheduled meanwhile stays due
        try:
            await self._restore_own_entries(session)
            if self.divergence and time.monotonic() > self._queried_at + PEER_REPAIR_SECONDS:
                await self._exchange_positions()  # the awaited peer may turn out to belong to another cluster
            extent = await self.compare(session, check)
            if extent.row.format < self._database.format:  # otherwise an older release could join, and misread records
                await session.repair_leader_row(extent.row, extent.row.term, self._database.format)
            self._copy.record_history_id(extent.history_id)
        except BaseException:
            self.schedule(max(check, Check.OWN_COPY))
            raise
        if self._last_row is not None and session.server_id != self._server_id and not extent.has_established_leader:
            self.failover_term = extent.row.term
        self._last_row = extent.row
        self._server_id = session.server_id
        self._accepted_at = time.monotonic()
        self.divergence = ""

    def _was_paused(self) -> bool:
        """Return whether this node may have missed both a write and the restore that removed it."""
        return time.monotonic() > self._accepted_at + LEASE_SECONDS

    # This node's entries

    async def _restore_own_entries(self, session: DatabaseSession) -> None:
        """Append the entries that the log has lost. Raises DatabaseDiverged if that is not safe."""
        restored_count = 0
        while True:
            position = self._copy.position
            extent = await session.read_extent(position.index)
            if not (reason := describe_divergence(position, extent)):
                break
            self.schedule(Check.PEERS)
            entries, can_follow_peer = [], False
            if self._last_row is not None and extent.history_id == position.history_id:
                entries = self._copy.retained.select_missing(extent, self._last_row, session.batch_bytes_max)
                can_follow_peer = self._copy.retained.can_follow_peer(extent.row, self._last_row)
            if not (entries or can_follow_peer) or await session.is_log_table_recreated():
                self._copy.discard_retained_entries()  # a half-restored database may later look like a lagging replica
                entries = []
            if not entries:
                await self._record_divergence(reason, extent)
                raise DatabaseDiverged(f"{reason}. {describe_remedies(self._directory)}")
            first, term, _ = entries[0]
            is_term_open = await session.repair_leader_row(extent.row, term, self._database.format)
            if is_term_open and await session.append(term, first, [entry.data for entry in entries]):
                restored_count += len(entries)
                last = entries[-1].log_index
                self._database.incidents.record(Incident.ENTRIES_RESTORED, f"{restored_count}, up to index {last}")
                _log.warning("entries that the database had lost appended again", first_index=first, last_index=last)
        self.unverified_index = position.index if position.index and extent.term is None else -1
        self._is_superseded = False
        self._copy.record_comparison(is_ahead=False)

    async def _record_divergence(self, reason: str, extent: LogExtent) -> None:
        position = self._copy.position
        self._is_superseded |= is_superseded(position.term, extent)
        if extent.history_id == position.history_id:
            self._copy.record_comparison(is_ahead=True)
        was_diverged = bool(self.divergence)
        self.divergence = reason
        if not was_diverged:
            await self.query_peers()  # a standby that lacks the same entries may have noticed nothing

    # The peers' entries

    async def compare(self, session: DatabaseSession, check: Check = Check.OWN_COPY) -> LogExtent:
        """Return the log's extent if no node is known to be ahead. Raises like `verify_if_due`, but repairs nothing."""
        extent = await self._compare_with_known_positions(session)
        is_restored = may_be_restored(extent.row, self._last_row or extent.row)  # a recent dump names a live leader
        may_have_gone_back = check is Check.PEERS or session.server_id != self._server_id or self._was_paused()
        if is_restored or (may_have_gone_back and not extent.has_established_leader):
            peers = await self._exchange_positions()
            extent = await self._compare_with_known_positions(session)
            for peer, position in peers.items():
                if position is not None and is_peer_leading_elsewhere(position, extent):
                    raise DatabaseUnreachable(f'node "{peer}" is still active, on a connection to another server')
        return extent

    async def _exchange_positions(self) -> Mapping[str, LogPosition | None]:
        peers = await self.query_peers()
        self._queried_at = time.monotonic()
        for peer, position in peers.items():
            if position is not None:
                self.record_position(peer, position)
            elif self.divergence:
                self._awaited.pop(peer, None)
        return peers

    async def _compare_with_known_positions(self, session: DatabaseSession) -> LogExtent:
        """Keep waiting for a peer's entries even after that peer has stopped, because it has them on its disk."""
        known_before_query = dict(self._awaited)
        extent = await self._database.read_matching_extent(session)
        self.highest_term = max(self.highest_term, extent.row.term, extent.last_term)
        for peer, awaited in known_before_query.items():
            if is_peer_ahead(awaited.position, extent):
                reason = f'node "{peer}" has applied entry {awaited.position.index}, which the database lacks'
                if time.monotonic() < awaited.since + PEER_REPAIR_SECONDS:
                    raise DatabaseDiverged(f"{reason}; waiting for that node to append it again")
                self.divergence = reason
                remedies = describe_remedies("that node's local copy")
                raise DatabaseDiverged(f"{reason}. First check that the node can reach the database. {remedies}")
            if self._awaited.get(peer) is awaited:
                del self._awaited[peer]
        return extent

    def record_position(self, peer: str, position: LogPosition) -> bool:
        """Record a peer's position, and return whether the log must be compared with it."""
        own = self._copy.position
        if position.history_id != own.history_id:
            return False
        self.highest_term = max(self.highest_term, position.highest_term)
        awaited = self._awaited.get(peer)
        known = own if awaited is None else awaited.position
        is_later = (position.term, position.index) > (known.term, known.index)
        if is_later:
            self._awaited[peer] = _AwaitedPosition(position, time.monotonic() if awaited is None else awaited.since)
        return is_later

    def report_position(self, leading_term: int) -> LogPosition:
        """Return this node's position for a peer."""
        self.report_count += 1
        own = self._copy.position
        if self._is_superseded:  # this node alone is out of service, and must not stop the others
            return LogPosition(own.history_id, 0, 0, self.highest_term)
        return LogPosition(own.history_id, own.index, own.term, self.highest_term, leading_term)
