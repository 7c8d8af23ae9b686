"""What a listing can recover, and the choice among a cluster's copies."""

import pytest
from support.fakes.object_store import MemoryObjectStore

from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.histories import list_histories
from strongroom_node.backup.log_archive.names import NO_PARENT, KeySetName, SegmentName, compute_snapshot_tag
from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.backup.snapshots.layout import Origin, Series, build_series_id, format_timestamp
from strongroom_node.sdk.errors import SystemRejected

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


def add_orphaned_log(store, series: Series, time: int, index: int) -> None:
    del store.objects[add_timeline(store, series, time, index, "S.")["snapshot0"]]


COPY = build_copy(b"\xbb", Origin("aa", 11))
OTHER_SCHEDULE = Series("cluster", "hourly", SOURCE.series_id)
OTHER_CLUSTER = Series("other", "daily", COPY.series_id)
ORPHAN_CASES = {
    "copy": (COPY, 2000, 50, "", {}, True),
    "stored command": (COPY, 2000, 50, SOURCE.name, {}, True),
    "copy of a copy": (build_copy(b"\xcc", Origin("bb", 60)), 2000, 70, "", {}, True),
    "former clone": (build_copy(b"\xbb", Origin("aa", 0)), 2000, 50, "", {}, True),
    "no origin": (build_copy(b"\xbb", None), 2000, 50, "", {}, True),
    "clock behind": (build_copy(b"\xbb", Origin("aa", 11), 500), 500, 50, "", {}, True),
    "obsolete copy": (build_copy(b"\xbb", Origin("aa", 9), 500), 500, 50, "", {}, False),
    "obsolete predecessor": (build_copy(b"\xbb", None, 500), 500, 1, "", {}, False),
    "running predecessor": (build_copy(b"\xbb", None, 500), 2000, 1, "", {}, True),
    "time in the copy": (COPY, 3000, 50, "", {"time": 2000}, True),
    "time before the copy": (COPY, 2000, 50, "", {"time": 1999}, False),
    "reached index": (COPY, 2000, 50, "", {"index": 12}, False),
    "schedule ahead": (OTHER_SCHEDULE, 1200, 12, "", {}, True),
    "schedule level": (OTHER_SCHEDULE, 1200, 11, "", {}, False),
    "reached time": (OTHER_SCHEDULE, 1200, 12, "", {"time": 1200}, False),
    "unreached time": (OTHER_SCHEDULE, 1200, 12, "", {"time": 1201}, True),
    "other cluster": (OTHER_CLUSTER, 2000, 50, "", {}, True),
    "excluded cluster": (OTHER_CLUSTER, 2000, 50, "cluster/", {}, False),
}


@pytest.mark.parametrize("case", ORPHAN_CASES)
async def test_log_without_a_snapshot_is_reported_if_the_recovery_may_lack_its_writes(case):
    series, time, index, name_part, target, is_reported = ORPHAN_CASES[case]
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, "S..")
    add_orphaned_log(store, series, time, index)
    backup, warnings = await choose_backup(store, RecoveryTarget(**target), name_part)
    assert backup.series == SOURCE
    assert [series.name in warning for warning in warnings] == [True] * is_reported


@pytest.mark.parametrize("series", [COPY, OTHER_SCHEDULE, OTHER_CLUSTER])
async def test_key_set_alone_shows_a_later_history(series):
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, "S..")
    add_timeline(store, series, 2000, 50, "")
    backup, (warning,) = await choose_backup(store, RecoveryTarget())
    assert (series.name in warning, backup.is_superseded) == (True, series != OTHER_CLUSTER)


@pytest.mark.parametrize(("steps", "name_part", "index"), [("", "", None), ("S", COPY.name, None), ("S", "", 51)])
async def test_error_names_the_log_without_a_snapshot(steps, name_part, index):
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, steps)
    add_orphaned_log(store, COPY, 2000, 50)
    with pytest.raises(ArchiveError, match=f"the history {COPY.name}, .* cannot be recovered"):
        await choose_backup(store, RecoveryTarget(index=index), name_part)


async def test_denied_listing_of_other_logs_is_only_a_warning():
    class RestrictedStore(MemoryObjectStore):
        async def list_directories(self, _prefix):
            raise SystemRejected("status 403")

    store = RestrictedStore()
    add_timeline(store, SOURCE, 1000, 10, "S")
    _, warnings = await choose_backup(store, RecoveryTarget())
    assert warnings == ["the logs were not searched for a later history: status 403"]


@pytest.mark.parametrize(
    ("name_part", "deleted", "indexes"),
    [("", "", [20, 12, 10, 13]), ("hourly", "", [20, 13]), ("", "segment3", [20, 13])],
)
async def test_plans_of_the_selected_schedules_are_ordered_by_how_far_they_reach(name_part, deleted, indexes):
    store = MemoryObjectStore()
    names = add_timeline(store, SOURCE, 1000, 10, "S.S..")
    store.objects.pop(names.get(deleted), None)
    for time, index in ((1300, 13), (2000, 20)):
        store.objects[OTHER_SCHEDULE.build_snapshot_name("vault", time, index, bytes(4))] = b""
    backup, _ = await choose_backup(store, RecoveryTarget(), name_part)
    assert [plan.snapshot.index async for plan in backup.iter_plans(store, RecoveryTarget())] == indexes


@pytest.mark.parametrize(("last_time", "is_reported"), [(1400, False), (1401, True)])
async def test_overlapping_schedule_is_reported_once_the_named_one_is_overdue(last_time, is_reported):
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, "S.S")
    for time, index in ((1100, 11), (last_time, 20)):
        store.objects[OTHER_SCHEDULE.build_snapshot_name("vault", time, index, bytes(4))] = b""
    _, warnings = await choose_backup(store, RecoveryTarget(), SOURCE.name)
    assert [warning.endswith(OTHER_SCHEDULE.name) for warning in warnings] == [True] * is_reported


@pytest.mark.parametrize(
    ("first_time", "last_time", "is_reported"), [(1100, 1400, False), (1100, 1401, True), (1300, 1400, True)]
)
async def test_later_local_files_are_reported_as_a_possible_test(first_time, last_time, is_reported):
    store = MemoryObjectStore()
    for name, time in (("daily", 1000), ("daily", 1200), ("daily-bb", first_time), ("daily-bb", last_time)):
        store.objects[f"vault-{name}-{format_timestamp(time)}-{time}.snap"] = b""
    _, warnings = await choose_backup(store, RecoveryTarget(), "vault-daily")
    assert ["only a test" in warning for warning in warnings] == [True] * is_reported


@pytest.mark.parametrize("name", ["vault-daily", "vault-daily-bb", "vault-daily2", "staging-vault-daily"])
async def test_local_files_whose_name_only_contains_the_requested_one_are_reported(name):
    store = MemoryObjectStore()
    store.objects[f"{name}-{format_timestamp(1000)}-10.snap"] = b""
    _, warnings = await choose_backup(store, RecoveryTarget(), "vault-daily")
    assert [f"{name} was used" in warning for warning in warnings] == [True] * (name != "vault-daily")


@pytest.mark.parametrize("name_part", ["", SOURCE.name])
@pytest.mark.parametrize(("time", "is_reported"), [(1999, False), (2000, True), (2199, True)])
async def test_copy_that_ran_at_the_target_but_has_only_later_snapshots_is_reported(name_part, time, is_reported):
    store = MemoryObjectStore()
    add_timeline(store, SOURCE, 1000, 10, "S..")
    del store.objects[add_timeline(store, COPY, 2000, 50, "S.S")["snapshot0"]]
    _, warnings = await choose_backup(store, RecoveryTarget(time=time), name_part)
    assert [f"{COPY.name} has no snapshot" in warning for warning in warnings] == [True] * is_reported
