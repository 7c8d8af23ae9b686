"""The feed gives no time slice to a subscription that began before a restore or a seal."""

import asyncio

import pytest

from strongroom_node.events.feed import SubscriptionTerminated
from strongroom_node.sdk.errors import Unavailable


@pytest.fixture
async def feed(node):
    await node.log.start_recording()
    return node.core.components.event_feed


async def test_waiting_subscription_gets_no_further_slice_after_its_termination(feed):
    waiting = asyncio.create_task(feed.wait_for_slice(feed.log.get_position(), feed.generation, "", 0))
    await asyncio.sleep(0)
    feed.terminate_all("restored")
    with pytest.raises(SubscriptionTerminated, match="restored"):
        await waiting


@pytest.mark.parametrize("is_closed", [False, True], ids=["terminated", "closed"])
async def test_subscription_that_was_not_waiting_is_terminated_at_once(feed, is_closed):
    generation = feed.generation
    feed.close() if is_closed else feed.terminate_all("restored")
    waiting = feed.wait_for_slice(feed.log.get_position(), feed.generation if is_closed else generation, "", 0)
    with pytest.raises(SubscriptionTerminated):
        waiting.send(None)


async def test_closed_feed_rejects_new_subscriptions(feed):
    feed.close()
    with pytest.raises(Unavailable):
        await feed.prepare_subscription()
