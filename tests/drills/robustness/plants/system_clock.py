"""A bug of 0.6.0, put back: a node expires tokens by its own clock, however wrong that is."""

from unittest.mock import patch

from strongroom_node.ha.clock.node_clock import NodeClock

patch.object(NodeClock, "now", lambda clock: clock.read_system()).start()
