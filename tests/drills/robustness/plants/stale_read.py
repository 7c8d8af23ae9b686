"""A planted bug: a standby serves reads from its own store, without a read index."""

from unittest.mock import patch

from strongroom_cluster.raft.log import RaftLog


async def return_applied_index(log: RaftLog) -> int:
    return log.core.raft.applied_index


patch.object(RaftLog, "read_index", return_applied_index).start()
