"""Clock drills: a node's wall clock jumps under load."""

import asyncio
import struct
import time

from drills.history import Outcome
from drills.load import Connection, running_load
from drills.preload import compile_library
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import PATIENT, Node

HOUR = 3600
OFFSETS = (HOUR, -HOUR, 0)  # seconds off the machine's clock
CLOCK_FILE = "clock"


def prepare(drill: Drill) -> None:
    """Give every node a wall clock whose offset is read from a file."""
    library = compile_library("clock", drill.cluster.folder)
    for node in drill.cluster:
        clock = node.folder / CLOCK_FILE
        clock.write_bytes(struct.pack("=q", 0))
        node.environment |= {"LD_PRELOAD": str(library), "DRILL_CLOCK": str(clock), **PATIENT}


async def clock_jump(drill: Drill) -> None:
    """Move each node's clock an hour ahead, an hour back, and to the right time.

    The leader and tokens are unaffected.
    """
    cluster = drill.cluster
    leader = await drill.leader()
    response = await asyncio.to_thread(cluster.root, leader, "POST", "auth/token/create", {"ttl": "3h"})
    token = response.body["auth"]["client_token"]
    async with running_load(cluster) as load:
        for number in range(drill.times):
            for node in cluster:
                for seconds in OFFSETS:
                    await _set_clock_offset(node, seconds)
                    await asyncio.sleep(REST_SECONDS)
                    for target in cluster:
                        await _assert_token_accepted(target, token)
                drill.log(f"{number + 1}/{drill.times}: {node.name}")
        if await drill.leader() is not leader:
            raise AssertionError("a leap of a clock deposed the active node")
        failed = [o for o in load.history.operations if o.ended_at < time.monotonic() and o.outcome is not Outcome.DONE]
        if failed:
            raise AssertionError(f"requests failed while clocks leapt: {[str(o) for o in failed[:5]]}")
        for node in cluster:
            await _set_clock_offset(node, HOUR)
            cluster.kill(node)
            await drill.start(node)
            await drill.wait_until_serving(node)
            await _set_clock_offset(node, 0)
            await asyncio.sleep(REST_SECONDS)
    drill.report.figures |= {"leaps": drill.times * len(cluster.nodes) * len(OFFSETS), "requests failed": 0}
    drill.report.figures["restarts with a wrong clock"] = len(cluster.nodes)
    drill.report.add_client_counts(load)


async def _set_clock_offset(node: Node, seconds: int) -> None:
    """Set the offset of a node's clock, and verify it."""
    with (node.folder / CLOCK_FILE).open("r+b") as file:
        file.write(struct.pack("=q", seconds))
    health = await asyncio.to_thread(node.request, "GET", "sys/health")
    deviation = health.body["server_time_utc"] - time.time() - seconds
    if abs(deviation) > 60:
        raise AssertionError(
            f"{node.name}'s clock was to be {seconds:+} s off, and is {deviation:+.0f} s away from that"
        )


async def _assert_token_accepted(node: Node, token: str) -> None:
    connection = Connection(node, token)
    status, response_body = await connection.request("GET", "auth/token/lookup-self")
    connection.close()
    if status != 200:
        raise AssertionError(f"{node.name} answered a valid token with {status}: {response_body}")
