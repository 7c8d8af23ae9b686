"""Each site uploads its own snapshots."""

import pytest
from support.fakes.object_store import MemoryObjectStore

from strongroom_node.backup.snapshots import opener
from strongroom_node.backup.snapshots.layout import list_snapshots

pytestmark = pytest.mark.integration

SCHEDULE = {"interval": "1h", "storage_type": "google-gcs", "google_gcs_bucket": "backups"}


async def test_primary_and_secondary_upload_separate_series_to_one_prefix(pair, monkeypatch):
    bucket = MemoryObjectStore()
    monkeypatch.setattr(opener, "open_bucket", lambda _bucket, _prefix: bucket)
    await pair.link()
    await pair.converge(pair.east, pair.west)
    for site in pair.sites:
        await site.request("update", "sys/storage/raft/snapshot-auto/config/daily", **SCHEDULE)
    schedulers = [site.cluster.auto_snapshots for site in pair.sites]
    await pair.until(lambda: all(scheduler.get_status("daily").verified_result for scheduler in schedulers))
    assert [scheduler.get_status("daily").verified_result for scheduler in schedulers] == ["good", "good"]
    series = {snapshot.series for snapshot in await list_snapshots(bucket)}
    assert series == {scheduler.get_series("daily") for scheduler in schedulers}
    assert len(series) == 2
