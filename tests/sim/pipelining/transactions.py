"""Simulate dependent transactions: the real group commit, overlay and proposal timeouts on each simulated node.

Every transaction reads one register and writes a unique value to it. In the final log, each must directly follow the
write that it read, and its reported result must be true.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from types import SimpleNamespace

import msgpack
from sim.history import Operation, Violation
from sim.world import TIMINGS, Plan, SimNode, World, plan_for

from strongroom_cluster.command import decode_write
from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.network.pipelining import InFlightLimit
from strongroom_cluster.notifications import NotifyingLog
from strongroom_cluster.port import LeadershipState
from strongroom_cluster.raft.proposals import InFlightProposals, resolve_proposal
from strongroom_cluster.record import KIND_COMMAND, KIND_RESTORE
from strongroom_storage.errors import CommitUnknown, StorageError
from strongroom_storage.overlay import Overlay
from strongroom_storage.write_future import WriteFuture

REGISTER = "r0"
KEY = REGISTER.encode()
# Short enough for proposals to time out within a schedule.
PROPOSAL_TIMINGS = replace(TIMINGS, commit_timeout_seconds=1.2)


class NodeLoop:
    """The parts of an event loop that futures and group commit use. Its callbacks stall and crash with the node."""

    def __init__(self, node: SimNode) -> None:
        self._node = node

    def get_debug(self) -> bool:
        return False

    def call_exception_handler(self, _context: object) -> None:
        """Ignore a future whose node crashed before it retrieved the error."""

    def call_soon(self, callback: Callable, *arguments: object, context: object = None) -> None:
        self.call_later(0.0005, partial(callback, *arguments))

    def call_later(self, seconds: float, callback: Callable[[], None]) -> asyncio.Handle:
        handle = asyncio.Handle(callback, (), self)
        self._node.later(seconds, lambda: handle.cancelled() or self.run(callback))
        return handle

    def run(self, callback: Callable[[], None]) -> None:
        asyncio._set_running_loop(self)
        try:
            callback()
        finally:
            asyncio._set_running_loop(None)


class SimLog(NotifyingLog):
    """Connects group commit to the consensus core for one life of a node, as `RaftLog` and `RaftStore` do."""

    is_active = property(lambda self: self.core.may_propose)
    is_full = property(lambda self: self.core.lacks_space)
    is_waiting_for_disk = property(lambda self: self.core.is_waiting_for_disk)
    in_flight_limit = property(lambda self: self.core.in_flight_limit)
    applied_index = property(lambda self: self.core.raft.applied_index)

    def __init__(self, node: SimNode) -> None:
        super().__init__()
        self._world = world = node.world
        self.core = core = node.core
        self.loop = NodeLoop(node)
        self.overlay = Overlay()
        self.group_commit = GroupCommit(self, lambda: world.clock)
        self._machine = node.machine
        self._store_generation = node.machine.store_generation
        self._proposals = InFlightProposals(SimpleNamespace(timings=PROPOSAL_TIMINGS, stats=core.stats), core)
        self._notifier.on_disk_full.append(self.group_commit.reject_queued_writes)
        run_iteration = core.run_iteration
        core.run_iteration = lambda: (run_iteration(), self._publish_state())
        self._publish_state()

    def propose(self, command: bytes) -> asyncio.Future[int]:
        """Propose the last value of the batch, which is all that the simulated state machine needs."""
        values = [int(value) for value in decode_write(command)[1::2]]
        self._world.batches[values[-1]] = values
        self._world.counts["pipelined"] += bool(self.group_commit._in_flight)
        future = asyncio.Future(loop=self.loop)
        try:
            index = self.core.propose(msgpack.packb((REGISTER, values[-1])), partial(resolve_proposal, future))
        except ProposalRejected as error:
            future.set_exception(error)
        else:
            self._proposals.add(index, future)
        return future

    def _publish_state(self) -> None:
        if self._store_generation != self._machine.store_generation:
            self._store_generation = self._machine.store_generation
            self.group_commit.reject_stale_writes()
            self.overlay.clear()
        self._notifier.set_state(LeadershipState.ACTIVE if self.is_active else LeadershipState.STANDBY)
        self._notifier.set_disk_full(is_full=self.is_full)
        if self.core.disk_health.is_hung:
            self._proposals.expire_all()
        self._proposals.expire(self._world.clock, is_disk_full=self.is_full or self.core.space.is_full)


@dataclass(frozen=True)
class SimTransaction:
    read_value: int
    future: WriteFuture
    log: SimLog


class TransactionWorld(World):
    """A world whose clients write through group commit.

    `limit` replaces the measured limit, on which no guarantee may depend. Without a `plan`, the seed sets both.
    """

    def __init__(self, seed: int, plan: Plan | None = None, limit: InFlightLimit | None = None) -> None:
        self._limit = limit
        if plan is None:
            rng = random.Random(f"transactions {seed}")
            self._limit = InFlightLimit(rng.choice([2, 4, 16]), rng.choice([0.005, 0.05]))
            plan = plan_for(seed)
            plan = replace(plan, write_every=plan.write_every / 3, read_every=plan.read_every / 2)
            plan = replace(plan, crash_every=plan.crash_every * 4, full_seconds_max=rng.choice([0.1, 2.0]))
        super().__init__(seed, replace(plan, registers=1))
        self.counts |= {"pipelined": 0, "refused": 0, "unknown": 0}
        self.batches: dict[int, list[int]] = {}  # the values of each command, by its last one
        self._transactions: dict[int, SimTransaction] = {}
        self._logs: dict[str, SimLog] = {}

    def write(self) -> None:
        for node in list(self.nodes.values()):
            if node.is_running:
                log = self._attach_log(node)
                if log.is_active:
                    log.loop.run(partial(self._run_transaction, node, log))

    def _attach_log(self, node: SimNode) -> SimLog:
        if node.name not in self._logs or self._logs[node.name].core is not node.core:
            self._logs[node.name] = SimLog(node)
            if self._limit is not None:
                for meter in (node.core.leader_replication.meter, node.core._follower_reads.meter):
                    meter.limit = self._limit
                    meter.sampled_number = 0
                    meter.next_sample_at = float("inf")
        return self._logs[node.name]

    def _run_transaction(self, node: SimNode, log: SimLog) -> None:
        try:
            log.group_commit.admit()
        except StorageError:
            return
        self._value += 1
        value = self._value
        read_value = int(log.overlay.values.get(KEY) or node.machine.registers.get(REGISTER, (0, 0))[0])
        operation = Operation(REGISTER, self.clock, node_name=node.name)
        future = log.group_commit.submit([(KEY, b"%d" % value)])
        log.overlay.add_transaction_writes({KEY: b"%d" % value}, value)
        self._transactions[value] = SimTransaction(read_value, future, log)

        def on_settled() -> None:
            log.overlay.remove_transaction_writes([KEY], value)
            if future.error is None:
                operation.ended_at = self.clock
                operation.index = future.result()
                self.history.operations.append(operation)
                self.counts["acknowledged"] += 1
            else:
                self.counts["unknown" if isinstance(future.error, CommitUnknown) else "refused"] += 1

        future.add_done_callback(on_settled)

    def check(self) -> None:
        """Also check that every transaction has a true result, unless its node has crashed."""
        self.run_for(10.0, lambda: not self._list_unsettled())
        if unsettled := self._list_unsettled():
            raise Violation(f"the writes {unsettled} have no result")
        self._wait_for_convergence()
        super().check()
        indexes = self._replay_transactions()
        for value, transaction in self._transactions.items():
            future = transaction.future
            if not future.is_settled or isinstance(future.error, CommitUnknown):
                continue
            if future.error is not None and value in indexes:
                raise Violation(f"the refused write {value} is committed")
            if future.error is None and indexes.get(value) != future.result():
                raise Violation(f"the acknowledged write {value} is lost")

    def _list_unsettled(self) -> list[int]:
        cores = [node.core for node in self.nodes.values()]
        return [value for value, tx in self._transactions.items() if not tx.future.is_settled and tx.log.core in cores]

    def _replay_transactions(self) -> dict[int, int]:
        """Check that each committed write follows the one that it read, and return their indexes."""
        indexes = {}
        current_value = 0
        for index, (_, data) in sorted(self._applied.items()):
            if data[0] == KIND_RESTORE:
                current_value = self._archives[data[1:]][REGISTER]
            elif data[0] == KIND_COMMAND:
                for value in self.batches[msgpack.unpackb(data[1:])[1]]:
                    if (read_value := self._transactions[value].read_value) != current_value:
                        raise Violation(f"write {value} depends on {read_value}, but follows {current_value}")
                    indexes[value] = index
                    current_value = value
        return indexes
