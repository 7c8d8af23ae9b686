"""A proposal is answered once: when its fate is known, when its time is over, or when this node cannot know any more."""

import asyncio
from types import SimpleNamespace

import pytest

from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected, ProposalTimedOut
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.proposals import IN_FLIGHT_MAX, InFlightProposals, resolve_proposal
from strongroom_cluster.raft.stats import RaftStats
from strongroom_cluster.raft.timeouts import DISK_FULL_TIMEOUT_SECONDS, RaftTimings


def flight_of(count: int, stalls=None) -> tuple[InFlightProposals, list[asyncio.Future[int]], list[int], RaftStats]:
    """So many proposals, their answers, and the indexes that the core is asked to give up."""
    given_up: list[int] = []
    stats, loop = RaftStats(), asyncio.get_running_loop()
    core = SimpleNamespace(abandon_proposal=given_up.append, stalls=stalls or SimpleNamespace(excused_seconds=0.0))
    flight = InFlightProposals(SimpleNamespace(timings=RaftTimings(), stats=stats), core)
    answers = [loop.create_future() for _ in range(count)]
    for index, answer in enumerate(answers, 1):
        flight.add(index, answer)
    return flight, answers, given_up, stats


async def test_what_waits_too_long_is_given_up_and_said_to_be_undecided() -> None:
    flight, (settled, waiting), given_up, stats = flight_of(2)
    resolve_proposal(settled, 1)
    resolve_proposal(settled, None)  # the first answer counts
    flight.expire(now() + RaftTimings().commit_seconds_max - 1, is_full=False)
    assert not waiting.done()
    flight.expire(now() + RaftTimings().commit_seconds_max + 1, is_full=False)
    assert settled.result() == 1
    assert isinstance(waiting.exception(), ProposalTimedOut)
    assert (given_up, stats.undecided) == ([2], 1)


async def test_own_stalls_do_not_count_toward_the_commit_timeout() -> None:
    stalls = SimpleNamespace(excused_seconds=100.0)
    flight, (waiting,), _, _ = flight_of(1, stalls)
    stalls.excused_seconds += 12
    flight.expire(now() + RaftTimings().commit_seconds_max + 11, is_full=False)
    assert not waiting.done()
    flight.expire(now() + RaftTimings().commit_seconds_max + 13, is_full=False)
    assert isinstance(waiting.exception(), ProposalTimedOut)


async def test_without_space_the_answer_comes_sooner() -> None:
    flight, (waiting,), given_up, _ = flight_of(1)
    flight.expire(now() + DISK_FULL_TIMEOUT_SECONDS + 1, is_full=True)
    assert isinstance(waiting.exception(), ProposalTimedOut)
    assert given_up == [1]


async def test_a_log_that_fails_answers_all_and_gives_up_none() -> None:
    flight, (refused, waiting), given_up, _ = flight_of(2)
    resolve_proposal(refused, None)
    flight.fail_all(ProposalOutcomeUnknown, "the log failed")
    with pytest.raises(ProposalRejected):
        await refused
    with pytest.raises(ProposalOutcomeUnknown, match="the log failed"):
        await waiting
    assert not given_up


async def test_it_is_full_until_the_oldest_are_settled() -> None:
    flight, answers, _, _ = flight_of(IN_FLIGHT_MAX)
    assert flight.is_full
    resolve_proposal(answers[0], 1)
    flight.drop_resolved()
    assert not flight.is_full
