"""InstallSnapshot: send the state in chunks to a follower whose next entry has been compacted from the log."""

from collections.abc import Callable
from typing import Any, Final, Protocol

from strongroom_cluster.errors import JournalFull
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext, SnapshotWriter
from strongroom_cluster.raft.disk.space import DiskStatus
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.progress import SNAPSHOT_CHUNK_BYTES, FollowerProgress, OutgoingSnapshot
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_storage.errors import ReadViewClosed, StoreFull
from strongroom_storage.files import is_disk_full_error

# Delay before requesting a snapshot again after the disk filled up: the snapshot may be as large as the disk.
DISK_FULL_RETRY_SECONDS: Final = 10.0

# Interval between progress log lines of a long transfer.
PROGRESS_INTERVAL_SECONDS: Final = 5.0


class CatchupHost(Protocol):
    """The methods of the consensus core that snapshot transfers use."""

    @property
    def wake(self) -> Callable[[], None]:
        """Return the callback that schedules an iteration of the consensus loop."""
        ...

    def on_snapshot_installed(self, index: int, term: int) -> None:
        """Record that the state machine has installed a snapshot."""
        ...

    def fail(self, error: BaseException) -> None:
        """Stop the node permanently."""
        ...


class _ProgressTimer:
    """The start time of a transfer and the timer for its progress log lines. No I/O."""

    def __init__(self, started_at: float) -> None:
        self._started_at = self._last_logged_at = started_at

    def is_due(self, current_time: float) -> bool:
        """Return whether a progress line is due, and restart the interval if so."""
        if current_time - self._last_logged_at < PROGRESS_INTERVAL_SECONDS:
            return False
        self._last_logged_at = current_time
        return True

    def compute_elapsed_seconds(self, current_time: float) -> float:
        """Return the time elapsed since the transfer started."""
        return current_time - self._started_at

    def build_log_fields(self, size: int, current_time: float) -> dict[str, Any]:
        """Return the size and duration as log fields."""
        return {"bytes": size, "seconds": round(self.compute_elapsed_seconds(current_time), 1)}


class SnapshotCatchup:
    """The leader's and the follower's side of a snapshot transfer. At most one window of chunks is in flight."""

    def __init__(
        self, context: RaftContext, raft: SyncObjRaft, configuration: ClusterConfiguration, node: CatchupHost
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._machine = context.machine
        self._node = node
        self._incoming: SnapshotWriter | None = None
        self._incoming_from = ""
        self._is_finishing = False
        # A complete snapshot that waits for the journal write in progress.
        self._pending_install: tuple[str, wire.SnapshotChunk, SnapshotWriter] | None = None
        self._disk_full_until = 0.0
        self._outgoing_timers: dict[str, _ProgressTimer] = {}
        self._incoming_timer = _ProgressTimer(0.0)

    # Leader side

    def send(self, peer: str, progress: FollowerProgress, round_number: int) -> None:
        """Send the chunks that the window allows, starting a snapshot if none is in flight."""
        if progress.is_disk_full or self._must_withhold_state(peer):
            progress.close_snapshot()
            self._probe_disk_status(peer, round_number)
            return
        outgoing = progress.snapshot
        generation = self._machine.store_generation
        if outgoing is None or outgoing.store_generation != generation:  # a repair has replaced the store
            progress.close_snapshot()
            outgoing = progress.snapshot = OutgoingSnapshot(self._machine.open_snapshot(), generation)
            progress.catchup_index = outgoing.reader.index
            self._outgoing_timers[peer] = _ProgressTimer(now())
            self._context.events.log(RaftEvent.SNAPSHOT_STARTED, peer=peer, index=outgoing.reader.index)
        else:
            outgoing.rewind_if_lost(round_number, progress.round, now())
        self._send_chunks(peer, progress, outgoing, round_number)

    def _must_withhold_state(self, peer: str) -> bool:
        """Return whether a copy could spread corruption.

        A suspicion does not hold up a node that the check needs to resolve it: a voter, or a sole voter's learner.
        """
        quarantine = self._context.quarantine
        if quarantine.is_active:
            return True
        if not quarantine.is_suspect():
            return False
        voters = self._configuration.members.voters
        return len(voters) > 1 and peer not in voters

    def _probe_disk_status(self, peer: str, round_number: int) -> None:
        """Send an empty chunk as a heartbeat in place of the state. The response reports the follower's disk status."""
        index = self._machine.applied_index
        term = self._context.journal.term_at(index) or 0
        self._context.network.send(peer, wire.SnapshotChunk(self._raft.term, index, term, 0, b"", False, round_number))

    def _send_chunks(
        self, peer: str, progress: FollowerProgress, outgoing: OutgoingSnapshot, round_number: int
    ) -> None:
        reader = outgoing.reader
        is_first = True
        while outgoing.may_send or is_first:
            is_first = False
            offset = outgoing.sent_bytes if outgoing.may_send else outgoing.acked_bytes
            size = SNAPSHOT_CHUNK_BYTES if outgoing.may_send else 0  # an empty chunk is a heartbeat
            try:
                data, is_last = reader.read(offset, size) if size else (b"", False)
            except ReadViewClosed as error:  # the next round starts another snapshot
                self._context.events.log(RaftEvent.SNAPSHOT_UNUSABLE, peer=peer, index=reader.index, reason=str(error))
                progress.close_snapshot()
                return
            chunk = wire.SnapshotChunk(self._raft.term, reader.index, reader.term, offset, data, is_last, round_number)
            self._context.network.send(peer, chunk)
            if size:
                outgoing.sent_bytes = offset + len(data)
                outgoing.is_all_sent = is_last

    def on_ack(self, peer: str, message: wire.SnapshotAck) -> None:
        """Handle a follower's acknowledgment of a chunk."""
        progress = self._configuration.progress.get(peer)
        outgoing = progress.snapshot if progress is not None else None
        if progress is None or outgoing is None or message.last_included_index != outgoing.reader.index:
            return
        if outgoing.store_generation != self._machine.store_generation:
            return  # its read view is closed; the next round starts another snapshot
        if outgoing.acknowledge(message.offset):
            timer = self._outgoing_timers[peer]
            if timer.is_due(now()):
                self._context.events.log(
                    RaftEvent.SNAPSHOT_SENDING, peer=peer, **timer.build_log_fields(outgoing.acked_bytes, now())
                )
            if outgoing.may_send:
                self._send_chunks(peer, progress, outgoing, message.round)

    def finish_if_caught_up(self, peer: str, progress: FollowerProgress, next_index: int) -> None:
        """Finish the transfer if a follower with all entries below `next_index` has the snapshot, or needs none."""
        journal = self._context.journal
        outgoing = progress.snapshot
        if outgoing is not None and next_index <= outgoing.reader.index and next_index <= journal.base_index:
            return  # these entries were queued ahead of the snapshot
        progress.close_snapshot()
        timer = self._outgoing_timers.pop(peer, None)
        if outgoing is not None and timer is not None and outgoing.is_all_sent:
            self._context.stats.snapshots_sent += 1
            self._context.stats.snapshot_send_seconds.observe(timer.compute_elapsed_seconds(now()))
            self._context.events.log(
                RaftEvent.SNAPSHOT_SENT, peer=peer, **timer.build_log_fields(outgoing.sent_bytes, now())
            )

    # Follower side

    @property
    def disk_status(self) -> DiskStatus:
        """Return the disk status to report to the leader, which is full for a while after a snapshot did not fit."""
        return self._context.space.disk_status if self._disk_full_until <= now() else DiskStatus.FULL

    def on_chunk(self, peer: str, chunk: wire.SnapshotChunk) -> None:
        """Store the next chunk from the leader. Respond to an out-of-order chunk with the expected offset."""
        # Treat the chunk as a heartbeat from the leader. Its commit index defaults to 0, so it commits no entries.
        self._raft.handle_append_entries(peer, chunk.term)
        if self._ack_if_in_log(peer, chunk):
            return
        incoming = self._incoming
        if incoming is None or incoming.index != chunk.last_included_index:
            if self._is_finishing:
                self._request_offset(peer, chunk, 0)
                return
            if incoming is not None:
                incoming.close()
                self._incoming = None
            if self._disk_full_until > now() or not (chunk.data or chunk.is_last):
                self._request_offset(peer, chunk, 0)
                return
            incoming = self._incoming = self._machine.begin_snapshot(
                chunk.last_included_index, chunk.last_included_term
            )
            self._incoming_from = peer
            self._incoming_timer = _ProgressTimer(now())
        if self._is_finishing:
            self._request_offset(peer, chunk, incoming.stored_bytes)
            return
        if incoming.failure is not None:
            self._abandon_snapshot(peer, chunk, incoming, incoming.failure)
            return
        if chunk.offset == incoming.offset and (chunk.data or chunk.is_last):
            incoming.write(chunk.data, lambda: self._on_chunk_stored(peer, chunk, incoming))
            if chunk.is_last:
                self._is_finishing = True
                incoming.finish(lambda error: self._on_snapshot_finished(peer, chunk, incoming, error))
        else:
            self._request_offset(peer, chunk, incoming.stored_bytes)

    def _on_chunk_stored(self, peer: str, chunk: wire.SnapshotChunk, incoming: SnapshotWriter) -> None:
        """Request more data only once a chunk is written, so a slow disk throttles the leader and memory is bounded."""
        if incoming is self._incoming:
            self._request_offset(peer, chunk, incoming.stored_bytes)
            timer, current_time = self._incoming_timer, now()
            if timer.is_due(current_time):
                fields = timer.build_log_fields(incoming.stored_bytes, current_time)
                self._context.events.log(RaftEvent.SNAPSHOT_RECEIVING, peer=peer, index=incoming.index, **fields)

    def _request_offset(self, peer: str, chunk: wire.SnapshotChunk, offset: int) -> None:
        """Send the leader the next expected offset and this node's disk status."""
        self._send_response(
            peer, wire.SnapshotAck(chunk.term, chunk.last_included_index, offset, chunk.round, self.disk_status)
        )

    def _abandon_snapshot(
        self, peer: str, chunk: wire.SnapshotChunk, incoming: SnapshotWriter, error: BaseException
    ) -> None:
        """Discard an unusable snapshot. The leader resends it, after a delay if the disk was full."""
        self._incoming = None
        incoming.close()
        if isinstance(error, JournalFull) or is_disk_full_error(error):
            self._disk_full_until = now() + DISK_FULL_RETRY_SECONDS
        reason = str(error) or repr(error)
        self._context.events.log(RaftEvent.SNAPSHOT_UNUSABLE, peer=peer, index=chunk.last_included_index, reason=reason)
        self._request_offset(peer, chunk, 0)

    def _ack_if_in_log(self, peer: str, chunk: wire.SnapshotChunk) -> bool:
        """Acknowledge the snapshot and return True if the log already contains its last included entry.

        The log is then retained, including later entries. They may have been acknowledged, so they must not be
        discarded.
        """
        index = chunk.last_included_index
        if index > self._raft.commit_index:
            if self._context.journal.term_at(index) != chunk.last_included_term:
                return False
            self._raft.advance_commit_index(index)
            self._node.wake()
        committed_index = min(self._raft.commit_index, self._context.journal.durable_index)
        self._send_response(peer, wire.AppendResponse(chunk.term, committed_index + 1, True, chunk.round))
        return True

    def _on_snapshot_finished(
        self, peer: str, chunk: wire.SnapshotChunk, incoming: SnapshotWriter, error: BaseException | None
    ) -> None:
        if incoming is not self._incoming:
            return  # the snapshot was discarded meanwhile, because this node is stopping
        if error is not None:
            self._is_finishing = False
            self._abandon_snapshot(peer, chunk, incoming, error)
            return
        self._pending_install = (peer, chunk, incoming)
        self.install_if_ready()

    def install_if_ready(self) -> None:
        """Install a complete snapshot. Installing resets the journal, so it waits for a journal write in progress."""
        if self._pending_install is None or self._context.journal.is_writing:
            return
        peer, chunk, incoming = self._pending_install
        self._pending_install = self._incoming = None
        self._is_finishing = False
        if self._ack_if_in_log(peer, chunk):
            incoming.close()
            return
        try:
            incoming.install()
            self._node.on_snapshot_installed(chunk.last_included_index, chunk.last_included_term)
        except StoreFull as error:
            self._abandon_snapshot(peer, chunk, incoming, error)
            return
        except Exception as failure:  # noqa: BLE001  -- never continue after a partial installation
            self._node.fail(failure)
            return
        incoming.delete_replaced_files()
        self._context.stats.snapshots_received += 1
        self._context.stats.snapshot_receive_seconds.observe(self._incoming_timer.compute_elapsed_seconds(now()))
        fields = self._incoming_timer.build_log_fields(incoming.offset, now())
        self._context.events.log(RaftEvent.SNAPSHOT_INSTALLED, peer=peer, index=chunk.last_included_index, **fields)
        if chunk.term == self._raft.term:
            self._send_response(peer, wire.AppendResponse(chunk.term, chunk.last_included_index + 1, True, chunk.round))
        self._node.wake()

    def on_disconnected(self, peer: str) -> None:
        """Discard a partial snapshot from a disconnected peer, which will resend it from the start."""
        if self._incoming is not None and self._incoming_from == peer and not self._is_finishing:
            self._incoming.close()
            self._incoming = None

    def discard_incoming(self) -> None:
        """Discard any incoming snapshot because this node stops participating in Raft."""
        incoming, self._incoming, self._pending_install = self._incoming, None, None
        self._is_finishing = False
        if incoming is not None:
            incoming.close()

    def _send_response(self, peer: str, message: wire.AppendResponse | wire.SnapshotAck) -> None:
        if message.term == self._raft.term:
            self._context.network.send(peer, message)
