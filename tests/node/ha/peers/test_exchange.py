"""Members that exchange reports in memory. Each has its own clock, which its queries advance."""

import random
from functools import partial
from itertools import count, pairwise
from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from strongroom_cluster.disks.watch import DiskWatch
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.health.conditions import Condition, ConditionMonitor
from strongroom_cluster.health.slowness import Pace, SlownessJudge
from strongroom_node.ha.clock.monitor import ClockMonitor
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.ha.node_status import NodeStatus, StatusTracker
from strongroom_node.ha.peers.exchange import PeerExchange
from strongroom_node.ha.peers.pace import PaceMeter
from strongroom_node.runtime.cluster.participant import MemberParticipant

FAULTS = {
    "CPU": {"delay": 0.5, "pace": Pace(sync_seconds=0.1, cpu_wait_seconds=0.3)},
    "disk": {"pace": Pace(sync_seconds=0.4)},
    "link": {"loss": 0.15},
}
NO_FAULT = {"delay": 0.0, "loss": 0.0, "pace": Pace(), "condition": "", "is_frozen": False, "is_closed": False}


class Member:
    def __init__(self, cluster, name):
        self.set()
        self.name = name
        self.waited = 0.0
        self.echoes = []
        self.coordination = cluster
        self.store = SimpleNamespace(log=cluster, conditions=ConditionMonitor(), disk_watch=DiskWatch())
        self.store.peer_connections = SimpleNamespace(find_dial_error=self.find_dial_error)
        for condition in (Condition.DISK_HUNG, Condition.DISK_LOW, Condition.FORWARDING_FAILING):
            self.store.conditions.add_detector(condition, lambda condition=condition: self.condition == condition)
        self.statuses = StatusTracker(name, NodeStatus, lambda: cluster.now)
        self.participant = MemberParticipant(self, self, measure_sync=float, monotonic=lambda: cluster.now)
        clocks = ClockMonitor(NodeClock(lambda: cluster.now, lambda: cluster.now + self.waited), cluster)
        self.exchange = PeerExchange(
            clocks,
            lambda: {peer.name: partial(cluster.send, self, peer) for peer in cluster.nodes if peer is not self},
            self.participant,
        )

    def set(self, **faults):
        vars(self).update(NO_FAULT | faults)

    def measure(self, *_seconds, is_slow):
        return self.pace

    def find_dial_error(self, name):
        is_closed = any(node.is_closed for node in self.coordination.nodes if node.name == name)
        return f"cannot resolve {name}" if is_closed else ""

    def build_echo(self):
        return b"echo"

    def accept_echo(self, node_id, _payload):
        self.echoes.append(node_id)
        return True

    @property
    def is_slow(self):
        return Condition.SLOW in self.store.conditions.read()


class Cluster:
    """Also each member's log and coordination."""

    leader = "a"
    now = applied_index = query_count = 0

    def __init__(self, size, storage):
        self.quorum = size // 2 + 1 if storage == "raft" else 1
        self.members = SimpleNamespace(learners=set())
        self.nodes = [Member(self, name) for name in "abcde"[:size]]
        self.random = random.Random(1)

    def list_voters(self):
        return {node.name for node in self.nodes} - self.members.learners

    async def read_index(self):
        return 0

    async def send(self, source, target, _header, payload, timeout_seconds):
        self.query_count += 1
        if target.is_frozen or target.is_closed:
            source.waited += timeout_seconds
            raise (ForwardRejected if target.is_closed else ForwardOutcomeUnknown)("timeout")
        losses = sum(self.random.random() < source.loss + target.loss for _ in range(2))
        source.waited += source.delay + target.delay + 0.2 * losses
        return ForwardedResponse({}, target.exchange.handle_query(source.name, payload))

    async def run(self, seconds):
        """Return the names of the slow nodes in each second."""
        history = []
        for _ in range(seconds):
            self.now += 1
            for node in self.nodes:
                if not node.is_frozen:
                    node.participant.start_round(0.0)
                    await node.exchange.poll()
            history.append("".join(node.name for node in self.nodes if node.is_slow))
        return history


async def start_cluster(size=3, storage="raft"):
    cluster = Cluster(size, storage)
    await cluster.run(2)
    return cluster, *cluster.nodes


@pytest.mark.parametrize(("size", "storage"), [(3, "raft"), (3, "database"), (5, "raft")])
@pytest.mark.parametrize("cause", FAULTS)
async def test_slow_node_is_named_with_its_cause_until_it_recovers(cause, size, storage):
    cluster, a, b, *_ = await start_cluster(size, storage)
    a.set(**FAULTS[cause])
    history = await cluster.run(35)
    assert (set(history[:10]), set(history[20:])) == ({""}, {"a"})
    assert a.participant.has_healthy_majority
    assert b.statuses.find_peer_conditions("a") == {"slow"}
    assert all(cause in node.participant.describe_slowness("a") for node in (a, b))
    a.set()
    assert (await cluster.run(14))[-1] == ""


@pytest.mark.parametrize(
    "fault",
    [{"delay": 0.07}, {"loss": 0.01}, {"delay": 1.5, "pace": Pace(0.0, 0.5, is_busy=True)}, {"is_closed": True}],
    ids=["distant", "rare-loss", "busy", "firewall"],
)
async def test_node_is_not_slow(fault):
    cluster, a, *_ = await start_cluster()
    a.set(**fault)
    assert set(await cluster.run(40)) == {""}


@pytest.mark.parametrize(("delay", "slow"), [(0.25, ""), (1.0, "a")])
async def test_constant_delay_counts_only_if_no_distance_explains_it(delay, slow):
    cluster = Cluster(3, "raft")
    cluster.nodes[0].set(delay=delay)
    assert (await cluster.run(15))[-1] == slow


async def test_busy_nodes_do_not_blame_an_idle_one():
    cluster, a, b, _ = await start_cluster()
    for node in (a, b):
        node.set(delay=0.5, pace=Pace(is_busy=True))
    assert set(await cluster.run(20)) == {""}


@pytest.mark.parametrize(("size", "slow_count", "slow"), [(3, 2, ""), (3, 3, ""), (5, 2, "ab"), (5, 3, ""), (5, 5, "")])
@pytest.mark.parametrize("cause", ["CPU", "disk"])
async def test_only_a_minority_is_slow_even_if_the_cause_reaches_the_nodes_in_turn(cause, size, slow_count, slow):
    cluster, *nodes = await start_cluster(size)
    history = []
    for fault in (FAULTS[cause], {}):
        for node in nodes[:slow_count]:
            node.set(**fault)
            history += await cluster.run(1)
        history += await cluster.run(15)
    assert max(history, key=len) == slow


@pytest.mark.parametrize("fault", [{"is_frozen": True}, {"condition": "disk_hung", "pace": Pace(sync_seconds=9.0)}])
@pytest.mark.parametrize("seconds", [5, 20])
async def test_node_does_not_return_from_an_outage_as_slow(fault, seconds):
    cluster, a, b, _ = await start_cluster()
    a.set(**fault)
    await cluster.run(seconds)
    assert b.statuses.list_silent_peers() == ({"a"} if a.is_frozen and seconds > 5 else set())
    a.set()
    assert set(await cluster.run(10)) == {""}


@pytest.mark.parametrize("fault", [FAULTS["disk"], {"is_frozen": True}, {"condition": "disk_low"}])
async def test_raft_node_is_not_slow_unless_the_faster_voters_form_a_quorum(fault):
    cluster, a, b, _ = await start_cluster()
    a.set(**FAULTS["disk"])
    b.set(**fault)
    assert set(await cluster.run(30)) == {""}


@pytest.mark.parametrize(("cause", "slow"), [("disk", "a"), ("CPU", "a"), ("link", "")])
async def test_one_of_two_database_nodes_is_slow_only_by_its_own_measurements_and_stays_in_service(cause, slow):
    cluster, a, _ = await start_cluster(2, "database")
    a.set(**FAULTS[cause])
    assert (await cluster.run(25))[-1] == slow
    assert not a.participant.has_healthy_majority


@pytest.mark.parametrize(("sync_seconds", "slow"), [(0.06, ""), (0.16, "a")])
async def test_slow_node_returns_at_a_delay_that_would_not_have_made_it_slow(sync_seconds, slow):
    cluster, a, *_ = await start_cluster()
    a.set(**FAULTS["disk"])
    await cluster.run(20)
    a.set(pace=Pace(sync_seconds))
    history = await cluster.run(330)
    assert (set(history[:300]), set(history[310:])) == ({"a"}, {slow})


async def test_slow_node_returns_only_if_the_others_become_slow_for_long():
    cluster, a, *others = await start_cluster()
    a.set(**FAULTS["disk"])
    await cluster.run(15)
    for node in others:
        node.set(**FAULTS["disk"])
    assert set(await cluster.run(9)) == {"a"}
    assert (await cluster.run(5))[-1] == ""


async def test_slow_node_returns_to_service_when_another_fails():
    cluster, a, b, _ = await start_cluster()
    a.set(**FAULTS["disk"])
    await cluster.run(15)
    b.set(condition="disk_hung")
    await cluster.run(1)
    assert not a.participant.has_healthy_majority


@pytest.mark.parametrize(("onset_seconds", "expected_count"), [(0, 1), (60, 2)])
async def test_leadership_does_not_circle_if_its_own_work_slows_any_disk(onset_seconds, expected_count):
    cluster, *nodes = await start_cluster()
    handover_count = elected_at = 0
    for _ in range(150):
        for node in nodes:
            is_slowed = node.name == cluster.leader and cluster.now >= elected_at + onset_seconds
            node.set(**FAULTS["disk"] if is_slowed else {})
        if await cluster.run(3) == [cluster.leader] * 3:
            handover_count += 1
            elected_at = cluster.now
            cluster.leader = nodes[handover_count % 3].name
    assert handover_count == expected_count


@pytest.mark.parametrize(("causes", "slow"), [(["CPU"], "b"), (["link"], "b"), (["disk", "CPU"], "")])
async def test_successor_is_excused_only_if_it_starts_with_the_former_leaders_cause(causes, slow):
    cluster, a, b, _ = await start_cluster()
    a.set(**FAULTS["disk"])
    await cluster.run(15)
    cluster.leader = "b"
    a.set()
    for cause in causes:
        b.set(**FAULTS[cause])
        history = await cluster.run(25)
    assert history[-1] == slow


def test_lasting_longer_route_becomes_the_nodes_distance():
    judge = SlownessJudge()
    votes = []
    for second in range(180):
        judge.record_sample("a", [0.2 if second else 0.0], Pace())
        judge.record_sample("b", [0.0], Pace())
        judge.vote({"a", "b"}, Pace(), None, second)
        votes.append(judge.slow_peers)
    assert (votes[60], votes[-1]) == ({"a"}, set())


async def test_node_that_is_fast_only_without_clients_returns_ever_less_often():
    cluster, _, b, _ = await start_cluster()
    history = []
    for _ in range(200):
        b.set(**{} if b.is_slow else FAULTS["disk"])
        history += await cluster.run(1)
    returns = [second for second, pair in enumerate(pairwise(history)) if pair == ("b", "")]
    assert [later - earlier for earlier, later in pairwise(returns)] == pytest.approx([41, 71], abs=2)


async def test_idle_cluster_sends_one_query_to_each_peer_and_an_echo_in_every_second_one_to_the_leader():
    cluster, a, b, _ = await start_cluster()
    await cluster.run(8)
    assert (cluster.query_count, a.echoes, b.echoes) == (60, ["b", "c"] * 5, [])
    assert b.participant.is_delivering_echoes
    a.is_closed = True
    await cluster.run(2)
    assert not b.participant.is_delivering_echoes


async def test_malformed_query_is_rejected():
    _, a, *_ = await start_cluster()
    with pytest.raises(ForwardRejected, match="malformed"):
        a.exchange.handle_query("b", b"")


@pytest.mark.parametrize("is_voter", [True, False])
async def test_only_a_voter_reports_that_it_can_replace_a_node_with_a_tolerable_condition(is_voter):
    cluster, a, *_ = await start_cluster()
    cluster.members.learners = set() if is_voter else {"a"}
    report = a.participant.build_query("b", (0.0, None))
    assert (report.conditions, report.is_healthy) == ((), is_voter)
    a.store.conditions.add_detector("forwarding_failing", lambda: True)
    expected = replace(report, conditions=("forwarding_failing",), is_healthy=False)
    assert a.participant.build_query("b", (0.0, None)) == expected


@pytest.mark.parametrize(
    ("cpu_share", "timer_delay", "is_busy"), [(0.1, 1.0, False), (0.2, 0.0, False), (0.14, 0.1, True), (0.6, 0.0, True)]
)
def test_node_is_busy_only_if_it_gets_cpu_time(cpu_share, timer_delay, is_busy):
    meter = PaceMeter(count().__next__, count(0, cpu_share).__next__)
    paces = [meter.measure(0.4, timer_delay, is_slow=False) for _ in range(3)]
    assert paces[-1] == Pace(0.4, timer_delay, is_busy)


def test_slow_node_without_clients_still_notices_its_cpu_quota():
    meter = PaceMeter(count(0, 0.1).__next__, count(0, 0.001).__next__)
    assert "95 ms for a CPU" in [meter.measure(0.0, 0.0, is_slow=True) for _ in range(3)][-1].cause


async def test_one_late_response_makes_all_nodes_probe_for_a_limited_time():
    cluster, a, *_ = await start_cluster()
    a.participant.record_round_trips("b", [0.2])
    await cluster.run(1)
    assert all(node.participant.has_suspect for node in cluster.nodes)
    await cluster.run(16)
    assert not any(node.participant.has_suspect for node in cluster.nodes)


@pytest.mark.parametrize(("delays", "slow_peers"), [([0.02, 0.08], {"a"}), ([0.08, 0.08], set())])
def test_steady_delay_of_another_peer_excuses_retransmissions_but_its_jitter_does_not(delays, slow_peers):
    judge = SlownessJudge()
    for delay in delays * 8:
        judge.record_sample("a", [0.0, 0.22], Pace())
        judge.record_sample("b", [0.0, delay], Pace())
    judge.vote({"a", "b"}, Pace(), None, 0.0)
    assert judge.slow_peers == slow_peers


@pytest.mark.parametrize(("fault", "count"), [("is_closed", 4), ("is_frozen", 0)])
async def test_peer_that_only_sends_is_logged_and_a_stopped_one_is_not(fault, count):
    cluster, _, b, _ = await start_cluster()
    b.set(**{fault: True})
    with capture_logs() as logs:
        await cluster.run(25)
    reasons = [line["reason"] for line in logs if line["event"] == "cannot reach the cluster port of a running peer"]
    assert reasons == ['node "b": cannot resolve b'] * count


async def test_active_node_learns_why_a_standby_cannot_connect_to_it():
    cluster, a, b, _ = await start_cluster()
    assert a.participant.describe_forwarding_error("b") == ""
    a.set(is_closed=True)
    b.set(condition=Condition.FORWARDING_FAILING)
    await cluster.run(1)
    assert [node.participant.describe_forwarding_error("b") for node in (a, b)] == ["cannot resolve a"] * 2
