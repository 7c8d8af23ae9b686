"""Requests that come together share a question; one that has left, or never will, is not for those who come later."""

import asyncio
from types import SimpleNamespace
from typing import Any

from strongroom_cluster.raft.read_index.batcher import ReadIndexBatcher
from strongroom_cluster.raft.stats import RaftStats


class FakeCore:
    """Notes who wants an index, and when others are asked for it."""

    def __init__(self) -> None:
        self.answers: list[Any] = []
        self.asked = 0

    def request_read_index(self, answer: Any) -> None:
        self.answers.append(answer)

    def send_read_requests(self) -> None:
        self.asked += 1


def made() -> tuple[ReadIndexBatcher, FakeCore, RaftStats]:
    core, stats = FakeCore(), RaftStats()
    return ReadIndexBatcher(SimpleNamespace(stats=stats), core), core, stats


async def test_all_of_one_pass_of_the_loop_share_a_question() -> None:
    questions, core, stats = made()
    early = [questions.request_read_index() for _ in range(3)]
    await asyncio.sleep(0)
    late = questions.request_read_index()
    await asyncio.sleep(0)
    assert (core.asked, len(core.answers)) == (2, 2)
    core.answers[0](7)
    assert [answer.result() for answer in early] == [7, 7, 7]
    assert not late.done()
    core.answers[1](None)
    assert late.result() is None
    assert stats.reads_refused == 1


async def test_a_question_that_a_stopped_node_did_not_ask_is_nobodys_later() -> None:
    questions, core, _ = made()
    lost = questions.request_read_index()
    questions.cancel_pending()
    await asyncio.sleep(0)
    assert core.asked == 0
    again = questions.request_read_index()
    core.answers[0](None)
    core.answers[1](9)
    await asyncio.sleep(0)
    assert (lost.result(), again.result(), core.asked) == (None, 9, 1)
