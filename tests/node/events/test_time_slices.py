"""Time slices keep up with a busy node, and one tenant's subscriptions do not hold up another's."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from strongroom_node.events import feed
from strongroom_node.events.time_slices import (
    BUDGET_SECONDS_MAX,
    BUDGET_SECONDS_MIN,
    OVERRUN_SECONDS,
    TimeSliceQueue,
    TimeSliceRequest,
)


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


async def test_granted_slice_waits_for_a_later_iteration_if_those_before_it_overran(node, monkeypatch):
    clock = SimpleNamespace(seconds=0.0)
    monkeypatch.setattr(feed, "time", SimpleNamespace(perf_counter=lambda: clock.seconds))
    event_feed, iterations = node.core.components.event_feed, []
    await event_feed.prepare_subscription()
    queue = event_feed._time_slice_queue
    grants, grant_slices = [], queue.grant_slices
    monkeypatch.setattr(queue, "grant_slices", lambda seconds: grants.append(grant_slices(seconds)))

    async def run_slow_slice():
        await event_feed.wait_for_slice("behind", event_feed.generation, "tenant", 0.0)
        iterations.append(len(grants))
        clock.seconds += 0.6 * OVERRUN_SECONDS

    await asyncio.gather(*(run_slow_slice() for _ in range(6)))
    assert list(Counter(iterations).values()) == [2, 2, 2]
