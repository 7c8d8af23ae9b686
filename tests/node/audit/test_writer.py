"""A record is acknowledged only if the spool has stored it."""

import threading
from types import SimpleNamespace

import pytest
from support.harness.faults.hung_disk import reach_deadline, wait_for_recovery

from strongroom_cluster.disks.watch import DiskWatch
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut, SpoolWriter

RECORDS = [("device", b"{}")]


async def test_full_spool_accepts_only_urgent_records():
    written = []
    writer = SpoolWriter(SimpleNamespace(is_full=True, encode_records=list, write=written.extend), list, DiskWatch())
    with pytest.raises(AuditWriteFailed):
        await writer.record(RECORDS)
    await writer.record(RECORDS, is_urgent=True)
    assert written == RECORDS


@pytest.mark.parametrize("is_on_thread", [False, True])
async def test_failed_write_is_not_acknowledged(is_on_thread):
    def fail(_records):
        raise OSError("input/output error")

    writer = SpoolWriter(SimpleNamespace(is_full=False, encode_records=list, write=fail, close=list), list, DiskWatch())
    writer._sync_speed = SimpleNamespace(is_slow=is_on_thread)
    with pytest.raises(AuditWriteFailed):
        await writer.record(RECORDS)
    await writer.close()


async def test_hung_write_fails_its_waiters_and_their_records_are_stored_when_the_disk_responds():
    gate = threading.Event()
    written = []

    def write(records):
        assert gate.wait(60)
        written.extend(records)

    disk_watch = DiskWatch()
    writer = SpoolWriter(SimpleNamespace(is_full=False, encode_records=list, write=write, close=list), list, disk_watch)
    writer._sync_speed.is_checkpointing = True
    in_flight = writer.record([("in flight", b"{}")])
    queued = writer.record([("queued", b"{}")])
    reach_deadline(disk_watch)
    for future in (in_flight, queued, writer.record([("rejected", b"{}")], is_urgent=True)):
        assert isinstance(future.error, AuditWriteTimedOut)
    gate.set()
    await wait_for_recovery(disk_watch)
    await writer.record([("later", b"{}")])
    await writer.close()
    assert [device for device, _ in written] == ["in flight", "queued", "later"]


@pytest.mark.parametrize("error", [RuntimeError("can't start new thread"), MemoryError()], ids=["thread", "memory"])
async def test_batch_that_cannot_start_fails_with_the_reason_and_the_next_one_is_written(monkeypatch, error):
    def fail(_):
        raise error

    written = []
    spool = SimpleNamespace(is_full=False, encode_records=list, write=written.extend, close=list)
    writer = SpoolWriter(spool, list, DiskWatch())
    with monkeypatch.context() as patch:
        patch.setattr(*((spool, "encode_records") if type(error) is MemoryError else (threading.Thread, "start")), fail)
        future = writer.record([("lost", b"{}")])
    with pytest.raises(AuditWriteFailed):
        await future
    assert writer.is_failing
    assert writer.failure_reason in {"can't start new thread", "MemoryError"}
    await writer.record(RECORDS)
    await writer.close()
    assert written == RECORDS
