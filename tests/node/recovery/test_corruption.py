"""A corrupt backup gives the correct state, or an error that names the object and leaves the storage empty."""

import json
import shutil

import pytest
from support.samples.snapshot import SEAL_KEY
from support.takeover.recovery import format_seal, list_objects

from strongroom_node.backup.log_archive.names import parse_segment_name

pytestmark = pytest.mark.integration


async def create_backup(rig, name="old", address=None, **schedule):
    """Write two snapshots, and a segment with a write before and after the second. Return the last write's index."""
    async with rig.run_source(name, address=address, **schedule) as node:
        for step in ("archive", "take_snapshot", "archive", "archive"):
            index = await node.put("a", name)
            if step == "take_snapshot" or schedule.get("archive_log", True):
                await getattr(node, step)()
        return node, index


def flip_bit(path, _foreign):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def copy_neighbor(path, _foreign):
    others = [other for other in list_objects(path.parent, path.suffix) if other != path]
    path.write_bytes(others[0].read_bytes() if others else path.read_bytes() * 2)


CORRUPTIONS = {
    "truncated": lambda path, _foreign: path.write_bytes(path.read_bytes()[:-9]),
    "modified": flip_bit,
    "removed": lambda path, _foreign: path.unlink(),
    "duplicated": copy_neighbor,
    "foreign": lambda path, foreign: shutil.copy(list_objects(foreign, path.suffix)[-1], path),
}


@pytest.mark.parametrize("kind", CORRUPTIONS)
async def test_each_corrupt_object_gives_the_correct_state_or_an_error_that_names_it(rig, kind):
    (foreign := rig.folder / "foreign").mkdir()
    if kind == "foreign":
        await create_backup(rig, "other", foreign)
    _, index = await create_backup(rig)
    last_segment = list_objects(rig.backup, ".seg")[-1]
    failures = []
    for path in list_objects(rig.backup):
        content = path.read_bytes()
        CORRUPTIONS[kind](path, foreign)
        code, out, err = await rig.command("-yes", "-format=json")
        path.write_bytes(content)
        shutil.rmtree(rig.data, ignore_errors=True)
        if code == 0:  # a missing tail cannot be detected
            is_tail = kind == "removed" and path == last_segment
            assert (json.loads(out)["recovered"]["index"] >= index) != is_tail, path
            continue
        failures.append(path.suffix)
        if kind != "removed":
            assert path.name in err, err
        elif path.suffix == ".seg":  # only its successor knows of it
            assert parse_segment_name("/".join(path.parts[-3:])).id in err, err
        else:
            assert "/keys/ has no key set" in err, err
    assert set(failures) - {".keys"} == {".seg"}


async def test_error_for_a_gap_names_a_time_that_can_be_recovered(rig):
    old, _ = await create_backup(rig)
    flip_bit(list_objects(rig.backup, ".seg")[-1], None)
    time = (await rig.command("-yes"))[2].partition("the last time that can be reached is ")[2].strip()
    report = await rig.recover(f"-to-time={time}")
    assert report["recovered"]["index"] == sorted(old.times)[-2]
    assert (report["later"]["exact"], "are not known" in report["warnings"][-1]) == (False, True)


async def test_snapshots_without_a_log_fall_back_with_a_warning_but_not_for_a_wrong_key(rig):
    await create_backup(rig, archive_log=False)
    rig.backup = rig.folder / "old/snapshots/daily"  # such a schedule has the flat names of earlier releases
    first, second = list_objects(rig.backup, ".snap")
    code, _, err = await rig.command("-yes", seal=format_seal(SEAL_KEY[::-1]))
    assert (code, second.name in err, first.name in err) == (1, True, False)
    flip_bit(second, None)
    report = await rig.recover()
    assert (report["source"]["snapshot"].endswith(first.name), second.name in report["warnings"][0]) == (True, True)
    shutil.rmtree(rig.data)
    flip_bit(first, None)
    code, _, err = await rig.command("-yes")
    assert (code, second.name in err, first.name in err) == (1, True, True)


async def test_snapshot_of_another_cluster_with_the_same_seal_is_rejected_without_a_log(rig):
    (foreign := rig.folder / "foreign").mkdir()
    async with rig.run_source(), rig.run_source("other", address=foreign):
        shutil.rmtree(rig.backup / "log")
    [snapshot] = list_objects(rig.backup, ".snap")
    CORRUPTIONS["foreign"](snapshot, foreign)
    assert f"{snapshot.name} was replaced by one of another cluster" in (await rig.command("-yes"))[2]
