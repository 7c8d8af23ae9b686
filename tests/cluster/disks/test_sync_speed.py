"""`SyncSpeed` decides whether syncs run on the event loop or on a thread."""

from strongroom_cluster.disks.sync_speed import MEAN_SECONDS_MAX, SYNC_WINDOW_SIZE, SyncSpeed


def record_syncs(*seconds: float) -> SyncSpeed:
    speed = SyncSpeed()
    for duration in seconds:
        speed.record_sync(duration)
    return speed


def test_new_disk_is_assumed_fast() -> None:
    assert not SyncSpeed().is_slow


def test_disk_is_slow_when_the_mean_sync_time_exceeds_the_limit() -> None:
    assert record_syncs(*[MEAN_SECONDS_MAX * 1.1] * SYNC_WINDOW_SIZE).is_slow
    assert not record_syncs(*[MEAN_SECONDS_MAX * 0.9] * SYNC_WINDOW_SIZE).is_slow


def test_occasional_slow_fsync_does_not_classify_the_disk_as_slow() -> None:
    assert not record_syncs(*[0.0003, 0.0003, 0.0003, 0.005] * SYNC_WINDOW_SIZE).is_slow


def test_disk_is_reported_as_slow_after_stalled_fsyncs_until_it_recovers() -> None:
    speed = record_syncs(*[0.0003] * SYNC_WINDOW_SIZE, 0.3, 0.3)
    assert speed.is_slow
    for _ in range(SYNC_WINDOW_SIZE):
        speed.record_sync(0.0003)
    assert not speed.is_slow
