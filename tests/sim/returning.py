"""A former leader is reelected while responses from its earlier term are still in flight.

The responses acknowledge entries that have since been truncated. If they counted in the new term, entries on only one
other node would appear to have a quorum. pysyncobj does this, because its acks carry no term.
"""

import msgpack
from sim.world import Plan, World

from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.log_matching import SyncObjFixes

NEVER = 1e9


class ReturningLeader(World):
    """Five nodes with seeded delays, which determine the leader and the slow node."""

    def __init__(self, seed: int, syncobj_fixes: SyncObjFixes) -> None:
        plan = Plan(
            nodes=5, drop=0, duplicate=0, delay_mean=0.002, delay_long=0, sync_mean=0.0005, sync_slow=0,
            crash_every=NEVER, die_at_point=0, partition_every=NEVER, change_every=NEVER, checkpoint_every=NEVER,
            full_every=NEVER, syncobj_fixes=syncobj_fixes,
        )  # fmt: skip
        super().__init__(seed, plan)
        self._held: list[wire.Message] = []
        self._slow: tuple[str, str] | None = None

    def post(self, source: str, target: str, message: wire.Message) -> None:
        if (source, target) == self._slow and isinstance(message, wire.AppendResponse):
            self._held.append(message)
        else:
            super().post(source, target, message)

    def is_leader(self, name: str) -> bool:
        core = self.nodes[name].core
        return core is not None and core.raft.is_established_leader

    def isolate(self, *names: str) -> None:
        others = set(self.nodes) - set(names)
        self._cut = {(a, b) for a in names for b in others} | {(b, a) for a in names for b in others}

    def propose(self, name: str, count: int) -> None:
        core = self.nodes[name].core
        assert core is not None
        for value in range(count):
            core.propose(msgpack.packb(("r", value)), lambda _index: None)

    def run_scenario(self) -> None:
        assert self.run_for(5, lambda: any(map(self.is_leader, self.nodes)))
        first = next(filter(self.is_leader, self.nodes))
        slow, second, *rest = [name for name in self.nodes if name != first]
        self.run_for(0.5)
        self.isolate(first, slow)
        self._slow = (slow, first)
        self.propose(first, 4)
        self.run_for(0.1)
        assert self.run_for(5, lambda: any(self.is_leader(name) for name in (second, *rest)))
        second = next(name for name in (second, *rest) if self.is_leader(name))
        held, self._held = self._held, []
        self._slow = None
        self._cut.clear()
        self.run_for(1.0)
        core = self.nodes[second].core
        assert core is not None
        core.start_leadership_transfer(first)
        assert self.run_for(2, lambda: self.is_leader(first)), "the transfer did not happen"
        self.run_for(0.2)
        third = next(name for name in self.nodes if name not in {first, slow})
        self.isolate(first, third)
        self.propose(first, 2)
        self.run_for(0.05)
        self._cut.discard((slow, first))
        for message in held:
            super().post(slow, first, message)
        self.run_for(0.1)
        self.heal()
        self.check()
