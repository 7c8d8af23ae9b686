"""Start a node's consensus, unless it is a copy of a member or its `peers.json` would split a working cluster.

docs/design/consensus.md#node-identity and docs/design/consensus.md#quorum-recovery give the reasons.
Until the checks pass, the cluster port responds only to identity queries.
"""

import asyncio
from collections.abc import Callable
from contextvars import Context
from enum import StrEnum
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_client.common.paths import path_exists
from strongroom_cluster.network.identity import (
    DUPLICATE_EVENT,
    REASONS,
    PeerState,
    Verdict,
    combine_verdicts,
)
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.raft.disk.quorum_recovery import PendingRecovery
from strongroom_cluster.raft.log import RaftLog
from strongroom_cluster.raft.startup.leader_search import search_for_leader
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.raft.transport import MTLSTransport
from strongroom_cluster.supervision import supervise_loop
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("strongroom.raft")

CHECK_INTERVAL_SECONDS: Final = 2.0
"""How often a node without a leader checks whether it is a copy. A copy's queries also keep the alert firing."""

_COPY_ADVICE: Final = (
    "stop this node; to replace the member, stop that too and start this node with an empty storage directory"
)
_RECOVERY_ADVICE: Final = (
    'remove the file and restart this node; to fence the running nodes instead, add "force": true to its entry'
)


class ClusterConflict(StrEnum):
    """Why a node stays out of its cluster. The values appear in `sys/health`."""

    DUPLICATE_NODE = "duplicate_node"
    QUORUM_NOT_LOST = "quorum_not_lost"


def create_identity_guard(log: RaftLog, transport: MTLSTransport, timings: RaftTimings) -> IdentityGuard:
    """Create the guard of a Raft node's cluster port."""

    def get_peer_state(peer: str) -> PeerState:
        configuration = log.core.configuration
        configuration.record_durable_indexes()
        durable_index = configuration.durable_indexes.get(peer, 0)
        has_heartbeats = log.has_leader and log.leader in {log.core.name, peer}
        return replace(transport.describe_peer(peer), durable_index=durable_index, has_heartbeats=has_heartbeats)

    return IdentityGuard(
        log.core.name,
        lambda: log.members.addresses,
        get_view=log.build_view,
        get_peer_state=get_peer_state,
        timeout_seconds=timings.connect_timeout_seconds,
    )


class Participation:
    """Starts and stops a node's log and connections. `recovery` is a `peers.json` that has changed no file yet."""

    def __init__(
        self,
        log: RaftLog,
        transport: MTLSTransport,
        connections: PeerConnections,
        timings: RaftTimings,
        recovery: PendingRecovery | None,
    ) -> None:
        self.pending_recovery = recovery
        self.before_recovery: list[Callable[[], None]] = []
        self._log = log
        self._transport = transport
        self._connections = connections
        self._guard = connections.identity_guard
        self._timings = timings
        self._credentials: NodeCredentials | None = None
        self._conflict: ClusterConflict | None = None
        self._verdict = Verdict.UNCONTESTED  # the latest on this node
        self._is_withdrawn = False  # lasts until the next unseal, so that a copy stays out while its original restarts
        self._first_attempt: asyncio.Task[None] | None = None
        self._watch_task: asyncio.Task[None] | None = None

    @property
    def conflict(self) -> ClusterConflict | None:
        """Return why this node stays out of its cluster, or None."""
        return None if self._conflict is None or self._log.has_leader else self._conflict

    def connect(self, credentials: NodeCredentials) -> None:
        """Open the cluster port, or replace its certificate. Raises OSError if the address is in use."""
        self._credentials = credentials
        if self._connections.is_open:
            self._connections.apply_credentials(credentials)
        elif not self._is_withdrawn:
            self._connections.listen(credentials)
            if self._log.is_running:
                self._start_connections(credentials)

    async def start(self) -> None:
        """Start the log, unless there is a `conflict`. Idempotent. Raises StorageError."""
        if self._first_attempt is None:
            self._first_attempt = asyncio.create_task(self._check(), context=Context())
            self._watch_task = asyncio.create_task(self._watch(self._first_attempt), context=Context())
        attempt = self._first_attempt
        await asyncio.wait([attempt])
        if not attempt.cancelled() and (error := attempt.exception()) is not None:
            await self.stop()
            raise error

    async def stop(self) -> None:
        """Stop the checks, so that nothing starts the log any more. Idempotent."""
        tasks = [task for task in (self._first_attempt, self._watch_task) if task is not None]
        self._first_attempt = self._watch_task = self._conflict = self._credentials = None
        self._verdict = Verdict.UNCONTESTED
        self._is_withdrawn = False
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _watch(self, first_attempt: asyncio.Task[None]) -> None:
        await first_attempt
        await supervise_loop("participation", self._check_periodically)

    async def _check_periodically(self) -> None:
        while self._conflict is not ClusterConflict.QUORUM_NOT_LOST:
            await sleep_aligned(CHECK_INTERVAL_SECONDS)
            if self._log.has_leader:
                self._conflict = None
            elif self._is_withdrawn:
                await self._query_identity()
            else:
                await self._check()

    async def _check(self) -> None:
        """Start the log if nothing objects, and withdraw a copy."""
        last_index = self._log.last_index
        verdict, is_at_stored_address = await self._query_identity()
        if self._log.has_leader or self._log.last_index != last_index:  # the verdict is out of date
            return
        is_waiting_for_address = self._verdict is Verdict.OUTDATED and not self._log.is_running
        if is_waiting_for_address and verdict not in {Verdict.CONFIRMED, Verdict.DUPLICATE}:
            return  # even if the members that objected have restarted
        previous_verdict, self._verdict = self._verdict, verdict
        if not verdict.is_accepted:
            if self._conflict is None or verdict is not previous_verdict:
                self._log_verdict(verdict)
            self._conflict = ClusterConflict.DUPLICATE_NODE
            # The process at the stored address remains ready to return, because the other one may be the copy. So does
            # an outdated node that has not started: the member's DNS name may lead to it in a moment.
            is_copy = verdict.is_copy if self._log.is_running else verdict is Verdict.DUPLICATE
            if is_copy and not is_at_stored_address:
                await self._withdraw()
            return
        self._conflict = None
        if self._log.is_running or not await self._start_recovery():
            return
        if self._credentials is not None and self._connections.is_open:
            self._start_connections(self._credentials)
        await self._log.start()

    def _start_connections(self, credentials: NodeCredentials) -> None:
        self._connections.accept_peers()
        self._transport.rejection_log = self._connections.rejection_log
        self._transport.start(self._log, credentials)

    async def _withdraw(self) -> None:
        self._is_withdrawn = True
        await self._connections.close(grace_seconds=0)
        await self._log.stop()

    # Copies

    async def _query_identity(self) -> tuple[Verdict, bool]:
        """Return the verdict on this node, and whether its own stored address leads to it."""
        name = self._log.core.name
        addresses = self._log.members.addresses
        own_address = addresses.pop(name, None)
        if own_address is None or not addresses or self._credentials is None:
            return Verdict.UNCONTESTED, False
        journal = self._log.core.journal
        last_index = max(journal.last_index, journal.ack_watermark.watermark.last_index)
        own_report = await self._guard.query(name, own_address, last_index=last_index)
        is_at_stored_address = own_report is not None and own_report.is_own_query
        if is_at_stored_address and not self._log.is_running:
            return Verdict.CONFIRMED, True  # an ordinary restart waits for no other node
        reports = await asyncio.gather(
            *(self._guard.query(peer, address, last_index=last_index) for peer, address in addresses.items())
        )
        verdicts = [report.verdict for report in reports if report is not None]
        # If a member responds, this node's CA is current, and a process with another CA belongs to another cluster.
        if own_report is None and not verdicts and await self._guard.is_id_claimed_at(own_address):
            return Verdict.DUPLICATE, False
        return combine_verdicts(own_report, verdicts), is_at_stored_address

    def _log_verdict(self, verdict: Verdict) -> None:
        if verdict.is_copy:
            _log.error(DUPLICATE_EVENT, node_id=self._log.core.name, reason=REASONS[verdict], advice=_COPY_ADVICE)
        else:
            _log.warning("waiting for the previous process of this node to disconnect", node_id=self._log.core.name)

    # `peers.json`

    async def _start_recovery(self) -> bool:
        """Apply a pending `peers.json`, unless the quorum is not lost. Return whether the log may start."""
        recovery = self.pending_recovery
        if recovery is None:
            return True
        leader = ""
        if not recovery.is_forced and self._credentials is not None:
            leader = await search_for_leader(self._connections, self._log.core.name, recovery, self._timings)
        if leader or not path_exists(recovery.peers_file):
            self._conflict = ClusterConflict.QUORUM_NOT_LOST
            _log.error(
                "quorum recovery not started",
                reason="the cluster has a leader" if leader else "the file was removed",
                leader=leader,
                leader_address=recovery.current_members.addresses.get(leader, ""),
                file=str(recovery.peers_file),
                advice=_RECOVERY_ADVICE,
            )
            await self._withdraw()
            return False
        try:
            for listener in self.before_recovery:
                listener()
            recovery.start(self._log.last_index)
            self._log.core.start_pending_recovery()
        except OSError as error:
            _log.error("quorum recovery not started", reason=str(error), advice="correct that and restart this node")
            raise StorageError(f"{recovery.peers_file} cannot be applied: {error}") from error
        self.pending_recovery = None
        return True
