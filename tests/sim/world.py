"""Simulate a cluster in one process: the real consensus code, with everything around it driven by one seed.

Time, network, disks and crashes come from one random generator, so the same seed gives the same run. Raft's invariants
are checked during the run, and the guarantees to clients after it.
"""

import heapq
import random
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import msgpack
import structlog
from sim.connection import LinkShape, SimConnection
from sim.disk import SimDisk, SimMachine
from sim.history import History, Operation, Violation
from sim.replacement import Replacement
from sim.slow_disk import HUNG, SlowDisk

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import Members, MembershipChangeRejected
from strongroom_cluster.raft import clock as raft_clock
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.context import RaftContext
from strongroom_cluster.raft.core import RaftCore
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.disk.quorum_recovery import QuorumRecovery
from strongroom_cluster.raft.disk.watermark import UNKNOWN_INDEX, LogEnd
from strongroom_cluster.raft.log_matching import SyncObjFixes
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.record import KIND_COMMAND, KIND_RESTORE
from strongroom_cluster.stalls.notices import HEARTBEAT_INTERVAL_SECONDS, STALL_SECONDS_MAX, is_tolerated_stall

TIMINGS = RaftTimings(tick_interval_seconds=0.025)
NEVER = 1e9
# Liveness needs bounded delays: a heartbeat interval, a tick and a round trip must fit into the quorum timeout.
HEALED_DELAY_SECONDS_MAX = TIMINGS.quorum_timeout_seconds / 3


# The combinations of disk areas that can be full at the same time.
FULL = (["low"], ["low", "journal"], ["journal", "store", "ballot", "snapshot"], ["store"], ["ballot", "journal"])


class SimulatedCrash(BaseException):
    """Ends a node's process in the middle of a step.

    It is a BaseException, so that no handler in the core catches it.
    """


@dataclass(frozen=True)
class Plan:
    """The fault rates of a run. Probabilities are per event of their kind."""

    nodes: int = 3
    seconds: float = 3.0
    drop: float = 0.02
    duplicate: float = 0.02
    delay_mean: float = 0.004
    delay_long: float = 0.03  # the share of messages that take up to `delay_seconds_max`
    delay_seconds_max: float = 2.0
    sync_mean: float = 0.002
    sync_slow: float = 0.03
    crash_every: float = 1.0  # mean seconds between crashes
    die_at_point: float = 0.0005  # probability of a crash at each crash point inside a step
    partition_every: float = 1.0
    change_every: float = 1.5
    transfers: float = 0.4  # the share of changes that are leadership transfers
    write_every: float = 0.02
    read_every: float = 0.02
    registers: int = 2
    trailing: int = 1000
    checkpoint_every: float = 0.5
    full_every: float = 2.0  # mean seconds until a disk is full, for up to `full_seconds_max`
    full_seconds_max: float = 2.0
    restore_every: float = 1e9
    stage_fails: float = 0.0  # the share of staged chunks whose write fails
    sync_loss: float = 0.0  # the share of one node's crashes that lose synced entries
    is_watermark_lost: bool = False  # whether such a crash also leaves the node's watermark unknown
    empty_every: float = 1e9  # mean seconds until a node's disk is wiped and it must rejoin
    stall_every: float = 1e9  # mean seconds until an event loop stalls or a process is paused
    bad_disk_every: float = 1e9  # mean seconds until a disk hangs or becomes slow, for longer than its deadline
    link: LinkShape | None = None  # ordered connections, in place of the drops, duplicates and delays above
    chunk_bytes_max: int = 40  # so that even small states are sent in several chunks
    starts_with_leader: bool = False  # otherwise the faults often prevent every election, and so every write
    skips_iterations: bool = False  # whether nodes skip the iterations around a sync, as the asyncio driver does
    syncobj_fixes: SyncObjFixes = field(default_factory=SyncObjFixes)


def plan_for(seed: int) -> Plan:
    """Return a random plan, so that each seed has a different mix of faults."""
    rng = random.Random(seed ^ 0x5EED)
    calm = rng.random() < 0.15
    plan = Plan(
        nodes=rng.choice([3, 3, 3, 5, 2, 1, 4]),
        seconds=rng.uniform(1.5, 3.0),
        drop=0 if calm else rng.choice([0, 0.01, 0.05, 0.2]),
        duplicate=rng.choice([0, 0.02, 0.1]),
        delay_mean=rng.choice([0.0005, 0.004, 0.03]),
        delay_long=rng.choice([0, 0.02, 0.1]),
        sync_mean=rng.choice([0.0005, 0.003, 0.02]),
        sync_slow=rng.choice([0, 0.05, 0.2]),
        crash_every=rng.choice([0.3, 0.7, 2.0]),
        die_at_point=rng.choice([0, 0.0005, 0.003]),
        partition_every=rng.choice([0.3, 0.8, 3.0]),
        change_every=rng.choice([0.3, 1.0, 5.0]),
        trailing=rng.choice([5, 20, 1000]),
        checkpoint_every=rng.choice([0.2, 0.6]),
        full_every=rng.choice([0.3, 1.0, 1000]),
        restore_every=rng.choice([0.15, 0.5, NEVER]),
        stage_fails=rng.choice([0, 0, 0.02]),
        **rng.choice([{}, {}, {"sync_loss": 0.5}, {"empty_every": 0.5}]),
        stall_every=rng.choice([0.4, 1.5, NEVER]),
        starts_with_leader=rng.random() < 0.9,
    )
    if seed % 8 == 5:  # records are so short that most entries and chunks arrive in parts
        shape = LinkShape(rng.choice([4000, 20_000]), rng.choice([0.002, 0.07]), loss=plan.drop, record_bytes=16)
        return replace(plan, link=shape)
    return add_bad_disks(plan) if seed % 40 == 39 else plan


def add_bad_disks(plan: Plan) -> Plan:
    """Add disks that hang or are slow. The run must outlast their deadline, so all other events become rarer."""
    rates = ("crash_every", "partition_every", "change_every", "full_every", "restore_every", "stall_every")
    rarer = {name: getattr(plan, name) * 10 for name in (*rates, "empty_every", "write_every", "read_every")}
    return replace(plan, seconds=20.0, bad_disk_every=3.0, die_at_point=plan.die_at_point / 10, **rarer)


# Leaders change often and are reelected while responses from their earlier term are still in flight.
RETURNING_LEADERS = Plan(
    nodes=5,
    seconds=6.0,
    drop=0,
    duplicate=0,
    delay_mean=0.002,
    delay_long=0.25,
    delay_seconds_max=3.0,
    sync_mean=0.0005,
    sync_slow=0,
    crash_every=1000,
    full_every=1000,
    die_at_point=0,
    partition_every=0.4,
    change_every=0.15,
    write_every=0.01,
    read_every=0.5,
    transfers=1.0,
)


class SimNode:
    """Drives one core, as the asyncio driver does in a real node."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name
        self.full: dict[str, float] = {}  # the probability that a write fails, by full disk area
        self.former: tuple[SimDisk, SimMachine] | None = None  # its former disk and state, while it waits to rejoin
        self.slow_disk = SlowDisk(self)
        self._reset_storage()
        self.core: RaftCore | None = None
        self.life = 0
        self._is_wake_scheduled = False
        self._work: Any = None
        self.committed = 0
        self._backlog: list[Callable[[], Any]] | None = None  # the steps that wait for a stall to end
        self.peers: dict[str, str] = {}  # the members that it wants connections to

    def _reset_storage(self) -> None:
        world = self.world
        self.disk = SimDisk(self.crash_point, self._has_room)
        self.machine = SimMachine(self._applied, world.plan.chunk_bytes_max)
        self.machine.disk = self.disk
        self.machine.finish_later = lambda work: self.later(world.rng.uniform(0, 0.02), work)
        self.machine.fails = lambda: world.is_hostile and world.rng.random() < world.plan.stage_fails

    def lose_disk(self) -> None:
        """Replace the disk with an empty one. The node does not start until it is readmitted."""
        self.crash(is_power_cut=True)
        self.former = (self.disk, self.machine)
        self._reset_storage()
        self.committed = 0

    def crash_point(self, _where: str) -> None:
        if self.core is not None and self.world.rng.random() < self.world.plan.die_at_point and self.world.is_hostile:
            raise SimulatedCrash

    def _has_room(self, area: str) -> bool:
        has_room = area not in self.full or self.world.rng.random() >= self.full[area]
        self.world.counts["refused by the disk"] += not has_room
        return has_room

    def start(self, bootstrap: Members | None = None, quorum_recovery: QuorumRecovery | None = None) -> None:
        self.life += 1
        self._is_wake_scheduled = False
        self._work = None
        if self.disk.restoring:
            self.machine.restore(self.machine.checkpoint)
            self.disk.restoring = 0
        if self.disk.intent:
            self.disk.reset(self.disk.intent)
        # the log's tail is lost, back to before the applied index
        if self.disk.last_index < self.machine.applied_index:
            self.machine.checkpoint = self.machine.image()
            self.disk.reset(self.machine.applied_index)
        journal = RaftJournal(
            self.disk,
            self.slow_disk,
            (self.machine.applied_index, self.machine.applied_term),
            watermark_storage=self.disk.mark,
            trailing_entries=self.world.plan.trailing,
        )
        self.clear_recovered_entries(journal)
        self.committed = journal.commit_index
        context = RaftContext(
            name=self.name,
            journal=journal,
            machine=self.machine,
            network=self,
            timings=TIMINGS,
            random=self.world.rng.random,
            cpu_clock=lambda: 0.0,
            disk_health=self.slow_disk.restart(),
            quorum_recovery=quorum_recovery,
            syncobj_fixes=self.world.plan.syncobj_fixes,
        )
        self.core = RaftCore(context, self.wake)
        if bootstrap is not None:
            self.core.bootstrap(bootstrap)
        for other in self.world.nodes.values():
            if other is not self and other.core is not None and self.world.is_linked(self.name, other.name):
                self.core.on_connected(other.name)
                other.guard(lambda other=other: other.core.on_connected(self.name))
        self.guard(self._tick)

    def crash(self, *, is_power_cut: bool) -> None:
        self.life += 1
        core, self.core = self.core, None
        self._backlog = None
        if core is None:
            return
        self.world.log(f"{self.name} dies{' without power' if is_power_cut else ''}")
        if self._work is not None:
            self.disk.lose(self._work.steps, self.world.rng.randrange(len(self._work.steps) + 1))
        if is_power_cut:
            self.machine.restore(self.machine.checkpoint)
        self.world.lose_synced_entries(self)
        for other in self.world.nodes.values():
            if other.core is not None:
                other.guard(lambda other=other: other.core.on_disconnected(self.name))
        self.world.check_promises()

    def clear_recovered_entries(self, journal: RaftJournal) -> None:
        """Clear the record of lost entries once the log has them again, or a leader has replaced them."""
        if not journal.ack_watermark.has_missing_entries:
            self.disk.lost.clear()

    def guard(self, step: Callable[[], Any]) -> None:
        """Run a step of this node, which may crash during it."""
        if self.core is None:
            return
        if self._backlog is not None:
            self._backlog.append(step)
            return
        try:
            step()
        except SimulatedCrash:
            self.crash(is_power_cut=self.world.rng.random() < 0.5)
            self.revive_later(self.world.rng.uniform(0.01, 0.8))
            return
        core = self.core
        if core is not None and core.failure is not None:
            raise Violation(f"{self.name} stopped: {core.failure!r}") from core.failure

    def later(self, seconds: float, step: Callable[[], Any]) -> None:
        """Schedule a step, which runs only if the node has not crashed by then."""
        life = self.life
        self.world.at(seconds, lambda: self.guard(step) if life == self.life else None)

    @property
    def is_running(self) -> bool:
        return self.core is not None and self._backlog is None

    def stall(self, seconds: float, *, is_paused: bool = False) -> None:
        """Block the event loop. The stall reporter keeps running, unless the whole process is paused."""
        if not self.is_running:
            return
        self.world.log(f"{self.name} {'is paused' if is_paused else 'stalls'} for {seconds:.2f} s")
        self.world.counts["stalls"] += 1
        backlog = self._backlog = []
        began, term = self.world.clock, self.core.stalls.term

        def report() -> None:
            if self._backlog is backlog:
                if term and is_tolerated_stall(self.world.clock - began):
                    for peer in self.peers:
                        self.world.post_notice(self.name, peer, term)
                self.world.at(HEARTBEAT_INTERVAL_SECONDS, report)

        if not is_paused:
            report()
        self.world.at(seconds, lambda: self.resume() if self._backlog is backlog else None)

    def resume(self) -> None:
        """End a stall, and run the steps that have waited."""
        backlog, self._backlog = self._backlog or [], None
        life = self.life
        for step in backlog:
            if life == self.life:
                self.guard(step)

    def revive_later(self, seconds: float) -> None:
        """Restart the node after a delay, unless it was restarted earlier."""
        life = self.life
        self.world.at(seconds, lambda: self.start() if life == self.life and self._may_start else None)

    @property
    def _may_start(self) -> bool:
        return self.core is None and self.former is None

    def wake(self) -> None:
        if not self._is_wake_scheduled and self.core is not None:
            self._is_wake_scheduled = True
            self.later(self.world.rng.uniform(0, 0.0002), self._handle_wake)

    def _handle_wake(self) -> None:
        if self.world.plan.skips_iterations and self.core.has_only_entries_to_write:
            self._is_wake_scheduled = False
            self._start_write(self.core)
        else:
            self._run_iteration()

    def _tick(self) -> None:
        assert self.core is not None
        self.core.record_free_space(0 if "low" in self.full else 1 << 40)
        self.slow_disk.run_timers()
        self.core.check_health()
        self._run_iteration()
        self.later(TIMINGS.tick_interval_seconds, self._tick)

    def _run_iteration(self) -> None:
        self._is_wake_scheduled = False
        core = self.core
        if core is None:
            return
        core.run_iteration()
        if core.raft.is_leader:
            self.world.record_leader(core.raft.term, self.name)
        self._record_commit()
        self._start_write(core)

    def _start_write(self, core: RaftCore) -> None:
        work = core.take_next_write()
        if work is not None:
            self._work = work
            plan, rng = self.world.plan, self.world.rng
            slow = rng.random() < plan.sync_slow and self.world.is_hostile
            seconds = rng.uniform(0.05, 0.8) if slow else rng.expovariate(1 / plan.sync_mean)
            self.slow_disk.sync("journal", seconds, self._synced)

    def _synced(self) -> None:
        core = self.core
        assert core is not None
        work, self._work = self._work, None
        has_truncated = any(isinstance(step, int) for step in work.steps)
        core.journal.write(work)
        core.on_synced(may_skip_wakeup=self.world.plan.skips_iterations)
        self.clear_recovered_entries(core.journal)
        for index, stage in core.journal.unapplied_restores:
            if stage not in self.disk.stages and index > self.machine.applied_index:
                raise Violation(f"{self.name} has a restore in its log at {index}, and not what it restores")
        if has_truncated:
            self.world.check_promises()
        if not self.world.plan.skips_iterations:
            self._run_iteration()

    def _record_commit(self) -> None:
        core = self.core
        if core is not None and core.raft.commit_index > self.committed:
            self.committed = core.raft.commit_index
            self.world.record_commit(self, core)

    def _applied(self, index: int, term: int, data: bytes) -> None:
        # Before any send or crash, because only the leader knows the configuration that formed the quorum.
        self._record_commit()
        self.world.record_applied(self.name, index, term, data)

    # The network of the core

    def send(self, peer: str, message: wire.Message) -> None:
        if not isinstance(message, wire.DiskHealthReport):
            self.crash_point("send")
        self.world.post(self.name, peer, message)

    def set_peers(self, addresses: dict[str, str]) -> None:
        self.peers = addresses

    def announce_generation(self, status: wire.GenerationStatus) -> None:
        """Do nothing: the simulated network has no connections to close."""


class World:
    """The simulated cluster, network and clients.

    `run` executes the plan, and raises Violation if an invariant breaks.
    """

    def __init__(self, seed: int, plan: Plan | None = None) -> None:
        structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(50), cache_logger_on_first_use=False)
        self.seed = seed
        self.plan = plan if plan is not None else plan_for(seed)
        self.rng = random.Random(seed)
        self._report_rng = random.Random(f"reports {seed}")  # so that periodic reports shift no other event
        self.clock = 1000.0
        self.is_hostile = True
        self._last_arrivals: defaultdict[tuple[str, str], float] | None = None  # once links deliver in order
        self.history = History()
        self.trace: list[str] = []
        self.acknowledged: dict[int, tuple[str, int]] = {}
        self.counts = {"acknowledged": 0, "reads": 0, "terms": 0, "crashes": 0, "snapshots": 0, "changes": 0}
        self.counts |= {"refused by the disk": 0, "refused as no member": 0, "excluded": 0}
        self.counts |= {"restores": 0, "restores abandoned": 0, "synced entries lost": 0, "no intact quorum": 0}
        self.counts |= {"emptied": 0, "readmitted": 0, "stalls": 0, "disks hung": 0}
        self.is_stuck = False  # no quorum has complete logs, so an operator would have to intervene
        self.restored: dict[int, bytes] = {}  # the staged state of each acknowledged restore
        self._archives: dict[bytes, dict[str, int]] = {}
        self._events: list[tuple[float, int, Callable[[], Any]]] = []
        self._number = 0
        self._leaders: dict[int, str] = {}
        self._applied: dict[int, tuple[int, bytes]] = {}
        self._committed: tuple[int, int] = (0, 0)  # index, term
        self._configurations: list[Members] = [Members()]
        self._cut: set[frozenset[str] | tuple[str, str]] = set()
        self.link_shapes: dict[str, LinkShape] = {}  # replaces the plan's link towards a node
        self.bytes_sent: Counter[str] = Counter()  # over ordered connections, by receiver
        self._connections: dict[tuple[str, str, int, int], SimConnection] = defaultdict(SimConnection)
        self._value = 0
        raft_clock.source = lambda: self.clock
        names = [f"n{number}" for number in range(self.plan.nodes)]
        self.nodes: dict[str, SimNode] = {}
        for name in names:
            self.nodes[name] = SimNode(self, name)
        self.first = Members({name: f"{name}:1" for name in names})
        for node in self.nodes.values():
            node.start(self.first)

    # Time

    def at(self, seconds: float, step: Callable[[], Any]) -> None:
        self._number += 1
        heapq.heappush(self._events, (self.clock + seconds, self._number, step))

    def run_for(self, seconds: float, until: Callable[[], bool] | None = None) -> bool:
        end = self.clock + seconds
        checked = self.clock
        while self._events and self._events[0][0] <= end:
            moment, _, step = heapq.heappop(self._events)
            self.clock = moment
            step()
            if until is not None and moment > checked + 0.05:
                checked = moment
                if until():
                    return True
        self.clock = end
        return until is not None and until()

    def log(self, line: str) -> None:
        self.trace.append(f"{self.clock - 1000:8.4f} {line}")

    # Network

    def is_linked(self, source: str, target: str) -> bool:
        return (source, target) not in self._cut

    def post(self, source: str, target: str, message: wire.Message) -> None:
        body = wire.encode(message)
        rng = self._report_rng if isinstance(message, wire.DiskHealthReport) else self.rng
        shape = self.link_shapes.get(target, self.plan.link)
        if shape is None:
            self._transmit(source, target, lambda core: self._receive(core, source, wire.decode(body)), rng)
        elif target in self.nodes and self.is_linked(source, target):
            self._stream(self.nodes[source], self.nodes[target], body, shape, rng)

    def _stream(self, source: SimNode, target: SimNode, body: bytes, shape: LinkShape, rng: random.Random) -> None:
        """Send a message over an ordered connection, which is reset when either node crashes."""
        lives = (source.life, target.life)

        def handle(received_bytes: int, core: RaftCore) -> None:
            if lives != (source.life, target.life):
                return
            if received_bytes == len(body):
                self._receive(core, source.name, wire.decode(body))
            elif (term := wire.peek_leader_term(body[: min(received_bytes, wire.HEAD_BYTES)])) is not None:
                core.on_partial_message(source.name, term)

        self.bytes_sent[target.name] += len(body)
        connection = self._connections[source.name, target.name, *lives]
        for delay, received_bytes in connection.transmit(len(body), shape, self.clock, rng):
            self.at(delay, partial(self._deliver, source.name, target.name, partial(handle, received_bytes)))

    def post_notice(self, source: str, target: str, term: int) -> None:
        self._transmit(source, target, lambda core: core.stalls.on_notice(source, term), self.rng)

    def _transmit(self, source: str, target: str, handle: Callable[[RaftCore], None], rng: random.Random) -> None:
        plan = self.plan
        if target not in self.nodes:
            return
        if self.is_hostile and (not self.is_linked(source, target) or rng.random() < plan.drop):
            return
        copies = 2 if self.is_hostile and rng.random() < plan.duplicate else 1
        for _ in range(copies):
            delay = rng.expovariate(1 / plan.delay_mean)
            if self.is_hostile and rng.random() < plan.delay_long:
                delay = rng.uniform(0, plan.delay_seconds_max)
            if self._last_arrivals is not None:
                delay = min(delay, HEALED_DELAY_SECONDS_MAX)
                delay = max(delay, self._last_arrivals[source, target] - self.clock + 1e-9)
                self._last_arrivals[source, target] = self.clock + delay
            self.at(delay, lambda: self._deliver(source, target, handle))

    def _deliver(self, source: str, target: str, handle: Callable[[RaftCore], None]) -> None:
        node = self.nodes.get(target)
        if node is None or node.core is None or (self.is_hostile and not self.is_linked(source, target)):
            return
        node.guard(lambda: handle(node.core))

    def _receive(self, core: RaftCore, source: str, message: wire.Message) -> None:
        if isinstance(message, wire.SnapshotChunk) and message.is_last:
            self.counts["snapshots"] += 1
        core.receive(source, message)

    # Global invariants

    def record_leader(self, term: int, name: str) -> None:
        recorded = self._leaders.setdefault(term, name)
        if recorded != name:
            raise Violation(f"term {term} has two leaders: {recorded} and {name}")
        self.counts["terms"] = len(self._leaders)

    def record_commit(self, node: SimNode, core: RaftCore) -> None:
        index, term = core.raft.commit_index, core.journal.term_at(core.raft.commit_index)
        if index > self._committed[0] and term is not None:
            self._committed = (index, term)
            if core.raft.is_leader or core.configuration.members != self._configurations[-1]:
                self._configurations = [self._configurations[-1], core.configuration.members]
            self.check_promises()

    def record_applied(self, name: str, index: int, term: int, data: bytes) -> None:
        recorded = self._applied.setdefault(index, (term, data))
        if recorded != (term, data):
            raise Violation(f"{name} applies {(term, data)} at {index}, another node applied {recorded}")

    def check_promises(self) -> None:
        """Check that the latest committed entry is on the disks of a quorum."""
        index, term = self._committed
        if not index or not self._configurations[-1].voters:
            return
        holders = [name for name, node in self.nodes.items() if self._holds(node, index, term)]
        # The leader's latest configuration decides, but the first node to learn of the commit may have the previous
        # one.
        for members in self._configurations:
            if len(set(holders) & set(members.voters)) > len(members.voters) // 2:
                return
        voters = [list(members.voters) for members in self._configurations]
        raise Violation(f"entry {index} of term {term} is committed, but only {holders} of {voters} have it")

    def _holds(self, node: SimNode, index: int, term: int) -> bool:
        disk, machine = node.former or (node.disk, node.machine)  # a node that waits to rejoin counts as down
        at = disk.term_at(index)
        if at is not None:
            return at == term
        if disk.lost.get(index) == term:
            return True  # likewise, it does not vote until it has recovered the entry
        return bool(msgpack.unpackb(machine.checkpoint)[0] >= index or machine.applied_index >= index)

    # Clients

    def write(self) -> None:
        name = self.rng.choice(list(self.nodes))
        leaders = [node.name for node in self.nodes.values() if node.core is not None and node.core.raft.is_leader]
        node = self.nodes[self.rng.choice(leaders) if leaders and self.rng.random() < 0.9 else name]
        self._value += 1
        value = self._value
        register = f"r{self.rng.randrange(self.plan.registers)}"
        operation = Operation(register, self.clock, node_name=node.name)

        def on_result(index: int | None) -> None:
            if index is not None:
                operation.ended_at, operation.index = self.clock, index
                self.acknowledged[index] = (register, value)
                self.history.operations.append(operation)
                self.counts["acknowledged"] += 1

        def step() -> None:
            assert node.core is not None
            try:
                node.core.propose(msgpack.packb((register, value)), on_result)
            except ProposalRejected:
                return

        node.guard(step)

    def read(self) -> None:
        node = self.nodes[self.rng.choice(list(self.nodes))]
        register = f"r{self.rng.randrange(self.plan.registers)}"
        operation = Operation(register, self.clock, is_write=False, node_name=node.name)

        def on_read_index(index: int | None) -> None:
            if index is not None:
                if node.machine.applied_index < index:
                    raise Violation(
                        f"{node.name} answers a read at {index} and has applied {node.machine.applied_index}"
                    )
                operation.ended_at = self.clock
                operation.index = node.machine.registers.get(register, (0, 0))[1]
                self.history.operations.append(operation)
                self.counts["reads"] += 1

        node.guard(lambda: node.core is not None and node.core.request_read_index(on_read_index))
        node.later(self.rng.uniform(0, 0.0002), lambda: node.core is not None and node.core.send_read_requests())

    # Faults

    def crash(self) -> None:
        rng = self.rng
        count = len(self.nodes) if rng.random() < 0.1 else 1
        is_power_cut = rng.random() < 0.5
        for node in rng.sample(list(self.nodes.values()), count):
            self.counts["crashes"] += 1
            node.crash(is_power_cut=is_power_cut)
            node.revive_later(rng.uniform(0.005, 1.0))

    def stall(self) -> None:
        rng = self.rng
        seconds = rng.uniform(0.05, rng.choice([0.3, 1.0, 1.0, 2 * STALL_SECONDS_MAX]))
        rng.choice(list(self.nodes.values())).stall(seconds, is_paused=rng.random() < 0.3)

    def degrade_disk(self) -> None:
        """Make a disk hang or sync slowly for a while. It is often the leader's."""
        rng = self.rng
        leaders = [node for node in self.nodes.values() if node.core is not None and node.core.raft.is_leader]
        node = rng.choice(leaders if leaders and rng.random() < 0.6 else list(self.nodes.values()))
        node.slow_disk.sync_seconds = rng.choice([HUNG, HUNG, 1.5, 3.0])
        self.log(f"{node.name} takes {node.slow_disk.sync_seconds} s for a sync")
        self.at(rng.uniform(5.0, 16.0), node.slow_disk.repair)

    def lose_synced_entries(self, node: SimNode) -> None:
        """Give the last node a disk that reports syncs that it did not perform."""
        rng = self.rng
        if node.name != f"n{self.plan.nodes - 1}" or self.plan.nodes <= 2 or rng.random() >= self.plan.sync_loss:
            return
        count = rng.randrange(min(len(node.disk.entries), rng.choice([1, 5, 1000])) + 1)
        if count:
            self.log(f"{node.name} has lost {count} confirmed records")
            self.counts["synced entries lost"] += count
            node.disk.lose_end(count)
            if self.plan.is_watermark_lost:
                node.disk.mark.end = LogEnd(node.disk.ballot[0], UNKNOWN_INDEX)

    def partition(self) -> None:
        rng = self.rng
        self._cut.clear()
        kind = rng.random()
        names = list(self.nodes)
        if kind < 0.5:
            rng.shuffle(names)
            side = set(names[: rng.randrange(1, len(names) + 1)])
            self._cut = {(a, b) for a in names for b in names if a != b and (a in side) != (b in side)}
        elif kind < 0.7:
            victim = rng.choice(names)
            self._cut = {(victim, other) for other in names if other != victim}  # a one-way partition
        self.log(f"cut {sorted(self._cut)}")
        for node in self.nodes.values():
            for other in names:
                if other != node.name and node.core is not None and rng.random() < 0.7:
                    linked = self.is_linked(node.name, other) and self.nodes[other].core is not None
                    node.guard(lambda node=node, other=other, linked=linked: self._relink(node, other, linked))

    def _relink(self, node: SimNode, other: str, linked: bool) -> None:
        if node.core is not None:
            (node.core.on_connected if linked else node.core.on_disconnected)(other)

    def dial(self) -> None:
        """Connect one node to another, which may not know it as a member."""
        caller, callee = self.rng.sample(list(self.nodes.values()), 2)
        if caller.core is None or callee.core is None or callee.name not in caller.peers:
            return
        if callee.core.configuration.members.voters and caller.name not in callee.peers:
            self.counts["refused as no member"] += 1
            self.post(callee.name, caller.name, wire.NotMember())

    def change(self) -> None:
        rng = self.rng
        leaders = [node for node in self.nodes.values() if node.core is not None and node.core.raft.is_leader]
        if not leaders:
            return
        node = rng.choice(leaders)
        core = node.core
        assert core is not None
        name = rng.choice([f"n{number}" for number in range(self.plan.nodes + 1)])

        def step() -> None:
            members = core.configuration.members
            try:
                if rng.random() < self.plan.transfers:
                    core.start_leadership_transfer(rng.choice([None, name]))
                elif name in members.learners and rng.random() < 0.8:
                    core.change_members(members.with_voter(name), self.changed)
                elif name in members:
                    core.change_members(members.without(name), self.changed)
                else:
                    if name not in self.nodes:
                        self.nodes[name] = SimNode(self, name)
                        self.nodes[name].start()
                    core.change_members(members.with_learner(name, f"{name}:1"), self.changed)
            except ProposalRejected, MembershipChangeRejected:
                return

        node.guard(step)

    def changed(self, index: int | None) -> None:
        if index is not None:
            self.counts["changes"] += 1

    def fill(self) -> None:
        """Fill some disks for a while: partly or wholly, constantly or intermittently."""
        rng = self.rng
        for node in rng.sample(list(self.nodes.values()), len(self.nodes) if rng.random() < 0.15 else 1):
            areas = rng.choice(FULL)
            node.full = dict.fromkeys(areas, rng.choice([1.0, 1.0, 0.6]))
            self.log(f"{node.name} is full: {node.full}")
            self.at(rng.uniform(0.05, self.plan.full_seconds_max), node.full.clear)

    def restore(self) -> None:
        """Restore a snapshot, which changes every register in one log entry."""
        leaders = [node for node in self.nodes.values() if node.is_running and node.core.raft.is_leader]
        if not leaders:
            return
        node = self.rng.choice(leaders)
        self._value += 1
        stage = self._value.to_bytes(16, "big")
        archive = {f"r{number}": self._value for number in range(self.plan.registers)}
        self._archives[stage] = archive
        node.disk.stages[stage] = msgpack.packb({**archive, "large": "x" * self.rng.randrange(200)})
        operations = [Operation(register, self.clock, node_name=node.name) for register in archive]

        def on_result(index: int | None) -> None:
            if index is not None:
                self.restored[index] = stage
                self.counts["restores"] += 1
                for operation in operations:
                    operation.ended_at, operation.index = self.clock, index
                self.history.operations += operations

        def on_failure(_reason: str) -> None:
            self.counts["restores abandoned"] += 1

        def step() -> None:
            assert node.core is not None
            try:
                node.core.restore_coordinator.begin(stage, on_result, lambda _index: None, on_failure)
            except ProposalRejected:
                node.disk.stages.pop(stage)

        node.guard(step)

    def checkpoint(self) -> None:
        node = self.rng.choice(list(self.nodes.values()))
        if node.core is not None:
            node.machine.checkpoint = node.machine.image()
            if self.rng.random() < 0.7:
                node.disk.drop_segments_before(max(1, node.machine.applied_index - self.plan.trailing // 2))

    def _every(self, mean: float, step: Callable[[], None]) -> None:
        def repeat() -> None:
            if self.is_hostile:
                step()
                self.at(self.rng.expovariate(1 / mean), repeat)

        self.at(self.rng.expovariate(1 / mean), repeat)

    # The run

    def run(self) -> None:
        plan = self.plan
        if plan.starts_with_leader:
            self.is_hostile = False
            self.run_for(5.0, self._has_converged)
            self.is_hostile = True
        self._every(plan.crash_every, self.crash)
        self._every(plan.partition_every, self.partition)
        self._every(plan.change_every, self.change)
        self._every(plan.checkpoint_every, self.checkpoint)
        self._every(plan.full_every, self.fill)
        if len(self.nodes) > 1:
            self._every(0.02, self.dial)
        self._every(plan.write_every, self.write)
        self._every(plan.read_every, self.read)
        if plan.empty_every < NEVER:
            self._every(plan.empty_every, Replacement(self).wipe_disk)
        if plan.restore_every < NEVER:
            self._every(plan.restore_every, self.restore)
        if plan.stall_every < NEVER:
            self._every(plan.stall_every, self.stall)
        if plan.bad_disk_every < NEVER:
            self._every(plan.bad_disk_every, self.degrade_disk)
        self.run_for(plan.seconds)
        self.heal()
        self.check()

    def heal(self) -> None:
        """End all faults. A leader must then be elected, and every member must catch up."""
        self.is_hostile = False
        self._last_arrivals = defaultdict(float)  # reordering is a fault too: it loses snapshot chunks
        self._cut.clear()
        for node in list(self.nodes.values()):  # a step that has waited may add a node
            node.resume()
        for node in self.nodes.values():
            node.full.clear()
            node.slow_disk.repair()
            if node.core is None and node.former is None:
                node.life += 1
                node.start()
        for node in self.nodes.values():
            for other in self.nodes:
                if other != node.name and node.core is not None:
                    node.core.on_connected(other)
        self._wait_for_convergence()
        if len(self.nodes) > 1:
            for _ in range(50):
                self.dial()
            self.run_for(1.0)
            self._wait_for_convergence()

    def _wait_for_convergence(self) -> None:
        if self.is_stuck or not self.run_for(20.0, self._has_converged):
            if not self._has_intact_quorum():
                self.is_stuck = True
                self.counts["no intact quorum"] = 1
                return
            states = [self._describe_state(node) for node in self.nodes.values()]
            raise Violation(f"no convergence within 20 seconds: {states}")

    def _has_intact_quorum(self) -> bool:
        """Return whether the latest configuration has a quorum of nodes whose logs have lost no entries."""
        cores = [node.core for node in self.nodes.values() if node.core is not None]
        intact = [core for core in cores if not core.journal.ack_watermark.has_missing_entries]
        voters = max(intact, key=lambda core: core.journal.end).configuration.members.voters
        return len({core.name for core in intact} & set(voters)) > len(voters) // 2

    def _describe_state(self, node: SimNode) -> Any:
        core = node.core
        assert core is not None
        return (
            node.name,
            core.raft.term,
            core.raft.leader,
            core.raft.is_established_leader,
            core.raft.applied_index,
            core.raft.commit_index,
            core.journal.durable_index,
            core.journal.last_index,
            dict(core.configuration.members.voters).keys(),
        )

    def _has_converged(self) -> bool:
        leaders = [
            node.core for node in self.nodes.values() if node.core is not None and node.core.raft.is_established_leader
        ]
        if len(leaders) != 1 or leaders[0].restore_coordinator.is_in_progress:
            return False
        leader = leaders[0]
        followers = [self.nodes[name].core for name in leader.configuration.members.addresses]
        return all(
            core is not None and core.raft.applied_index == core.journal.durable_index == leader.journal.last_index
            for core in followers
        )

    def check(self) -> None:
        """Check that no acknowledged write is lost, that all states agree, and that the history is linearizable."""
        if self.is_stuck:
            self.check_promises()
            self.history.check()
            return
        leader = next(
            node for node in self.nodes.values() if node.core is not None and node.core.raft.is_established_leader
        )
        assert leader.core is not None
        for index, (register, value) in self.acknowledged.items():
            data = self._applied.get(index)
            if (
                data is None
                or msgpack.unpackb(data[1][1:]) != [register, value]
                or index > leader.machine.applied_index
            ):
                raise Violation(f"the acknowledged write {value} at {index} is lost")
        for node in self.nodes.values():
            if node.core is not None and node.core.configuration.is_excluded:
                self.counts["excluded"] += 1
                if node.name in leader.core.configuration.members:
                    raise Violation(f"{node.name} is a member and takes itself for removed")
        for index, stage in self.restored.items():
            if self._applied.get(index, (0, b""))[1] != bytes([KIND_RESTORE]) + stage:
                raise Violation(f"the acknowledged restore at {index} is lost")
        if leader.machine.registers != self._replay_log():
            raise Violation(f"{leader.name} has {leader.machine.registers}, and the log says {self._replay_log()}")
        for name in leader.core.configuration.members.addresses:
            if self.nodes[name].machine.image() != leader.machine.image():
                raise Violation(f"{name} and {leader.name} have applied the same and differ")
        self._check_health(leader.core)
        self.history.check()

    def _check_health(self, leader: RaftCore) -> None:
        """Check that every member has recovered and serves a read."""
        responded: set[str] = set()
        for name in leader.configuration.members.addresses:
            core = self.nodes[name].core
            assert core is not None
            if core.journal.ack_watermark.has_missing_entries:
                raise Violation(f"{name} has all that {leader.name} has, and waits for more")
            core.request_read_index(lambda index, name=name: responded.add(name) if index is not None else None)
            core.send_read_requests()
        self.run_for(1.0)
        if silent := leader.configuration.members.addresses.keys() - responded:
            raise Violation(f"{silent} are healthy and do not answer")

    def _replay_log(self) -> dict[str, tuple[int, int]]:
        """Return the registers that result from applying all entries in order."""
        registers: dict[str, tuple[int, int]] = {}
        for index, (_, data) in sorted(self._applied.items()):
            if data[0] == KIND_COMMAND:
                register, value = msgpack.unpackb(data[1:])
                registers[register] = (value, index)
            elif data[0] == KIND_RESTORE:
                registers = {name: (value, index) for name, value in self._archives[data[1:]].items()}
        return registers
