"""Drills of clients: many on one key, and writers that check what they replace."""

import asyncio
import time

from drills.history import Fate
from drills.load import MOUNT, Connection, Load
from drills.stage import Drill


async def crowd(drill: Drill) -> None:
    """Two hundred readers and four writers on one key, through all nodes at once."""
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
    failed = [o for o in load.history.operations if o.fate is not Fate.DONE]
    slowest = max(o.ended - o.began for o in load.history.operations)
    drill.report.figures |= {
        "reads a second": round(load.history.count(Fate.DONE, is_write=False) / seconds),
        "writes a second": round(load.history.count(Fate.DONE, is_write=True) / seconds),
        "slowest ms": round(slowest * 1000),
        "requests failed": len(failed),
    }
    drill.report.clients(load)
    if failed or slowest > 10:
        raise AssertionError(f"a crowd stood still: {len(failed)} failed, the slowest took {slowest:.1f} s")


async def compare_and_set(drill: Drill) -> None:
    """Each client reads a version through one node and replaces exactly it through the next: none is ever refused."""
    cluster = drill.cluster
    load = Load(cluster)
    await asyncio.to_thread(load.prepare)
    ends = time.monotonic() + 2.0 * drill.times
    replaced = sum(await asyncio.gather(*(_replace(drill, f"cas{number}", number, ends) for number in range(12))))
    drill.report.figures |= {"times": drill.times, "replaced": replaced, "refused": 0}


async def _replace(drill: Drill, key: str, turn: int, ends: float) -> int:
    """How often the key was replaced before `ends`. Raises AssertionError when a valid version is refused."""
    connections = [Connection(node, drill.cluster.token) for node in drill.cluster]
    version = replaced = 0
    while time.monotonic() < ends:
        turn += 1
        if replaced:
            status, told = await connections[turn % len(connections)].request("GET", f"{MOUNT}/data/{key}")
            found = told["data"]["metadata"]["version"] if status == 200 else None  # type: ignore[index]  # its shape
            if found != version:
                raise AssertionError(f"{key}: version {version} was acknowledged, and read was {status} {told}")
        body = {"options": {"cas": version}, "data": {"v": turn}}
        status, told = await connections[(turn + 1) % len(connections)].request("POST", f"{MOUNT}/data/{key}", body)
        if status != 200:
            raise AssertionError(f"{key}: replacing version {version} was refused with {status}: {told}")
        version = told["data"]["version"]  # type: ignore[index]  # that is its shape
        replaced += 1
    for connection in connections:
        connection.close()
    return replaced
