"""Atomic restore: replace the entire state on every node or on none.

A restored state is too large for a log entry. Installing it as the leader's snapshot would be unsafe, because no
majority has it. A leader that crashed at that point would hold an uncommitted state and would have discarded
acknowledged entries.

So the leader first sends the state to its peers, which *stage* it next to their store. Once a majority has
staged it, the leader appends a restore entry, which commits like any other. A node accepts that entry only if it has
the staged state, so every node that has the entry can apply it.

Until then the cluster operates normally. A staged state that goes unused is deleted. The `stage` field of a message
holds the ID of a staged state.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

import structlog
from msgspec import structs

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext, StagedSnapshotWriter
from strongroom_cluster.raft.progress import FollowerProgress, OutgoingSnapshot
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_cluster.record import KIND_RESTORE

_log = structlog.get_logger("strongroom.raft")

# Chunk size and in-flight limit per node. Both are small because chunks are read and encrypted on the event loop. With
# a 50 ms round trip, they still allow 10 MB/s.
CHUNK_BYTES: Final = 64 << 10
WINDOW_BYTES: Final = 8 * CHUNK_BYTES

# A restore is aborted if no node makes progress for this long. Even a slow disk fsyncs 1 GB in less time.
IDLE_TIMEOUT_SECONDS: Final = 60.0
# A majority is enough, but the leader waits this long for other nodes that are still receiving. Otherwise they would
# need a full snapshot, and would be unreachable after a restore that changes the keys. It does not wait for a node that
# has not responded for `SILENT_HEARTBEATS_MAX` heartbeat intervals.
STRAGGLER_TIMEOUT_SECONDS: Final = 300.0
SILENT_HEARTBEATS_MAX: Final = 20
# A node with a hung disk still responds, so the wait also ends without progress: after `IDLE_TIMEOUT_SECONDS`, or after
# this time if the node reports a hung disk. The report alone is not enough, because a quarantined node sends it too.
HUNG_IDLE_TIMEOUT_SECONDS: Final = 10.0
# Retry delay for a node that could not stage a state (its disk is full), if the state is still needed.
REJECTED_RETRY_SECONDS: Final = 5.0
# A staged state is deleted after this much inactivity, unless a log entry refers to it.
STAGED_TTL_SECONDS: Final = 600.0

# Called once with the index of the applied entry, or with None if another leader overwrote the entry.
ProposalCallback = Callable[[int | None], None]


class RestoreHost(Protocol):
    """The subset of the consensus core that a restore uses."""

    @property
    def wake(self) -> Callable[[], None]:
        """Return the callback that schedules an iteration of the consensus loop."""
        ...

    @property
    def may_propose(self) -> bool:
        """Return whether entries may be appended now."""
        ...

    def append(self, data: bytes, on_resolved: ProposalCallback) -> int:
        """Append an entry and return its index."""
        ...


class _RestoreRequest(NamedTuple):
    """A restore that was requested on this node and is not in the log yet."""

    stage_id: bytes
    term: int
    on_resolved: ProposalCallback
    on_appended: Callable[[int], None]
    on_failed: Callable[[str], None]


@dataclass(slots=True)
class _OutgoingState:
    stage_id: bytes
    snapshot: OutgoingSnapshot


@dataclass(slots=True)
class _IncomingState:
    stage_id: bytes
    peer: str
    term: int
    writer: StagedSnapshotWriter
    offset: int = 0  # bytes received
    stored_bytes: int = 0  # bytes written to disk
    is_finishing: bool = False


class RestoreCoordinator:
    """Both sides of a restore: the leader distributes a state and the followers stage it."""

    def __init__(
        self, context: RaftContext, raft: SyncObjRaft, configuration: ClusterConfiguration, node: RestoreHost
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._staged_states = context.machine.stages
        self._node = node
        self._request: _RestoreRequest | None = None
        self._last_progress_at = 0.0  # when a node last made progress
        self._quorum_staged_at: float | None = None  # when a majority had staged the state
        self._outgoing: dict[str, _OutgoingState] = {}
        self._stage_ids_by_peer: dict[str, set[bytes]] = {}
        self._rejected_at: dict[str, float] = {}
        self._incoming: _IncomingState | None = None
        self._last_staging_activity_at = now()

    # Interface for the core

    @property
    def is_in_progress(self) -> bool:
        """Return whether a restore is being staged from this node, or is in the log and not yet applied."""
        return self._request is not None or bool(self._context.journal.unapplied_restores)

    def begin(
        self,
        stage_id: bytes,
        on_resolved: ProposalCallback,
        on_appended: Callable[[int], None],
        on_failed: Callable[[str], None],
    ) -> None:
        """Start restoring a staged state. Raises ProposalRejected.

        On failure, `on_failed` is called with the reason and the state stays unchanged. Otherwise `on_appended` is
        called with the entry's index, and `on_resolved` once the outcome is known.
        """
        if not self._node.may_propose:
            raise ProposalRejected("this node is not the leader")
        if self.is_in_progress:
            raise ProposalRejected("another snapshot is being restored")
        if not self._staged_states.has(stage_id):
            raise ProposalRejected("no snapshot is staged under this ID")
        self._request = _RestoreRequest(stage_id, self._raft.term, on_resolved, on_appended, on_failed)
        self._last_progress_at = self._last_staging_activity_at = now()
        self._quorum_staged_at = None
        self._rejected_at.clear()
        self._node.wake()

    def abort(self, reason: str) -> None:
        """Abort the requested restore, unless it is already in the log."""
        request, self._request = self._request, None
        if request is None:
            return
        for peer in [peer for peer, outgoing in self._outgoing.items() if outgoing.stage_id == request.stage_id]:
            self._stop_sending(peer)
        for peer in self._configuration.progress:
            self._context.network.send(peer, wire.StageCancel(self._raft.term, request.stage_id))
        self.delete_unreferenced_staged_states()
        request.on_failed(reason)

    def run_iteration(self, current_time: float) -> None:
        """Advance the requested restore and delete abandoned staged states."""
        for peer in list(self._outgoing):
            if peer not in self._configuration.progress:
                self._stop_sending(peer)
        if self._request is not None:
            self._advance_restore(self._request, current_time)
        if current_time - self._last_staging_activity_at > STAGED_TTL_SECONDS:
            self._last_staging_activity_at = current_time
            self.delete_unreferenced_staged_states()

    def delete_unreferenced_staged_states(self) -> None:
        """Delete the staged states that no log entry or requested restore refers to."""
        referenced = {stage_id for _, stage_id in self._context.journal.unapplied_restores}
        if self._request is not None:
            referenced.add(self._request.stage_id)
        incoming = self._incoming
        if incoming is not None and incoming.stage_id not in referenced:
            self._drop_incoming()
        self._staged_states.delete_except(referenced)

    def _advance_restore(self, request: _RestoreRequest, current_time: float) -> None:
        members = self._configuration.members
        voters = set(members.voters)
        staged_voters = {
            peer
            for peer in voters
            if peer == self._context.name or request.stage_id in self._stage_ids_by_peer.get(peer, ())
        }
        if not self._raft.is_leader or self._raft.term != request.term:
            self.abort("this node is no longer the leader")
        elif len(staged_voters) >= members.quorum and self._node.may_propose:
            self._quorum_staged_at = current_time if self._quorum_staged_at is None else self._quorum_staged_at
            has_stragglers = any(
                peer in members and outgoing.stage_id == request.stage_id and self._is_receiving(peer, current_time)
                for peer, outgoing in self._outgoing.items()
            )
            if has_stragglers and current_time - self._quorum_staged_at < STRAGGLER_TIMEOUT_SECONDS:
                return
            self._request = None
            _log.info(
                "committing the snapshot restore", node=self._context.name, staged_on=",".join(sorted(staged_voters))
            )
            request.on_appended(self._node.append(bytes([KIND_RESTORE]) + request.stage_id, request.on_resolved))
        elif len(voters - set(self._rejected_at)) < members.quorum:
            self.abort(
                f"too many nodes cannot store the snapshot, see their logs: {', '.join(sorted(self._rejected_at))}"
            )
        elif current_time - self._last_progress_at > IDLE_TIMEOUT_SECONDS:
            self.abort(
                f"timed out staging the snapshot on a quorum; missing on {', '.join(sorted(voters - staged_voters))}"
            )

    def _is_receiving(self, peer: str, current_time: float) -> bool:
        contact_cutoff = current_time - SILENT_HEARTBEATS_MAX * self._context.timings.heartbeat_interval_seconds
        is_hung = Condition.DISK_HUNG in self._configuration.progress[peer].conditions
        timeout = HUNG_IDLE_TIMEOUT_SECONDS if is_hung else IDLE_TIMEOUT_SECONDS
        return (
            self._raft.get_last_response_time(peer, 0.0) >= contact_cutoff
            and current_time - self._last_progress_at <= timeout
        )

    # Leader side

    def reset_leader_state(self) -> None:
        """Reset the peers' staging progress for a new term."""
        for peer in list(self._outgoing):
            self._stop_sending(peer)
        self._stage_ids_by_peer.clear()
        self._rejected_at.clear()

    def on_disconnected(self, peer: str) -> None:
        """Reset the staging progress of a disconnected peer, which may reconnect without its staged state."""
        self._stop_sending(peer)
        self._stage_ids_by_peer.pop(peer, None)
        self._rejected_at.pop(peer, None)
        if self._incoming is not None and self._incoming.peer == peer:
            self._drop_incoming()  # the sender also starts over

    def stop_all_transfers(self) -> None:
        """Stop sending both staged states and snapshots, before the store is replaced or after the leadership ends."""
        for peer in list(self._outgoing):
            self._stop_sending(peer)
        for progress in self._configuration.progress.values():
            progress.close_snapshot()

    def filter_sendable(self, peer: str, entries: tuple[wire.LogEntry, ...]) -> tuple[wire.LogEntry, ...]:
        """Return the entries up to, but excluding, the first restore whose state the peer has not staged."""
        if self._context.journal.unapplied_restores:
            for position, entry in enumerate(entries):
                if not self.may_send(peer, entry[1]):
                    return entries[:position]
        return entries

    def may_send(self, peer: str, index: int) -> bool:
        """Return whether a peer can accept the entry at `index`."""
        peer_stage_ids = self._stage_ids_by_peer.get(peer, ())
        return all(
            restore_index != index or stage_id in peer_stage_ids
            for restore_index, stage_id in self._context.journal.unapplied_restores
        )

    def send(self, peer: str, progress: FollowerProgress, round_number: int) -> None:
        """Send the chunks of a state that a peer lacks, as far as the window allows."""
        is_restoring = self._request is not None or bool(self._context.journal.unapplied_restores)
        stage_id = self._find_missing_stage_id(peer, progress) if is_restoring else None
        outgoing = self._outgoing.get(peer)
        if outgoing is not None and outgoing.stage_id != stage_id:
            self._stop_sending(peer)
            outgoing = None
        if stage_id is None:
            return
        if outgoing is None:
            outgoing = self._outgoing[peer] = _OutgoingState(
                stage_id, OutgoingSnapshot(self._staged_states.open(stage_id))
            )
        else:
            outgoing.snapshot.rewind_if_lost(round_number, progress.round, now())
        self._send_chunks(peer, outgoing, round_number)

    def _find_missing_stage_id(self, peer: str, progress: FollowerProgress) -> bytes | None:
        if progress.snapshot is not None or progress.next_index <= self._context.journal.base_index:
            return None  # the peer is receiving a snapshot, which must precede the log entries
        if now() - self._rejected_at.get(peer, float("-inf")) < REJECTED_RETRY_SECONDS:
            return None
        needed_stage_ids = [stage_id for _, stage_id in self._context.journal.unapplied_restores]
        if self._request is not None:
            needed_stage_ids.append(self._request.stage_id)
        peer_stage_ids = self._stage_ids_by_peer.get(peer, ())
        return next(
            (
                stage_id
                for stage_id in needed_stage_ids
                if stage_id not in peer_stage_ids and self._staged_states.has(stage_id)
            ),
            None,
        )

    def _send_chunks(self, peer: str, transfer: _OutgoingState, round_number: int) -> None:
        outgoing = transfer.snapshot
        while not outgoing.is_all_sent and outgoing.sent_bytes - outgoing.acked_bytes < WINDOW_BYTES:
            data, is_last = outgoing.reader.read(outgoing.sent_bytes, CHUNK_BYTES)
            chunk = wire.StagedSnapshotChunk(
                self._raft.term, transfer.stage_id, outgoing.sent_bytes, data, is_last, round_number
            )
            self._context.network.send(peer, chunk)
            outgoing.sent_bytes += len(data)
            outgoing.is_all_sent = is_last

    def _on_ack(self, peer: str, message: wire.StageAck) -> None:
        progress = self._configuration.progress.get(peer)
        if not self._raft.is_leader or message.term != self._raft.term or progress is None:
            return
        self._raft.record_response(peer)  # heartbeats queue behind the chunks
        if message.is_rejected:
            self._rejected_at[peer] = now()
            self._stop_sending(peer)
            self._node.wake()
            return
        if message.is_complete:
            self._last_progress_at = now()
            self._rejected_at.pop(peer, None)
            self._stage_ids_by_peer.setdefault(peer, set()).add(message.stage)
            self._stop_sending(peer)
            self._node.wake()
            return
        if message.stage in self._stage_ids_by_peer.get(peer, ()):
            # The peer has lost the staged state, so the restore entry is not in its log either.
            self._stage_ids_by_peer[peer].discard(message.stage)
            progress.restart(progress.match_index + 1)
        outgoing = self._outgoing.get(peer)
        if (
            outgoing is not None
            and outgoing.stage_id == message.stage
            and outgoing.snapshot.acknowledge(message.offset)
        ):
            self._last_progress_at = now()
            self._send_chunks(peer, outgoing, message.round)

    def _stop_sending(self, peer: str) -> None:
        outgoing = self._outgoing.pop(peer, None)
        if outgoing is not None:
            outgoing.snapshot.reader.close()

    # Follower side

    def truncate_at_unstaged_restore(self, peer: str, message: wire.AppendEntries) -> wire.AppendEntries:
        """Return the message, truncated before the first restore entry whose state is not staged on this node."""
        for position, (data, index, _) in enumerate(message.entries):
            if data[0] == KIND_RESTORE and index > self._context.journal.base_index:
                stage_id = data[1:]
                if (index, stage_id) not in self._context.journal.unapplied_restores and not self._staged_states.has(
                    stage_id
                ):
                    self._send_response(peer, wire.StageAck(message.term, stage_id, 0, False, False, message.round))
                    return structs.replace(message, entries=message.entries[:position])
        return message

    def receive(self, peer: str, message: wire.StagedSnapshotChunk | wire.StageAck | wire.StageCancel) -> None:
        """Handle a message about a staged state."""
        if isinstance(message, wire.StageAck):
            self._on_ack(peer, message)
        elif message.term != self._raft.term or self._raft.leader != peer or self._raft.is_leader:
            return
        elif isinstance(message, wire.StagedSnapshotChunk):
            self._on_chunk(peer, message)
        else:
            self.delete_unreferenced_staged_states()

    def _on_chunk(self, peer: str, chunk: wire.StagedSnapshotChunk) -> None:
        self._last_staging_activity_at = now()
        if self._staged_states.has(chunk.stage):
            self._send_response(peer, wire.StageAck(chunk.term, chunk.stage, 0, True, False, chunk.round))
            return
        incoming = self._incoming
        if incoming is not None and (incoming.peer, incoming.term) != (peer, chunk.term):
            self._drop_incoming()
            incoming = self._incoming
        if incoming is None or incoming.stage_id != chunk.stage:
            if incoming is not None and incoming.is_finishing:
                return
            if chunk.offset:
                self._send_response(peer, wire.StageAck(chunk.term, chunk.stage, 0, False, False, chunk.round))
                return
            self.delete_unreferenced_staged_states()
            incoming = self._incoming = _IncomingState(
                chunk.stage, peer, chunk.term, self._staged_states.receive(chunk.stage)
            )
        if chunk.offset != incoming.offset or incoming.is_finishing or not (chunk.data or chunk.is_last):
            self._acknowledge_stored_bytes(peer, chunk, incoming)
            return
        incoming.offset += len(chunk.data)
        incoming.is_finishing = chunk.is_last
        incoming.writer.write(chunk.data, lambda error: self._on_chunk_stored(peer, chunk, incoming, error))

    def _drop_incoming(self) -> None:
        """Discard the incoming state unless its last chunk has arrived."""
        incoming = self._incoming
        if incoming is not None and not incoming.is_finishing:
            incoming.writer.close()
            self._incoming = None

    def _on_chunk_stored(
        self, peer: str, chunk: wire.StagedSnapshotChunk, incoming: _IncomingState, error: BaseException | None
    ) -> None:
        if incoming is not self._incoming:
            return
        if error is not None:
            self._reject_staging(peer, chunk, incoming, error)
            return
        incoming.stored_bytes += len(chunk.data)
        self._acknowledge_stored_bytes(peer, chunk, incoming)
        if chunk.is_last:
            incoming.writer.finish(lambda failure: self._on_staging_finished(peer, chunk, incoming, failure))

    def _on_staging_finished(
        self, peer: str, chunk: wire.StagedSnapshotChunk, incoming: _IncomingState, error: BaseException | None
    ) -> None:
        if incoming is not self._incoming:
            return
        if error is not None:
            self._reject_staging(peer, chunk, incoming, error)
            return
        self._incoming = None
        _log.info("snapshot staged", node=self._context.name, leader=peer)
        self._send_response(peer, wire.StageAck(chunk.term, chunk.stage, 0, True, False, chunk.round))

    def _reject_staging(
        self, peer: str, chunk: wire.StagedSnapshotChunk, incoming: _IncomingState, error: BaseException
    ) -> None:
        self._incoming = None
        incoming.writer.close()
        _log.warning(
            "cannot stage the leader's snapshot for a restore", node=self._context.name, leader=peer, reason=str(error)
        )
        self._send_response(peer, wire.StageAck(chunk.term, chunk.stage, 0, False, True, chunk.round))

    def _acknowledge_stored_bytes(self, peer: str, chunk: wire.StagedSnapshotChunk, incoming: _IncomingState) -> None:
        """Acknowledge only the stored bytes, so that a slow disk throttles the sender."""
        self._send_response(
            peer, wire.StageAck(chunk.term, chunk.stage, incoming.stored_bytes, False, False, chunk.round)
        )

    def _send_response(self, peer: str, message: wire.StageAck) -> None:
        if message.term == self._raft.term:
            self._context.network.send(peer, message)
