"""Time a search over many KV v2 names, and the latency of reads while it runs.

The node runs in this process, and the token's policy is checked for every name. Read latency is the time from a read's
scheduled start to its response, so it includes the wait for the event loop.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.node import running_node

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA

SEARCH_SECONDS_MAX = 1.2
"""The target for 100,000 names."""
READ_P99_SECONDS_MAX = 0.020
READ_INTERVAL_SECONDS = 0.002
BATCH_NAMES = 2000

POLICY = """
path "secret/data/*" { capabilities = ["read"] }
path "secret/metadata/*" { capabilities = ["list"] }
path "secret/data/+/private/*" { capabilities = ["deny"] }
"""


async def write_names(node, count: int) -> None:
    """Store copies of one real secret's record; a search never reads the data."""
    await node.ask("update", "secret/data/probe", data={"key": "value"})
    view = node.core.parts.router.find("secret/").engine.view
    packed = record.encode(record.decode_secret(view.get(METADATA + "probe")))
    for start in range(0, count, BATCH_NAMES):
        with view.transaction() as tx:
            for number in range(start, min(start + BATCH_NAMES, count)):
                tx.put(f"{METADATA}team{number // 1000}/service{number // 20}/key{number}", packed)
        await tx.commit()


async def search_all(node, token: str, query: dict[str, object]) -> None:
    cursor = None
    while cursor != "":
        cursor = (await node.ask("update", "sys/search", token, after=cursor or "", **query)).data["next"]


async def measure_reads(node, token: str, search: asyncio.Task[None]) -> list[float]:
    latencies = []
    while not search.done() or len(latencies) < 2:
        due = time.perf_counter() + READ_INTERVAL_SECONDS
        await asyncio.sleep(READ_INTERVAL_SECONDS)
        await node.ask("read", "secret/data/probe", token)
        latencies.append(time.perf_counter() - due)
    await search
    return latencies


async def run(count: int, folder: Path) -> bool:
    async with running_node(folder=folder) as node:
        await write_names(node, count)
        await node.policy("app", POLICY)
        token, results = await node.token("app"), {}
        for name, query in {"by name": {"text": "key777"}, "by metadata": {"where": {"owner": "x"}}}.items():
            start = time.process_time()
            await search_all(node, token, query)
            cpu_seconds = time.process_time() - start
            latencies = await measure_reads(node, token, asyncio.create_task(search_all(node, token, query)))
            results[name] = cpu_seconds, statistics.quantiles(latencies, n=100, method="inclusive")[98]
    for name, (cpu_seconds, p99) in results.items():
        print(f"{count:,} names {name}: {cpu_seconds:.2f} s of CPU, p99 of other reads {p99 * 1000:.1f} ms")
    print(f"target by name: {SEARCH_SECONDS_MAX} s per 100,000 names, p99 {READ_P99_SECONDS_MAX * 1000:.0f} ms")
    cpu_seconds, p99 = results["by name"]
    return cpu_seconds <= SEARCH_SECONDS_MAX * count / 100_000 and p99 <= READ_P99_SECONDS_MAX


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks search", description=__doc__)
    parser.add_argument("--names", type=int, default=100_000)
    count = parser.parse_args(arguments).names
    with tempfile.TemporaryDirectory() as folder:
        return 0 if asyncio.run(run(count, Path(folder))) else 1
