"""A simulated cluster that has settled and is then paused, so that a test delivers every message itself."""

import msgpack
from sim.fault_free import build_fault_free_world, wait_for_leader

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.record import KIND_COMMAND

COMMAND = msgpack.packb(("r", 1))
ENTRY = bytes([KIND_COMMAND]) + COMMAND


class PausedCluster:
    """A leader, its voting `followers` and its `learners`. All have applied `index`. Messages are only recorded."""

    def __init__(self, voters: int = 3, learners: int = 0) -> None:
        self.world = build_fault_free_world(voters + learners)
        self.leader = wait_for_leader(self.world)
        others = [node.core for node in self.world.nodes.values() if node.core is not self.leader]
        self.learners = others[:learners]
        self.followers = others[learners:]
        self.world.run_for(0.15)
        for learner in self.learners:
            self.leader.change_members(self.leader.configuration.members.with_demoted(learner.name), lambda _: None)
            self.world.run_for(0.15)
        self.term = self.leader.raft.term
        self.index = self.leader.journal.last_index
        self._sent: list[wire.Message] = []
        for core in (self.leader, *others):
            assert core.raft.applied_index == self.index
            core.network.send = lambda _peer, message: self._sent.append(message)
            # The simulator's checks would stop a node that acts on a message that no other node really sent.
            self.world.nodes[core.name].machine.on_apply = lambda *_entry: None

    def take_sent(self, kind: type) -> list:
        """Return the messages of one type that were sent since the last call."""
        messages = [message for message in self._sent if isinstance(message, kind)]
        self._sent.clear()
        return messages

    def send_entries(self, core: RaftCore, count: int) -> None:
        """Append `count` uncommitted entries to a follower's log, without syncing them."""
        entries = tuple((ENTRY, self.index + step, self.term) for step in range(1, count + 1))
        core.receive(self.leader.name, wire.AppendEntries(self.term, self.index, self.index, self.term, entries, 1))

    def start_round(self, leader: RaftCore) -> int:
        """Let a leader send a heartbeat round, and return its number."""
        leader.raft.send_entries()
        return self.take_sent(wire.AppendEntries)[-1].round

    def acknowledge(self, core: RaftCore, index: int, number: int = 1, term: int | None = None) -> None:
        """Deliver a node's acknowledgment of `index` and round `number` to the leader."""
        self.leader.receive(
            core.name, wire.AppendResponse(self.term if term is None else term, index + 1, True, number)
        )
        self.leader.run_iteration()
        assert self.leader.failure is None


def sync(core: RaftCore) -> None:
    """Make a node's log durable."""
    core.journal.write(core.take_next_write())
    core.on_synced()
