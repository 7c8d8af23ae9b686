"""Tracking of local and peer disk space, and the decision to transfer leadership when space runs out."""

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import (
    DISK_CHECK_INTERVAL_SECONDS,
    TRANSFER_RETRY_SECONDS,
    DiskConsumer,
    DiskStatus,
)
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.progress import FollowerProgress
from strongroom_cluster.raft.syncobj import SyncObjRaft


class DiskMonitor:
    """Records when disks fill up or recover. The `space` module describes how low disk space is handled."""

    def __init__(self, context: RaftContext, raft: SyncObjRaft, configuration: ClusterConfiguration) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration
        self._transfer_not_before = 0.0  # earliest time to transfer leadership for lack of space

    def record_write_result(self, consumer: DiskConsumer, *, is_full: bool) -> None:
        """Record whether a write to the journal or the store failed for lack of space."""
        if self._context.space.record_write_result(consumer, now(), is_full=is_full):
            if is_full:
                self._context.events.log(
                    RaftEvent.DISK_FULL, part=consumer.value, applied_index=self._raft.applied_index
                )
                self._transfer_not_before = now()
            else:
                self._context.events.log(RaftEvent.DISK_RECOVERED, part=consumer.value)
            self._configuration.update_cluster_disk_status()

    def record_free_space(self, free_bytes: int) -> bool:
        """Record the free space on this node and return whether its disk status changed."""
        space = self._context.space
        if not space.record_free_space(free_bytes):
            return False
        if not space.is_low:
            self._context.events.log(RaftEvent.DISK_RECOVERED, free_bytes=free_bytes)
        else:
            self._context.events.log(RaftEvent.DISK_LOW, free_bytes=free_bytes, needed_bytes=space.needed_bytes)
            self._delay_transfer()
        self._configuration.update_cluster_disk_status()
        return True

    def record_peer_status(self, peer: str, progress: FollowerProgress, disk_status: DiskStatus) -> None:
        """Record a follower's disk status. Entries that it dropped while its disk was full are resent."""
        was_full, progress.disk_status = progress.is_disk_full, disk_status
        if progress.is_disk_full:
            progress.close_snapshot()
            progress.catchup_index = 0
        elif was_full:
            progress.restart(progress.match_index + 1 if progress.match_index else progress.next_index)
        if disk_status is DiskStatus.SUFFICIENT:
            self._delay_transfer()  # this node's disk may have recovered too, but not been checked yet
        free_space = {DiskStatus.SUFFICIENT: "plenty", DiskStatus.LOW: "low", DiskStatus.FULL: "none"}[disk_status]
        self._context.events.log(RaftEvent.PEER_DISK_STATUS, peer=peer, space=free_space)
        self._configuration.update_cluster_disk_status()

    def should_transfer_leadership(self, current_time: float) -> bool:
        """Return whether to transfer leadership to voters that have space and form a quorum without this node.

        After returning True, return False for `TRANSFER_RETRY_SECONDS`.
        """
        is_due = (
            self._context.space.disk_status is not DiskStatus.SUFFICIENT
            and self._configuration.cluster_disks.has_quorum_without_leader
            and current_time >= self._transfer_not_before
        )
        if is_due:
            self._transfer_not_before = current_time + TRANSFER_RETRY_SECONDS
        return is_due

    def _delay_transfer(self) -> None:
        """Delay a leadership transfer until all peers have had time to report their disk status."""
        self._transfer_not_before = max(self._transfer_not_before, now() + 2 * DISK_CHECK_INTERVAL_SECONDS)
