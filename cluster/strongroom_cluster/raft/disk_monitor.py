"""Tracking of local and peer disk space."""

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import ClusterConfiguration
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.disk.space import DiskConsumer, DiskStatus
from strongroom_cluster.raft.events import RaftEvent
from strongroom_cluster.raft.progress import FollowerProgress
from strongroom_cluster.raft.syncobj import SyncObjRaft


class DiskMonitor:
    """Records when disks fill up or recover. The `space` module describes how low disk space is handled."""

    def __init__(self, context: RaftContext, raft: SyncObjRaft, configuration: ClusterConfiguration) -> None:
        self._context = context
        self._raft = raft
        self._configuration = configuration

    def record_write_result(self, consumer: DiskConsumer, *, is_full: bool) -> None:
        """Record whether a write to the journal or the store failed for lack of space."""
        if self._context.space.record_write_result(consumer, now(), is_full=is_full):
            if is_full:
                self._context.events.log(
                    RaftEvent.DISK_FULL, part=consumer.value, applied_index=self._raft.applied_index
                )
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
        free_space = {DiskStatus.SUFFICIENT: "plenty", DiskStatus.LOW: "low", DiskStatus.FULL: "none"}[disk_status]
        self._context.events.log(RaftEvent.PEER_DISK_STATUS, peer=peer, space=free_space)
        self._configuration.update_cluster_disk_status()
