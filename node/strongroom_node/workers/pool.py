"""Supervise a node's workers while it is unsealed, and distribute connections among them."""

import asyncio
import socket
from typing import TYPE_CHECKING, Any, Final

import structlog

from strongroom_client.common.backoff import Backoff
from strongroom_node.http.server.handshakes import ClientAddress
from strongroom_node.http.server.health import POLL_INTERVAL_SECONDS
from strongroom_node.workers.autoscaler import Autoscaler
from strongroom_node.workers.handlers import WorkerHandlers
from strongroom_node.workers.messages import REPORT_INTERVAL_SECONDS, encode_connection
from strongroom_node.workers.process import WorkerProcess
from strongroom_node.workers.shared_memory import NodeSharedMemory
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.backends.lmdb import LMDBBackend

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core

START_DELAY_SECONDS: Final = 0.25
"""Delay between unsealing and starting the workers, so that waiting requests are served first.

The delay also avoids starting workers on a node that was just initialized and is about to seal again.
"""

RESTART_BACKOFF: Final = Backoff(1.0, 60.0)
"""Delay before replacing a worker.

The delay grows each time a worker exits before it is ready, because each start costs 0.5 s of CPU.
"""

MISSED_REPORTS_MAX: Final = 30
"""A worker that misses this many reports is considered hung, and is killed because its clients are blocked."""

DEDICATED_CORE_WORKERS_MIN: Final = 3
"""From this number of workers on, the core process takes no turn at new connections, because they all wait for it."""

_log = structlog.get_logger("server.workers")


class WorkerPool:
    """The worker pool. `run` is active while the node is unsealed, and `assign_connection` distributes clients."""

    core_connections_per_cycle = 1
    """Connections that the core process serves itself in each round-robin cycle. Tests set this to 0."""

    def __init__(
        self,
        core: Core,
        backend: LMDBBackend,
        handlers: WorkerHandlers,
        shared_memory: NodeSharedMemory,
        count: int,
        *,
        is_on_demand: bool = False,
    ) -> None:
        """Initialize the pool. No worker starts until `may_start` is set. With `is_on_demand`, `count` is a limit."""
        self.may_start = asyncio.Event()
        self._core = core
        self._backend = backend
        self._handlers = handlers
        self._worker_count = count
        self._is_on_demand = is_on_demand
        self._shared_memory = shared_memory
        self.processes: list[WorkerProcess] = []
        self.connection_count = 0
        """How many connections the node has accepted."""
        self._reserved_process: WorkerProcess | None = None
        self._reserved_count = 0
        self._tasks: set[asyncio.Task[None]] = set()
        core.cluster.add_change_listener(self._publish_single_node_store_generation)
        core.store.quarantine.on_change.append(self._publish_single_node_store_generation)

    @property
    def forwarded_count(self) -> int:
        """Return how many client requests the workers have forwarded to the core process."""
        return self._handlers.forwarded_count

    async def run(self) -> None:
        """Keep the configured or needed number of workers running. On cancellation, seal them all before returning."""
        await self.may_start.wait()
        await asyncio.sleep(START_DELAY_SECONDS)
        self._publish_single_node_store_generation()
        health_task = asyncio.get_running_loop().create_task(self._publish_health_periodically())
        try:
            if self._is_on_demand:
                await Autoscaler(self, self._core, self._handlers.listeners, self._worker_count).run()
            else:
                await asyncio.gather(*(self._supervise_slot() for _ in range(self._worker_count)))
        finally:
            health_task.cancel()
            self._shared_memory.is_unhealthy = True  # the node is sealing
            self._shared_memory.single_node_store_generation = -1
            processes, self.processes = self.processes, []
            await asyncio.gather(*(process.seal() for process in processes))

    async def drain(self, timeout_seconds: float, idle_seconds: float) -> None:
        """Tell all workers to finish their requests and exit; see `Listener.drain`."""
        self.may_start.clear()
        for process in self.processes:
            process.request_shutdown(timeout_seconds, idle_seconds)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=timeout_seconds + idle_seconds + RESTART_BACKOFF.initial_seconds)

    def reload_settings(self) -> None:
        """Tell all workers to reload their settings."""
        for process in self.processes:
            process.reload_settings()

    def in_flight(self) -> dict[str, Any]:
        """Return the workers' in-flight requests as of their last reports."""
        return {key: value for process in self.processes for key, value in process.in_flight.items()}

    def sum_cache_bytes(self) -> int:
        """Return the size of the workers' caches as of their last reports."""
        return sum(process.cache_bytes for process in self.processes)

    def sum_spool_bytes(self) -> int:
        """Return the size of the workers' audit spools as of their last reports."""
        return sum(process.spool_bytes for process in self.processes)

    def pids(self) -> list[int]:
        """Return the workers' process IDs."""
        return [process.pid for process in self.processes]

    def assign_connection(self, listener: int, client: socket.socket, peer: ClientAddress) -> bool:
        """Hand a connection to the next worker. Return False if the core process must serve it.

        That is the case if it is the core process's turn, or if the selected worker's channel is full.
        """
        self.connection_count += 1
        process = self._select_process() if self.processes else None
        if process is None or not process.send_connection(encode_connection(listener, peer), client):
            return False
        client.close()
        return True

    def reserve_connections(self, process: WorkerProcess | None, count: int) -> None:
        """Assign the next `count` connections to a worker, or to the core process if `process` is None."""
        self._reserved_process = process
        self._reserved_count = count

    def _select_process(self) -> WorkerProcess | None:
        if self._reserved_count and (self._reserved_process is None or self._reserved_process.is_serving):
            self._reserved_count -= 1
            return self._reserved_process
        serving = [process for process in self.processes if process.is_serving]
        core_count = self.core_connections_per_cycle if len(serving) < DEDICATED_CORE_WORKERS_MIN else 0
        slot = self.connection_count % (len(serving) + core_count) if serving else 0
        return serving[slot] if slot < len(serving) else None

    async def run_worker(self, previous_delay_seconds: float) -> float:
        """Start a worker, and monitor it until it exits. Return the delay before the next start."""
        if self._core.are_reads_failing:  # a worker exits at once if it gets no read index
            return RESTART_BACKOFF.initial_seconds
        spool_directory = self._core.audit_manager.worker_spools.allocate_directory()
        has_been_ready = False
        try:
            process = WorkerProcess(
                self._shared_memory.descriptor, self._handlers, self._core.store.log, spool_directory
            )
        except OSError as error:
            _log.error("worker not started", reason=error.strerror)
        else:
            await self._monitor_worker(process)
            has_been_ready = process.has_been_ready
        return RESTART_BACKOFF.increase_delay(0.0 if has_been_ready else previous_delay_seconds)

    async def _supervise_slot(self) -> None:
        """Run one worker, and replace it with backoff whenever it exits."""
        delay_seconds = 0.0
        while self.may_start.is_set():
            delay_seconds = await self.run_worker(delay_seconds)
            if self.may_start.is_set():
                await asyncio.sleep(delay_seconds)

    async def _monitor_worker(self, process: WorkerProcess) -> None:
        """Monitor a worker until it exits, and kill it if it stops reporting."""
        self.processes.append(process)
        serve_task = asyncio.get_running_loop().create_task(self._serve_worker(process))
        self._tasks.add(serve_task)
        serve_task.add_done_callback(self._tasks.discard)
        while not serve_task.done():
            await asyncio.wait([serve_task], timeout=REPORT_INTERVAL_SECONDS)
            process.missed_reports += process.is_ready
            if process.missed_reports > MISSED_REPORTS_MAX:
                _log.error("worker is unresponsive; killing it", pid=process.pid)
                process.kill()
        self.processes.remove(process)
        if process.is_retiring:
            _log.info("worker retired", pid=process.pid)
        elif self.may_start.is_set():
            _log.warning("worker exited; starting a replacement", pid=process.pid)

    async def _serve_worker(self, process: WorkerProcess) -> None:
        """Serve a worker until it exits, then release its spool and LMDB reader slots. This outlives the monitor."""
        await process.run()
        self._handlers.release_spool(process)
        self._backend.clear_stale_readers()

    async def _publish_health_periodically(self) -> None:
        while self.may_start.is_set():
            self._handlers.publish_health()
            await sleep_aligned(POLL_INTERVAL_SECONDS)

    def _publish_single_node_store_generation(self) -> None:
        """Publish the store generation if the workers can skip the read index, and otherwise -1.

        The generation counts replacements of the entire store, as by a snapshot restore. The workers of an unsealed
        single-node cluster can skip the read index, because the node's store has every acknowledged write.
        """
        core = self._core
        may_serve = not (core.components.barrier.is_sealed or core.store.quarantine.is_active)
        is_sole_writer = core.cluster.is_single_node and may_serve
        self._shared_memory.single_node_store_generation = core.store.log.store_generation if is_sole_writer else -1
