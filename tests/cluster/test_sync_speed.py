"""When syncs leave the event loop, and come back."""

from strongroom_cluster.sync_speed import MEAN_SECONDS_MAX, SYNCS_REMEMBERED, SyncSpeed


def noted(*seconds: float) -> SyncSpeed:
    pace = SyncSpeed()
    for each in seconds:
        pace.record_sync(each)
    return pace


def test_a_new_disk_is_tried() -> None:
    assert not SyncSpeed().is_slow


def test_a_disk_that_is_always_a_little_too_slow() -> None:
    assert noted(*[MEAN_SECONDS_MAX * 1.1] * SYNCS_REMEMBERED).is_slow
    assert not noted(*[MEAN_SECONDS_MAX * 0.9] * SYNCS_REMEMBERED).is_slow


def test_a_fast_disk_on_a_busy_machine() -> None:
    assert not noted(*[0.0003, 0.0003, 0.0003, 0.005] * SYNCS_REMEMBERED).is_slow


def test_a_disk_that_stalls() -> None:
    pace = noted(*[0.0003] * SYNCS_REMEMBERED, 0.3, 0.3)
    assert pace.is_slow
    for _ in range(SYNCS_REMEMBERED):
        pace.record_sync(0.0003)
    assert not pace.is_slow
