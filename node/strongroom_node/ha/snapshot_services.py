"""The snapshot components of a cluster, as the layers above use them."""

from typing import Protocol

from strongroom_node.backup.health.monitor import BackupMonitor
from strongroom_node.backup.log_archive.service import LogArchiveService
from strongroom_node.backup.snapshots.automated import AutoSnapshots
from strongroom_node.backup.snapshots.restorer import SnapshotRestorer
from strongroom_node.backup.snapshots.stream import SnapshotStreamer
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier


class SnapshotServices(Protocol):
    """Snapshot and restore of a cluster's full state."""

    @property
    def snapshots(self) -> SnapshotStreamer:
        """Return the component that creates snapshots."""
        ...

    @property
    def auto_snapshots(self) -> AutoSnapshots:
        """Return the scheduler of automated snapshots."""
        ...

    @property
    def backup_monitor(self) -> BackupMonitor:
        """Return the periodic check of the schedules' backups."""
        ...

    @property
    def log_archives(self) -> LogArchiveService:
        """Return the archivers of the log."""
        ...

    @property
    def verifier(self) -> SnapshotVerifier:
        """Return the component that verifies uploaded snapshots."""
        ...

    @property
    def restorer(self) -> SnapshotRestorer:
        """Return the component that replaces the full state with a snapshot."""
        ...
