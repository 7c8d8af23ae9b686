"""Measure the lag of a secondary under a fixed write rate, and how long a planned switchover pauses writes.

Each site has three Raft nodes, and the sites reach each other through a TCP relay on loopback. The lag is the
secondary's own `lag_seconds`. A pause runs from the demotion until the other site acknowledges a write.
"""

import argparse
import asyncio
import os
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from drills.load import Connection
from support.harness.clusters.cluster import Cluster, Node
from support.harness.clusters.sites import Sites, running_sites

from benchmarks import results
from benchmarks.figures import Figure, report_figures

LAG_SECONDS_MAX = 2.0
PAUSE_SECONDS_MAX = 5.0
CONNECTIONS = 25
SAMPLE_INTERVAL_SECONDS = 0.1
SWITCHOVER_INTERVAL_SECONDS = 1.0


async def write_at_rate(node: Node, token: str, rate: float, seconds: float) -> float:
    """Write for a time, and return the acknowledged writes per second. A late connection catches up."""

    async def write(number: int) -> int:
        connection, count = Connection(node, token), 0
        for step in range(number, int(rate * seconds), CONNECTIONS):
            await asyncio.sleep(start + step / rate - time.monotonic())
            status, _ = await connection.request("POST", f"kv/data/app{step % 1000}", {"data": {"value": "x" * 100}})
            count += status == 200
        connection.close()
        return count

    start = time.monotonic()
    return sum(await asyncio.gather(*map(write, range(CONNECTIONS)))) / (time.monotonic() - start)


async def measure_lag(sites: Sites, rate: float, seconds: float) -> list[Figure]:
    writing, lags = asyncio.create_task(write_at_rate(sites.east.leader(), sites.token, rate, seconds)), []
    while not writing.done():
        lags.append((await asyncio.to_thread(sites.read_status, sites.west))["lag_seconds"])
        await asyncio.sleep(SAMPLE_INTERVAL_SECONDS)
    return [
        ("Acknowledged writes per second", await writing, 0.0),
        ("Median lag, s", statistics.median(lags), 0.0),
        ("Longest lag, s", max(lags), LAG_SECONDS_MAX),
    ]


async def measure_switchovers(sites: Sites, rate: float, count: int) -> list[Figure]:
    primary, secondary, pauses = sites.east, sites.west, []

    def switch_over() -> float:
        time.sleep(SWITCHOVER_INTERVAL_SECONDS)
        start = time.monotonic()
        sites.switch_over(primary, secondary)
        sites.succeed(secondary, "kv/data/promoted", {"data": {"value": "x"}})
        return time.monotonic() - start

    for _ in range(count):
        writing = write_at_rate(primary.leader(), sites.token, rate, 2 * SWITCHOVER_INTERVAL_SECONDS)
        pauses.append((await asyncio.gather(asyncio.to_thread(switch_over), writing))[0])
        primary, secondary = secondary, primary
        sites.wait_until_current(primary, secondary)
    return [
        ("Median pause of a switchover, s", statistics.median(pauses), 0.0),
        ("Longest pause of a switchover, s", max(pauses), PAUSE_SECONDS_MAX),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks replication", description=__doc__)
    parser.add_argument("--rate", type=int, default=500, help="writes per second")
    parser.add_argument("--seconds", type=float, default=15, help="how long the lag is sampled")
    parser.add_argument("--switchovers", type=int, default=5, help="the number of switchovers")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    os.environ.setdefault("VAULT_WORKERS", "0")  # six nodes share the cores
    with (
        tempfile.TemporaryDirectory() as folder,
        running_sites(Cluster(Path(folder, "east")), Cluster(Path(folder, "west"))) as sites,
    ):
        sites.succeed(sites.east, "sys/mounts/kv", {"type": "kv-v2"})
        sites.link()
        figures = asyncio.run(measure_lag(sites, options.rate, options.seconds))
        figures += asyncio.run(measure_switchovers(sites, options.rate, options.switchovers))
    method = (
        f"Two sites of three nodes each run on one machine, without TLS, under {options.rate} KV writes per second:"
        f" {options.seconds:.0f} s for the lag, then {options.switchovers} planned switchovers."
    )
    return report_figures("replication", "Replication", method, machine, figures, write=not options.no_write)
