"""The active node finds the members that the load balancer has lost, and no others. The clock is fake."""

import pytest

from strongroom_cluster.health.conditions import HEALTHY, Condition, NodeConditions
from strongroom_cluster.store import open_store
from strongroom_node.ha.balancer import SERIES_CONTACTS, SILENCE_SECONDS_MAX, BalancerContacts
from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore
from strongroom_node.ha.node_status import StatusTracker, build_status, encode_echo
from strongroom_node.runtime.cluster.balancer import BalancedNodes

ALL = "abc"
ROOT_KEY = bytes(32)


class Site:
    """Members with one-letter names, which share a store. Each second, the standbys send an echo."""

    def __init__(self, store):
        self.now = 1000.0
        self.records = NodeRecordStore(store.barrier, lambda: self.now)
        self.contacts = {}
        self.unhealthy = self.stopped = self.older = ""
        self.ever_lost = set()
        self.elect("a")

    async def start(self, names):
        for name in names:
            self.contacts[name] = BalancerContacts(self.now)
            await self.records.store_record(name, NodeRecord())

    def elect(self, name):
        """Make a node active. It has no echoes yet."""
        self.active = name
        self.statuses = StatusTracker(name, lambda: self._read_status(name), lambda: self.now)
        self.balanced_nodes = BalancedNodes(self.statuses, self.records, lambda: self.contacts)

    def _read_status(self, name):
        conditions = NodeConditions([Condition.READS_FAILING]) if name in self.unhealthy else HEALTHY
        balancer = None if name in self.older else self.contacts[name].build_status(self.now)
        return build_status(conditions, balancer=balancer)

    async def run(self, seconds, contacted, *, interval=1, count=1):
        """Let the balancer make `count` contacts with some nodes in each interval, and return the lost nodes."""
        for second in range(seconds):
            self.now += 1
            for name, contacts in self.contacts.items():
                if name in self.stopped:
                    continue
                for _ in range(count if name in contacted and second % interval == ord(name) % interval else 0):
                    contacts.record_contact(self.now)
                contacts.record_state(self.now, is_healthy=name not in self.unhealthy, is_active=name == self.active)
                self.statuses.record_echo(name, encode_echo(NodeRecord(), self._read_status(name)))
            await self.balanced_nodes.update_records()
            self.ever_lost.update(self.balanced_nodes.find_lost())
        return "".join(self.balanced_nodes.find_lost())


@pytest.fixture
async def store():
    store = open_store(None)
    await store.start()
    await store.barrier.keyring.initialize(ROOT_KEY)
    store.barrier.unseal(ROOT_KEY)
    yield store
    await store.close()


@pytest.fixture
async def site(store):
    site = Site(store)
    await site.start(ALL)
    return site


@pytest.mark.parametrize("contacted", ["ab", "bc", "a", "b"])
async def test_nodes_that_the_balancer_skips_are_lost_until_it_returns(site, contacted):
    await site.run(30, ALL)
    assert await site.run(19, contacted) == ""
    assert set(await site.run(1, contacted)) == set(ALL) - set(contacted)
    assert await site.run(1, ALL) == ""


async def test_former_leader_that_restarts_with_a_new_address_is_lost(site):
    await site.run(30, ALL)
    site.elect("b")
    await site.start("a")
    assert await site.run(20, "bc") == "a"


async def test_nothing_is_written_without_a_balancer_or_once_all_nodes_are_recorded(store, site):
    index = store.applied_index
    await site.run(60, "")
    assert store.applied_index == index
    await site.run(30, ALL)
    index = store.applied_index
    await site.run(60, ALL)
    assert store.applied_index == index
    assert not site.ever_lost


@pytest.mark.parametrize(("names", "overlap_seconds"), [("ab", 15), (ALL, 15), (ALL, 60)])
async def test_balancer_that_follows_the_active_node_loses_none(store, names, overlap_seconds):
    site = Site(store)
    await site.start(names)
    for successor in names[1:] + "a":
        await site.run(30, site.active)
        former = site.active
        site.elect(successor)
        await site.run(overlap_seconds, former + successor)
    await site.run(30, site.active)
    assert not site.ever_lost


async def test_only_standby_of_two_nodes_can_be_lost(store):
    site = Site(store)
    await site.start("ab")
    await site.run(30, "ab")
    assert await site.run(20, "a") == "b"


async def test_new_node_is_lost_only_after_the_balancer_has_used_it(site):
    await site.run(30, ALL)
    await site.start("d")
    assert await site.run(60, ALL) == ""
    await site.run(SERIES_CONTACTS, "abcd")
    assert await site.run(20, ALL) == "d"
    await site.records.delete_record("d")
    await site.start("d")
    assert await site.run(30, ALL) == ""


async def test_roll_loses_no_node(site):
    await site.run(30, ALL)
    for name in "bca":
        if name == site.active:
            site.elect("b")
        site.stopped = name
        await site.run(30, ALL)
        site.stopped = ""
        await site.start(name)
        await site.run(5, ALL.replace(name, ""), count=50)
        await site.run(5, ALL)
    assert not site.ever_lost


async def test_node_that_was_avoided_while_it_was_unhealthy_is_not_lost(site):
    await site.run(30, ALL)
    site.unhealthy = "c"
    await site.run(60, "ab")
    site.unhealthy = ""
    await site.run(2, "ab", count=50)
    await site.run(60, "")
    assert not site.ever_lost


@pytest.mark.parametrize("state", ["unhealthy", "stopped", "older"])
async def test_lost_node_is_not_listed_while_it_is_unhealthy_silent_or_rolled_back(site, state):
    await site.run(30, ALL)
    assert await site.run(30, "ab") == "c"
    setattr(site, state, "c")
    assert await site.run(6, "ab") == ""


async def test_stopped_balancer_or_one_with_rare_checks_loses_no_node(site):
    await site.run(30, ALL)
    await site.run(60, "")
    await site.run(180, ALL, interval=60, count=SERIES_CONTACTS - 1)
    assert not site.ever_lost


async def test_node_that_stays_out_of_the_balancer_for_a_week_is_no_longer_lost(site):
    await site.run(30, ALL)
    site.now += SILENCE_SECONDS_MAX - 21
    assert await site.run(21, "ab") == "c"
    assert await site.run(1, "ab") == ""


async def test_node_that_was_taken_out_of_the_balancer_stays_unlisted_after_a_moment_out_of_service(site):
    await site.run(30, ALL)
    site.now += 2 * SILENCE_SECONDS_MAX
    await site.run(30, "ab")
    site.unhealthy = "c"
    await site.run(2, "ab")
    site.unhealthy = ""
    assert await site.run(60, "ab") == ""
