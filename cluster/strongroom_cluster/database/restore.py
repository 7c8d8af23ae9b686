"""Restore a snapshot: upload its state to the database, then replace the state on every node."""

from pathlib import Path
from typing import Protocol

from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable, StoredSnapshot
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.snapshots.draft import CheckpointDraft
from strongroom_cluster.snapshots.staging import StagingRejected, write_restore_metadata
from strongroom_storage.backend import Backend
from strongroom_storage.backends.lmdb import LMDBBackend


class RestorableLog(Protocol):
    """The part of the ordered log that a restore needs."""

    @property
    def active_term(self) -> int:
        """Return the first term of this node's uninterrupted leadership, or 0 if it is not active."""
        ...

    async def restore(self, snapshot: StoredSnapshot) -> int:
        """Commit a snapshot at the next index and return that index.

        Raises ProposalRejected or ProposalOutcomeUnknown.
        """
        ...


class DatabaseRestorer:
    """Restores snapshot archives. Each is first unpacked into a *draft*, a temporary store in `directory`."""

    def __init__(
        self,
        directory: Path,
        backend: Backend,
        database: DatabaseConnector,
        snapshots: DatabaseSnapshots,
        log: RestorableLog,
    ) -> None:
        self.directory = directory
        self._backend = backend
        self._database = database
        self._snapshots = snapshots
        self._log = log
        self._is_aborted = False

    async def restore(self, draft: CheckpointDraft) -> int:
        """Replace the entire state with a finished draft, and return the index at which it takes effect.

        Raises ProposalRejected if nothing was changed, or ProposalOutcomeUnknown.
        """
        self._is_aborted = False
        term = self._log.active_term
        write_restore_metadata(draft.file.parent, self._backend, index=0, term=0)
        store = LMDBBackend(draft.file.parent, has_digest=True)
        try:
            read_view = store.open_read_view()
            session = await self._database.open()
            try:
                snapshot = await self._snapshots.upload(session, read_view.items(), index=0, term=0)
            finally:
                session.terminate()
                read_view.close()
        except (DatabaseUnreachable, DatabaseRejected) as error:
            raise ProposalRejected(f"the database did not store the snapshot: {error}") from error
        finally:
            store.close()
        try:
            if self._is_aborted:
                raise StagingRejected("the node is stopping")
            if self._log.active_term != term:  # the draft lacks the revocations that another active node has accepted
                raise ProposalRejected("this node's leadership was interrupted")
            return await self._log.restore(snapshot)
        finally:
            self._snapshots.end_upload(snapshot)

    def abort(self, _reason: str) -> None:
        """Abort a restore in progress, unless it has already been proposed."""
        self._is_aborted = True
