"""A member's part in the peer exchange: its report, its votes on slowness, and its own condition `slow`."""

from collections import defaultdict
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
from strongroom_node.ha.peers.last_words import (
    NO_RESTARTS,
    RecentRestarts,
    RestartHistory,
    build_quote,
    clean_quote,
    select_cause,
)
from strongroom_node.ha.peers.pace import PaceMeter
from strongroom_node.ha.peers.report import PeerReport, Quote, Restarts
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.cluster.coordination import Coordination
from strongroom_node.telemetry.last_error import LoggedError
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("core.ha")

VOTE_TTL_SECONDS: Final = 15.0
"""How long a vote counts, and how long a slow node may be silent. Its messages can take several seconds."""

ONE_WAY_ROUNDS: Final = 10
"""Rounds without a response before each warning. A stopped peer counts as silent sooner, and causes none."""

_RUN_ID_SECONDS: Final = 30.0  # enough for every reachable peer to get a report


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
    """Feeds the member's view of its peers. `measure_sync` and `monotonic` return seconds.

    `list_problems` returns None while the node's checks do not run.
    """

    def __init__(
        self,
        member: Member,
        meter: PaceMeter,
        *,
        measure_sync: Callable[[], float],
        monotonic: Callable[[], float],
        list_problems: Callable[[], Sequence[Problem] | None] = tuple,
        get_last_error: Callable[[], LoggedError | None] = lambda: None,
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
        self._list_problems = list_problems
        self._get_last_error = get_last_error
        self._last_problem = ("", -inf)  # its summary, and when it was last listed
        self._run_id = random_bytes(8).hex()
        self._run_id_until = inf
        self._peer_restarts: defaultdict[str, RestartHistory] = defaultdict(RestartHistory)
        self._unanswered_rounds: dict[str, int] = {}  # by reporting peer, since its last response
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
        report = self._build_report(node_id, times)
        now = self._monotonic()
        if node_id != self._store.log.leader or now - self._echo_sent_at < ECHO_INTERVAL_SECONDS - INTERVAL_SECONDS / 2:
            return report
        self._echo_sent_at = now
        return replace(report, echo=self._member.build_echo())

    def handle_query(self, node_id: str, query: PeerReport, times: tuple[float, float | None]) -> PeerReport:
        """Record a peer's report and echo, and return this node's report."""
        self._record_report(node_id, query)
        is_echo_accepted = bool(query.echo) and self._member.accept_echo(node_id, query.echo)
        return replace(self._build_report(node_id, times), is_echo_accepted=is_echo_accepted)

    def record_response(self, node_id: str, report: PeerReport) -> None:
        """Record a peer's report."""
        self._record_report(node_id, report)
        self._unanswered_rounds.pop(node_id, None)
        if report.is_echo_accepted:
            self._echo_accepted_at = self._monotonic()

    def _record_report(self, node_id: str, report: PeerReport) -> None:
        if report.run_id:
            self._peer_restarts[node_id].record(report, self.find_last_report(node_id), self._monotonic())
        self._statuses.record_report(node_id, report)

    def _build_report(self, node_id: str, times: tuple[float, float | None]) -> PeerReport:
        conditions = self._store.conditions.read()
        log = self._store.log
        now = self._monotonic()
        self._run_id_until = min(self._run_id_until, now + _RUN_ID_SECONDS)
        restarts = self._peer_restarts.get(node_id)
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
            last_problem=self._quote_problem(now),
            last_error=self._quote_error(now),
            is_stopping=self.is_stopping,
            run_id=self._run_id if now < self._run_id_until else "",
            receiver_restarts=None if restarts is None else restarts.describe(now),
            forwarding_error=self._find_forwarding_error() if Condition.FORWARDING_FAILING in conditions else "",
        )

    # --- connections

    def describe_forwarding_error(self, node_id: str) -> str:
        """Return why a node cannot connect to the active node, or "" if that is unknown."""
        if node_id == self._node_id:
            return self._find_forwarding_error()
        report = self.find_last_report(node_id)
        return "" if report is None else clean_quote(report.forwarding_error)

    def _find_forwarding_error(self) -> str:
        return clean_quote(self._store.peer_connections.find_dial_error(self._store.log.leader or ""))

    def _log_one_way_peers(self) -> None:
        """Log the peers whose queries arrive while this node's get no response, as with a blocked cluster port."""
        rounds = {node_id: self._unanswered_rounds.get(node_id, 0) + 1 for node_id in self._statuses.list_reports()}
        self._unanswered_rounds = rounds
        for node_id, count in rounds.items():
            if count % ONE_WAY_ROUNDS == 0:
                error = self._store.peer_connections.find_dial_error(node_id) or "no response on an open connection"
                _log.warning("cannot reach the cluster port of a running peer", reason=f'node "{node_id}": {error}')

    # --- last words

    def _quote_problem(self, now: float) -> Quote | None:
        """Remember the problem, because a stopping node clears its list. A resolved one is no cause."""
        if (problems := self._list_problems()) is not None:
            self._last_problem = (select_cause(problems) if problems else "", now)
        summary, listed_at = self._last_problem
        return build_quote(summary, now - listed_at) if summary else None

    def _quote_error(self, now: float) -> Quote | None:
        error = self._get_last_error()
        return None if error is None else build_quote(error.summary, now - error.logged_at)

    def find_last_report(self, node_id: str) -> PeerReport | None:
        """Return a peer's latest report, however old."""
        return self._statuses.list_reports(inf).get(node_id)

    def find_peer_restarts(self, node_id: str) -> RecentRestarts:
        """Return what this node has seen of a peer's recent restarts."""
        restarts = self._peer_restarts.get(node_id)
        return NO_RESTARTS if restarts is None else restarts.summarize(self._monotonic())

    def find_own_restarts(self) -> Restarts | None:
        """Return this node's recent restarts, according to the peer that has seen the most."""
        seen = [report.receiver_restarts for report in self._statuses.list_reports().values()]
        return max(filter(None, seen), key=lambda restarts: restarts.count, default=None)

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
        if (report := self._list_judged_peers().get(node_id)) and report.pace:
            self._judge.record_sample(node_id, round_trips, report.pace)

    def start_round(self, timer_delay_seconds: float) -> None:
        """Measure this node's pace, vote, and count all votes."""
        self._log_one_way_peers()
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
