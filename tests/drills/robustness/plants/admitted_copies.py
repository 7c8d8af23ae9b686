"""A bug of 0.6.0, put back: any process that has a member's ID counts as that member."""

from unittest.mock import patch

from strongroom_cluster.network.identity import Verdict
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.raft.startup.participation import Participation

patch.object(IdentityGuard, "admit", return_value=True).start()
patch.object(Participation, "_query_identity", return_value=(Verdict.UNCONTESTED, False)).start()
