"""`operator recover -list` shows what a recovery then does."""

import asyncio
import json
import shutil

import pytest
from support.takeover.recovery import list_objects, replace_recovery_keys, run_cli

pytestmark = pytest.mark.integration


async def run_list(rig, *flags):
    return await asyncio.to_thread(run_cli, ["operator", "recover", "-list", f"-from={rig.backup}", *flags], {})


async def list_backups(rig):
    code, out, err = await run_list(rig, "-format=json")
    assert code == 0, err
    return json.loads(out)["backups"]


async def test_list_has_the_gap_the_keys_and_periods_whose_ends_can_be_recovered(rig):
    async with rig.run_source() as node:
        for name in "abc":
            await node.put(name)
            await node.archive()
        await node.take_snapshot()
        await replace_recovery_keys(node)
        await node.archive()
    list_objects(rig.backup, ".seg")[2].unlink()
    [backup] = await list_backups(rig)
    assert (backup["default"], len(backup["periods"]), len(backup["gaps"])) == (True, 2, 1)
    assert [keys["opens_with"] for keys in backup["keys"]] == [["static seal"], ["static seal", "1 of 1 recovery keys"]]
    for period in backup["periods"]:
        assert (await rig.recover(f"-to-time={period['from']}"))["recovered"]["index"] >= period["first_index"]
        report = await rig.recover(f"-to-time={period['to']}")
        assert (report["recovered"]["index"], "not reached" in str(report)) == (period["last_index"], False)
    out = (await run_list(rig))[1]
    labels = [line.partition(":")[0] for line in out.splitlines()[:7]]
    assert labels == ["Backup", "Cluster", "Period", "Period", "Gap", "Keys", "Keys"]


async def test_schedule_that_got_a_log_archive_needs_no_choice(rig):
    async with rig.run_source(archive_log=False) as node:
        index = await node.put("a")
        await node.configure(archive_log=True)
        await node.take_snapshot()
    shutil.copytree(rig.folder / "old/snapshots/daily", rig.backup, dirs_exist_ok=True)
    files, series = sorted(await list_backups(rig), key=lambda backup: backup["default"])
    assert (files["cluster_id"], files["keys"][0]["opens_with"]) == (series["cluster_id"], ["static seal"])
    assert (await rig.recover())["recovered"]["index"] >= index
    assert (await rig.recover(f"-to-time={files['periods'][0]['to']}"))["recovered"]["index"] < index


async def test_earlier_files_of_another_cluster_need_a_choice(rig):
    async with rig.run_source("other", archive_log=False), rig.run_source() as node:
        await node.put("a")
        await node.take_snapshot()
    list_objects(rig.backup, ".snap")[0].unlink()
    shutil.copytree(rig.folder / "other/snapshots/daily", rig.backup, dirs_exist_ok=True)
    assert "A recovery needs -backup" in (await run_list(rig))[1]
    assert "different clusters" in (await rig.command())[2]


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("-yes", "does not apply"),
        ("-from=", "Specify -from"),
        (f"-from={__file__}", "snapshot inspect"),
        ("-backup=a", "has no scheduled snapshot"),
    ],
    ids=["yes", "no source", "file", "empty"],
)
async def test_invalid_input_is_rejected(rig, flag, message):
    code, _, err = await run_list(rig, flag)
    assert (code, message in err) == (1, True), err
