"""A wrong clock is reported and corrected, and never makes a recovery silently return another state."""

from datetime import datetime

import pytest
from support.harness.clusters.backups import DAY, list_secrets, running_backed_up_node

from strongroom_node.backup.log_archive.histories import list_histories

pytestmark = pytest.mark.integration


@pytest.fixture
async def node(tmp_path):
    async with running_backed_up_node(tmp_path) as node:
        yield node


@pytest.mark.parametrize("meanwhile", ["check", "archive", "settle"])
async def test_writes_after_a_clock_was_ahead_have_their_own_times(node, meanwhile):
    node.clock.advance(30 * DAY)
    await node.write("a")
    await getattr(node, meanwhile)()
    node.clock.advance(-30 * DAY)
    status = await node.settle()
    assert (status["recovery_result"], "in the future" in status["last_defect"]) == ("good", True)
    assert datetime.fromisoformat(status["next_snapshot_start"]).timestamp() <= node.clock() + DAY
    index = await node.write("b")
    await node.write("c")
    await node.settle()
    assert list_secrets(await node.recover(time=node.times[index])) == set("ab")
    assert list_secrets(await node.recover()) == set("abc")
    for _ in range(2):
        await node.settle(DAY)
    assert (await node.recover()).warnings == []


async def test_key_set_sorts_last_although_an_earlier_one_is_dated_in_the_future(node):
    await node.settle(30 * DAY)
    await node.service.close()
    await node.settle(-30 * DAY)
    await node.service.close()
    await node.change_seal()
    await node.settle()
    (history,) = await list_histories(node.bucket)
    assert history.key_sets[-1] == node.service.get_progress("daily").key_set


async def test_restore_after_a_step_back_is_the_latest_state_and_a_repeated_time_has_a_warning(node):
    snapshot = await node.save()
    await node.write("discarded")
    await node.settle(DAY)
    node.clock.advance(-600)
    await node.restore(snapshot)
    await node.settle()
    index = await node.write("a")
    assert (await node.settle())["last_defect"].count("missing") == 0
    assert list_secrets(await node.recover()) == {"a"}
    assert "a clock was wrong" in (await node.recover(time=node.times[index])).warnings[0]


@pytest.mark.parametrize("cause", ["nothing", "restart", "clock step"])
async def test_target_among_estimated_times_has_a_warning(node, cause):
    node.bucket.is_down = True
    step_seconds = DAY if cause == "clock step" else 0
    node.clock.advance(step_seconds)
    await node.write("a")
    node.clock.advance(-step_seconds)
    target = node.clock()
    node.clock.advance(100)
    if cause == "restart":
        await node.restart()
    await node.write("b")
    node.bucket.is_down = False
    await node.settle()
    recovery = await node.recover(time=target)
    has_warning = any("are estimates" in warning for warning in recovery.warnings)
    assert (list_secrets(recovery), has_warning) == (({"a"}, False) if cause == "nothing" else (set(), True))
    assert not any("are estimates" in warning for warning in (await node.recover()).warnings)


@pytest.mark.parametrize("idle_seconds", [0, 3600])
async def test_later_write_that_a_slow_clock_dates_before_the_target_has_a_warning(node, idle_seconds):
    node.clock.advance(idle_seconds)
    index = await node.write("a")
    node.clock.advance(-600)
    await node.write("later")
    node.clock.advance(600)
    await node.settle()
    assert "later writes may be included" in (await node.recover(time=node.times[index])).warnings[0]
