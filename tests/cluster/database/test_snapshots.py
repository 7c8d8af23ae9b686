import asyncio

import pytest
from cluster.database.conftest import DatabaseHarness, write
from cluster.database.test_restore import create_draft
from hypothesis import given
from hypothesis import strategies as st
from support.harness.faults.kill_points import record_kill_points, restore_image
from support.harness.polling import wait_until

from strongroom_cluster.database import compaction
from strongroom_cluster.database.compaction import is_snapshot_due
from strongroom_cluster.database.snapshots import PART_BYTES, DatabaseSnapshots, _split_into_parts
from strongroom_storage.entry import RESERVED_PREFIX
from strongroom_storage.errors import StoreCorrupt


@pytest.mark.integration
@given(st.lists(st.integers(0, 3 * PART_BYTES), max_size=4))
def test_snapshot_is_split_into_fixed_size_parts_without_changing_its_bytes(sizes):
    chunks = [bytes([number]) * size for number, size in enumerate(sizes)]
    parts = list(_split_into_parts(iter(chunks)))
    assert b"".join(parts) == b"".join(chunks)
    assert all(len(part) == PART_BYTES for part in parts[:-1])


def test_snapshot_is_due_when_the_log_is_half_the_state_size():
    assert not is_snapshot_due(99, 0, 100)
    assert is_snapshot_due(100, 200, 100)
    assert not is_snapshot_due(100, 202, 100)


async def test_log_is_compacted_and_a_new_node_loads_a_snapshot(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 3 << 20, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    for number in range(12):
        index = await leader.log.propose(write(f"k{number % 3}", b"%d" % number * (1 << 19)))

    async def count_rows(table: str) -> int:
        return (await harness.sql(f"SELECT count(*) FROM {{{table}}}"))[0][0]

    async def write_more() -> int:
        """Wait for a snapshot that is due, so that the writes cannot outrun compaction on a slow database."""
        await wait_until(lambda: not is_snapshot_due(leader.log.log_bytes, leader.backend.size_bytes(), 3 << 20))
        await asyncio.sleep(0.02)
        return await leader.log.propose(write("more", b"x" * (1 << 18)))

    while await count_rows("log") > 9 or await count_rows("states") != 1:
        index = await write_more()
    new = await harness.start("b", campaigns=False)
    assert new.applied_index >= index
    leader_records = {
        key: record for key, record in leader.backend.scan_records(b"")(99) if not key.startswith(RESERVED_PREFIX)
    }
    assert leader_records
    assert {key: new.backend.get(key) for key in leader_records} == leader_records
    # After a long downtime, the log no longer has the entries that follow the node's copy.
    await harness.stop("b")
    for number in range(30):
        index = await leader.log.propose(write("k9", b"%d" % number * (1 << 18)))
    while (await harness.sql("SELECT min(index) FROM {log}"))[0][0] < index - 15:
        index = await write_more()
    new = await harness.start("b", campaigns=False)
    await wait_until(lambda: new.applied_index >= index)
    assert new.backend.get(b"k9") == leader.backend.get(b"k9")
    assert not harness.failures


async def test_local_store_is_replaced_by_a_snapshot_if_its_last_entry_cannot_be_verified(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    other = await harness.start("b", campaigns=False)
    index = await leader.log.propose(write("k", b"lost"))
    await wait_until(lambda: other.applied_index == index)
    await harness.stop("b")
    # Simulate a failover that lost this entry, followed by compaction: the log starts right after the copy.
    await leader.log.propose(write("k", b"kept"))
    read_view, snapshot_index, term = leader.open_read_view()
    session = await leader._database.open()
    try:
        state = await leader._snapshots.upload(session, read_view.items(), snapshot_index, term)
        await leader._snapshots.commit(session, state)
    finally:
        read_view.close()
        session.terminate()
    await harness.sql(f"DELETE FROM {{log}} WHERE index <= {index}")
    other = await harness.start("b", campaigns=False)
    assert other.log.store_generation == 1
    assert other.backend.get(b"k")[9:] == b"kept"


@pytest.mark.parametrize("is_power_cut", [False, True], ids=["kill", "power cut"])
async def test_kill_at_any_step_of_loading_a_snapshot_loses_nothing(harness: DatabaseHarness, is_power_cut: bool):
    await harness.start("a")
    leader = await harness.leader()
    directory = (await harness.start("b", campaigns=False)).directory
    await leader.log.propose(write("k", b"replaced"))
    await harness.stop("b")
    await leader.restorer.restore(create_draft(leader, [(b"k", bytes(9) + b"restored")]))
    with record_kill_points(directory) as images:
        await harness.start("b", campaigns=False)
    assert sum((image / "loading").exists() for image in images) >= 5
    for image in images:
        await harness.stop("b")
        restore_image(image, directory, is_power_cut=is_power_cut)
        assert (await harness.start("b", campaigns=False)).backend.get(b"k")[9:] == b"restored"
    assert not harness.failures


async def test_log_without_its_first_entries_is_rejected(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    await leader.log.propose(write("k", b"v"))
    await leader.log.propose(write("k", b"v"))
    await harness.stop("a")  # it would repair the log
    await harness.sql("DELETE FROM {log} WHERE index < 3")
    with pytest.raises(Exception, match="the database lacks entry 1"):
        await harness.start("b")


async def test_snapshot_with_missing_parts_is_rejected(harness: DatabaseHarness):
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    await harness.sql("INSERT INTO {states} SELECT 1, max(index), max(term), 1 FROM {log}")
    await harness.sql("DELETE FROM {log}")
    with pytest.raises(StoreCorrupt, match=f"lacks parts of the snapshot at index {index}"):
        async with asyncio.timeout(60):
            await harness.start("b")


async def test_snapshot_interrupted_by_a_restore_is_retried(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(compaction, "_RETRY_DELAY_SECONDS", 0.02)
    harness.settings = {"log_bytes_min": 1 << 18, "trailing_entries": 5}
    await harness.start("a")
    leader = await harness.leader()
    upload, interrupted = DatabaseSnapshots.upload, []

    async def upload_during_restore(states, session, records, index, term):
        if not interrupted:
            interrupted.append(index)
            leader.backend._close_read_views("the store was replaced")
        return await upload(states, session, records, index, term)

    monkeypatch.setattr(DatabaseSnapshots, "upload", upload_during_restore)
    async with asyncio.timeout(60):
        while not await harness.sql("SELECT 1 FROM {states}"):
            await leader.log.propose(write("k", bytes(1 << 17)))
    assert interrupted


@pytest.mark.parametrize(("attribute", "value"), [("is_active", True), ("is_suspect", lambda: True)])
async def test_log_is_not_compacted_from_a_corrupt_copy(harness: DatabaseHarness, monkeypatch, attribute, value):
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
    await harness.start("a")
    leader = await harness.leader()
    attempts = []

    def report_due(*sizes):
        attempts.append(sizes)
        return True

    async def count_snapshots_after_attempt():
        attempts.clear()
        await wait_until(lambda: len(attempts) > 1)
        return (await harness.sql("SELECT count(*) FROM {states}"))[0][0]

    monkeypatch.setattr(compaction, "is_snapshot_due", report_due)
    monkeypatch.setattr(leader.handover, "check", lambda: asyncio.sleep(0))  # it leads until the handover completes
    with monkeypatch.context() as patch:
        patch.setattr(leader.quarantine, attribute, value)
        assert not await count_snapshots_after_attempt()
    assert await count_snapshots_after_attempt()
