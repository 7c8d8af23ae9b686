import asyncio

import pytest
from cluster.database.conftest import DatabaseHarness, until, write
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.database import compaction
from strongroom_cluster.database.compaction import is_snapshot_due
from strongroom_cluster.database.snapshots import PART_BYTES, DatabaseSnapshots, _split_into_parts
from strongroom_storage.entry import RESERVED
from strongroom_storage.errors import StoreCorrupt


@pytest.mark.integration
@given(st.lists(st.integers(0, 3 * PART_BYTES), max_size=4))
def test_parts_are_the_same_bytes(sizes):
    pieces = [bytes([number]) * size for number, size in enumerate(sizes)]
    parts = list(_split_into_parts(iter(pieces)))
    assert b"".join(parts) == b"".join(pieces)
    assert all(len(part) == PART_BYTES for part in parts[:-1])


def test_a_state_is_due_when_the_log_is_half_of_it():
    assert not is_snapshot_due(99, 0, 100)
    assert is_snapshot_due(100, 200, 100)
    assert not is_snapshot_due(100, 202, 100)


async def test_the_log_stays_short_and_a_new_node_gets_a_state(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_LOOK_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 3 << 20, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    for number in range(12):
        index = await leader.log.propose(write(f"k{number % 3}", b"%d" % number * (1 << 19)))

    async def count(what: str) -> int:
        return (await harness.sql(f"SELECT count(*) FROM {{{what}}}"))[0][0]

    async def write_more() -> int:
        """Wait for a snapshot that is due, so that the writes cannot outrun compaction on a slow database."""
        await until(lambda: not is_snapshot_due(leader.log.log_bytes, leader.backend.size_bytes(), 3 << 20))
        await asyncio.sleep(0.02)
        return await leader.log.propose(write("more", b"x" * (1 << 18)))

    while await count("log") > 9 or await count("states") != 1:
        index = await write_more()
    new = await harness.start("b", enters=False)
    assert new.applied_index >= index
    own = {key: record for key, record in leader.backend.scan_records(b"")(99) if not key.startswith(RESERVED)}
    assert own
    assert {key: new.backend.get(key) for key in own} == own
    # One that was away for long has a copy that the log does not continue.
    await harness.stop("b")
    for number in range(30):
        index = await leader.log.propose(write("k9", b"%d" % number * (1 << 18)))
    while (await harness.sql("SELECT min(index) FROM {log}"))[0][0] < index - 15:
        index = await write_more()
    new = await harness.start("b", enters=False)
    await until(lambda: new.applied_index >= index)
    assert new.backend.get(b"k9") == leader.backend.get(b"k9")
    assert not harness.failures


async def test_a_copy_whose_last_entry_nobody_knows_is_replaced(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    other = await harness.start("b", enters=False)
    index = await leader.log.propose(write("k", b"lost"))
    await until(lambda: other.applied_index == index)
    await harness.stop("b")
    # As after a failover that lost this entry, when the log was cut since: it goes on just behind the copy.
    await leader.log.propose(write("k", b"kept"))
    moment, at, term = leader.open_read_view()
    session = await leader._database.open()
    try:
        state = await leader._states.upload(session, moment.items(), at, term)
        await leader._states.commit(session, state)
    finally:
        moment.close()
        session.terminate()
    await harness.sql(f"DELETE FROM {{log}} WHERE index <= {index}")
    other = await harness.start("b", enters=False)
    assert other.log.era == 1
    assert other.backend.get(b"k")[9:] == b"kept"


async def test_a_log_without_a_beginning_is_refused(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    await leader.log.propose(write("k", b"v"))
    await leader.log.propose(write("k", b"v"))
    await harness.sql("DELETE FROM {log} WHERE index < 3")
    with pytest.raises(Exception, match="the database lacks entry 1"):
        await harness.start("b")


async def test_a_state_without_all_its_parts_is_refused(harness: DatabaseHarness):
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.sql("INSERT INTO {states} SELECT 1, max(index), max(term), 1 FROM {log}")
    await harness.sql("DELETE FROM {log}")
    with pytest.raises(StoreCorrupt, match=f"lacks parts of the state of entry {index}"):
        async with asyncio.timeout(60):
            await harness.start("b")


async def test_a_state_that_a_restore_breaks_off_is_written_later(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_LOOK_SECONDS", 0.02)
    monkeypatch.setattr(compaction, "_RETRY_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 1 << 18, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    put, broken_off = DatabaseSnapshots.upload, []

    async def replaced(states, session, records, at, term):
        if not broken_off:
            broken_off.append(at)
            leader.backend._close_read_views()  # as another state does that takes the store's place
        return await put(states, session, records, at, term)

    monkeypatch.setattr(DatabaseSnapshots, "upload", replaced)
    async with asyncio.timeout(60):
        while not await harness.sql("SELECT 1 FROM {states}"):
            await leader.log.propose(write("k", bytes(1 << 17)))
    assert broken_off
