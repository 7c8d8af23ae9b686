"""A member's part in the peer exchange: its report, its votes on slowness, and its own condition `slow`."""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final, Protocol

import structlog
from msgspec.structs import replace

from strongroom_cluster.cluster_store import ClusterStore
from strongroom_cluster.health.conditions import Condition, NodeConditions
from strongroom_cluster.health.slowness import Pace, SlowCondition, SlownessJudge, count_votes
from strongroom_node.ha.node_status import ECHO_INTERVAL_SECONDS, StatusTracker
from strongroom_node.ha.peers.exchange import INTERVAL_SECONDS, Participant
from strongroom_node.ha.peers.pace import PaceMeter
from strongroom_node.ha.peers.report import PeerReport
from strongroom_node.runtime.cluster.coordination import Coordination
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.ha")

VOTE_TTL_SECONDS: Final = 15.0
"""How long a vote counts, and how long a slow node may be silent. Its messages can take several seconds."""


class Member(Protocol):
    """The parts of `ClusterMember` that the exchange needs."""

    store: ClusterStore
    statuses: StatusTracker
    coordination: Coordination

    def build_echo(self) -> bytes:
        """Return this node's echo."""

    def accept_echo(self, node_id: str, payload: bytes) -> bool:
        """Record an echo on the active node, unless it needs a write. Return whether it was recorded."""


class MemberParticipant(Participant):
    """Feeds the member's view of its peers. Both functions return seconds."""

    def __init__(
        self,
        member: Member,
        meter: PaceMeter,
        *,
        measure_sync: Callable[[], float],
        monotonic: Callable[[], float],
    ) -> None:
        self._member = member
        self._store = member.store
        self._statuses = member.statuses
        self._node_id = member.statuses.node_id
        self._meter = meter
        self._measure_sync = measure_sync
        self._monotonic = monotonic
        self._pace = Pace()
        self._judge = SlownessJudge()
        self._condition = SlowCondition()
        self._echo_sent_at = self._echo_accepted_at = -inf
        member.store.conditions.add_detector(Condition.SLOW, lambda: self._condition.is_present)

    def reset(self) -> None:
        """Drop all samples and the verdict when the node is sealed."""
        self._judge = SlownessJudge()
        self._condition = SlowCondition()
        self._statuses.slow_nodes = frozenset()

    # --- reports

    @property
    def is_delivering_echoes(self) -> bool:
        """Return whether the active node has accepted the last echo in a query, so that it needs no other."""
        return self._monotonic() - self._echo_accepted_at < ECHO_INTERVAL_SECONDS + INTERVAL_SECONDS / 2

    def build_query(self, node_id: str, times: tuple[float, float | None]) -> PeerReport:
        """Return this node's report, with an echo if one is due."""
        report = self._build_report(times)
        now = self._monotonic()
        if node_id != self._store.log.leader or now - self._echo_sent_at < ECHO_INTERVAL_SECONDS - INTERVAL_SECONDS / 2:
            return report
        self._echo_sent_at = now
        return replace(report, echo=self._member.build_echo())

    def handle_query(self, node_id: str, query: PeerReport | None, times: tuple[float, float | None]) -> PeerReport:
        """Record a peer's report and echo, and return this node's report."""
        if query is None:
            return self._build_report(times)
        self._statuses.record_report(node_id, query)
        is_echo_accepted = bool(query.echo) and self._member.accept_echo(node_id, query.echo)
        return replace(self._build_report(times), is_echo_accepted=is_echo_accepted)

    def record_response(self, node_id: str, report: PeerReport) -> None:
        """Record a peer's report."""
        self._statuses.record_report(node_id, report)
        if report.is_echo_accepted:
            self._echo_accepted_at = self._monotonic()

    def _build_report(self, times: tuple[float, float | None]) -> PeerReport:
        conditions = self._store.conditions.read()
        log = self._store.log
        return PeerReport(
            *times,
            # A non-voter cannot take over, so it must not take all voters out of service.
            is_healthy=conditions.can_serve and self._node_id not in log.members.learners,
            conditions=tuple(conditions),
            applied_index=log.applied_index,
            disk_latency_seconds=self._store.disk_watch.health.latency_seconds,
            pace=self._pace,
            slow_peers=self._list_votes(conditions),
            has_suspect=self._judge.has_suspect,
        )

    # --- slowness

    @property
    def has_suspect(self) -> bool:
        """Return whether a peer may be slow. A verdict needs all judges, so none waits for a lost packet of its own."""
        return self._judge.has_suspect or any(report.has_suspect for report in self._statuses.list_reports().values())

    @property
    def has_healthy_majority(self) -> bool:
        """Return whether most voters stay in service without this node."""
        healthy_count = sum(
            report.is_healthy and node_id not in self._statuses.slow_nodes
            for node_id, report in self._statuses.list_reports().items()
        )
        return 2 * healthy_count > len(self._list_voters())

    def describe_slowness(self, node_id: str) -> str:
        """Return the likely cause of a node's slowness, or "" if it is unknown."""
        report = self._statuses.list_reports(VOTE_TTL_SECONDS).get(node_id)
        pace = self._pace if node_id == self._node_id else report.pace if report else None
        return pace.cause if pace else ""

    def record_round_trips(self, node_id: str, round_trips: Sequence[float]) -> None:
        """Record a sample of a peer."""
        if report := self._list_judged_peers().get(node_id):
            # 0.7.0 cannot act on a verdict, so it is only compared with the others.
            self._judge.record_sample(node_id, round_trips, report.pace or Pace(is_busy=True))

    def start_round(self, timer_delay_seconds: float) -> None:
        """Measure this node's pace, vote, and count all votes."""
        now = self._monotonic()
        leader = self._store.log.leader
        self._pace = self._meter.measure(self._measure_sync(), timer_delay_seconds, is_slow=self._condition.is_present)
        self._judge.vote(self._list_judged_peers(), self._pace, leader, now)
        slow_nodes = self._statuses.slow_nodes = self._count_votes()
        if leader is not None and leader in slow_nodes:
            self._judge.record_slow_leader(leader, now)
        if self._condition.update(now, is_outvoted=self._node_id in slow_nodes):
            if self._condition.is_present:
                _log.warning("node is slow", cause=self._pace.cause)
            else:
                _log.info("node is no longer slow")

    def _list_judged_peers(self) -> dict[str, PeerReport]:
        """Omit a peer that is silent or whose disk hangs, so that it does not return from that fault as slow."""
        silent_peers = self._statuses.list_silent_peers() - self._judge.slow_peers
        return {
            node_id: report
            for node_id, report in self._statuses.list_reports(VOTE_TTL_SECONDS).items()
            if node_id not in silent_peers and Condition.DISK_HUNG not in report.conditions
        }

    def _list_votes(self, conditions: NodeConditions) -> frozenset[str]:
        """Vote only if this node could commit in the place of the slow one."""
        return self._judge.slow_peers if conditions.can_commit and Condition.SLOW not in conditions else frozenset()

    def _count_votes(self) -> frozenset[str]:
        votes = {name: report.slow_peers for name, report in self._statuses.list_reports(VOTE_TTL_SECONDS).items()}
        if not (self._judge.slow_peers or any(votes.values())):
            return frozenset()
        votes[self._node_id] = self._list_votes(self._store.conditions.read())
        votes = {node_id: votes[node_id] for node_id in self._list_voters() if node_id in votes}
        return count_votes(votes, self._member.coordination.quorum)

    def _list_voters(self) -> list[str]:
        try:
            return list(self._member.coordination.list_voters())
        except StorageError:  # the node records of a database may be unreadable
            return [self._node_id, *self._statuses.list_reports(VOTE_TTL_SECONDS)]
