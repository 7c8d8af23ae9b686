"""The active node of a database storage compares its disk with those in the standbys' echoes."""

from types import SimpleNamespace

import pytest

from strongroom_cluster.disks.health import DiskReport
from strongroom_node.ha.disk_handover import DatabaseDiskHandover
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.ha.node_status import NodeStatus, StatusTracker, encode_echo

FAST = NodeStatus(disk_latency_seconds=0.0, is_disk_hung=False)
SLOW = NodeStatus(disk_latency_seconds=3.0, is_disk_hung=False)
HUNG = NodeStatus(disk_latency_seconds=5.0, is_disk_hung=True)
OLDER = NodeStatus()


class FakeLog:
    is_active = True

    async def transfer_leadership(self):
        assert self.is_active
        self.is_active = False
        return True


@pytest.mark.parametrize(
    ("own", "standbys", "is_released"),
    [
        (HUNG, [FAST, HUNG], True),
        (HUNG, [OLDER], True),
        (HUNG, [HUNG, HUNG], False),
        (HUNG, [], False),
        (SLOW, [FAST, FAST], True),
        (SLOW, [FAST, SLOW], False),
        (SLOW, [FAST, OLDER], False),
        (SLOW, [], False),
        (FAST, [FAST], False),
    ],
)
async def test_leadership_is_released_only_if_a_better_disk_will_take_over(own, standbys, is_released):
    clock = SimpleNamespace(now=0)
    statuses = StatusTracker("active", lambda: own, lambda: clock.now)
    statuses.record_echo("stopped long ago", encode_echo(NodeRecord(), SLOW))
    log = FakeLog()
    health = SimpleNamespace(report=DiskReport(own.disk_latency_seconds, own.is_disk_hung))
    handover = DatabaseDiskHandover(log, health, statuses.list_peer_disks)
    for clock.now in range(100, 115):
        for number, status in enumerate(standbys):
            statuses.record_echo(f"standby {number}", encode_echo(NodeRecord(), status))
        await handover.check(clock.now)
    assert log.is_active is not is_released
