"""Drills of clocks: a node's wall clock leaps under load."""

import asyncio
import shutil
import struct
import subprocess
import time
from pathlib import Path

from drills.history import Fate
from drills.load import Connection, loaded
from drills.stage import REST_SECONDS, Drill, Skipped
from support.harness.clusters.cluster import PATIENT, Node

HOUR = 3600
LEAPS = (HOUR, -HOUR, 0)  # seconds off the machine's clock
SOURCE = Path(__file__).with_name("clock.c")
CLOCK_FILE = "clock"


def prepare(drill: Drill) -> None:
    """Give every node a wall clock that a file moves."""
    compiler = shutil.which("cc")
    if compiler is None:
        raise Skipped("needs a C compiler")
    library = drill.cluster.folder / "clock.so"
    subprocess.run([compiler, "-shared", "-fPIC", "-O2", "-o", library, SOURCE, "-ldl"], check=True, timeout=60)
    for node in drill.cluster:
        clock = node.folder / CLOCK_FILE
        clock.write_bytes(struct.pack("=q", 0))
        node.environment |= {"LD_PRELOAD": str(library), "DRILL_CLOCK": str(clock), **PATIENT}


async def clock_jump(drill: Drill) -> None:
    """A node's clock leaps an hour ahead, an hour back, and right again: nobody is deposed, no valid token is refused."""
    cluster = drill.cluster
    leader = await drill.leader()
    made = await asyncio.to_thread(cluster.root, leader, "POST", "auth/token/create", {"ttl": "3h"})
    token = made.body["auth"]["client_token"]
    async with loaded(cluster) as load:
        for number in range(drill.times):
            for node in cluster:
                for seconds in LEAPS:
                    await _leap(node, seconds)
                    await asyncio.sleep(REST_SECONDS)
                    for asked in cluster:
                        await _accepts(asked, token)
                drill.say(f"{number + 1}/{drill.times}: {node.name}")
        if await drill.leader() is not leader:
            raise AssertionError("a leap of a clock deposed the active node")
        failed = [o for o in load.history.operations if o.ended < time.monotonic() and o.fate is not Fate.DONE]
        if failed:
            raise AssertionError(f"requests failed while clocks leapt: {[str(o) for o in failed[:5]]}")
        for node in cluster:
            await _leap(node, HOUR)
            cluster.kill(node)
            await drill.start(node)
            await drill.until_serving(node)
            await _leap(node, 0)
            await asyncio.sleep(REST_SECONDS)
    drill.report.figures |= {"leaps": drill.times * len(cluster.nodes) * len(LEAPS), "requests failed": 0}
    drill.report.figures["restarts with a wrong clock"] = len(cluster.nodes)
    drill.report.clients(load)


async def _leap(node: Node, seconds: int) -> None:
    """Set a node's clock so much off, and see that it is."""
    with (node.folder / CLOCK_FILE).open("r+b") as file:
        file.write(struct.pack("=q", seconds))
    health = await asyncio.to_thread(node.request, "GET", "sys/health")
    wrong = health.body["server_time_utc"] - time.time() - seconds
    if abs(wrong) > 60:
        raise AssertionError(f"{node.name}'s clock was to be {seconds:+} s off, and is {wrong:+.0f} s away from that")


async def _accepts(node: Node, token: str) -> None:
    connection = Connection(node, token)
    status, told = await connection.request("GET", "auth/token/lookup-self")
    connection.close()
    if status != 200:
        raise AssertionError(f"{node.name} answered a valid token with {status}: {told}")
