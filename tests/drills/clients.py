"""Drills of contention: many clients on one key, and check-and-set writers."""

import asyncio
import time

from drills.history import Outcome
from drills.load import MOUNT, Connection, Load
from drills.stage import Drill


async def crowd(drill: Drill) -> None:
    """Run 200 readers and four writers on one key, through all nodes."""
    cluster = drill.cluster

    class Crowd(Load):
        def start(self) -> None:
            nodes = list(self.cluster)
            self._tasks = [asyncio.create_task(self._read(nodes[n % len(nodes)], n)) for n in range(200)]
            self._tasks += [asyncio.create_task(self._write(nodes[n % len(nodes)], n)) for n in range(4)]

    load = Crowd(cluster, keys=1)
    await asyncio.to_thread(load.prepare)
    began = time.monotonic()
    load.start()
    await asyncio.sleep(2.0 * drill.times)
    await load.stop()
    await load.check()
    seconds = time.monotonic() - began
    failed = [o for o in load.history.operations if o.outcome is not Outcome.DONE]
    slowest = max(o.ended_at - o.started_at for o in load.history.operations)
    drill.report.figures |= {
        "reads a second": round(load.history.count(Outcome.DONE, is_write=False) / seconds),
        "writes a second": round(load.history.count(Outcome.DONE, is_write=True) / seconds),
        "slowest ms": round(slowest * 1000),
        "requests failed": len(failed),
    }
    drill.report.add_client_counts(load)
    if failed or slowest > 10:
        raise AssertionError(f"the clients stalled: {len(failed)} failed, the slowest took {slowest:.1f} s")


async def compare_and_set(drill: Drill) -> None:
    """Read a version through one node and replace it with check-and-set through the next. No write may be rejected."""
    cluster = drill.cluster
    load = Load(cluster)
    await asyncio.to_thread(load.prepare)
    deadline = time.monotonic() + 2.0 * drill.times
    replaced = sum(await asyncio.gather(*(_replace(drill, f"cas{number}", number, deadline) for number in range(12))))
    drill.report.figures |= {"times": drill.times, "replaced": replaced, "refused": 0}


async def _replace(drill: Drill, key: str, turn: int, deadline: float) -> int:
    """Return how often the key was replaced before `deadline`. Raises AssertionError if a valid version is rejected."""
    connections = [Connection(node, drill.cluster.token) for node in drill.cluster]
    version = replaced = 0
    while time.monotonic() < deadline:
        turn += 1
        if replaced:
            status, response_body = await connections[turn % len(connections)].request("GET", f"{MOUNT}/data/{key}")
            read_version = response_body["data"]["metadata"]["version"] if status == 200 else None  # type: ignore[index]  # its shape
            if read_version != version:
                raise AssertionError(
                    f"{key}: version {version} was acknowledged, and read was {status} {response_body}"
                )
        body = {"options": {"cas": version}, "data": {"v": turn}}
        status, response_body = await connections[(turn + 1) % len(connections)].request(
            "POST", f"{MOUNT}/data/{key}", body
        )
        if status != 200:
            raise AssertionError(f"{key}: replacing version {version} was refused with {status}: {response_body}")
        version = response_body["data"]["version"]  # type: ignore[index]  # that is its shape
        replaced += 1
    for connection in connections:
        connection.close()
    return replaced
