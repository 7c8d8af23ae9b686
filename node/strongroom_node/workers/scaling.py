"""Decide when a node starts or retires a worker, and when connections move between its processes. No I/O and no clock.

Every condition must hold for some time, and the conditions for starting and retiring are far apart. A burst therefore
starts no worker, and a steady load does not start and retire one in turns (docs/design/requests.md#worker-processes).
"""

from collections.abc import Sequence
from enum import Enum, auto
from statistics import fmean
from typing import Final, NamedTuple

BUSY_UTILIZATION: Final = 0.7
"""The share of a CPU core from which an event loop is busy. It also waits for syncs, so it never reaches 1."""

SPARE_UTILIZATION: Final = 0.5
"""A worker is retired if the remaining processes would be less utilized than this."""

READS_PER_SECOND_MIN: Final = 150.0
"""With fewer reads, a busy core process is doing something else. Reads on new TLS connections saturate it at 300."""

START_READS_PER_WRITE_MIN: Final = 4.0
KEEP_READS_PER_WRITE_MIN: Final = 2.0
"""Below this ratio workers cost more than they save. The detour of a write costs the core process almost one read."""

CONNECTIONS_PER_PROCESS_MIN: Final = 2
"""A connection's requests run in order, so more processes do not help a few connections."""

START_DELAY_SECONDS: Final = 5.0
RETIRE_DELAY_SECONDS: Final = 30.0
WRITES_RETIRE_DELAY_SECONDS: Final = 5.0
WRITES_COOLDOWN_SECONDS: Final = 120.0
"""No worker starts for this long after one was retired for writes. Some show only once a worker forwards them."""

MOVE_COOLDOWN_SECONDS: Final = 30.0
"""The interval between moves among the same processes. Each moved connection costs a TLS handshake."""

MOVED_CONNECTIONS_MAX: Final = 128


class ProcessLoad(NamedTuple):
    """The share of a CPU core that a process's event loop used, and how many of its connections were in use."""

    utilization: float = 0.0
    active_connections: int = 0


class NodeLoad(NamedTuple):
    """A node's load since the previous sample. `processes` has the core process, and then the serving workers.

    Reads are the requests that a worker can complete, and writes are all others.
    """

    processes: Sequence[ProcessLoad]
    reads_per_second: float
    writes_per_second: float = 0.0
    new_connections: int = 0


class Resize(Enum):
    """A change of the number of workers."""

    START = auto()
    RETIRE = auto()


class MoveConnections(NamedTuple):
    """A move of connections. `source` and `target` are indexes into `NodeLoad.processes`."""

    source: int
    target: int
    connection_count: int


class ScalingPolicy:
    """The decisions for one node. Call `decide` with each sample of its load."""

    def __init__(self, workers_max: int) -> None:
        self._workers_max = workers_max
        self._process_count = 1
        self._true_since: dict[str, float] = {}
        self._may_start_at = float("-inf")
        self._may_move_at = float("-inf")

    def decide(self, now: float, load: NodeLoad) -> Resize | MoveConnections | None:
        """Return what to change, if anything. `now` is in monotonic seconds."""
        if len(load.processes) != self._process_count:
            self._process_count = len(load.processes)
            self._true_since.clear()
            self._may_move_at = now
        has_workers = self._process_count > 1
        is_write_heavy = has_workers and _is_write_heavy(load)
        conditions = {"writes": is_write_heavy, "spare": has_workers and _has_spare_worker(load)}
        conditions["busy"] = self._process_count <= self._workers_max and _needs_worker(load)
        self._true_since = {name: self._true_since.get(name, now) for name, is_true in conditions.items() if is_true}
        durations = {name: now - since for name, since in self._true_since.items()}
        if durations.get("writes", 0.0) >= WRITES_RETIRE_DELAY_SECONDS:
            self._may_start_at = now + WRITES_COOLDOWN_SECONDS
            return self._resize(Resize.RETIRE)
        if durations.get("spare", 0.0) >= RETIRE_DELAY_SECONDS:
            return self._resize(Resize.RETIRE)
        if now >= self._may_move_at and _is_read_heavy(load) and (move := _plan_move(load.processes)) is not None:
            self._may_move_at = now + MOVE_COOLDOWN_SECONDS
            return move
        if durations.get("busy", 0.0) >= START_DELAY_SECONDS and now >= self._may_start_at:
            return self._resize(Resize.START)
        return None

    def _resize(self, resize: Resize) -> Resize:
        self._true_since.clear()
        return resize


def _is_read_heavy(load: NodeLoad) -> bool:
    return load.reads_per_second >= max(READS_PER_SECOND_MIN, START_READS_PER_WRITE_MIN * load.writes_per_second)


def _is_write_heavy(load: NodeLoad) -> bool:
    is_core_loaded = load.processes[0].utilization >= SPARE_UTILIZATION
    return is_core_loaded and load.reads_per_second < KEEP_READS_PER_WRITE_MIN * load.writes_per_second


def _needs_worker(load: NodeLoad) -> bool:
    """Return whether the workers, or the core process if there are none, are busy with work that one more can share."""
    processes = load.processes
    connection_count = load.new_connections + sum(process.active_connections for process in processes)
    return (
        _is_read_heavy(load)
        and fmean(process.utilization for process in processes[1:] or processes) >= BUSY_UTILIZATION
        and connection_count >= CONNECTIONS_PER_PROCESS_MIN * (len(processes) + 1)
    )


def _has_spare_worker(load: NodeLoad) -> bool:
    total_utilization = sum(process.utilization for process in load.processes)
    return (
        total_utilization < SPARE_UTILIZATION * (len(load.processes) - 1)
        or load.reads_per_second < READS_PER_SECOND_MIN / 2
    )


def _plan_move(processes: Sequence[ProcessLoad]) -> MoveConnections | None:
    """Return the move that evens out the busiest and the idlest process, if one is at least twice as busy."""
    busiest = max(processes)
    idlest = min(processes)
    if busiest.utilization < BUSY_UTILIZATION or idlest.utilization > busiest.utilization / 2:
        return None
    share = (1 - idlest.utilization / busiest.utilization) / 2
    count = min(round(share * busiest.active_connections), MOVED_CONNECTIONS_MAX)
    return MoveConnections(processes.index(busiest), processes.index(idlest), count) if count else None
