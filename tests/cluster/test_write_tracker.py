"""A request may be retried only if it had no effect, and may not build on a write that failed."""

import asyncio

import pytest

from strongroom_cluster.write_tracker import RequestWrites
from strongroom_storage.errors import CommitUnknown, LogFull, NotActive
from strongroom_storage.write_future import WriteFuture

EFFECTS = [{"index": 1}, {"pending_count": 1}, {"has_unknown_outcome": True}, {"has_side_effect": True}]


def build_failed_write(error):
    future = WriteFuture()
    future.fail(error)
    return future


@pytest.mark.parametrize("effect", EFFECTS)
async def test_request_with_a_side_effect_has_an_unknown_outcome_if_it_read_an_in_flight_write_that_fails(effect):
    writes = RequestWrites(last_seen_write=build_failed_write(NotActive("standby")), **effect)
    assert not writes.has_no_effect
    with pytest.raises(CommitUnknown):
        await writes.wait_for_seen_writes()


@pytest.mark.parametrize(("error", "expected"), [(CommitUnknown, NotActive), (LogFull, LogFull)])
async def test_request_without_a_side_effect_fails_if_it_read_an_in_flight_write_that_fails(error, expected):
    writes = RequestWrites(last_seen_write=build_failed_write(error("failed")))
    with pytest.raises(NotActive, match="not committed"):
        writes.record_visible_writes(WriteFuture())
    with pytest.raises(expected):
        await writes.wait_for_seen_writes()


async def test_write_with_an_unknown_outcome_still_counts_as_a_side_effect_after_a_later_rejection():
    writes = RequestWrites()
    for error, has_no_effect in ((NotActive, True), (CommitUnknown, False), (NotActive, False)):
        future = WriteFuture()
        writes.track_write(future)
        assert not writes.has_no_effect
        future.fail(error("failed"))
        await asyncio.sleep(0)
        assert writes.has_no_effect is has_no_effect


async def test_traced_request_opens_no_transaction_after_leadership_was_interrupted():
    with pytest.raises(NotActive, match="another leader"):
        RequestWrites(request_id="r", has_lost_leadership=lambda: True).record_visible_writes(WriteFuture())
