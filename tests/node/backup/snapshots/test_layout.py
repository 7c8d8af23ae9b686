"""The names of a backup's objects."""

from support.fakes.object_store import MemoryObjectStore

from strongroom_node.backup.snapshots.layout import Series, StoredSnapshot, list_snapshots


async def test_snapshots_are_listed_with_their_series_index_and_time():
    store = MemoryObjectStore()
    series, copy = Series("cluster", "daily", "1"), Series("cluster", "daily", "10")
    first = series.build_snapshot_name("z", 200, 9, bytes(4))
    second = series.build_snapshot_name("a", 100, 10, bytes(4))  # the clock was set back
    copied = copy.build_snapshot_name("a", 300, 3, bytes(4))
    flat = "vault-snapshot-daily-19700101T000050Z-7.snap"
    others = (series.log_prefix + flat, series.snapshot_prefix + "notes", "a-19701301T000000Z-1.snap")
    store.objects = dict.fromkeys((first, second, copied, flat, *others), b"12")
    assert await list_snapshots(store, series) == [
        StoredSnapshot(first, 2, 200, 9, series),
        StoredSnapshot(second, 2, 100, 10, series),
    ]
    assert [(snapshot.name, snapshot.series) for snapshot in await list_snapshots(store)] == [
        (flat, None),
        (second, series),
        (first, series),
        (copied, copy),
    ]
