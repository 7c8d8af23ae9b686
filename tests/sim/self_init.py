"""Simulate Raft nodes that start from one configuration: `python -m sim.self_init SEEDS [FIRST_SEED]`.

The real `BootstrapElection` decides. Each query of a poll, each write and each step of a join is a separate event, and
between any two a node may be killed, lose its disk or be partitioned. A cluster is modelled as its ID on a disk.
Some nodes may lack the stanzas, and an operator may try to initialize one of those.
"""

import random
import sys
from collections import Counter
from collections.abc import Iterator

from sim.history import Violation

from strongroom_node.ha.join.bootstrap_election import BootstrapElection, NodeReport, NodeState, is_deferral_requested

HOSTILE_STEPS = 600
CALM_STEPS = 3000


class SimNode:
    def __init__(self, world: SelfInitWorld, address: str) -> None:
        self.world = world
        self.address = address
        self.tasks: list[Iterator[None]] = []  # empty while the process is down
        self.has_stanzas = True
        self.wipe_disk()

    def wipe_disk(self) -> None:
        self.tasks = []
        self.has_log = False
        self.has_deferred = False
        self.cluster: int | None = None
        # Without a configured node_id, an empty node generates a new one.
        self.node_id = f"{self.world.rng.random()}" if self.world.generates_ids else self.address

    def start(self) -> None:
        self.election = self.world.election_type(
            self.node_id, f"{self.world.rng.random()}", has_stanzas=self.has_stanzas
        )
        self.is_invited = False
        self.tasks = [self._initialize(), self._join()]

    @property
    def storage(self) -> NodeState:
        if self.cluster is not None or self.is_invited:
            return NodeState.MEMBER
        return NodeState.CLAIMED if self.has_log else NodeState.EMPTY

    @property
    def accepts_init(self) -> bool:
        return not self.has_stanzas and not self.has_deferred and self.storage is NodeState.EMPTY

    def build_report(self) -> NodeReport:
        return NodeReport(NodeState.UNDECIDED) if self.accepts_init else self.election.build_report(self.storage)

    def _list_targets(self) -> list[SimNode]:
        targets = [node for node in self.world.nodes if node is not self or self.world.lists_itself]
        return self.world.rng.sample(targets, len(targets))

    def _initialize(self) -> Iterator[None]:
        while self.cluster is None:
            poll_results = {}
            for target in self._list_targets():
                is_reachable = self.world.can_reach(self, target)
                poll_results[target.address] = target.build_report() if is_reachable else "timeout"
                yield
            if self.accepts_init and is_deferral_requested(poll_results):
                self.has_deferred = True
            if self.election.decide(self.storage, poll_results).is_bootstrap_node:
                yield  # the requests run
                self.has_log = True
                yield
                self.cluster = self.world.create_cluster(self)
            yield

    def _join(self) -> Iterator[None]:
        while self.cluster is None:
            for target in self._list_targets():
                yield
                cluster = target.cluster
                if self.cluster is None and cluster is not None and self.world.can_reach(self, target):
                    self.is_invited = True
                    yield
                    if target.cluster == cluster and self.world.can_reach(self, target):
                        self.cluster = cluster
                    self.is_invited = False
            yield


class SelfInitWorld:
    def __init__(self, seed: int, election_type: type[BootstrapElection] = BootstrapElection) -> None:
        self.rng = rng = random.Random(seed)
        self.election_type = election_type
        self.generates_ids = rng.random() < 0.5
        self.fault_rate = rng.choice([0.01, 0.03, 0.1])
        self.nodes = [SimNode(self, f"http://n{number}") for number in range(rng.choice([1, 2, 3, 3, 3, 5]))]
        # A list of one address blocks the election.
        self.lists_itself = len(self.nodes) == 2 or (len(self.nodes) > 2 and rng.random() < 0.5)
        if rng.random() < 0.5:
            for node in rng.sample(self.nodes, rng.randrange(len(self.nodes))):
                node.has_stanzas = False
        # The operator tries until one node accepts, but not on a replaced disk, which has forgotten its cluster.
        self.operator_targets = list(self.nodes)
        self.cut_links: set[tuple[str, str]] = set()
        self.paused: SimNode | None = None
        self.counts: Counter[str] = Counter()

    def can_reach(self, source: SimNode, target: SimNode) -> bool:
        return bool(target.tasks) and (source.address, target.address) not in self.cut_links

    def create_cluster(self, bootstrap_node: SimNode) -> int:
        holders = [node.address for node in self.nodes if node.cluster is not None]
        if holders:
            raise Violation(f"{bootstrap_node.address} initialized a second cluster; the first is on {holders}")
        self.counts["clusters"] += 1
        return self.counts["clusters"]

    def run(self) -> None:
        for _ in range(HOSTILE_STEPS):
            if self.rng.random() < self.fault_rate:
                self._inject_fault()
            self._run_step()
        self.cut_links.clear()
        self.paused = None
        for _ in range(CALM_STEPS):
            if all(node.cluster is not None for node in self.nodes):
                return
            self._run_step()
        raise Violation("the nodes did not form a cluster after the faults had ended")

    def _run_step(self) -> None:
        node = self.rng.choice(self.nodes)
        if not node.tasks:
            node.start()
        elif node is not self.paused:  # its tasks wait, for example for a KMS, while it still responds
            next(self.rng.choice(node.tasks), None)

    def _inject_fault(self) -> None:
        node = self.rng.choice(self.nodes)
        fault = self.rng.choice(["kill", "wipe", "wipe", "partition", "heal", "pause", "init", "init"])
        self.counts[fault] += 1
        match fault:
            case "kill":
                node.tasks = []
            case "wipe":
                node.wipe_disk()
                self.operator_targets = [target for target in self.operator_targets if target is not node]
            case "init" if node in self.operator_targets and node.tasks and node.accepts_init:
                node.cluster = self.create_cluster(node)
                self.operator_targets = []
                self.counts["operator"] += 1
            case "partition":
                self.cut_links.add((node.address, self.rng.choice(self.nodes).address))
            case "heal":
                self.cut_links.clear()
            case "pause":
                self.paused = node if self.paused is None else None


def main() -> None:
    count = int(sys.argv[1])
    first = int(sys.argv[2]) if len(sys.argv) > 2 else 0
    totals: Counter[str] = Counter()
    for seed in range(first, first + count):
        world = SelfInitWorld(seed)
        try:
            world.run()
        except Violation as error:
            raise SystemExit(f"seed {seed}: {error}") from error
        totals += world.counts
    print(f"{count} schedules without a violation; {dict(totals)}")


if __name__ == "__main__":
    main()
