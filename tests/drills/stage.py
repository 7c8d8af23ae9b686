"""The stage of a drill: its cluster, what is asked of it, and what is reported. A drill that finds a promise broken raises."""

import asyncio
import math
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import takewhile

from drills.history import Fate, Operation
from drills.load import Load
from drills.network import Network
from support.harness.clusters.cluster import Cluster, Node
from support.harness.faults.tiny_disk import TinyDisk
from support.servers.databases.mysql_server import MySQLServer
from support.servers.databases.postgres import Postgres

REST_SECONDS = 0.7  # between two blows


class Skipped(Exception):
    """The drill cannot be played on this machine; the message says why."""


@dataclass
class Report:
    """What a drill measured. Milliseconds are those of clients; a drill that broke a promise raises instead."""

    figures: dict[str, float | int | str] = field(default_factory=dict)

    def gaps(self, name: str, seconds: list[float]) -> None:
        """How long something took, over all times that it was done."""
        found = sorted(gap * 1000 for gap in seconds)
        self.figures |= {
            f"{name} median ms": round(statistics.median(found)),
            f"{name} max ms": round(found[-1]),
            "times": len(found),
        }

    def clients(self, load: Load) -> None:
        history = load.history
        self.figures |= {
            "writes acknowledged": history.count(Fate.DONE, is_write=True),
            "writes unknown": history.count(Fate.UNKNOWN, is_write=True),
            "reads": history.count(Fate.DONE, is_write=False),
            "acknowledged writes missing": 0,  # else `Load.check` would have raised
            "linearizability violations": 0,
        }


@dataclass
class Drill:
    """The stage of one drill: its cluster, how often the blow falls, what is reported, and what is undone behind it."""

    cluster: Cluster
    times: int
    report: Report = field(default_factory=Report)
    say: Callable[[str], None] = lambda _line: None
    network: Network | None = None
    disks: dict[str, TinyDisk] = field(default_factory=dict)
    database: Postgres | MySQLServer | None = None  # what all nodes share, if it is one
    closing: ExitStack = field(default_factory=ExitStack)
    seed: int = 0  # of drills that choose their blows
    seconds: float = math.inf  # for all blows of a drill that may take hours

    def rounds(self) -> Iterator[int]:
        """The numbers of the blows, `times` in all or as many as there is time for."""
        ends = time.monotonic() + self.seconds
        return takewhile(lambda _number: time.monotonic() < ends, range(self.times))

    async def leader(self) -> Node:
        return await asyncio.to_thread(self.cluster.leader)

    async def start(self, *nodes: Node) -> None:
        await asyncio.gather(*(asyncio.to_thread(self.cluster.start, node) for node in nodes))

    async def wait(self, condition: Callable[[], bool], what: str, seconds: float = 30.0) -> None:
        await asyncio.to_thread(self.cluster.wait, condition, what, seconds)

    async def until_serving(self, *nodes: Node) -> None:
        """Until every node is unsealed and follows or leads."""
        for node in nodes:
            await self.wait(lambda node=node: self.cluster.health(node) in {200, 429}, f"{node.name} serves")

    async def first_write(self, load: Load, since: float, but: Node | None = None, seconds: float = 30.0) -> float:
        """Seconds from `since` to the first acknowledgement of a write that began later, at another node than `but`."""
        found: asyncio.Future[float] = asyncio.get_running_loop().create_future()

        def note(operation: Operation) -> None:
            is_other = but is None or operation.where != but.name
            if operation.is_write and operation.began >= since and is_other and not found.done():
                found.set_result(operation.ended - since)

        load.on_done = note
        try:
            return await asyncio.wait_for(found, seconds)
        finally:
            load.on_done = lambda _operation: None


@dataclass(frozen=True, slots=True)
class Plan:
    """What is played under a drill's name; `prepare` runs before the cluster is founded."""

    run: Callable[[Drill], Awaitable[None]]
    times: int
    short: int  # times, in the form that CI plays; 0 leaves the drill out
    prepare: Callable[[Drill], None] = lambda _drill: None
