"""Recovery gives the exact state at the target, or an error that names the object at fault."""

import asyncio
import io
import os
import random
from functools import partial
from itertools import pairwise

import pytest
from msgspec.structs import replace
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.log_archive import build_sample, check_damaged_copy, recover, running_archiving_node

from strongroom_cluster.archive.unpack import read_archive_records
from strongroom_node.backup.log_archive.backups import choose_backup
from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap, SnapshotRejected
from strongroom_node.backup.log_archive.keys import unlock_archive
from strongroom_node.backup.log_archive.names import parse_segment_name
from strongroom_node.backup.log_archive.reader import LogReader
from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.backup.object_stores.store import StoredObject, read_object
from strongroom_node.backup.snapshots.layout import Series, format_timestamp, parse_snapshot
from strongroom_node.sdk.errors import SystemUnreachable

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def sample(tmp_path_factory):
    return asyncio.run(build_sample(tmp_path_factory.mktemp("sample")))


@pytest.fixture(scope="module")
def foreign_sample(tmp_path_factory):
    return asyncio.run(build_sample(tmp_path_factory.mktemp("foreign")))


def list_names(sample, suffix: str) -> list[str]:
    return sorted(name for name in sample.objects if name.endswith(suffix))


async def test_time_selects_the_last_write_before_it_within_a_segment(sample):
    indexes = sorted(sample.states)
    for previous, index in pairwise(indexes):
        exact = await sample.recover(time=sample.times[index])
        assert (exact.state, exact.reader.reached_time) == (sample.states[index], sample.times[index])
        assert previous <= (await sample.recover(time=sample.times[index] - 1e-6)).reader.reached_index < index


async def test_later_entries_are_exactly_those_after_the_target(sample):
    for index in sample.states:
        reader = (await sample.recover(index=index)).reader
        later = [entry async for entry in reader.read_later_entries()]
        assert min((entry.index for entry in later), default=index + 1) > index
        assert {entry.index: entry.time for entry in later if entry.index in sample.times} == {
            other: time for other, time in sample.times.items() if other > index
        }
        assert reader.segments_read == len(reader.plan.segments)


async def test_time_after_the_archive_gives_the_latest_state_but_a_later_index_is_an_error(sample):
    last = max(sample.states)
    recovery = await sample.recover(time=sample.times[last] + 3600)
    assert (recovery.state, recovery.reader.reached_time) == (sample.states[last], sample.times[last])
    with pytest.raises(ArchiveGap, match="the last time that can be reached is 2023-11-14T"):
        await sample.recover(index=last + 1)


DUPLICATE_DIGITS = {
    "duplicated earlier": "01",
    "duplicated later": "fe",
}  # the second is used if the name has the first


@pytest.mark.guarantee(label="G3")
@pytest.mark.parametrize("damage", ["truncated", "modified", "removed", *DUPLICATE_DIGITS, "foreign", "swapped"])
async def test_damaged_object_gives_a_correct_state_or_an_error_that_names_it(sample, foreign_sample, damage):
    for suffix in (".snap", ".keys", ".seg"):
        names = list_names(sample, suffix)
        for name, foreign_name, other_name in zip(
            names, list_names(foreign_sample, suffix), names[1:] + names[:1], strict=True
        ):
            objects, data = dict(sample.objects), sample.objects[name]
            middle = len(data) // 2
            if damage == "removed":
                del objects[name]
            elif digits := DUPLICATE_DIGITS.get(damage):
                objects[name[: -len(suffix) - 1] + digits[name[-len(suffix) - 1] == digits[0]] + suffix] = data
            else:
                objects[name] = {
                    "truncated": data[:middle],
                    "modified": data[:middle] + bytes([data[middle] ^ 1]) + data[middle + 1 :],
                    "foreign": foreign_sample.objects[foreign_name],
                    "swapped": sample.objects[other_name],
                }[damage]
            await check_damaged_copy(sample, objects)


async def test_damaged_snapshot_falls_back_to_an_earlier_one(sample, foreign_sample):
    name = list_names(sample, ".snap")[-1]
    first_content = sample.objects[list_names(sample, ".snap")[0]]
    for content in (b"", first_content, foreign_sample.objects[list_names(foreign_sample, ".snap")[-1]]):
        recovery = await sample.recover(sample.objects | {name: content})
        assert recovery.state == sample.states[max(sample.states)]
        assert name in recovery.rejections[0]


async def test_missing_segment_is_a_gap_that_names_the_last_reachable_time(sample):
    objects = dict(sample.objects)
    del objects[list_names(sample, ".seg")[-2]]
    with pytest.raises(ArchiveGap, match="is missing") as raised:
        await sample.recover(objects)
    recovery = await sample.recover(objects, time=raised.value.reachable_time)
    assert recovery.reader.plan.segments[-1].path in list_names(sample, ".seg")[-3]


async def test_snapshots_without_a_log_are_recovered_alone(sample):
    first, second = list_names(sample, ".snap")
    objects = {name: sample.objects[name] for name in (first, second)}
    latest = await sample.recover(objects)
    assert (latest.reader.plan.snapshot.name, latest.reader.plan.segments) == (second, ())
    earlier = await sample.recover(objects, time=latest.reader.reached_time - 1)
    assert earlier.reader.plan.snapshot.name == first


async def test_old_snapshot_under_a_new_name_is_not_taken_for_the_latest(sample):
    name = list_names(sample, ".snap")[0]
    renamed = name.replace("snapshot-20231114T", "snapshot-20231115T")
    recovery = await sample.recover(sample.objects | {renamed: sample.objects[name]})
    assert recovery.state == sample.states[max(sample.states)]
    with pytest.raises(SnapshotRejected, match="has another time"):
        await sample.recover({renamed: sample.objects[name]})


async def test_latest_state_lists_only_the_segments_since_the_latest_snapshot(sample):
    listed = []

    class RecordingStore(MemoryObjectStore):
        async def list(self, *arguments, **options):
            async for stored in super().list(*arguments, **options):
                listed.append(stored.name)
                yield stored

    store = RecordingStore()
    store.objects = sample.objects
    await recover(store, sample.unwrap)
    assert [name for name in listed if name.endswith(".seg")] == list_names(sample, ".seg")[3:]


async def test_recovered_copy_supersedes_its_source_only_from_its_first_snapshot():
    store = MemoryObjectStore()
    source, copy = (Series("cluster", "daily", f"{format_timestamp(start)}-00") for start in (1000, 2000))
    for series, started_at in ((source, 1000), (copy, 2000)):
        store.objects[series.build_snapshot_name("vault", started_at, 5, bytes(4))] = b""
    assert (await choose_backup(store, RecoveryTarget()))[0].series == copy
    assert (await choose_backup(store, RecoveryTarget(time=1999)))[0].series == source


async def test_log_is_not_read_before_its_snapshot_is_verified(sample):
    store = sample.create_store()
    plans = (await choose_backup(store, RecoveryTarget()))[0].iter_plans(store, RecoveryTarget())
    plan = await anext(plans)
    await plans.aclose()
    with pytest.raises(ArchiveError, match="must be verified"):
        await anext(LogReader(None, plan, None).read_entries())


async def test_snapshot_without_a_log_is_rejected_under_the_name_of_another_index(sample):
    name = list_names(sample, ".snap")[0]
    start, index, nonce = name.rsplit("-", 2)
    with pytest.raises(SnapshotRejected, match=f"it has index {index}"):
        await sample.recover({f"{start}-999-{nonce}": sample.objects[name]}, index=999)


@pytest.mark.parametrize(
    ("select", "has_keyring", "message"),
    [
        (lambda names: names[:1] + names[2:], True, "do not continue the snapshot"),
        (lambda names: names[2:] + names[:2], True, "do not continue the snapshot"),
        (lambda names: names[:2] + names[3:], True, "does not continue log/"),
        (lambda names: names, False, "without a keyring"),
    ],
    ids=["no anchor", "late start", "skipped segment", "no keyring"],
)
async def test_plan_that_a_caller_has_changed_is_rejected(sample, select, has_keyring, message):
    plan, store = (await sample.recover()).reader.plan, sample.create_store()
    names = [parse_segment_name(name.removeprefix(plan.log_prefix)) for name in list_names(sample, ".seg")]
    anchor_position = names.index(plan.anchor)
    keyring = (await unlock_archive(store, plan, sample.unwrap)).keyring if has_keyring else None
    changed_plan = replace(plan, segments=tuple(select(names[anchor_position - 1 :])))
    reader = LogReader(partial(read_object, store), changed_plan, keyring)
    snapshot = io.BytesIO(sample.objects[plan.snapshot.name])

    async def read():
        await reader.verify_snapshot(read_archive_records(snapshot, len, 1 << 30, bool))
        return [entry async for entry in reader.read_entries()]

    with pytest.raises(ArchiveError, match=message):
        await read()


async def test_outage_while_reading_is_not_reported_as_a_gap(sample):
    class FailingStore(MemoryObjectStore):
        def read(self, name):
            self.is_down = name == list_names(sample, ".seg")[-2]
            return super().read(name)

    store = FailingStore()
    store.objects = sample.objects
    with pytest.raises(SystemUnreachable):
        await recover(store, sample.unwrap)


async def test_time_within_the_second_before_a_snapshot_uses_an_earlier_one(node):
    index = await node.put("a")
    node.clock.advance(0.5)
    await node.put("b")
    node.clock.advance(-0.9)
    await node.take_snapshot()
    recovery = await node.recover(time=node.times[index] + 1.25)
    assert (recovery.state, "just after the target" in recovery.rejections[0]) == (node.states[index], True)
    del node.bucket.objects[node.list_objects(".snap")[0]]
    with pytest.raises(SnapshotRejected):
        await node.recover(time=node.times[index] + 1.25)


async def run_random_history(folder, seed: int, steps: int) -> None:
    """Apply random operations, then compare the recovery of each written index and time with the state it had."""
    generator = random.Random(seed)
    async with running_archiving_node(folder) as node:
        snapshot, keys_by_index, timeline_keys = await node.save(), {}, []
        for _ in range(steps):
            for _ in range(generator.randrange(3)):
                keys_by_index[await node.put(generator.choice("abc"), str(generator.random()))] = len(timeline_keys)
            node.clock.advance(1)
            step = generator.choice(["archive", "lose response", "fail over", "rotate", "rekey", "snapshot", "restore"])
            node.bucket.loses_responses = step == "lose response"
            if step in {"archive", "lose response", "restore"}:
                await node.archive()
            node.bucket.loses_responses = False
            if step == "fail over":
                await node.service.close()
            elif step == "rotate":
                await node.request("update", "sys/rotate")
            elif step == "rekey":
                await node.rekey()
                snapshot = await node.save()
            elif step == "restore":
                timeline_keys.append(node.create_unwrapper())
                await node.restore(snapshot)
            if step in {"snapshot", "restore"}:
                await node.take_snapshot()
        await node.archive()
        timeline_keys.append(node.create_unwrapper())
        for index, timeline in keys_by_index.items():
            for target in ({"index": index}, {"time": node.times[index]}):
                recovery = await recover(node.bucket, timeline_keys[timeline], **target)
                assert recovery.state == node.states[index], f"seed {seed}, {target}"
            assert recovery.decrypt()


@pytest.mark.parametrize("seed", range(2))
async def test_recovery_to_any_index_equals_the_state_at_that_index(tmp_path, seed):
    await run_random_history(tmp_path, seed, 20)


@pytest.mark.slow
@pytest.mark.parametrize("run", range(20))
async def test_recovery_to_any_index_after_a_long_random_history(tmp_path, run):
    await run_random_history(tmp_path, int(os.environ.get("STRONGROOM_SEED", "1")) * 100 + run, 60)


async def test_added_object_cannot_silently_hide_the_end_of_the_log(sample):
    """Object lock prevents deletions, but not an object whose name claims to supersede the last segment."""
    *prefix, path = list_names(sample, ".seg")[-1].split("/", 4)
    anchor = parse_segment_name(list_names(sample, ".seg")[3].split("/", 4)[4])
    decoy = parse_segment_name(path)._replace(time_micros=anchor.time_micros - 1, term=99, id="0" * 16)
    objects = sample.objects | {"/".join([*prefix, decoy.path]): b""}
    with pytest.raises(ArchiveGap, match=path):
        await sample.recover(objects)
    recovery = await sample.recover(objects, index=sorted(sample.states)[-3])
    assert "another history" in recovery.warnings[0]


async def test_copy_of_a_snapshot_that_is_dated_seconds_later_does_not_hide_its_log(sample):
    name = list_names(sample, ".snap")[-1]
    started_at = parse_snapshot(StoredObject(name, 0)).started_at
    renamed = name.replace(format_timestamp(started_at), format_timestamp(started_at + 59))
    recovery = await sample.recover(sample.objects | {renamed: sample.objects[name]})
    assert recovery.state == sample.states[max(sample.states)]
