"""Log entries, from their proposal on this node until they are applied."""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import DiskConsumer
from strongroom_cluster.raft.disk_monitor import DiskMonitor
from strongroom_cluster.raft.replication.leader import LeaderReplication
from strongroom_cluster.raft.replication.read_queues import FollowerReads
from strongroom_cluster.raft.restore.coordinator import ProposalCallback, RestoreCoordinator
from strongroom_cluster.raft.syncobj import SyncObjRaft
from strongroom_cluster.record import KIND_MEMBERS, KIND_RESTORE
from strongroom_storage.errors import StoreFull

# Entries applied between two network polls, so that heartbeats are still sent during a long catch-up.
_APPLY_BATCH_ENTRIES: Final = 64


class _PendingProposal(NamedTuple):
    term: int
    on_resolved: ProposalCallback


class EntryPipeline:
    """Appends proposals, applies committed entries and notifies the proposers.

    `pending` holds the unresolved proposals by index. `abandoned_index` is the index of the latest proposal that
    timed out because of a lack of disk space. The leader rejects new proposals until that entry is applied.
    `overdue_index` is the same for a hung disk.
    """

    def __init__(
        self,
        context: RaftContext,
        raft: SyncObjRaft,
        configuration: ClusterConfiguration,
        *,
        disks: DiskMonitor,
        restore_coordinator: RestoreCoordinator,
        leader_replication: LeaderReplication,
        reads: FollowerReads,
        wake: Callable[[], None],
    ) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._disks = disks
        self._restore_coordinator = restore_coordinator
        self._leader_replication = leader_replication
        self._reads = reads
        self._wake = wake
        self.pending: dict[int, _PendingProposal] = {}
        self.abandoned_index = 0
        self.overdue_index = 0
        self._swept_index = 0

    def append(self, data: bytes, on_resolved: ProposalCallback) -> int:
        """Append an entry and return its index. This node must be a leader that may propose."""
        journal, term = self._context.journal, self._raft.term
        index = journal.last_index + 1
        journal.add(data, index, term)
        self.pending[index] = _PendingProposal(term, on_resolved)
        self._wake()
        return index

    def apply_committed(self) -> None:
        """Apply committed entries that are durable locally.

        Applying an unsynced entry could leave the store ahead of the journal after a crash, which counts as corruption.
        """
        raft = self._raft
        journal = self._context.journal
        disk_space = self._context.space
        last_index = min(raft.commit_index, journal.durable_index, raft.applied_index + _APPLY_BATCH_ENTRIES)
        if last_index > raft.applied_index and not disk_space.may_attempt_write(DiskConsumer.STORE, now()):
            return
        first_index = raft.applied_index + 1
        started_at = time.perf_counter() if last_index >= first_index else 0.0
        for index in range(first_index, last_index + 1):
            try:
                term = self._apply_entry(index)
            except StoreFull:
                self._disks.record_write_result(DiskConsumer.STORE, is_full=True)
                break  # retried later; no subsequent entry is applied before it
            pending = self.pending.pop(index, None)
            if pending is not None:
                pending.on_resolved(index if pending.term == term else None)
        if raft.applied_index >= first_index:
            self._record_apply_stats(raft.applied_index + 1 - first_index, time.perf_counter() - started_at)
        if disk_space.is_full and raft.applied_index == min(raft.commit_index, journal.durable_index):
            self._disks.record_write_result(DiskConsumer.STORE, is_full=False)
        self._reads.complete_ready_reads(raft.applied_index)
        journal.trim(raft.applied_index, self._list_catchup_indexes)
        if self.pending and raft.is_established_leader:
            self._reject_overwritten()

    def _list_catchup_indexes(self) -> list[int]:
        """Return where followers continue after a snapshot. Without the later entries, they would need another one."""
        configuration = self._configuration
        return [
            max(progress.catchup_index, progress.match_index)
            for peer, progress in configuration.progress.items()
            if progress.catchup_index and peer in configuration.connected and self._raft.is_leader
        ]

    def evict_old_entries(self) -> None:
        """Evict from memory the entries that were applied before the previous call, unless a follower lacks them.

        A follower evicts nothing while it cannot reach a member: it may become the leader before that node returns.
        """
        configuration = self._configuration
        unreachable = configuration.members.addresses.keys() - configuration.connected.keys() - {self._context.name}
        if unreachable and not self._raft.is_leader:
            return
        followers = configuration.progress.values() if self._raft.is_leader else ()
        applied_index = self._raft.applied_index
        self._context.journal.evict_before(
            min(self._swept_index, applied_index, *(follower.match_index for follower in followers))
        )
        self._swept_index = applied_index

    def _apply_entry(self, index: int) -> int:
        """Apply an entry and return its term. Raises StoreFull without changing anything."""
        data, _, term = self._context.journal.entry_at(index)
        is_restore = data[0] == KIND_RESTORE
        if is_restore:
            self._restore_coordinator.stop_all_transfers()
        self._context.machine.apply(index, term, data[0], data[1:])
        self._raft.applied_index = index
        if is_restore:
            self._context.journal.evict_before_restore(index)
            if self._raft.is_leader:
                # Send the new commit index to the followers immediately, because the restored keys may make this node
                # leave the cluster before the next replication round.
                self._leader_replication.send_round()
        elif data[0] == KIND_MEMBERS:
            self._configuration.on_members_applied()
        return term

    def _record_apply_stats(self, entries: int, duration_seconds: float) -> None:
        stats = self._context.stats
        stats.applied += entries
        stats.entries_per_apply.observe(entries)
        stats.apply_seconds.observe(duration_seconds)

    def _reject_overwritten(self) -> None:
        """Reject the pending proposals from earlier terms, whose entries were overwritten.

        The first entry of the current term has been applied, so every committed proposal of an earlier term is already
        resolved.
        """
        for index in [index for index, pending in self.pending.items() if pending.term < self._raft.term]:
            self.pending.pop(index).on_resolved(None)
