"""This node's in-flight proposals. Each is resolved exactly once, at the latest at its deadline."""

import asyncio
from collections import deque
from typing import Final, NamedTuple

from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected, ProposalTimedOut
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.timeouts import DISK_FULL_TIMEOUT_SECONDS
from strongroom_cluster.stalls.notices import STALL_SECONDS_MAX

# Group commit has at most 32 proposals in flight. Exceeding this limit means that a caller does not wait for results.
IN_FLIGHT_MAX: Final = 256


class _Proposal(NamedTuple):
    deadline: float
    earlier_stall_seconds: float  # the total of this node's stalls before the proposal
    log_index: int
    future: asyncio.Future[int]


class InFlightProposals:
    """The unresolved proposals, oldest first."""

    def __init__(self, context: RaftContext, core: RaftCore) -> None:
        self._context = context
        self._core = core
        self._proposals: deque[_Proposal] = deque()
        self._leader_contact_at = 0.0

    @property
    def is_full(self) -> bool:
        """Return whether the limit of in-flight proposals is reached."""
        return len(self._proposals) >= IN_FLIGHT_MAX

    def add(self, index: int, future: asyncio.Future[int]) -> None:
        """Track a proposal, which times out after `commit_timeout_seconds` unless it is resolved.

        This node's own stalls extend the timeout, by at most `STALL_SECONDS_MAX` in total. Otherwise a local stall
        could force the leader to step down, which it does when a proposal times out.
        """
        self._leader_contact_at = now()
        deadline = self._leader_contact_at + self._context.timings.commit_timeout_seconds
        self._proposals.append(_Proposal(deadline, self._core.stalls.own_stall_seconds, index, future))

    def drop_resolved(self) -> None:
        """Drop resolved proposals up to the first unresolved one."""
        while self._proposals and self._proposals[0].future.done():
            self._proposals.popleft()

    def expire(self, current_time: float, *, is_disk_full: bool) -> None:
        """Time out overdue proposals. The timeout is shorter with a full disk, because nothing will commit soon.

        A partitioned former leader waits only as long as a read does, so that its clients can move to another node.
        """
        if not self._proposals:
            return
        if self._core.raft.is_leader or self._core.elections.has_recent_leader_contact:
            self._leader_contact_at = current_time
        elif current_time - self._leader_contact_at >= self._context.timings.read_timeout_seconds:
            current_time = float("inf")
        if is_disk_full:
            current_time += self._context.timings.commit_timeout_seconds - DISK_FULL_TIMEOUT_SECONDS
        self._time_out_before(current_time, "timed out waiting for a quorum")

    def expire_all(self) -> None:
        """Time out all proposals, because this node's disk hangs."""
        self._time_out_before(float("inf"), "the disk is not responding")

    def _time_out_before(self, current_time: float, reason: str) -> None:
        in_flight = self._proposals
        while in_flight and (in_flight[0].future.done() or self._compute_deadline(in_flight[0]) <= current_time):
            proposal = in_flight.popleft()
            if not proposal.future.done():
                # Later transactions would not see this proposal, yet it may still commit before them.
                self._context.stats.unknown_outcomes += 1
                self._core.abandon_proposal(proposal.log_index)
                proposal.future.set_exception(ProposalTimedOut(reason))

    def _compute_deadline(self, proposal: _Proposal) -> float:
        stall_seconds = self._core.stalls.own_stall_seconds - proposal.earlier_stall_seconds
        return proposal.deadline + min(stall_seconds, STALL_SECONDS_MAX)

    def fail_all(self, error: type[ProposalOutcomeUnknown], reason: str) -> None:
        """Fail all proposals with `error`, because this node will not learn their outcome."""
        in_flight, self._proposals = self._proposals, deque()
        for proposal in in_flight:
            if not proposal.future.done():
                self._context.stats.unknown_outcomes += 1
                proposal.future.set_exception(error(reason))


def resolve_proposal(future: asyncio.Future[int], index: int | None) -> None:
    """Resolve a proposal with its index, or reject it if `index` is None because it was overwritten."""
    if future.done():
        return
    if index is None:
        future.set_exception(ProposalRejected("another leader overwrote this log entry"))
    else:
        future.set_result(index)
