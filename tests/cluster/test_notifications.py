"""Whoever waits for a change of the log is woken once it is there, and not later than it said."""

import asyncio

from strongroom_cluster.notifications import LogNotifier
from strongroom_cluster.port import LeadershipState


def test_a_failed_node_stays_failed_and_each_state_is_reported_once() -> None:
    watchers, seen = LogNotifier(), []
    watchers.on_state.append(seen.append)
    for state in (
        LeadershipState.STANDBY,
        LeadershipState.ACTIVE,
        LeadershipState.ACTIVE,
        LeadershipState.FAILED,
        LeadershipState.STANDBY,
    ):
        watchers.set_state(state)
    assert seen == [LeadershipState.ACTIVE, LeadershipState.FAILED]


def test_only_another_leader_is_reported_as_one() -> None:
    watchers, leaders = LogNotifier(), []
    watchers.on_leader.append(leaders.append)
    watchers.set_leader("n1")
    watchers.set_state(LeadershipState.ACTIVE)
    watchers.set_leader("n1")
    watchers.set_leader(None)
    assert leaders == ["n1", None]


async def test_who_waits_is_woken_by_what_it_waits_for() -> None:
    watchers = LogNotifier()
    change = asyncio.ensure_future(watchers.wait_for_change(60))
    applied = asyncio.ensure_future(watchers.wait_for_index(5, 60))
    await asyncio.sleep(0)
    watchers.set_applied_index(4, print)
    watchers.set_leader("n1")
    await change
    assert not applied.done()
    watchers.set_applied_index(5, print)
    await applied
    await watchers.wait_for_index(9, 0)  # it waits no longer than it says
    await watchers.wait_for_change(0)
    watchers.set_applied_index(9, print)


def test_an_error_in_the_housekeeping_fails_the_node() -> None:
    watchers, failures = LogNotifier(), []
    watchers.on_applied.append(lambda index: 1 // (index - 7))
    watchers.set_applied_index(6, failures.append)
    watchers.set_applied_index(7, failures.append)
    watchers.set_applied_index(7, failures.append)
    assert [type(failure) for failure in failures] == [ZeroDivisionError]
