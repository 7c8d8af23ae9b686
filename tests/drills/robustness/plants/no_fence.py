"""A bug of 0.5.0, put back: after `peers.json`, a sole voter admits the lost nodes, and nothing fences them."""

from unittest.mock import patch

from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.fence import GenerationFence
from strongroom_cluster.raft.transport import MTLSTransport

is_non_member = MTLSTransport._is_non_member
MTLSTransport._is_non_member = lambda self, peer: bool(self._addresses) and is_non_member(self, peer)
patch.object(GenerationFence, "record_peer_status", return_value=None).start()
patch.object(GenerationFence, "find_rejection_reason", return_value="").start()
patch.object(RaftCore, "_is_from_lost_node", return_value=False).start()
