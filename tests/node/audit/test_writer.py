"""A record is acknowledged only if the spool has stored it."""

from types import SimpleNamespace

import pytest

from strongroom_node.audit.writer import AuditWriteFailed, SpoolWriter

RECORDS = [("device", b"{}")]


async def test_full_spool_accepts_only_urgent_records():
    written = []
    writer = SpoolWriter(SimpleNamespace(is_full=True, encode_records=list, write=written.extend), list)
    with pytest.raises(AuditWriteFailed):
        await writer.record(RECORDS)
    await writer.record(RECORDS, is_urgent=True)
    assert written == RECORDS


@pytest.mark.parametrize("is_on_thread", [False, True])
async def test_failed_write_is_not_acknowledged(is_on_thread):
    def fail(_records):
        raise OSError("input/output error")

    writer = SpoolWriter(SimpleNamespace(is_full=False, encode_records=list, write=fail, close=list), list)
    writer._sync_speed = SimpleNamespace(is_slow=is_on_thread)
    with pytest.raises(AuditWriteFailed):
        await writer.record(RECORDS)
    await writer.close()
