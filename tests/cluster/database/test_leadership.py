"""The outcome of an append that the database rejects or does not respond to."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.database.decision import LeaderRow
from strongroom_cluster.database.leadership import LeaderLease
from strongroom_cluster.database.port import TERM_STEP_MAX, DatabaseUnreachable, EntryStatus
from strongroom_cluster.database.verifier_state import FAILOVER_TERM_STEP, Failover, VerifierState
from strongroom_cluster.errors import ProposalTimedOut
from strongroom_cluster.health.incidents import Incident, IncidentLog

TERM = 7


class FakeDatabase:
    """A connector, its session and a verifier. With an `entry`, an append gets no response and the log then has that."""

    is_open = True
    server_id = "first"
    state = VerifierState()
    applied_index = 0

    def __init__(self, entry=None):
        self.servers = SimpleNamespace(record_timeline=lambda _session: None)
        self.not_isolated = asyncio.Event()
        self.not_isolated.set()
        self.term = TERM - 1
        self.entry = entry
        self.holder = "a"
        self.incidents = IncidentLog()

    async def open_unverified(self):
        return self

    async def read_leader_row(self, **_options):
        return LeaderRow(self.term, self.holder, "a:1", 0.0, False, 0)

    async def compare(self, _session):
        return SimpleNamespace(row=await self.read_leader_row())

    def terminate(self):
        pass

    async def take_leadership(self, term, _address):
        return await self.advance_term(term, 0)

    async def advance_term(self, term, step_min):
        if term != self.term:
            return 0
        self.term += step_min + 1
        return self.term

    async def repair_leader_row(self, _row, term, _format):
        self.term = term
        return True

    async def renew(self, term, _index):
        return term == self.term

    async def append(self, term, _first, _entries):
        if self.entry is not None:
            raise DatabaseUnreachable("no response")
        return term == self.term

    async def find_entry(self, _index):
        return self.entry


async def acquire_lease(database):
    lease = LeaderLease(database, database, "a", "a:1")
    assert await lease.acquire(database, LeaderRow(TERM - 1, "", "", 0.0, False, 0))
    return lease


@pytest.mark.parametrize(("entry_term", "expected"), [(TERM, TERM), (TERM - 1, 0), (TERM + 1, 0), (None, 0)])
async def test_interrupted_append_counts_as_committed_only_if_the_stored_entry_has_the_leaders_term(
    entry_term, expected
):
    lease = await acquire_lease(FakeDatabase(EntryStatus(entry_term, False)))
    assert await lease.append(1, [b"x"]) == expected
    assert (lease.term, lease.first_term) == (TERM + 1, TERM)  # the old session is fenced


async def test_outcome_of_an_interrupted_append_is_unknown_only_if_the_entry_is_compacted():
    lease = await acquire_lease(FakeDatabase(EntryStatus(TERM, True)))
    assert await lease.append(1, [b"x"]) == TERM
    lease = await acquire_lease(FakeDatabase(EntryStatus(None, True)))
    with pytest.raises(ProposalTimedOut):
        await lease.append(1, [b"x"])


@pytest.mark.parametrize("entry", [None, EntryStatus(None, False)], ids=["rejected", "interrupted"])
async def test_append_after_a_leader_change_fails_and_the_old_leader_steps_down(entry):
    database = FakeDatabase(entry)
    lease = await acquire_lease(database)
    database.term += 1
    assert await lease.append(1, [b"x"]) == 0
    assert (lease.term, lease.first_term) == (0, 0)


@pytest.mark.parametrize(
    "change", [{"term": TERM - 1}, {"holder": ""}, {"state": VerifierState(highest_term=TERM + 1)}]
)
async def test_outcome_of_an_interrupted_append_is_unknown_if_no_later_term_fences_it(change):
    database = FakeDatabase(EntryStatus(None, False))
    lease = await acquire_lease(database)
    vars(database).update(change)
    with pytest.raises(ProposalTimedOut):
        await lease.append(1, [b"x"])
    assert lease.term == 0


async def test_lease_renewal_after_a_leader_change_makes_the_old_leader_step_down():
    database = FakeDatabase()
    lease = await acquire_lease(database)
    database.term += 1
    await lease.renew()
    assert lease.term == 0


async def test_standby_whose_disk_hangs_takes_over_only_if_it_has_no_peers(harness):
    await harness.start("a")
    leader = await harness.leader()
    standby = await harness.start("b")
    standby.log.peer_addresses = [leader.settings.address]
    standby.disk_watch.health.is_hung = True
    await leader.log.stop_campaigning()
    for _ in range(3):  # a read makes the standby poll, and it finds the leadership free
        await standby.log.read_index()
    assert not standby.log.is_active
    standby.log.peer_addresses = []
    await wait_until(lambda: standby.log.is_active)


@pytest.mark.parametrize(("failover_term", "exceeds_lost_terms"), [(TERM - 1, True), (TERM - 2, False), (None, False)])
async def test_first_term_after_a_failover_exceeds_those_of_a_silent_node(failover_term, exceeds_lost_terms):
    database = FakeDatabase()
    database.state = VerifierState(failover=failover_term and Failover(failover_term, ""))
    lease = LeaderLease(database, database, "a", "a:1")
    assert await lease.acquire(database, await database.read_leader_row())
    assert (lease.term > 10 * TERM_STEP_MAX) == exceeds_lost_terms


@pytest.mark.parametrize(
    ("server_id", "responders", "steps"), [("first", "bc", 0), ("second", "", 1), ("second", "b", 2)]
)
async def test_leader_that_continues_on_another_server_exceeds_the_terms_of_fewer_nodes(server_id, responders, steps):
    database = FakeDatabase(EntryStatus(TERM, False))
    lease = await acquire_lease(database)
    database.server_id = server_id
    database.state = VerifierState(responders=frozenset(responders))
    for _ in range(2):  # only the first reconnection changes the server
        await lease.append(1, [b"x"])
        assert (lease.term // FAILOVER_TERM_STEP, lease.first_term) == (steps, TERM)


@pytest.mark.parametrize(
    ("failover", "responders", "is_reported"),
    [
        (Failover(TERM - 1, "b"), "c", True),
        (Failover(TERM - 1, "b"), "b", False),
        (Failover(TERM - 1, "a"), "", False),
        (Failover(TERM - 1, ""), "", False),
        (Failover(TERM - 2, "b"), "", False),
    ],
)
async def test_first_leader_after_a_failover_reports_a_silent_former_leader(failover, responders, is_reported):
    database = FakeDatabase()
    database.state = VerifierState(failover=failover, responders=frozenset(responders))
    await acquire_lease(database)
    assert database.incidents.list_current() == ({Incident.LEADER_SILENT: 'node "b"'} if is_reported else {})
