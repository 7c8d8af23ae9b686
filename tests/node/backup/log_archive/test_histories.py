"""What a listing can recover, and the choice among a cluster's copies."""

import pytest
from support.fakes.object_store import MemoryObjectStore

from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.histories import list_histories
from strongroom_node.backup.log_archive.names import NO_PARENT, KeySetName, SegmentName, compute_snapshot_tag
from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.backup.snapshots.layout import Origin, Series, build_series_id

SOURCE = Series("cluster", "daily", build_series_id(1000, b"\xaa"))


def add_timeline(store, series: Series, time: int, index: int, steps: str) -> dict[str, str]:
    """Add a segment of one entry every 100 seconds, with a snapshot at each `S`. Return the names by kind and step."""
    names = {"keys": series.log_prefix + KeySetName(time * 10**6, "0" * 16).path}
    parent_id = NO_PARENT
    for number, step in enumerate(steps):
        now = time + 100 * number
        after = index + number
        tag = ""
        if step == "S":
            names[f"snapshot{number}"] = series.build_snapshot_name("vault", now, after, bytes(4))
            tag = compute_snapshot_tag(names[f"snapshot{number}"])
        segment = SegmentName(now * 10**6, f"{index:016x}", 1, after, after + 1, parent_id, f"{after:016x}", tag)
        names[f"segment{number}"] = series.log_prefix + segment.path
        parent_id = segment.id
    store.objects |= dict.fromkeys(names.values(), b"")
    return names


def build_copy(tag: bytes, origin: Origin | None, time: int = 2000) -> Series:
    return Series("cluster", "daily", build_series_id(time, tag, origin))


@pytest.mark.parametrize(
    ("deleted", "periods", "gap_count", "error"),
    [
        ("", [(1000, 1500)], 0, ""),
        ("snapshot0 segment0 segment1 segment2", [(1300, 1500)], 0, ""),
        ("snapshot3", [(1000, 1500)], 0, ""),
        ("segment0", [(1000, 1000), (1300, 1500)], 1, ""),
        ("segment1", [(1000, 1000), (1300, 1500)], 1, ""),
        ("segment4", [(1000, 1300)], 1, "is missing"),
        ("keys", [(1000, 1000), (1300, 1300)], 0, "no key set"),
    ],
)
async def test_history_has_the_periods_and_gaps_that_its_objects_leave(deleted, periods, gap_count, error):
    store = MemoryObjectStore()
    names = add_timeline(store, SOURCE, 1000, 10, "S..S..")
    for key in deleted.split():
        del store.objects[names[key]]
    (history,) = await list_histories(store)
    assert [(period.start_time, period.end_time) for period in history.periods] == periods
    assert (len(history.gaps), bool(history.error), error in history.error) == (gap_count, bool(error), True)


async def test_log_index_orders_timelines_whose_times_go_back():
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 5000, 10, "S..")
    add_timeline(store, SOURCE, 1000, 20, "S.")
    backup, _ = await choose_backup(store, RecoveryTarget())
    (plan,) = [plan async for plan in backup.iter_plans(store, RecoveryTarget())]
    (history,) = await list_histories(store)
    assert (plan.segments, history.last_index, plan.warnings) == (history.latest_plan.segments, 22, ())
    assert "a clock was wrong" in plan.clock_warnings[0]


@pytest.mark.parametrize(("origin", "time"), [(Origin("aa", 13), 2000), (Origin("aa", 13), 500), (None, 2000)])
async def test_copy_with_all_writes_of_its_source_is_chosen_with_a_warning_unless_it_is_named(origin, time):
    store = MemoryObjectStore()
    copy = build_copy(b"\xbb", origin, time)
    add_timeline(store, SOURCE, 1000, 10, "S..")
    add_timeline(store, copy, time, 5, "S")
    backup, (warning,) = await choose_backup(store, RecoveryTarget())
    assert (backup.series, f"-backup={SOURCE.name}" in warning) == (copy, True)
    assert (await choose_backup(store, RecoveryTarget(), copy.name))[1] == []


@pytest.mark.parametrize("origins", [[Origin("aa", 12)], [Origin("cc", 13)], [Origin("aa", 13), Origin("aa", 13)]])
async def test_histories_that_may_differ_are_shown_with_their_ends_and_none_is_chosen(origins):
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, "S..")
    for number, origin in enumerate(origins):
        add_timeline(store, build_copy(bytes([number]), origin), 2000, 50, "S")
    with pytest.raises(ArchiveError, match=r"(?s)several copies.*up to index 13.*up to index 51; a copy of"):
        await choose_backup(store, RecoveryTarget())
