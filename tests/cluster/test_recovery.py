"""Choosing the source to recover from when a store is opened."""

import itertools
from pathlib import Path

import pytest

from strongroom_cluster.recovery import StateMarker, StoreDirectory, StoreSource, choose_store_source, read_boot_id
from strongroom_storage.errors import StoreCorrupt, StoreLocked

BOOT = "this boot"
CLEAN, KILLED = StateMarker(BOOT, is_clean=True), StateMarker(BOOT, is_clean=False)
CLEAN_BEFORE, POWER_LOST = StateMarker("another boot", is_clean=True), StateMarker("another boot", is_clean=False)


@pytest.mark.parametrize(
    ("marker", "checkpoint", "has_live", "journal_start", "expected"),
    [
        (None, None, False, None, StoreSource.FRESH),
        (KILLED, None, True, 1, StoreSource.LIVE),
        (KILLED, 50, True, 40, StoreSource.LIVE),
        (CLEAN, 50, True, 40, StoreSource.LIVE),
        (CLEAN_BEFORE, 50, True, 40, StoreSource.LIVE),
        (POWER_LOST, 50, True, 40, StoreSource.CHECKPOINT),
        (POWER_LOST, 50, True, 51, StoreSource.CHECKPOINT),
        (POWER_LOST, 50, True, 52, StoreCorrupt),
        (POWER_LOST, None, True, 1, StoreSource.JOURNAL),
        (POWER_LOST, None, True, 2, StoreCorrupt),
        (POWER_LOST, None, True, None, StoreCorrupt),
        (POWER_LOST, 50, True, None, StoreSource.CHECKPOINT),
        (KILLED, 50, False, 40, StoreSource.CHECKPOINT),
        (KILLED, None, False, 1, StoreSource.JOURNAL),
        (CLEAN, None, False, None, StoreCorrupt),
        (None, None, True, None, StoreCorrupt),
        (None, 50, True, 40, StoreSource.CHECKPOINT),
        (None, None, True, 1, StoreSource.JOURNAL),
    ],
)
def test_store_recovery_source_depends_on_the_state_marker_checkpoint_and_journal(
    marker: StateMarker | None, checkpoint: int | None, has_live: bool, journal_start: int | None, expected: object
) -> None:
    if expected is StoreCorrupt:
        with pytest.raises(StoreCorrupt, match="restore"):
            choose_store_source(marker, BOOT, checkpoint, has_live_store=has_live, journal_start=journal_start)
    else:
        assert (
            choose_store_source(marker, BOOT, checkpoint, has_live_store=has_live, journal_start=journal_start)
            is expected
        )


def test_live_store_is_trusted_only_after_a_clean_shutdown_or_in_the_same_boot() -> None:
    markers = (None, KILLED, CLEAN, CLEAN_BEFORE, POWER_LOST, StateMarker("", is_clean=False))
    for marker, checkpoint, first, boot in itertools.product(markers, (None, 5), (None, 1, 9), (BOOT, "")):
        try:
            source = choose_store_source(marker, boot, checkpoint, has_live_store=True, journal_start=first)
        except StoreCorrupt:
            continue
        if source is StoreSource.LIVE:
            assert marker is not None
            assert marker.is_clean or marker.boot == boot == BOOT
        assert source is not StoreSource.FRESH  # that would discard the existing data


def test_store_directory_is_locked_exclusively(tmp_path: Path) -> None:
    first = StoreDirectory(tmp_path / "store")
    with pytest.raises(StoreLocked, match="another process"):
        StoreDirectory(tmp_path / "store")
    first.unlock()
    first.unlock()
    StoreDirectory(tmp_path / "store").unlock()


def test_state_marker_round_trips_and_a_corrupt_one_counts_as_unclean(tmp_path: Path) -> None:
    directory = StoreDirectory(tmp_path)
    assert directory.read_marker() is None
    directory.write_state_marker(is_clean=True)
    assert directory.read_marker() == StateMarker(read_boot_id(), is_clean=True)
    for corrupt in (b"", b"{}", b"[]", b"\xff", b'{"boot": 1'):
        (tmp_path / "state").write_bytes(corrupt)
        assert directory.read_marker() == StateMarker("", is_clean=False)
    (tmp_path / "state").write_text('{"boot": "x", "is_clean": true, "format": 99}')
    with pytest.raises(StoreCorrupt, match="newer"):
        directory.read_marker()
    directory.unlock()
