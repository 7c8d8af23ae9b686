"""Drills of stalls: a node's event loop is blocked under load, by a call into C that holds the interpreter lock."""

import asyncio
import re
import time
from collections.abc import Iterable

from drills.history import Outcome
from drills.load import running_load
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Node
from support.harness.faults.stalls import enable_stalls, stall

SHORT_STALL_SECONDS = 3
LONG_STALL_SECONDS = 30
SETTLE_SECONDS = 3.0  # on a database, nodes learn each other's addresses every two seconds


def prepare(drill: Drill) -> None:
    for node in drill.cluster:
        enable_stalls(node)


def count_leaderships(drill: Drill) -> int:
    """Return how often a node has become active, according to the logs."""
    return sum(
        len(re.findall(r"(?m)(?:raft: elected leader|database: leadership acquired): ", node.log))
        for node in drill.cluster
    )


def list_slow_events(nodes: Iterable[Node]) -> list[str]:
    """Return the log lines in which the nodes have reported the condition `slow`."""
    return [f"{node.name}: {line}" for node in nodes for line in node.log.splitlines() if "node is slow" in line]


async def stall_loops(drill: Drill) -> None:
    """Stall the leader for three seconds, then a standby, then all nodes. No request fails, and no election starts."""
    async with running_load(drill.cluster) as load:
        await asyncio.sleep(SETTLE_SECONDS)
        leader = await drill.leader()
        standbys = await asyncio.to_thread(drill.cluster.standbys)
        before = count_leaderships(drill)
        assert before, "the log event of a new leader has changed"
        for number in range(drill.times):
            await _stall_and_wait(leader)
            await _stall_and_wait(standbys[number % len(standbys)])
            drill.log(f"{number + 1}/{drill.times}")
        await _stall_and_wait(*drill.cluster)
    elections = count_leaderships(drill) - before
    failed = [operation for operation in load.history.operations if operation.outcome is not Outcome.DONE]
    slowest = max(operation.ended_at - operation.started_at for operation in load.history.operations)
    drill.report.figures |= {"elections": elections, "requests failed": len(failed), "times": drill.times}
    drill.report.figures["slowest request ms"] = round(slowest * 1000)
    drill.report.add_client_counts(load)
    if elections or failed:
        raise AssertionError(f"{elections} elections, and these requests failed: {[str(o) for o in failed[:5]]}")
    if slowest < SHORT_STALL_SECONDS / 2:
        raise AssertionError("no request was delayed, so no event loop has stalled")


async def _stall_and_wait(*nodes: Node) -> None:
    for node in nodes:
        stall(node, SHORT_STALL_SECONDS)
    await asyncio.sleep(SHORT_STALL_SECONDS + REST_SECONDS)


async def hang_leader(drill: Drill) -> None:
    """Stall the leader for 30 seconds. One other node takes over, and stays active when the stall ends."""
    gaps = []
    async with running_load(drill.cluster) as load:
        for number in range(drill.times):
            await asyncio.sleep(SETTLE_SECONDS)
            leader = await drill.leader()
            before = count_leaderships(drill)
            began = time.monotonic()
            stall(leader, LONG_STALL_SECONDS)
            await drill.wait(lambda before=before: count_leaderships(drill) > before, "another node is active")
            gaps.append(time.monotonic() - began)
            await drill.time_first_write(load, time.monotonic(), leader)
            await asyncio.sleep(LONG_STALL_SECONDS - (time.monotonic() - began))
            await drill.wait(lambda leader=leader: drill.cluster.health(leader) == 429, f"{leader.name} follows")
            if (failovers := count_leaderships(drill) - before) != 1:
                raise AssertionError(f"the stall caused {failovers} failovers")
            drill.log(f"{number + 1}/{drill.times}: {leader.name}, {gaps[-1] * 1000:.0f} ms")
    drill.report.add_durations("stall to new leader", gaps)
    drill.report.add_client_counts(load)
