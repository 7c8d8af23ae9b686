"""Restore a snapshot: upload its state to the database, then replace the state on every node."""

from pathlib import Path
from typing import Protocol

from strongroom_cluster.errors import ProposalRefused
from strongroom_cluster.postgresql.database import Database
from strongroom_cluster.postgresql.session import DatabaseAway, DatabaseRefused
from strongroom_cluster.postgresql.snapshots import States, Stored
from strongroom_cluster.raft.restore.staging import StageDraft, StageRefused, complete
from strongroom_storage.backend import Backend
from strongroom_storage.backends.lmdb import LMDBBackend


class Log(Protocol):
    """The part of the ordered log that a restore needs."""

    async def restore(self, state: Stored) -> int:
        """Commit a snapshot at the next index and return that index. Raises ProposalRefused or ProposalUnknown."""
        ...


class Restoration:
    """Restores the states of archives. Their drafts are staged in `folder`."""

    def __init__(self, folder: Path, backend: Backend, database: Database, states: States, log: Log) -> None:
        self.folder = folder
        self._backend = backend
        self._database = database
        self._states = states
        self._log = log
        self._is_over = False

    async def restore(self, draft: StageDraft) -> int:
        """Replace the entire state with a finished draft, and return the index at which it takes effect.

        Raises ProposalRefused if nothing was changed, or ProposalUnknown.
        """
        self._is_over = False
        complete(draft.whole, self._backend, 0, 0)
        store = LMDBBackend(draft.whole)
        try:
            moment = store.moment()
            session = await self._database.open()
            try:
                state = await self._states.put(session, moment.items(), 0, 0)
            finally:
                session.end()
                moment.close()
        except (DatabaseAway, DatabaseRefused) as error:
            raise ProposalRefused(f"the database did not take the state: {error}") from error
        finally:
            store.close()
        try:
            if self._is_over:
                raise StageRefused("the node stops")
            return await self._log.restore(state)
        finally:
            self._states.finish(state)

    def end(self, _reason: str) -> None:
        """Abort a restore in progress, unless it has already been proposed."""
        self._is_over = True
