"""One question for all who wait."""

import asyncio

import pytest

from strongroom_cluster.errors import ProposalRejected
from strongroom_node.workers.read_index import WorkerReadIndex


@pytest.mark.integration
async def test_who_comes_while_a_question_is_on_its_way_shares_the_next() -> None:
    sent: list[int] = []

    def send() -> bool:
        sent.append(1)
        return True

    questions = WorkerReadIndex(send)
    first = [asyncio.ensure_future(questions.request_read_index()) for _ in range(3)]
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert len(sent) == 1
    later = [asyncio.ensure_future(questions.request_read_index()) for _ in range(2)]
    await asyncio.sleep(0)
    later[0].cancel()
    questions.on_response(7)
    assert await asyncio.gather(*first) == [7, 7, 7]
    assert len(sent) == 2
    assert not later[1].done()
    questions.on_response(-1)
    with pytest.raises(ProposalRejected):
        await later[1]
    assert len(sent) == 2


async def test_a_question_that_does_not_get_through_keeps_nobody_waiting() -> None:
    ways = iter([False, True])
    questions = WorkerReadIndex(lambda: next(ways))
    async with asyncio.timeout(60):
        with pytest.raises(ProposalRejected):
            await questions.request_read_index()
        asked = asyncio.ensure_future(questions.request_read_index())
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        questions.on_response(7)
        assert await asked == 7
