"""The active node of a database storage compares its health with that in the standbys' reports."""

from types import SimpleNamespace

import pytest

from strongroom_cluster.database.handover import DatabaseHandover
from strongroom_cluster.health.conditions import Condition, NodeConditions
from strongroom_cluster.health.handover import NodeReport
from strongroom_cluster.port import LeadershipState


def report(*conditions, latency=0.0):
    return NodeReport(NodeConditions(conditions), latency)


FAST = report()
SLOW = report(Condition.SLOW)
HUNG = report(Condition.DISK_HUNG, latency=5.0)
AUDIT = report(Condition.AUDIT_FAILING)
UNREADABLE = report(Condition.READS_FAILING)
CUT_OFF = report(Condition.FORWARDING_FAILING, latency=None)
OLDER = report(latency=None)


class FakeLog:
    state = LeadershipState.ACTIVE
    peer_addresses = ("b:1",)
    is_partitioned = False

    def __init__(self, own):
        self.now = 0
        self.conditions = SimpleNamespace(read=lambda: own.conditions)
        self.handover = DatabaseHandover(
            self, own, lambda: self.now, node_id="a", is_partitioned=lambda: self.is_partitioned
        )

    def watch_leader(self, listener):
        self.on_leader_change = listener

    def add_campaign_condition(self, condition):
        self.may_campaign = condition

    async def transfer_leadership(self):
        assert self.state is LeadershipState.ACTIVE
        self.state = LeadershipState.STANDBY


@pytest.mark.parametrize(
    ("own", "standbys", "is_released"),
    [
        (HUNG, [FAST, HUNG], True),
        (HUNG, [OLDER], True),
        (HUNG, [HUNG, HUNG], False),
        (HUNG, [], False),
        (SLOW, [FAST, FAST], True),
        (SLOW, [FAST, SLOW], True),  # the slow standby campaigns later
        (SLOW, [SLOW, SLOW], False),
        (SLOW, [], False),
        (FAST, [FAST], False),
        (AUDIT, [AUDIT, FAST], True),
        (AUDIT, [AUDIT, AUDIT], False),
        (AUDIT, [UNREADABLE], False),
        (UNREADABLE, [UNREADABLE, FAST], True),
        (UNREADABLE, [AUDIT], True),
        (UNREADABLE, [UNREADABLE, HUNG], False),
        (UNREADABLE, [], False),
        (FAST, [CUT_OFF, CUT_OFF], True),
        (FAST, [CUT_OFF], True),
        (FAST, [CUT_OFF, FAST], False),
        (report(Condition.QUARANTINED), [], True),
    ],
)
async def test_leadership_is_released_only_if_a_better_node_will_take_over(own, standbys, is_released):
    log = FakeLog(own)
    log.handover.list_peer_reports = lambda: {"stopped": SLOW._replace(age_seconds=100), **dict(enumerate(standbys))}
    for log.now in range(15):
        await log.handover.check()
    assert (log.state is LeadershipState.STANDBY) is is_released


async def test_leader_stays_if_a_standby_only_notices_each_database_outage_later():
    log = FakeLog(UNREADABLE)
    log.handover.list_peer_reports = lambda: {"b": FAST if log.now % 10 < 5 else UNREADABLE}
    for log.now in range(30):
        await log.handover.check()
    assert log.state is LeadershipState.ACTIVE


@pytest.mark.parametrize(
    ("own", "has_peers", "delay"),
    [
        (report(Condition.READS_FAILING), True, 0),
        (report(Condition.CLOCK_WRONG), True, 0.5),
        (SLOW, True, 0.5),
        (AUDIT, True, 1),
        (AUDIT, False, 0),
        (HUNG, True, None),
        (HUNG, False, 0),
        (report(Condition.QUARANTINED), True, None),
        (report(Condition.QUARANTINED), False, None),
    ],
)
def test_node_campaigns_later_the_worse_its_conditions_are(own, has_peers, delay):
    log = FakeLog(own)
    log.peer_addresses = ("b:1",) * has_peers
    log.now = 100
    log.on_leader_change(None)
    assert next((log.now - 100 for log.now in (100, 100.5, 101, 1000) if log.may_campaign()), None) == delay


@pytest.mark.parametrize(
    ("own", "standby", "partition", "releases"),
    [
        (FAST, FAST, range(10, 1000), [20]),
        (FAST, FAST, range(10, 20), []),
        (FAST, SLOW._replace(age_seconds=100), range(10, 1000), []),
        (UNREADABLE, FAST, range(10, 1000), []),
    ],
)
async def test_leader_that_loses_its_standbys_in_a_partition_releases_once(own, standby, partition, releases):
    log = FakeLog(own)
    log.handover.list_peer_reports = lambda: {} if log.now else {"b": standby}
    released_at = []
    for log.now in range(1000):
        log.is_partitioned = log.now in partition
        await log.handover.check()
        if log.state is LeadershipState.STANDBY:
            released_at.append(log.now)
            log.state = LeadershipState.ACTIVE
            log.on_leader_change("a")
    assert released_at == releases


@pytest.mark.parametrize(("last_leader", "delay"), [("a", 0), ("b", 3)])
def test_partitioned_node_campaigns_late_unless_it_was_the_leader(last_leader, delay):
    log = FakeLog(FAST)
    log.is_partitioned = True
    log.on_leader_change(last_leader)
    log.on_leader_change(None)
    assert next(log.now for log.now in range(10) if log.may_campaign()) == delay
