import asyncio
from contextlib import suppress

import pytest
from cluster.database.conftest import DatabaseHarness, until, write

from strongroom_cluster.database import appends, compaction
from strongroom_cluster.database.port import DatabaseRejected
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.snapshots.staging import BUILT, StageDraft


def drafted(store, records) -> StageDraft:
    draft = StageDraft(store.restoration.folder, BUILT)
    draft.append(records)
    draft.finish()
    return draft


async def test_a_restored_state_takes_the_place_of_everything_on_every_node(harness: DatabaseHarness):
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    other = next(store for store in harness.stores.values() if store is not leader)
    index = await leader.log.propose(write("before", b"v"))
    assert await other.log.wait_until_applied(index, 10)
    draft = drafted(leader, [(b"restored", bytes(8) + b"\x01w")])
    assert await leader.restoration.restore(draft) == index + 1
    following = await leader.log.propose(write("after", b"x"))
    assert following == index + 2
    assert await other.log.read_index() >= following
    late = await harness.start("c")
    for store in harness.stores.values():
        await until(lambda store=store: store.applied_index >= following)
        found = {key: store.backend.get(key) for key in (b"before", b"restored", b"after")}
        assert found == {b"before": None, b"restored": bytes(8) + b"\x01w", b"after": leader.backend.get(b"after")}
    assert [store.log.era for store in (leader, other, late)] == [1, 1, 1]
    assert not harness.failures


async def test_a_standby_restores_nothing(harness: DatabaseHarness):
    await harness.start("a")
    await harness.leader()
    standby = await harness.start("b", enters=False)
    draft = drafted(standby, [(b"restored", bytes(8) + b"\x01w")])
    with pytest.raises(ProposalRejected):
        await standby.restoration.restore(draft)
    assert (await harness.sql("SELECT 1 FROM {states}")) == []


async def test_a_restore_that_the_database_rejects_names_the_cause(harness: DatabaseHarness, monkeypatch):
    await harness.start("a")
    leader = await harness.leader()

    async def reject(*_arguments):
        raise DatabaseRejected("permission denied for table")

    harness.wrap_operation(monkeypatch, "commit_snapshot", reject)
    with pytest.raises(ProposalRejected, match="permission denied for table"):
        await leader.restoration.restore(drafted(leader, [(b"restored", bytes(8) + b"\x01w")]))
    await leader.log.propose(write("after", b"v"))
    assert leader.backend.get(b"restored") is None


async def test_a_state_that_is_about_to_be_restored_outlives_a_cleaning(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_LOOK_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 1 << 18, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    restore = leader.log.restore

    async def later(state):
        await harness.sql("INSERT INTO {state} VALUES (1, 0, '')")  # of a state that was never finished
        while await harness.sql("SELECT 1 FROM {state} WHERE id = 1"):
            await leader.log.propose(write("k", bytes(1 << 17)))
        return await restore(state)

    monkeypatch.setattr(leader.log, "restore", later)
    index = await leader.restoration.restore(drafted(leader, [(b"restored", bytes(8) + b"\x01w")]))
    assert leader.applied_index >= index
    assert leader.backend.get(b"restored") == bytes(8) + b"\x01w"


async def test_who_loads_a_restored_state_renews_its_lead_meanwhile(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(appends, "RENEW_INTERVAL_SECONDS", 0.05)
    await harness.start("a")
    leader = await harness.leader()
    load = DatabaseSnapshots.load

    async def slowly(*arguments, **more):
        async with asyncio.timeout(20):
            seen = []
            while len(seen) < 3:
                seen += [row for row in await harness.sql("SELECT renewed FROM {lead}") if row not in seen]
        return await load(*arguments, **more)

    monkeypatch.setattr(DatabaseSnapshots, "load", slowly)
    term = leader.log.active_term
    await leader.restoration.restore(drafted(leader, [(b"restored", bytes(8) + b"\x01w")]))
    assert leader.log.active_term == term


async def test_who_loses_its_lead_while_it_loads_a_restored_state_loads_it_once(harness: DatabaseHarness, monkeypatch):
    """It follows from then on, and lacks the same state; both would be written into one folder."""
    monkeypatch.setattr(appends, "RENEW_INTERVAL_SECONDS", 0.05)
    leader = await harness.start("a")
    await harness.leader()
    fetch, under_way = DatabaseSnapshots._fetch, []

    async def slowly(states, session, state, folder):
        under_way.append(state)
        await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b', renewed = clock_timestamp()")
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                while len(under_way) == 1:
                    await asyncio.sleep(0.005)
        return await fetch(states, session, state, folder)

    monkeypatch.setattr(DatabaseSnapshots, "_fetch", slowly)
    records = [(b"restored%05d" % number, bytes(8) + b"\x01w" * 500) for number in range(5000)]
    index = await leader.restoration.restore(drafted(leader, records))
    await until(lambda: leader.applied_index >= index)
    assert len(under_way) == 1
    assert {key: leader.backend.get(key) for key, _ in records} == dict(records)
    assert not harness.failures
