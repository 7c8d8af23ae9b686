"""A proposal resolves once: when its result is known, when it times out, or when the log fails."""

import asyncio
from types import SimpleNamespace

import pytest

from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected, ProposalTimedOut
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.proposals import IN_FLIGHT_MAX, InFlightProposals, resolve_proposal
from strongroom_cluster.raft.stats import RaftStats
from strongroom_cluster.raft.timeouts import DISK_FULL_TIMEOUT_SECONDS, RaftTimings


def create_proposals(
    count: int, stalls=None, *, is_leader=True, elections=None
) -> tuple[InFlightProposals, list[asyncio.Future[int]], list[int], RaftStats]:
    """Create `count` proposals.

    Return their tracker, their futures, the indexes abandoned so far, and the statistics.
    """
    abandoned: list[int] = []
    stats, loop = RaftStats(), asyncio.get_running_loop()
    core = SimpleNamespace(abandon_proposal=abandoned.append, stalls=stalls or SimpleNamespace(own_stall_seconds=0.0))
    core.raft, core.elections = SimpleNamespace(is_leader=is_leader), elections
    proposals = InFlightProposals(SimpleNamespace(timings=RaftTimings(), stats=stats), core)
    futures = [loop.create_future() for _ in range(count)]
    for index, future in enumerate(futures, 1):
        proposals.add(index, future)
    return proposals, futures, abandoned, stats


async def test_proposal_is_abandoned_after_the_commit_timeout() -> None:
    proposals, (resolved, waiting), abandoned, stats = create_proposals(2)
    resolve_proposal(resolved, 1)
    resolve_proposal(resolved, None)  # only the first result counts
    proposals.expire(now() + RaftTimings().commit_timeout_seconds - 1, is_disk_full=False)
    assert not waiting.done()
    proposals.expire(now() + RaftTimings().commit_timeout_seconds + 1, is_disk_full=False)
    assert resolved.result() == 1
    assert isinstance(waiting.exception(), ProposalTimedOut)
    assert (abandoned, stats.unknown_outcomes) == ([2], 1)


@pytest.mark.parametrize(("stall_seconds", "extension"), [(3, 3), (12, 5)])
async def test_stalls_of_the_leader_extend_the_commit_timeout_by_at_most_five_seconds(
    stall_seconds: int, extension: int
) -> None:
    stalls = SimpleNamespace(own_stall_seconds=100.0)
    proposals, (waiting,), _, _ = create_proposals(1, stalls)
    stalls.own_stall_seconds += stall_seconds
    proposals.expire(now() + RaftTimings().commit_timeout_seconds + extension - 1, is_disk_full=False)
    assert not waiting.done()
    proposals.expire(now() + RaftTimings().commit_timeout_seconds + extension + 1, is_disk_full=False)
    assert isinstance(waiting.exception(), ProposalTimedOut)


async def test_former_leaders_proposal_times_out_after_five_seconds_without_any_leader() -> None:
    elections = SimpleNamespace(has_recent_leader_contact=False)
    proposals, (waiting,), abandoned, _ = create_proposals(1, is_leader=False, elections=elections)
    started_at = now()
    for seconds, has_contact in ((1, False), (2, True), (6.9, False)):
        elections.has_recent_leader_contact = has_contact
        proposals.expire(started_at + seconds, is_disk_full=False)
        assert not waiting.done()
    proposals.expire(started_at + 7.1, is_disk_full=False)
    assert (type(waiting.exception()), abandoned) == (ProposalTimedOut, [1])


async def test_proposal_times_out_sooner_on_a_full_disk() -> None:
    proposals, (waiting,), abandoned, _ = create_proposals(1)
    proposals.expire(now() + DISK_FULL_TIMEOUT_SECONDS + 1, is_disk_full=True)
    assert isinstance(waiting.exception(), ProposalTimedOut)
    assert abandoned == [1]


async def test_log_failure_fails_all_proposals_without_calling_abandon_proposal() -> None:
    proposals, (rejected, waiting), abandoned, _ = create_proposals(2)
    resolve_proposal(rejected, None)
    proposals.fail_all(ProposalOutcomeUnknown, "the log failed")
    with pytest.raises(ProposalRejected):
        await rejected
    with pytest.raises(ProposalOutcomeUnknown, match="the log failed"):
        await waiting
    assert not abandoned


async def test_in_flight_slot_is_freed_when_the_oldest_proposal_resolves() -> None:
    proposals, futures, _, _ = create_proposals(IN_FLIGHT_MAX)
    assert proposals.is_full
    resolve_proposal(futures[0], 1)
    proposals.drop_resolved()
    assert not proposals.is_full
