"""Monitors that query each other in memory, on clocks that the test sets."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec import msgpack
from support.harness.clocks import FakeClock
from support.harness.polling import wait_until

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardRejected
from strongroom_node.ha.clock import monitor as monitor_module
from strongroom_node.ha.clock.monitor import (
    QUERY_TIMEOUT_SECONDS,
    READING_TTL_SECONDS,
    UNCONFIRMED_DELAY_SECONDS,
    WRONG_CLOCK_GRACE_SECONDS,
    ClockMonitor,
)
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.ha.clock.vote import STEP_SETTLE_SECONDS
from strongroom_node.ha.peers.exchange import Participant, PeerExchange
from strongroom_node.ha.peers.report import PeerReport
from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.errors import BarrierSealed

YEAR = 365 * 86_400.0


class Member:
    """A node's monitor, and its log. Each node has booted at another time."""

    def __init__(self, cluster, name):
        self.skew = 0.0
        self.is_healthy = self.is_reachable = self.has_quorum = True
        self._cluster, self._name = cluster, name
        boot_time = cluster.time() - 1000 * (1 + len(cluster.members))
        self.clock = NodeClock(lambda: cluster.time() + self.skew, lambda: cluster.time() - boot_time)
        self.monitor = ClockMonitor(self.clock, self)
        self.exchange = PeerExchange(self.monitor, lambda: self.list_peers(), Participant())  # noqa: PLW0108

    def list_peers(self):
        return {name: member.respond for name, member in self._cluster.members.items() if name != self._name}

    async def read_index(self):
        if not self.has_quorum:
            raise ProposalRejected("no quorum")

    async def respond(self, _header, _payload, _timeout_seconds):
        if not self.is_reachable:
            raise ForwardRejected("unreachable")
        return ForwardedResponse({}, msgpack.encode(PeerReport(*self.monitor.read_times(), self.is_healthy)))

    @property
    def error_seconds(self):
        return self.clock.now() - self._cluster.time()


def create_cluster(names):
    cluster = SimpleNamespace(time=FakeClock(), members={})
    for name in names:
        cluster.members[name] = Member(cluster, name)
    return cluster, *cluster.members.values()


async def poll_after(cluster, member, seconds):
    cluster.time.advance(seconds)
    await member.exchange.poll()


@pytest.mark.parametrize("skew", [YEAR, -YEAR])
async def test_step_of_one_system_clock_never_reaches_the_time_in_use(skew):
    cluster, a, _, _ = create_cluster("abc")
    await a.exchange.poll()
    a.skew = skew
    assert a.error_seconds == 0
    await poll_after(cluster, a, 1)
    assert (a.error_seconds, a.monitor.is_trusted) == (0, True)
    health = a.monitor.describe_health()
    assert health == {"clock_skew_ms": skew * 1000, "server_time_utc": cluster.time() + skew}
    a.monitor.reset()
    assert (a.error_seconds, a.monitor.is_checked, a.monitor.is_trusted) == (skew, False, False)


async def test_worker_reads_the_time_that_the_core_process_set():
    cluster, a, _, _ = create_cluster("abc")
    worker_clock, cell = NodeClock(a.clock.read_system, a.clock.read_steady), memoryview(bytearray(8)).cast("d")
    for clock in (a.clock, worker_clock):
        clock.share_offset(cell)
    a.skew = -YEAR
    await a.exchange.poll()
    assert worker_clock.now() == cluster.time()


async def test_outvoted_clock_is_wrong_after_the_grace_period_until_it_is_corrected():
    cluster, a, b, _ = create_cluster("abc")
    a.skew, b.is_healthy = YEAR, False
    await a.exchange.poll()
    await poll_after(cluster, a, WRONG_CLOCK_GRACE_SECONDS - 1)
    assert not a.monitor.is_wrong
    await poll_after(cluster, a, 1)
    assert (a.monitor.is_wrong, a.monitor.has_healthy_peer) == (True, True)
    a.skew = 0
    await poll_after(cluster, a, 1)
    assert not a.monitor.is_wrong


async def test_peer_with_the_same_wrong_clock_does_not_count_as_healthy():
    cluster, a, b, *others = create_cluster("abcde")
    a.skew = b.skew = -YEAR
    for member in others:
        member.is_healthy = False
    for seconds in (0, WRONG_CLOCK_GRACE_SECONDS):
        await poll_after(cluster, a, seconds)
    assert (a.monitor.is_wrong, a.monitor.has_healthy_peer) == (True, False)
    assert [a.monitor.measure_skew_seconds(name) for name in "bcx"] == [-YEAR, 0, None]


@pytest.mark.parametrize("attribute", ["is_healthy", "is_reachable"])
async def test_node_with_a_wrong_clock_serves_the_right_time_if_no_other_can(attribute):
    cluster, a, b, c = create_cluster("abc")
    a.skew = YEAR
    await a.exchange.poll()
    for peer in (b, c):
        setattr(peer, attribute, False)
    await poll_after(cluster, a, YEAR)
    assert (a.error_seconds, a.monitor.has_healthy_peer, a.monitor.is_trusted) == (0, False, True)


async def test_reading_outlasts_a_lost_query_but_not_its_ttl():
    cluster, a, b = create_cluster("ab")
    await a.exchange.poll()
    b.is_reachable = False
    await poll_after(cluster, a, READING_TTL_SECONDS)
    assert a.monitor.measure_skew_seconds("b") == 0
    await poll_after(cluster, a, 1)
    assert a.monitor.measure_skew_seconds("b") is None


async def test_reading_that_was_delayed_by_a_pause_is_ignored():
    cluster, a, b = create_cluster("ab")

    async def respond_late(*arguments):
        response = await b.respond(*arguments)
        cluster.time.advance(QUERY_TIMEOUT_SECONDS + 1)
        return response

    a.list_peers = lambda: {"b": respond_late}
    await a.exchange.poll()
    assert a.monitor.measure_skew_seconds("b") is None


async def test_unreadable_node_records_leave_the_last_peers_in_use():
    cluster, a, _, _ = create_cluster("abc")
    await a.exchange.poll()

    def fail():
        raise BarrierSealed("stale keys")

    a.list_peers, a.skew = fail, YEAR
    await poll_after(cluster, a, 60)
    assert (a.error_seconds, a.monitor.measure_skew_seconds("b")) == (0, 0)


async def test_node_that_starts_cut_off_serves_nothing_until_it_has_compared_clocks(monkeypatch):
    monkeypatch.setattr(monitor_module, "REQUEST_WAIT_SECONDS_MAX", 0)
    cluster, a, b, c = create_cluster("abc")
    a.skew, a.has_quorum, b.is_reachable, c.is_reachable = -YEAR, False, False, False
    await poll_after(cluster, a, YEAR)
    with pytest.raises(Unavailable, match="not compared its clock"):
        await a.monitor.require_checked()
    assert not a.monitor.is_trusted
    b.is_reachable = c.is_reachable = True
    await a.exchange.poll()
    await a.monitor.require_checked()
    assert (a.error_seconds, a.monitor.is_trusted) == (0, True)


async def test_first_comparison_does_not_wait_for_a_silent_peer():
    _, a, b, _ = create_cluster("abc")
    a.list_peers = lambda: {"b": b.respond, "c": lambda *_arguments: asyncio.Event().wait()}
    poll = asyncio.ensure_future(a.exchange.poll())
    await a.monitor.require_checked()
    assert not poll.done()
    poll.cancel()


async def test_node_without_a_valid_report_serves_at_once_and_starts_scheduled_work_after_a_delay():
    cluster, a, _, c = create_cluster("abc")

    async def respond_with_an_error(*_arguments):
        return ForwardedResponse({"status": "400"}, b'{"errors":["the forwarded request has an unknown type"]}')

    c.is_reachable = False
    a.list_peers = lambda: {"b": respond_with_an_error, "c": c.respond}
    await a.exchange.poll()
    assert (a.monitor.is_checked, a.monitor.is_trusted) == (True, False)
    await poll_after(cluster, a, UNCONFIRMED_DELAY_SECONDS)
    assert a.monitor.is_trusted


@pytest.mark.parametrize("is_member", [False, True], ids=["joins", "returns"])
async def test_node_that_has_served_alone_keeps_its_time_when_a_wrong_clock_appears(is_member):
    cluster, a, b = create_cluster("ab")
    b.skew, b.is_reachable = YEAR, False
    if not is_member:
        del cluster.members["b"]
    for seconds in (0, UNCONFIRMED_DELAY_SECONDS):
        await poll_after(cluster, a, seconds)
    cluster.members["b"], b.is_reachable = b, True
    for _ in range(2):
        await poll_after(cluster, a, STEP_SETTLE_SECONDS)
        assert (a.error_seconds, a.monitor.is_disputed) == (0, True)


@pytest.mark.parametrize(("skew", "is_trusted"), [(YEAR, False), (-YEAR, True)])
async def test_dispute_outlasts_the_loss_of_the_peer_only_on_the_node_whose_clock_is_later(skew, is_trusted):
    cluster, a, b = create_cluster("ab")
    a.skew = skew
    await a.exchange.poll()
    b.is_reachable = False
    for _ in range(2):
        await poll_after(cluster, a, STEP_SETTLE_SECONDS)
        assert a.monitor.is_trusted == is_trusted
    del cluster.members["b"]
    await a.exchange.poll()
    assert a.monitor.is_trusted


async def test_two_nodes_that_differ_too_little_for_a_dispute_stay_with_the_later_clock():
    cluster, a, b = create_cluster("ab")
    b.skew = 60
    for _ in range(3):
        await poll_after(cluster, a, UNCONFIRMED_DELAY_SECONDS)
    assert (a.error_seconds, a.monitor.is_trusted) == (60, True)


async def test_clock_that_drifts_ahead_does_not_outvote_its_only_peer():
    cluster, a, b = create_cluster("ab")
    for b.skew in (0, 20, 40, 40, 40):
        for member in (a, b):
            await poll_after(cluster, member, WRONG_CLOCK_GRACE_SECONDS)
    assert not a.monitor.is_wrong


async def test_scheduled_work_stops_before_a_disputed_time_is_set_and_resumes_once_it_has_settled():
    cluster, a = create_cluster("a")
    events = []

    async def work():
        events.append(("started", a.error_seconds))
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            events.append(("stopped", a.error_seconds))

    task = asyncio.ensure_future(a.monitor.pause_while_untrusted(work)())
    await asyncio.sleep(0)
    assert not events
    await a.exchange.poll()
    await wait_until(lambda: events)
    a.skew = YEAR
    await a.exchange.poll()
    assert (a.error_seconds, a.monitor.describe_health()["clock_disputed"]) == (YEAR, True)
    await poll_after(cluster, a, STEP_SETTLE_SECONDS - 1)
    assert events == [("started", 0), ("stopped", 0)]
    await poll_after(cluster, a, 1)
    await wait_until(lambda: len(events) == 3)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert events[2:] == [("started", YEAR), ("stopped", YEAR)]


async def test_error_of_scheduled_work_reaches_its_supervisor():
    _, a = create_cluster("a")
    await a.exchange.poll()

    async def fail():
        raise BarrierSealed("sealed")

    with pytest.raises(BarrierSealed):
        await a.monitor.pause_while_untrusted(fail)()
