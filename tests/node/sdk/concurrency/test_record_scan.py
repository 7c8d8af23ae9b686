import pytest
from support.harness.node import running_node
from support.samples.crowds import put_all

from strongroom_node.sdk.concurrency.record_scan import RecordScan


@pytest.mark.parametrize("is_applied", [True, False])
async def test_result_includes_the_changes_since_the_records_were_loaded(is_applied):
    async with running_node() as node:
        view = node.core.components.barrier.view("test/")
        await put_all(view, [("r/deleted", b"1"), ("r/off", b"2"), ("r/on", b"0"), ("r/same", b"3"), ("rx", b"9")])
        scan = RecordScan(view, "r/", int, select=bool)
        await scan.load()
        with view.transaction() as tx:
            tx.delete("r/deleted")
            for key, value in (("r/added", b"4"), ("r/off", b"0"), ("r/on", b"5")):
                tx.put(key, value)
            records = {} if is_applied else scan.finish(tx)
        await tx.commit()
        if is_applied:
            records = scan.finish()
        assert list(records.items()) == [("added", 4), ("on", 5), ("same", 3)]
