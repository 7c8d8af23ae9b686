"""The context of a drill: its cluster, parameters and report. A drill raises an exception for a violation."""

import asyncio
import math
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import takewhile

from drills.history import Operation, Outcome
from drills.links.lossy_router import LossyRouter
from drills.load import Load
from drills.network import Network
from support.harness.clusters.cluster import Cluster, Node
from support.harness.faults.tiny_disk import TinyDisk
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres
from support.servers.relay import ShapedRelay

REST_SECONDS = 0.7  # between two faults


class Skipped(Exception):
    """The drill cannot run on this machine."""


@dataclass
class Report:
    """The figures of a drill. Durations are measured at the clients."""

    figures: dict[str, float | int | str] = field(default_factory=dict)

    def add_durations(self, name: str, seconds: list[float]) -> None:
        """Add the median and maximum of repeated measurements."""
        milliseconds = sorted(gap * 1000 for gap in seconds)
        self.figures |= {
            f"{name} median ms": round(statistics.median(milliseconds)),
            f"{name} max ms": round(milliseconds[-1]),
            "times": len(milliseconds),
        }

    def add_client_counts(self, load: Load) -> None:
        history = load.history
        self.figures |= {
            "writes acknowledged": history.count(Outcome.DONE, is_write=True),
            "writes unknown": history.count(Outcome.UNKNOWN, is_write=True),
            "reads": history.count(Outcome.DONE, is_write=False),
            "acknowledged writes missing": 0,  # else `Load.check` would have raised
            "linearizability violations": 0,
        }


@dataclass
class Drill:
    """One run of a drill: its cluster, number of faults, report and cleanup stack."""

    cluster: Cluster
    times: int
    report: Report = field(default_factory=Report)
    log: Callable[[str], None] = lambda _line: None
    network: Network | None = None
    router: LossyRouter | None = None
    relays: list[ShapedRelay] = field(default_factory=list)
    disks: dict[str, TinyDisk] = field(default_factory=dict)
    database: Postgres | MySQLServer | None = None  # the shared database storage, if any
    closing: ExitStack = field(default_factory=ExitStack)
    seed: int = 0  # for drills with random faults
    seconds: float = math.inf  # time limit for all faults

    def rounds(self) -> Iterator[int]:
        """Return the round numbers: `times` of them, or as many as fit in the time limit."""
        deadline = time.monotonic() + self.seconds
        return takewhile(lambda _number: time.monotonic() < deadline, range(self.times))

    async def leader(self) -> Node:
        return await asyncio.to_thread(self.cluster.leader)

    async def start(self, *nodes: Node) -> None:
        await asyncio.gather(*(asyncio.to_thread(self.cluster.start, node) for node in nodes))

    async def wait(self, condition: Callable[[], bool], description: str, seconds: float = 30.0) -> None:
        await asyncio.to_thread(self.cluster.wait, condition, description, seconds)

    async def wait_until_serving(self, *nodes: Node) -> None:
        """Wait until each node is unsealed, and active or a standby."""
        for node in nodes:
            await self.wait(lambda node=node: self.cluster.health(node) in {200, 429}, f"{node.name} serves")

    async def time_first_write(
        self, load: Load, since: float, excluded: Node | None = None, seconds: float = 30.0
    ) -> float:
        """Return the seconds from `since` until a later write is acknowledged by any node except `excluded`."""
        elapsed: asyncio.Future[float] = asyncio.get_running_loop().create_future()

        def on_done(operation: Operation) -> None:
            is_other = excluded is None or operation.node_name != excluded.name
            if operation.is_write and operation.started_at >= since and is_other and not elapsed.done():
                elapsed.set_result(operation.ended_at - since)

        load.on_done = on_done
        try:
            return await asyncio.wait_for(elapsed, seconds)
        finally:
            load.on_done = lambda _operation: None


@dataclass(frozen=True, slots=True)
class Plan:
    """The definition of a drill. `prepare` runs before the cluster is initialized."""

    run: Callable[[Drill], Awaitable[None]]
    times: int
    short: int  # the number of faults with --short; 0 skips the drill there
    prepare: Callable[[Drill], None] = lambda _drill: None
    rest: int = 1  # the number of faults with --rest: the fewest that reach all its checks; 0 skips it there
