"""A bug of 0.5.0, put back: a node neither verifies its store at startup, nor has it compared with the others."""

from unittest.mock import patch

from strongroom_cluster.integrity.live_store_check import LiveStoreCheck
from strongroom_cluster.replicas.service import ReplicaChecks

patch.object(LiveStoreCheck, "run", return_value=None).start()
patch.object(ReplicaChecks, "_needs_check", return_value=False).start()
