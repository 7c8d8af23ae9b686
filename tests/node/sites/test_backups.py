"""Each site uploads its own snapshots."""

import pytest
from structlog.testing import capture_logs
from support.fakes.object_store import MemoryObjectStore

from strongroom_node.backup.snapshots import opener
from strongroom_node.backup.snapshots.layout import list_snapshots
from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.errors import FrameInvalid

pytestmark = pytest.mark.integration

SCHEDULE = {"interval": "1h", "storage_type": "google-gcs", "google_gcs_bucket": "backups"}


async def test_primary_and_secondary_upload_separate_series_to_one_prefix(pair, monkeypatch):
    bucket = MemoryObjectStore()
    monkeypatch.setattr(opener, "open_bucket", lambda _bucket, _prefix: bucket)
    await pair.link()
    await pair.converge(pair.east, pair.west)
    for site in pair.sites:
        await site.request("update", "sys/storage/raft/snapshot-auto/config/daily", **SCHEDULE)
    schedulers = [site.cluster.snapshot_services.auto_snapshots for site in pair.sites]
    await pair.until(lambda: all(scheduler.get_status("daily").verified_result for scheduler in schedulers))
    assert [scheduler.get_status("daily").verified_result for scheduler in schedulers] == ["good", "good"]
    series = {snapshot.series for snapshot in await list_snapshots(bucket)}
    assert series == {scheduler.get_series("daily") for scheduler in schedulers}
    assert len(series) == 2


async def test_store_with_a_corrupt_record_is_copied_to_no_backup_and_no_site(pair):
    east, west = pair.east, pair.west
    await east.dr("primary/enable")
    barrier = east.store.barrier
    barrier.backend.apply([(b"logical/moved", barrier.backend.get(b"sys/policy/acl/default"))])
    with pytest.raises(FrameInvalid):
        barrier.read(b"logical/moved")
    with pytest.raises(Unavailable, match="logical/moved is corrupt"):
        await east.request("read", "sys/storage/raft/snapshot")
    with capture_logs() as logs:
        await pair.follow("enable", west, await pair.issue_token(east))
        await pair.until(lambda: "logical/moved is corrupt" in str(logs))
    barrier.backend.apply([(b"logical/moved", None)])
    await pair.converge(east, west)
