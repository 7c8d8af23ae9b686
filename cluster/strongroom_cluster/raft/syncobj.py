"""The only module that imports pysyncobj, which provides roles, terms, elections, votes and the commit rule.

Its threads, sockets, files and use of pickle are replaced or disabled. `SyncObjRaft` overrides private names of one
exact version, and `require_private_names` prevents startup if any is missing. The overrides fix behavior observed in
0.3.17: acks count regardless of their term, matching suffixes are truncated, an exception in apply is retried forever,
a corrupt dump is ignored, and the guard against concurrent membership changes never engages.
"""

import sys
from operator import attrgetter
from typing import Any, Final, NoReturn

import pysyncobj.pickle as pickling
import pysyncobj.syncobj as library
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.node import Node
from pysyncobj.version import VERSION

from strongroom_cluster.errors import ClusterError, DiskTimedOut
from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.context import RaftContext, SyncObjCallbacks
from strongroom_cluster.stalls.notices import STALL_SECONDS_MAX

REQUIRED_VERSION: Final = "0.3.17"

FOLLOWER: Final = 0
CANDIDATE: Final = 1
LEADER: Final = 2

# The pysyncobj methods that this module overrides or calls, and the fields that it reads or sets.
# `applied_index` is our alias for `_SyncObj__raftLastApplied`.
REQUIRED_METHODS: Final = (
    "_onTick", "_checkCommandsToApply", "_SyncObj__applyLogEntries", "_SyncObj__changeCluster",
    "_SyncObj__connectedToAnyone", "_SyncObj__doApplyCommand", "_SyncObj__doChangeCluster",
    "_SyncObj__generateRaftTimeout", "_SyncObj__getEntries", "_SyncObj__loadDumpFile", "_SyncObj__onBecomeLeader",
    "_SyncObj__onMessageReceived", "_SyncObj__onSetCodeVersion", "_SyncObj__parseChangeClusterRequest",
    "_SyncObj__sendAppendEntries", "_SyncObj__setCurrentTerm", "_SyncObj__setState", "_SyncObj__tryLogCompaction",
)  # fmt: skip
REQUIRED_FIELDS: Final = (
    "_SyncObj__connectedNodes", "_SyncObj__lastResponseTime", "_SyncObj__newAppendEntriesTime", "_SyncObj__noopIDx",
    "_SyncObj__otherNodes", "_SyncObj__raftCommitIndex", "_SyncObj__raftCurrentTerm",
    "_SyncObj__raftElectionDeadline", "_SyncObj__raftLastApplied", "_SyncObj__raftLeader", "_SyncObj__raftLog",
    "_SyncObj__raftMatchIndex", "_SyncObj__raftNextIndex", "_SyncObj__raftState", "_SyncObj__readonlyNodes",
    "_SyncObj__transferInProgress", "_SyncObj__transport", "_SyncObj__votedForNodeId", "_poller", "applied_index",
)  # fmt: skip
REQUIRED_GLOBALS: Final = ("createJournal", "createPoller", "globalDnsResolver", "monotonicTime", "pickle")


class LibraryIncompatible(ClusterError):
    """The installed pysyncobj is not the expected one. The node must not run, because its safety depends on it."""


class PickleForbidden(ClusterError):
    """Something tried to pickle or unpickle."""


def require_private_names(
    base: type = SyncObj, instance: object | None = None, module: object = library, version: str = VERSION
) -> None:
    """Raise LibraryIncompatible unless every private name that is overridden or used exists."""
    missing = [name for name in REQUIRED_METHODS if not callable(getattr(base, name, None))]
    missing += [name for name in REQUIRED_GLOBALS if not hasattr(module, name)]
    if instance is not None:
        missing += [name for name in REQUIRED_FIELDS if not hasattr(instance, name)]
    if missing or version != REQUIRED_VERSION:
        raise LibraryIncompatible(
            f"pysyncobj {REQUIRED_VERSION} is required, found {version}; missing names: {', '.join(missing) or 'none'}"
        )


def _reject_pickle(*_arguments: object, **_keywords: object) -> NoReturn:
    raise PickleForbidden("pickle is disabled")


class _NoPickle:
    """A replacement for pysyncobj's pickle module. The parts of pysyncobj in use do not need pickle."""

    loads = load = dumps = dump = staticmethod(_reject_pickle)


class _NullPoller:
    """A poller that does nothing, because pysyncobj has no sockets here."""

    def _ignore(self, *_arguments: object) -> None:
        """Do nothing."""

    subscribe = unsubscribe = poll = _ignore


def patch_library() -> None:
    """Replace pysyncobj's pickle, journal, poller and clock. Idempotent; runs when this module is imported.

    Pickle functions that pysyncobj's modules copied on import are disabled too.
    """
    names = ("loads", "load", "dumps", "dump")
    for name, module in list(sys.modules.items()):
        if name == "pysyncobj" or name.startswith("pysyncobj."):
            for function in names:
                if callable(getattr(module, function, None)):
                    setattr(module, function, _reject_pickle)
            if getattr(module, "pickle", None) is not None and name != "pysyncobj.syncobj":
                setattr(module, "pickle", _NoPickle)  # noqa: B010  -- modules have no such attribute for the type checker
    pickling.pickle = _NoPickle
    library.pickle = _NoPickle
    library.createJournal = lambda journal: journal
    library.createPoller = lambda _kind: _NullPoller()
    library.monotonicTime = now


require_private_names()
patch_library()


class TransportAdapter:
    """The transport that pysyncobj sees.

    It turns outgoing messages into `SyncObjCallbacks` calls and delivers nothing.
    """

    ready = True

    def __init__(self, callbacks: SyncObjCallbacks) -> None:
        self._callbacks = callbacks

    def send(self, node: Node, message: dict[str, Any]) -> bool:
        """Forward vote messages. Drop pysyncobj's acks, because entries are acknowledged only once they are durable."""
        match message:
            case {"type": "request_vote", "term": term, "last_log_index": index, "last_log_term": last_term}:
                self._callbacks.send_vote_request(node.id, term, index, last_term)
            case {"type": "response_vote", "term": term}:
                self._callbacks.grant_vote(node.id, term)
            case {"type": "next_node_idx"}:
                pass
            case _:
                raise LibraryIncompatible(f"unexpected {message['type']} message for {node.id}")
        return True

    def tryGetReady(self) -> None:  # noqa: N802  -- pysyncobj's name
        """Do nothing."""

    def _ignore(self, *_arguments: object) -> None:
        """Ignore the call. Registered callbacks are never invoked."""

    setOnNodeConnectedCallback = setOnNodeDisconnectedCallback = setOnMessageReceivedCallback = _ignore  # noqa: N815
    setOnReadonlyNodeConnectedCallback = setOnReadonlyNodeDisconnectedCallback = _ignore  # noqa: N815
    setOnUtilityMessageCallback = addNode = dropNode = destroy = _ignore  # noqa: N815


class _NodeID(str, Node):  # type: ignore[misc]  # the library has no types
    """A pysyncobj node that hashes as a string. `Node.__hash__` is Python code, and runs 12 times per commit."""

    __slots__ = ()


def _alias_attribute(name: str) -> property:
    """Create a property that maps a private pysyncobj name to one of our attributes.

    Our name is the plain attribute, because it is read on the hot path of requests.
    """
    return property(attrgetter(name), lambda library, value: setattr(library, name, value))


class SyncObjRaft(SyncObj):  # type: ignore[misc]  # the library has no types
    """pysyncobj with its I/O replaced and its state exposed under typed names."""

    is_leader = False  # whether this node believes it is leader; only a heartbeat round to a quorum confirms that
    leader: str | None  # the leader this node knows of
    term: int
    commit_index: int  # the highest index that this node knows to be committed
    applied_index: int
    noop_index: int  # the no-op entry that starts this node's latest term as leader
    election_deadline: float  # when the election timeout elapses
    is_transfer_target: bool  # whether the leader has sent this node TimeoutNow

    _SyncObj__raftCurrentTerm = _alias_attribute("term")
    _SyncObj__raftCommitIndex = _alias_attribute("commit_index")
    _SyncObj__raftLastApplied = _alias_attribute("applied_index")
    _SyncObj__noopIDx = _alias_attribute("noop_index")
    _SyncObj__raftElectionDeadline = _alias_attribute("election_deadline")
    _SyncObj__transferInProgress = _alias_attribute("is_transfer_target")

    def __init__(self, context: RaftContext, callbacks: SyncObjCallbacks) -> None:
        self._callbacks = callbacks
        self._random = context.random
        self._journal = context.journal
        self._disk_health = context.disk_health
        self._timings = timings = context.timings
        self._nodes: dict[str, Node] = {}
        # The times of real responses. pysyncobj's own times differ, because `record_alive` updates them too.
        self._responded_at: dict[str, float] = {}
        conf = SyncObjConf(
            autoTick=False,
            journalFile=context.journal,
            raftMinTimeout=timings.election_timeout_seconds_min,
            raftMaxTimeout=timings.election_timeout_seconds_max,
            appendEntriesPeriod=timings.heartbeat_interval_seconds,
            leaderFallbackTimeout=timings.quorum_timeout_seconds,
            connectionTimeout=timings.election_timeout_seconds_max,
            appendEntriesUseBatch=True,
            commandsWaitLeader=False,
            dynamicMembershipChange=False,
            fullDumpFile=None,
            password=None,
            onStateChanged=self._on_state_changed,
        )
        super().__init__(_NodeID(context.name), [], conf, transport=TransportAdapter(callbacks), nodeClass=_NodeID)
        require_private_names(instance=self)
        self.applied_index = context.machine.applied_index
        self.noop_index = 0

    def _on_state_changed(self, old: int, new: int) -> None:
        self.is_leader = new == LEADER
        if old == LEADER:
            self._callbacks.on_lost_leadership()
        elif new == LEADER:
            self._callbacks.on_became_leader()

    # pysyncobj state that has no plain attribute above

    @property
    def _SyncObj__raftLeader(self) -> Node | None:  # noqa: N802
        return None if self.leader is None else self._node(self.leader)

    @_SyncObj__raftLeader.setter
    def _SyncObj__raftLeader(self, node: Node | None) -> None:  # noqa: N802
        self.leader = None if node is None else node.id

    @property
    def is_established_leader(self) -> bool:
        """Return whether this node is leader and has applied all entries from earlier terms."""
        return self.is_leader and 0 < self.noop_index <= self.applied_index

    def _node(self, name: str) -> Node:
        """Return pysyncobj's object for a node ID."""
        node = self._nodes.get(name)
        if node is None:
            node = self._nodes[name] = _NodeID(name)
        return node

    def set_nodes(self, voters: set[str], non_voters: set[str]) -> None:
        """Set the voters and the non-voters, excluding this node."""
        current_time = now()
        self._SyncObj__otherNodes = {self._node(name) for name in voters}
        self._SyncObj__readonlyNodes = {self._node(name) for name in non_voters}
        current_nodes = self._SyncObj__otherNodes | self._SyncObj__readonlyNodes
        for removed_node in set(self._SyncObj__raftMatchIndex) - current_nodes:
            # A node may return with an empty log, so its old match index must not count.
            del self._SyncObj__raftMatchIndex[removed_node]
            self._SyncObj__lastResponseTime.pop(removed_node, None)
            self._responded_at.pop(removed_node.id, None)
        for node in current_nodes:
            self._SyncObj__raftMatchIndex.setdefault(node, 0)
            self._SyncObj__lastResponseTime.setdefault(node, current_time)
            self._responded_at.setdefault(node.id, current_time)

    def reset_match_index(self, peer: str) -> None:
        """Reset a peer's match index, because it may return without the entries that it acknowledged."""
        self._SyncObj__raftMatchIndex.pop(self._node(peer), None)

    def set_match_index(self, peer: str, index: int) -> None:
        """Set a follower's match index to `index`, its last durable entry. The commit rule counts it."""
        self._SyncObj__raftMatchIndex[self._node(peer)] = index

    def get_match_index(self, peer: str) -> int:
        """Return a peer's match index. Only tests need it, but pysyncobj's private names stay in this module."""
        index: int = self._SyncObj__raftMatchIndex.get(self._node(peer), 0)
        return index

    def record_response(self, peer: str) -> None:
        """Record a response from a follower. A leader steps down if a majority stops responding."""
        self._SyncObj__lastResponseTime[self._node(peer)] = self._responded_at[peer] = now()

    def record_alive(self, peer: str) -> bool:
        """Count a stalled member as alive for CheckQuorum. Return False if it has been silent for too long."""
        if peer not in self._responded_at or now() - self._responded_at[peer] > STALL_SECONDS_MAX:
            return False
        self._SyncObj__lastResponseTime[self._node(peer)] = now()
        return True

    def extend_quorum_timeout(self, extra_seconds: float) -> None:
        """Give the followers more time to respond: in total, at most `STALL_SECONDS_MAX` since each last did."""
        times, current_time = self._SyncObj__lastResponseTime, now()
        for peer, responded_at in self._responded_at.items():
            node = self._node(peer)
            if node in times:
                times[node] = min(times[node] + extra_seconds, current_time, responded_at + STALL_SECONDS_MAX)

    def get_last_response_time(self, peer: str, default: float) -> float:
        """Return when a follower last responded to this leader, or `default` if it never has."""
        return self._responded_at.get(peer, default)

    def advance_commit_index(self, index: int) -> None:
        """Advance the commit index from a message that bypasses pysyncobj. The log must contain `index`."""
        self.commit_index = max(self.commit_index, index)
        self._journal.setRaftCommitIndex(index)

    def connect(self, peer: str) -> None:
        """Mark a peer as reachable. A node that cannot reach any peer does not campaign."""
        self._SyncObj__connectedNodes.add(self._node(peer))

    def disconnect(self, peer: str) -> None:
        """Mark a peer as unreachable."""
        self._SyncObj__connectedNodes.discard(self._node(peer))

    def handle_vote_request(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        """Handle a RequestVote, deciding by term and log. Raises JournalFull."""
        last_entry = {"last_log_index": last_index, "last_log_term": last_term}
        super()._SyncObj__onMessageReceived(self._node(peer), {"type": "request_vote", "term": term, **last_entry})

    def handle_vote(self, peer: str, term: int) -> None:
        """Count a vote for this node."""
        super()._SyncObj__onMessageReceived(self._node(peer), {"type": "response_vote", "term": term})

    def handle_timeout_now(self, peer: str, term: int) -> None:
        """Handle TimeoutNow: campaign immediately for a leadership transfer."""
        super()._SyncObj__onMessageReceived(self._node(peer), {"type": "timeout_now", "term": term})

    def handle_append_entries(
        self, leader: str, term: int, commit: int = 0, previous: tuple[int, int] | None = None, entries: Any = ()
    ) -> None:
        """Follow a leader. If `previous` gives an (index, term), replace everything after that entry with `entries`."""
        message = {"type": "append_entries", "term": term, "commit_index": commit}
        if previous is not None:
            message |= {"prevLogIdx": previous[0], "prevLogTerm": previous[1], "entries": entries}
        super()._SyncObj__onMessageReceived(self._node(leader), message)

    def tick(self) -> None:
        """Let pysyncobj run the work that is due: campaign, commit, apply and send. Raises JournalFull."""
        self._onTick(0.0)

    def send_entries(self) -> None:
        """Send AppendEntries to all followers now and restart the heartbeat timer."""
        self._SyncObj__sendAppendEntries()

    def become_follower(self, term: int) -> None:
        """Become a follower in a newer term. Raises JournalFull without changing anything."""
        self._SyncObj__setCurrentTerm(term, None)
        self.is_transfer_target = False
        self._SyncObj__setState(FOLLOWER)
        self.leader = None

    def step_down(self) -> None:
        """Become a follower in the same term, preserving the vote cast in it."""
        self._SyncObj__setState(FOLLOWER)
        self.leader = None
        self.reset_election_timer()

    def reset_election_timer(self) -> None:
        """Reset the election timer."""
        self.election_deadline = now() + self._SyncObj__generateRaftTimeout()

    def postpone_election(self) -> None:
        """Reset the election timer as AppendEntries does, unless this node is the target of a leadership transfer."""
        if not self.is_transfer_target:
            self.reset_election_timer()

    # Overrides of private names

    def _SyncObj__setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:  # noqa: N802, N803
        """Persist the term and vote before they take effect. Raises JournalFull or DiskTimedOut.

        pysyncobj would adopt them first and keep them even if persisting failed.
        """
        if self._disk_health.is_hung:
            raise DiskTimedOut("the disk is not responding")
        self._journal.setCurrentTerm(term, votedForNodeId)
        self.term = term
        self._SyncObj__votedForNodeId = votedForNodeId
        if votedForNodeId is not None and self._SyncObj__raftState == CANDIDATE:
            self._callbacks.on_election_started()

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802
        timings = self._timings
        return (
            timings.election_timeout_seconds_min
            + (timings.election_timeout_seconds_max - timings.election_timeout_seconds_min) * self._random()
        )

    def _SyncObj__getEntries(  # noqa: N802
        self,
        fromIDx: int,  # noqa: N803
        count: int | None = None,
        maxSizeBytes: int | None = None,  # noqa: N803
    ) -> Any:
        """Hide unsynced entries from the commit rule, which would count them as soon as the leader appends them."""
        if count == 1 and fromIDx > self._journal.durable_index:
            return []
        return super()._SyncObj__getEntries(fromIDx, count, maxSizeBytes)

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802
        self._callbacks.apply_committed()
        return False

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        self._SyncObj__newAppendEntriesTime = now() + self._timings.heartbeat_interval_seconds
        self._callbacks.send_round()

    def _SyncObj__onBecomeLeader(self) -> None:  # noqa: N802
        self._callbacks.reset_leader_state()
        self._responded_at = dict.fromkeys(self._responded_at, now())
        super()._SyncObj__onBecomeLeader()

    def _SyncObj__onSetCodeVersion(self, newVersion: int) -> None:  # noqa: N802, N803
        """Do nothing: code versions are unused, and pysyncobj would scan all attributes."""

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802
        """Do nothing: the checkpointer compacts the log."""

    def _checkCommandsToApply(self) -> None:  # noqa: N802
        """Do nothing: commands bypass pysyncobj's queue."""

    def _SyncObj__parseChangeClusterRequest(self, command: bytes) -> None:  # noqa: N802
        """Do nothing: complete configurations are read from the journal."""

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> NoReturn:  # noqa: N802, N803, ARG002
        raise LibraryIncompatible("pysyncobj unexpectedly tried to load a dump")

    def _SyncObj__doApplyCommand(self, command: bytes) -> NoReturn:  # noqa: N802, ARG002
        raise LibraryIncompatible("pysyncobj unexpectedly tried to apply a command")

    def _SyncObj__doChangeCluster(self, request: object, reverse: bool = False) -> NoReturn:  # noqa: N802, ARG002
        raise LibraryIncompatible("pysyncobj unexpectedly tried to change the membership")

    def _SyncObj__changeCluster(self, request: object) -> NoReturn:  # noqa: N802, ARG002
        raise LibraryIncompatible("pysyncobj unexpectedly tried to change the membership")
