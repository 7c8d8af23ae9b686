"""Measure how long a change takes to reach an idle sync destination, and what sync costs other KV writes.

The delay runs from the start of a write to a server until a fake Key Vault on loopback has the value. The cost is
counted in bytecode instructions of a node in this process, so other load does not affect it. `instructions kv-write`
counts the processor's instructions in a mount without associations.
"""

import argparse
import asyncio
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.clusters.cluster import running_cluster
from support.harness.node import running_node

from benchmarks import results
from benchmarks.figures import Figure, report_figures

DELAY_SECONDS_MAX = 2.0
OVERHEAD_PERCENT_MAX = 1.0
IDLE_SECONDS = 0.5
WRITES = 200
DESTINATION = "sys/sync/destinations/azure-kv/main"


def measure_delays(changes: int, folder: Path) -> list[Figure]:
    delays = []
    with (
        running_stores_for_servers(["azure-kv"]) as (environment, stores),
        running_cluster(folder, environment=environment) as cluster,
    ):
        store, node = stores["azure-kv"], cluster.leader()
        cluster.root(node, "POST", "sys/mounts/kv", {"type": "kv-v2"})
        cluster.root(node, "POST", "kv/data/app", {"data": {"n": -1}})
        cluster.root(node, "POST", DESTINATION, store.settings | {"secret_name_template": "app"})
        cluster.root(node, "POST", f"{DESTINATION}/associations/set", {"mount": "kv", "secret_name": "app"}, seconds=60)
        cluster.wait(lambda: bool(store.read_values()), "the first delivery")
        for number in range(changes):
            time.sleep(IDLE_SECONDS)
            start = time.perf_counter()
            cluster.root(node, "POST", "kv/data/app", {"data": {"n": number}})
            while store.read_values() != {"app": f'{{"n":{number}}}'} and time.perf_counter() < start + 60:
                time.sleep(0.002)
            delays.append(time.perf_counter() - start)
    return [
        ("Median delay of a change, s", statistics.median(delays), 0.0),
        ("Longest delay of a change, s", max(delays), DELAY_SECONDS_MAX),
    ]


async def count_bytecodes(node, mount: str) -> float:
    """Return the mean bytecode instructions of a write, without the slowest tenth, in which background work ran."""
    counts: list[int] = []

    def trace(frame, event, _argument):
        frame.f_trace_opcodes = True
        counts[-1] += event == "opcode"
        return trace

    for number in range(WRITES):
        await node.request("update", f"{mount}/data/other{number}", data={"n": 0})
        counts.append(0)
        sys.settrace(trace)
        try:
            await node.request("update", f"{mount}/data/other{number}", data={"n": 1})
        finally:
            sys.settrace(None)
    return statistics.mean(sorted(counts)[: WRITES * 9 // 10])


async def measure_overhead(associations: int) -> list[Figure]:
    """Compare two mounts while sync is paused, so that no cloud is called."""
    settings = {
        "key_vault_uri": "https://shop.vault.azure.net",
        "tenant_id": "t",
        "client_id": "c",
        "client_secret": "s",
    }
    async with running_node() as node:
        await node.request("update", "sys/sync/config", disabled=True)
        await node.request("update", DESTINATION, **settings)
        for mount in ("plain", "mixed"):
            await node.request("update", f"sys/mounts/{mount}", type="kv-v2")
            await node.request("update", f"{mount}/config", max_versions=10)
        for number in range(associations):
            await node.request("update", f"mixed/data/app{number}", data={"n": 0})
            await node.request("update", f"{DESTINATION}/associations/set", mount="mixed", secret_name=f"app{number}")
        plain, mixed = await count_bytecodes(node, "plain"), await count_bytecodes(node, "mixed")
    return [
        ("Bytecodes of a write in a mount without associations", plain, 0.0),
        (f"More beside {associations:,} synced secrets, %", (mixed / plain - 1) * 100, OVERHEAD_PERCENT_MAX),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks sync", description=__doc__)
    parser.add_argument("--changes", type=int, default=40, help="the number of changes whose delay is measured")
    parser.add_argument("--associations", type=int, default=100, help="the number of synced secrets in the mount")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as folder:
        figures = measure_delays(options.changes, Path(folder)) + asyncio.run(measure_overhead(options.associations))
    method = f"Three nodes sync {options.changes} changes of one secret to a fake Key Vault on loopback."
    return report_figures("sync", "Secret sync", method, machine, figures, write=not options.no_write)
