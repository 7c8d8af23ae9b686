"""The small files that hold a Raft node's state outside its journal: the vote, the watermark and the commit index."""

import asyncio
from functools import partial
from pathlib import Path

from strongroom_cluster.disks.watch import DiskThread
from strongroom_cluster.raft.disk.commit_index import COMMIT_INDEX_FILE, load_commit_index, save_commit_index
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.disk.vote_store import VOTE_FILE, FileVoteStore
from strongroom_cluster.raft.disk.watermark import WATERMARK_FILE, FileWatermark


class RaftStateFiles:
    """Opens the files. `thread` writes the vote and the commit index, while the event loop waits for it."""

    def __init__(self, directory: Path, thread: DiskThread) -> None:
        self.thread = thread
        self.votes = FileVoteStore(directory / VOTE_FILE)
        self.commit_index = load_commit_index(directory)
        self.watermark = FileWatermark(directory / WATERMARK_FILE)
        self._directory = directory

    def save_commit_index(self, index: int) -> None:
        """Durably record that all entries up to `index` are committed. Raises DiskTimedOut or OSError."""
        self.thread.run(partial(save_commit_index, self._directory, index))
        self.commit_index = index

    async def restore(self, journal: RaftJournal) -> list[Path]:
        """Write each file again that differs from the state in memory, and return their paths.

        Raises DiskTimedOut, JournalFull or OSError.
        """
        paths = await asyncio.to_thread(self.watermark.restore)

        def restore_vote_and_commit_index() -> None:
            paths.extend(self.votes.restore(term, vote))
            if load_commit_index(self._directory) < self.commit_index:
                save_commit_index(self._directory, self.commit_index)
                paths.append(self._directory / COMMIT_INDEX_FILE)

        term = journal.getCurrentTerm()
        vote = journal.getVotedForNodeId()
        self.thread.run(restore_vote_and_commit_index)  # blocks, so that no vote is cast in between
        return paths
