import asyncio
from contextlib import suppress

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until

from strongroom_cluster.database import appends, compaction
from strongroom_cluster.database.port import DatabaseRejected
from strongroom_cluster.database.snapshots import DatabaseSnapshots
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.snapshots.draft import CheckpointDraft
from strongroom_cluster.snapshots.staging import UNPACKED_DRAFT, create_staged_draft


def create_draft(store, records) -> CheckpointDraft:
    draft = create_staged_draft(store.restorer.directory, UNPACKED_DRAFT)
    draft.append(records)
    draft.finish()
    return draft


async def test_restore_replaces_the_state_on_every_node(harness: DatabaseHarness):
    for name in "ab":
        await harness.start(name)
    leader = await harness.leader()
    other = next(store for store in harness.stores.values() if store is not leader)
    index = await leader.log.propose(write("before", b"v"))
    assert await other.log.wait_until_applied(index, 10)
    draft = create_draft(leader, [(b"restored", bytes(8) + b"\x01w")])
    assert await leader.restorer.restore(draft) == index + 1
    next_index = await leader.log.propose(write("after", b"x"))
    assert next_index == index + 2
    assert await other.log.read_index() >= next_index
    late_node = await harness.start("c")
    for store in harness.stores.values():
        await wait_until(lambda store=store: store.applied_index >= next_index)
        records = {key: store.backend.get(key) for key in (b"before", b"restored", b"after")}
        assert records == {b"before": None, b"restored": bytes(8) + b"\x01w", b"after": leader.backend.get(b"after")}
    assert [store.log.store_generation for store in (leader, other, late_node)] == [1, 1, 1]
    assert not harness.failures


async def test_restore_on_a_standby_is_rejected(harness: DatabaseHarness):
    await harness.start("a")
    await harness.leader()
    standby = await harness.start("b", campaigns=False)
    draft = create_draft(standby, [(b"restored", bytes(8) + b"\x01w")])
    with pytest.raises(ProposalRejected):
        await standby.restorer.restore(draft)
    assert (await harness.sql("SELECT 1 FROM {states}")) == []


async def test_restore_is_rejected_if_another_node_may_have_been_active_during_the_upload(
    harness: DatabaseHarness, monkeypatch
):
    await harness.start("a")
    leader = await harness.leader()
    upload = leader.restorer._snapshots.upload

    async def upload_and_lead_again(*arguments, **options):
        term = leader.log.active_term
        monkeypatch.setattr(type(leader.log), "active_term", property(lambda _self: term + 2))
        return await upload(*arguments, **options)

    monkeypatch.setattr(leader.restorer._snapshots, "upload", upload_and_lead_again)
    with pytest.raises(ProposalRejected, match="leadership was interrupted"):
        await leader.restorer.restore(create_draft(leader, [(b"restored", bytes(8) + b"\x01w")]))
    assert leader.backend.get(b"restored") is None


async def test_restore_rejected_by_the_database_reports_the_cause(harness: DatabaseHarness, monkeypatch):
    await harness.start("a")
    leader = await harness.leader()

    async def reject(*_arguments):
        raise DatabaseRejected("permission denied for table")

    harness.wrap_operation(monkeypatch, "commit_snapshot", reject)
    with pytest.raises(ProposalRejected, match="permission denied for table"):
        await leader.restorer.restore(create_draft(leader, [(b"restored", bytes(8) + b"\x01w")]))
    await leader.log.propose(write("after", b"v"))
    assert leader.backend.get(b"restored") is None


async def test_snapshot_uploaded_for_a_pending_restore_survives_compaction(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 1 << 18, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    restore = leader.log.restore

    async def restore_after_compaction(state):
        await harness.sql("INSERT INTO {state} VALUES (1, 0, '')")  # a part of an incomplete snapshot
        while await harness.sql("SELECT 1 FROM {state} WHERE id = 1"):
            await leader.log.propose(write("k", bytes(1 << 17)))
        return await restore(state)

    monkeypatch.setattr(leader.log, "restore", restore_after_compaction)
    index = await leader.restorer.restore(create_draft(leader, [(b"restored", bytes(8) + b"\x01w")]))
    assert leader.applied_index >= index
    assert leader.backend.get(b"restored") == bytes(8) + b"\x01w"


async def test_leader_renews_its_lease_while_it_loads_a_restored_state(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(appends, "RENEW_INTERVAL_SECONDS", 0.05)
    await harness.start("a")
    leader = await harness.leader()
    load = DatabaseSnapshots.load

    async def load_slowly(*arguments, **options):
        async with asyncio.timeout(20):
            renewals = []
            while len(renewals) < 3:
                renewals += [row for row in await harness.sql("SELECT renewed FROM {lead}") if row not in renewals]
        return await load(*arguments, **options)

    monkeypatch.setattr(DatabaseSnapshots, "load", load_slowly)
    term = leader.log.active_term
    await leader.restorer.restore(create_draft(leader, [(b"restored", bytes(8) + b"\x01w")]))
    assert leader.log.active_term == term


async def test_leader_deposed_while_loading_a_restored_state_loads_it_once(harness: DatabaseHarness, monkeypatch):
    """As a follower it needs the same state, and both downloads would write to one directory."""
    monkeypatch.setattr(appends, "RENEW_INTERVAL_SECONDS", 0.05)
    leader = await harness.start("a")
    await harness.leader()
    fetch, fetches = DatabaseSnapshots._fetch, []

    async def fetch_slowly(states, session, state, directory):
        fetches.append(state)
        await harness.sql("UPDATE {lead} SET term = term + 1, holder = 'b', renewed = clock_timestamp()")
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                while len(fetches) == 1:
                    await asyncio.sleep(0.005)
        return await fetch(states, session, state, directory)

    monkeypatch.setattr(DatabaseSnapshots, "_fetch", fetch_slowly)
    records = [(b"restored%05d" % number, bytes(8) + b"\x01w" * 500) for number in range(5000)]
    index = await leader.restorer.restore(create_draft(leader, records))
    await wait_until(lambda: leader.applied_index >= index)
    assert len(fetches) == 1
    assert {key: leader.backend.get(key) for key, _ in records} == dict(records)
    assert not harness.failures
