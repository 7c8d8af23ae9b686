"""Decide which Raft node, if any, initializes a new cluster from its configuration. No I/O.

Each uninitialized node repeatedly polls all nodes in `retry_join`. If all are empty, the one with the lowest ID
publishes a claim, which announces that it intends to initialize the cluster, and polls again. If the same processes
respond, and all are still empty and have no claim, that node is the bootstrap node and initializes the cluster.
docs/design/seals.md#self-initialization explains why there is at most one bootstrap node,
and none while a cluster exists.

A node without `initialize` stanzas is no candidate. It blocks the election until it has *deferred*, after which it
rejects `sys/init`.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

import msgspec


class NodeState(StrEnum):
    """Whether a node is empty, is initializing a cluster, or belongs to one."""

    EMPTY = "empty"
    CLAIMED = "claimed"
    """The node may be initializing. Storage is in this state if it has no keys, and its log names no other member."""
    MEMBER = "member"
    """The node has a cluster's data, or is receiving it."""
    UNDECIDED = "undecided"
    """The node is empty but publishes no report, so an operator could initialize it at any time."""


class NodeReport(msgspec.Struct, frozen=True):
    """What a node publishes about itself while it has no keys."""

    state: NodeState
    node_id: str = ""
    incarnation: str = ""
    """A random ID of the process. While a process runs, its storage never goes from having data to being empty."""
    is_non_voter: bool = False
    peers: tuple[str, ...] = ()
    """The sorted IDs of all nodes in its last complete poll, including itself."""
    has_stanzas: bool = True
    requests_deferral: bool = False
    """Whether this node has stanzas, and its last poll found all nodes empty but some undecided."""


PollResults = Mapping[str, NodeReport | str]
"""For each `retry_join` address, the node's report or the reason why there is none."""


class ElectionDecision(NamedTuple):
    """The result of a poll. Without `is_bootstrap_node` or a `reason` to wait, the next poll should follow at once."""

    is_bootstrap_node: bool = False
    reason: str = ""


class BootstrapElection:
    """One process's part in the election. A poll must start after the previous one was passed to `decide`."""

    def __init__(self, node_id: str, incarnation: str, *, is_non_voter: bool = False, has_stanzas: bool = True) -> None:
        self.incarnation = incarnation
        self._identity = NodeReport(NodeState.EMPTY, node_id, incarnation, is_non_voter, has_stanzas=has_stanzas)
        self._requests_deferral = False
        self._peers: tuple[str, ...] = ()
        self._claim_incarnations: frozenset[str] | None = None  # the incarnations in the poll that led to the claim

    def build_report(self, storage_state: NodeState) -> NodeReport:
        """Return this node's report, given the state of its storage."""
        is_claimed = storage_state is NodeState.EMPTY and self._claim_incarnations is not None
        return msgspec.structs.replace(
            self._identity,
            state=NodeState.CLAIMED if is_claimed else storage_state,
            peers=self._peers,
            requests_deferral=self._requests_deferral,
        )

    def decide(self, storage_state: NodeState, poll_results: PollResults) -> ElectionDecision:
        """Evaluate a poll, and publish or withdraw this node's claim. The winner keeps its claim until it exits."""
        claim_incarnations, self._claim_incarnations = self._claim_incarnations, None
        self._requests_deferral = False
        if storage_state is NodeState.MEMBER:
            return ElectionDecision(reason="this node has started to join a cluster")
        if reason := _find_possible_existing_cluster(poll_results):
            return ElectionDecision(reason=reason)
        reports = {address: report for address, report in poll_results.items() if isinstance(report, NodeReport)}
        if undecided := [address for address, report in reports.items() if report.state is NodeState.UNDECIDED]:
            self._requests_deferral = self._identity.has_stanzas
            return ElectionDecision(
                reason=f"an operator could still initialize {', '.join(undecided)}: a node without initialize stanzas"
                " needs this version, the same seal, and all nodes in its retry_join"
            )
        others = [report for report in reports.values() if report.incarnation != self._identity.incarnation]
        self._peers = tuple(sorted([self._identity.node_id, *(report.node_id for report in others)]))
        if reason := self._find_ambiguity(reports) or self._find_reason_to_defer(storage_state, others):
            return ElectionDecision(reason=reason)
        self._claim_incarnations = frozenset(report.incarnation for report in others)
        return ElectionDecision(is_bootstrap_node=claim_incarnations == self._claim_incarnations)

    def _find_ambiguity(self, reports: Mapping[str, NodeReport]) -> str:
        """Return why the polled nodes may not be all of the cluster's nodes, or ""."""
        # A load balancer may route each node to itself, and may be their common api_addr, so it cannot be detected.
        if len(reports) == 1:
            return (
                f"the only retry_join address, {next(iter(reports))}, may be a load balancer: list every node by its"
                " own address, including this one, or remove retry_join if this is the only node"
            )
        if len({report.incarnation for report in reports.values()}) < len(reports):
            return "two retry_join addresses resolve to the same node: list each node once, by its own address"
        if len(set(self._peers)) < len(self._peers):
            return "two nodes have the same node_id"
        for address, report in reports.items():
            if report.incarnation != self._identity.incarnation and report.peers != self._peers:
                return (
                    f"{address} sees the nodes [{', '.join(report.peers)}], but this node sees"
                    f" [{', '.join(self._peers)}]: every node must list all others in retry_join and be able to"
                    " reach them"
                )
        return ""

    def _find_reason_to_defer(self, storage_state: NodeState, others: list[NodeReport]) -> str:
        """Return why another node takes precedence, or "".

        If this node's log already has entries, it does not defer to an empty node with a lower ID.
        """
        if not self._identity.has_stanzas:
            return "this node has no initialize stanza"
        for report in others:
            if report.state is not NodeState.EMPTY:
                return f"node {report.node_id} is initializing the cluster"
        candidates = [self._identity, *(report for report in others if report.has_stanzas)]
        first = min(candidates, key=lambda report: (report.is_non_voter, report.node_id))
        if first is not self._identity and storage_state is NodeState.EMPTY:
            return f"node {first.node_id} has the lowest ID, and will initialize the cluster"
        return ""


def find_member(poll_results: PollResults) -> str | None:
    """Return the address of a node that belongs to a cluster, or None."""
    for address, report in poll_results.items():
        if isinstance(report, NodeReport) and report.state is NodeState.MEMBER:
            return address
    return None


def is_deferral_requested(poll_results: PollResults) -> bool:
    """Return whether a node with stanzas has found all nodes empty, and needs the others to reject `sys/init`."""
    return any(isinstance(report, NodeReport) and report.requests_deferral for report in poll_results.values())


def _find_possible_existing_cluster(poll_results: PollResults) -> str:
    if (address := find_member(poll_results)) is not None:
        return f"{address} belongs to a cluster, which this node will join when it has an unsealed, active node"
    failures = [f"{address}: {report}" for address, report in poll_results.items() if isinstance(report, str)]
    return f"a cluster may already exist on {'; '.join(failures)}" if failures else ""
