"""A restore archives the writes that it discards, reports what it does to backups, and replaces corrupt records."""

import pytest
from support.harness.clusters.backups import list_secrets, running_backed_up_node
from support.harness.raft_node import Body

from strongroom_storage.entry import INDEX

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


async def test_write_during_the_upload_of_a_restored_snapshot_is_archived(tmp_path):
    class SlowBody(Body):
        async def __aiter__(self):
            await node.write("a")
            async for chunk in super().__aiter__():
                yield chunk

    async with running_backed_up_node(tmp_path) as node:
        await node.request("update", SNAPSHOT, upload=SlowBody(await node.save()))
        assert list_secrets(await node.recover()) == {"a"}


async def test_restore_warns_that_it_reverts_the_settings_of_a_local_schedule(tmp_path):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        snapshot = await node.save()
        await node.configure(archive_log=False, retain=30)
        response = await node.request("update", SNAPSHOT, upload=Body(snapshot))
        assert "earlier settings, including retain: daily" in str(response.headers)


async def test_restore_warns_that_a_restored_hold_pauses_the_backups(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        await node.core.components.takeover_hold.start({}, node.clock())
        response = await node.request("update", SNAPSHOT, upload=Body(await node.save()))
        assert "backups are paused" in str(response.headers)


@pytest.mark.parametrize("prefix", [b"namespaces/id/", b"core/raft/snapshot-"])
async def test_restore_replaces_corrupt_records(tmp_path, prefix):
    async with running_backed_up_node(tmp_path) as node:
        await node.request("update", "sys/namespaces/team")
        snapshot = await node.save()
        records = [item for item in node.store.backend.scan_records(prefix)(10) if item[0].startswith(prefix)]
        assert records
        # Another index invalidates the cached value.
        node.store.backend.apply([(key, INDEX.pack(0) + record[INDEX.size : -1]) for key, record in records])
        await node.restore(snapshot, exact=prefix == b"namespaces/id/")
        assert await node.request("read", "sys/namespaces/team")
        assert (await node.settle())["recovery_result"] == "good"
