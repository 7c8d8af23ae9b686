"""Start and retire workers on demand: sample the node's load, and carry out the decisions of `scaling.py`."""

import asyncio
from collections.abc import Sequence
from time import monotonic
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import structlog

from strongroom_node.http.server.listener import Listener
from strongroom_node.workers.load import ProcessLoadMeter
from strongroom_node.workers.messages import REPORT_INTERVAL_SECONDS
from strongroom_node.workers.process import WorkerProcess
from strongroom_node.workers.scaling import SPARE_UTILIZATION, MoveConnections, NodeLoad, Resize, ScalingPolicy
from strongroom_storage.aligned_timers import get_aligned_delay

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

IDLE_SAMPLE_INTERVAL_SECONDS: Final = 5.0
"""The sample interval while the node has no workers and is far from needing one."""

_log = structlog.get_logger("server.workers")


class ScalablePool(Protocol):
    """The part of `WorkerPool` that the autoscaler uses."""

    may_start: asyncio.Event
    processes: list[WorkerProcess]
    connection_count: int

    @property
    def forwarded_count(self) -> int:
        """Return how many client requests the workers have forwarded."""
        ...

    def reserve_connections(self, process: WorkerProcess | None, count: int) -> None:
        """Assign the next `count` connections to a process."""
        ...

    async def run_worker(self, previous_delay_seconds: float) -> float:
        """Run a worker until it exits, and return the delay before the next start."""
        ...


class _Counters(NamedTuple):
    """Totals since the start of the node. `writes` includes the requests that it forwarded to the active node."""

    time: float
    requests: int
    writes: int
    worker_forwards: int
    connections: int


class Autoscaler:
    """Sizes a pool while `run` is active. It reads existing counters, and adds no work to a request."""

    def __init__(self, pool: ScalablePool, core: Core, listeners: Sequence[Listener], workers_max: int) -> None:
        self._pool = pool
        self._core = core
        self._workers_max = workers_max
        self._policy = ScalingPolicy(workers_max)
        self._meter = ProcessLoadMeter(listeners)
        self._counters = self._read_counters()
        self._start_delay_seconds = 0.0
        self._start_due_at = 0.0

    async def run(self) -> None:
        """Sample and decide until canceled."""
        is_idle = True
        async with asyncio.TaskGroup() as worker_tasks:
            while True:
                await asyncio.sleep(
                    get_aligned_delay(IDLE_SAMPLE_INTERVAL_SECONDS) if is_idle else REPORT_INTERVAL_SECONDS
                )
                processes = self._pool.processes
                serving = [process for process in processes if process.is_serving]
                retiring = [process for process in processes if process.is_ready and process.is_retiring]
                load = self._measure_load(serving)
                is_idle = not processes and load.processes[0].utilization < SPARE_UTILIZATION
                for process in retiring:
                    process.continue_retirement()
                if not self._pool.may_start.is_set() or not all(process.has_been_ready for process in processes):
                    continue
                match self._policy.decide(monotonic(), load):
                    case Resize.START if retiring and retiring[0].is_ready:
                        retiring[0].cancel_retirement()
                    case Resize.START if len(processes) < self._workers_max and monotonic() >= self._start_due_at:
                        _log.info("starting a worker", reads_per_second=round(load.reads_per_second))
                        worker_tasks.create_task(self._run_worker())
                    case Resize.RETIRE:
                        min(serving, key=lambda process: process.connection_count).retire()
                    case MoveConnections() as move:
                        self._move_connections(move, [None, *serving])

    async def _run_worker(self) -> None:
        self._start_delay_seconds = await self._pool.run_worker(self._start_delay_seconds)
        self._start_due_at = monotonic() + self._start_delay_seconds

    def _move_connections(self, move: MoveConnections, processes: Sequence[WorkerProcess | None]) -> None:
        """Move connections between two processes; None is the core process."""
        self._pool.reserve_connections(processes[move.target], move.connection_count)
        (processes[move.source] or self._meter).release_connections(move.connection_count)

    def _measure_load(self, serving: Sequence[WorkerProcess]) -> NodeLoad:
        previous = self._counters
        current = self._counters = self._read_counters()
        requests = current.requests - previous.requests
        writes = max(current.writes - previous.writes, current.worker_forwards - previous.worker_forwards)
        if self._core.replication.gate.is_restricted:
            writes = requests  # the workers of a secondary site forward everything
        seconds = current.time - previous.time
        return NodeLoad(
            [self._meter.measure(), *(process.load for process in serving)],
            max(requests - writes, 0) / seconds,
            writes / seconds,
            current.connections - previous.connections,
        )

    def _read_counters(self) -> _Counters:
        core = self._core
        forwarded_count = 0 if core.dispatcher.forwarder is None else core.dispatcher.forwarder.forwarded_count
        return _Counters(
            monotonic(),
            core.components.metrics.handled_request_count,
            core.components.barrier.transaction_count + forwarded_count,
            self._pool.forwarded_count,
            self._pool.connection_count,
        )
