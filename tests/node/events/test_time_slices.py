"""Time slices keep up with a busy node, and one tenant's subscriptions do not hold up another's."""

import asyncio

import pytest

from strongroom_node.events.time_slices import BUDGET_SECONDS_MAX, BUDGET_SECONDS_MIN, TimeSliceQueue, TimeSliceRequest


def add_requests(queue, count, tenant="", previous_slice_seconds=0.0):
    futures = [asyncio.get_running_loop().create_future() for _ in range(count)]
    for future in futures:
        queue.add(TimeSliceRequest(future, "", tenant, previous_slice_seconds))
    return futures


def list_granted_seconds(futures):
    return [future.result() for future in futures if future.done()]


@pytest.mark.parametrize("count", [1, 3, 1000])
@pytest.mark.parametrize(("iteration", "expected"), [(0, BUDGET_SECONDS_MIN), (0.015, 0.005), (9, BUDGET_SECONDS_MAX)])
async def test_subscriptions_share_a_time_budget_that_grows_with_the_event_loop_iteration_time(
    count, iteration, expected
):
    queue = TimeSliceQueue()
    futures = add_requests(queue, count)
    queue.grant_slices(iteration)
    assert sum(list_granted_seconds(futures)) == pytest.approx(expected)


async def test_tenant_with_many_slow_subscriptions_does_not_delay_other_tenants():
    queue = TimeSliceQueue()
    slow, others = add_requests(queue, 1000, "a", previous_slice_seconds=0.004), add_requests(queue, 8, "b")
    queue.grant_slices(0)
    queue.grant_slices(0)
    assert (len(list_granted_seconds(slow)), len(list_granted_seconds(others)), len(queue)) == (1, 8, 999)


async def test_cancelled_requests_consume_no_time_slice():
    queue = TimeSliceQueue()
    *cancelled, last = add_requests(queue, 100)
    for future in cancelled:
        future.cancel()
    queue.grant_slices(0)
    assert (last.done(), len(queue)) == (True, 0)
