"""What log compaction deletes, and what it retains."""

import asyncio
from contextlib import suppress

import pytest
from cluster.database.conftest import DatabaseHarness, write
from cluster.database.test_restore import create_draft
from support.harness.polling import wait_until

from strongroom_cluster.database import compaction, log_size
from strongroom_cluster.database.connector import DatabaseConnector
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalRejected

VALUE_BYTES = 1 << 19
RECORDS = [(b"restored", bytes(8) + b"\x01w")]


class CompactionTrigger:
    """Makes the leader compact its log once for each call."""

    def __init__(self, harness: DatabaseHarness, monkeypatch: pytest.MonkeyPatch) -> None:
        self._harness = harness
        self._is_due = False
        self.is_idle = asyncio.Event()
        harness.settings["trailing_entries"] = 0
        monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
        monkeypatch.setattr(compaction, "_RETRY_DELAY_SECONDS", 3600)
        monkeypatch.setattr(compaction, "is_snapshot_due", self._take_request)

    def _take_request(self, *_sizes) -> bool:
        is_due = self._is_due
        self._is_due = False
        if not is_due:
            self.is_idle.set()
        return is_due

    async def start(self) -> None:
        """Overwrite the only value, and request a compaction."""
        leader = await self._harness.leader()
        await leader.log.propose(write("k", bytes(VALUE_BYTES)))
        self.is_idle.clear()
        self._is_due = True

    async def run(self) -> None:
        await self.start()
        await wait_until(self.is_idle.is_set)


async def list_uploads(harness: DatabaseHarness) -> list[int]:
    return [row[0] for row in await harness.sql("SELECT DISTINCT id FROM {state}")]


async def test_parts_of_a_failed_upload_are_deleted_before_the_next_upload(harness: DatabaseHarness, monkeypatch):
    trigger = CompactionTrigger(harness, monkeypatch)
    monkeypatch.setattr(compaction, "_RETRY_DELAY_SECONDS", 0.02)
    await harness.start("a")
    await harness.sql("INSERT INTO {state} VALUES (1, 0, '')")  # left by a former leader
    upload_counts = []

    async def lose_response(_session, put_part):
        await put_part()
        upload_counts.append(len(await list_uploads(harness)))
        raise DatabaseUnreachable("the connection was lost")

    harness.wrap_operation(monkeypatch, "put_part", lose_response)
    for _ in range(3):
        await trigger.run()
    assert upload_counts == [1, 1, 1]


@pytest.mark.parametrize("is_rejected", [False, True])
async def test_repeated_restores_leave_one_snapshot(harness: DatabaseHarness, monkeypatch, is_rejected):
    monkeypatch.setattr(compaction, "_POLL_INTERVAL_SECONDS", 0.02)
    await harness.start("a")
    leader = await harness.leader()
    index = await leader.restorer.restore(create_draft(leader, RECORDS))

    async def reject(*_arguments):
        raise DatabaseRejected("the disk is full")

    if is_rejected:
        harness.wrap_operation(monkeypatch, "commit_snapshot", reject)
        with pytest.raises(ProposalRejected):
            await leader.restorer.restore(create_draft(leader, RECORDS))
    else:
        index = await leader.restorer.restore(create_draft(leader, RECORDS))
    async with asyncio.timeout(20):
        while len(await list_uploads(harness)) > 1:
            await asyncio.sleep(0.02)
    new_node = await harness.start("b", campaigns=False)
    assert (new_node.applied_index, new_node.backend.get(b"restored")) == (index, RECORDS[0][1])


async def test_restore_that_starts_during_a_deletion_keeps_its_parts(harness: DatabaseHarness, monkeypatch):
    trigger = CompactionTrigger(harness, monkeypatch)
    await harness.start("a")
    leader = await harness.leader()
    restores = []
    is_uploaded = asyncio.Event()
    is_deleted = asyncio.Event()

    async def delete_during_restore(_session, delete):
        if restores:
            return await delete()
        restores.append(asyncio.ensure_future(leader.restorer.restore(create_draft(leader, RECORDS))))
        with suppress(TimeoutError):
            await asyncio.wait_for(is_uploaded.wait(), 0.5)
        has_deleted = await delete()
        is_deleted.set()
        return has_deleted

    async def upload_before_deletion(_session, put_part):
        await put_part()
        is_uploaded.set()
        await is_deleted.wait()

    harness.wrap_operation(monkeypatch, "delete_orphaned_parts", delete_during_restore)
    harness.wrap_operation(monkeypatch, "put_part", upload_before_deletion)
    await trigger.start()
    await wait_until(lambda: restores)
    await restores[0]
    assert leader.backend.get(b"restored") == RECORDS[0][1]


async def test_compactor_that_is_stopped_while_it_connects_uploads_nothing(harness: DatabaseHarness, monkeypatch):
    trigger = CompactionTrigger(harness, monkeypatch)
    await harness.start("a")
    leader = await harness.leader()
    open_session = DatabaseConnector.open
    compaction_tasks = []

    async def close_session(session, _reclaim_space):
        session.terminate()

    async def stop_while_connecting(connector):
        session = await open_session(connector)
        if asyncio.current_task().get_name() == "database compaction":
            compaction_tasks.append(asyncio.current_task())
            leader.log._compactor.stop()
        return session

    await wait_until(trigger.is_idle.is_set)
    harness.wrap_operation(monkeypatch, "reclaim_space", close_session)
    monkeypatch.setattr(DatabaseConnector, "open", stop_while_connecting)
    await trigger.start()
    await wait_until(lambda: compaction_tasks and compaction_tasks[0].done())
    assert await list_uploads(harness) == []


async def test_leader_commits_no_snapshot_during_a_silence_drill(harness: DatabaseHarness, monkeypatch):
    """The commit would renew the lease, so that the silence might end without a failover."""
    trigger = CompactionTrigger(harness, monkeypatch)
    old = await harness.start("a")
    await harness.leader()
    new = await harness.start("b")
    uploads = []

    async def isolate_during_upload(_session, put_part):
        old.set_isolated(is_isolated=True)
        uploads.append(await put_part())

    await wait_until(trigger.is_idle.is_set)
    harness.wrap_operation(monkeypatch, "put_part", isolate_during_upload)
    await trigger.start()
    await wait_until(lambda: uploads and new.log.is_active)
    assert not await harness.sql("SELECT id FROM {states}")


async def test_leader_does_not_renew_its_lease_for_a_cleanup_during_a_silence_drill(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    session = await leader._database.open()
    leader.set_isolated(is_isolated=True)
    try:
        with pytest.raises(DatabaseUnreachable, match="failover drill"):
            await leader._snapshots.delete_obsolete(session)
    finally:
        session.terminate()


async def test_retained_log_is_measured_in_batches_and_trimmed_to_its_size(harness: DatabaseHarness, monkeypatch):
    monkeypatch.setattr(log_size, "SCAN_ENTRIES_MAX", 4)
    trigger = CompactionTrigger(harness, monkeypatch)
    harness.settings["log_bytes_min"] = 1
    await harness.start("a")
    leader = await harness.leader()
    leader.history.retain(VALUE_BYTES + 10_500)
    for _ in range(20):
        index = await leader.log.propose(write("small", bytes(980)))
    await trigger.run()
    assert [tuple(row) for row in await harness.sql("SELECT min(index), max(index) FROM {log}")] == [
        (index - 9, index + 1)
    ]
