"""`LogNotifier` wakes a waiter when its change happens or its timeout expires."""

import asyncio

from strongroom_cluster.notifications import LogNotifier, NotifyingLog
from strongroom_cluster.port import LeadershipState


def test_failed_state_is_final_and_each_state_change_is_reported_once() -> None:
    notifier, states = LogNotifier(), []
    notifier.on_state.append(states.append)
    for state in (
        LeadershipState.STANDBY,
        LeadershipState.ACTIVE,
        LeadershipState.ACTIVE,
        LeadershipState.FAILED,
        LeadershipState.STANDBY,
    ):
        notifier.set_state(state)
    assert states == [LeadershipState.ACTIVE, LeadershipState.FAILED]


def test_leader_is_reported_only_when_it_changes() -> None:
    notifier, leaders = LogNotifier(), []
    notifier.on_leader.append(leaders.append)
    notifier.set_leader("n1")
    notifier.set_state(LeadershipState.ACTIVE)
    notifier.set_leader("n1")
    notifier.set_leader(None)
    assert leaders == ["n1", None]


async def test_waiter_wakes_on_its_own_condition_or_timeout() -> None:
    notifier = LogNotifier()
    change = asyncio.ensure_future(notifier.wait_for_change(60))
    applied = asyncio.ensure_future(notifier.wait_for_index(5, 60))
    await asyncio.sleep(0)
    notifier.set_applied_index(4, print)
    notifier.set_leader("n1")
    await change
    assert not applied.done()
    notifier.set_applied_index(5, print)
    await applied
    await notifier.wait_for_index(9, 0)  # returns when the timeout expires
    await notifier.wait_for_change(0)
    notifier.set_applied_index(9, print)


def test_error_in_an_apply_listener_fails_the_node() -> None:
    notifier, failures = LogNotifier(), []
    notifier.on_applied.append(lambda index: 1 // (index - 7))
    notifier.set_applied_index(6, failures.append)
    notifier.set_applied_index(7, failures.append)
    notifier.set_applied_index(7, failures.append)
    assert [type(failure) for failure in failures] == [ZeroDivisionError]


async def test_wait_until_applied_returns_false_for_an_unapplied_index() -> None:
    class FixedLog(NotifyingLog):
        applied_index = 5

    assert await FixedLog().wait_until_applied(5, 0)
    assert not await FixedLog().wait_until_applied(6, 0)
