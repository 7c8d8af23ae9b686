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

from support.harness.node import running_node

from benchmarks import results
from benchmarks.figures import Figure, report_figures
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
    await node.request("update", "secret/data/probe", data={"key": "value"})
    view = node.core.components.router.find("secret/").engine.view
    packed = record.encode(record.decode_secret(view.get(METADATA + "probe")))
    for start in range(0, count, BATCH_NAMES):
        with view.transaction() as tx:
            for number in range(start, min(start + BATCH_NAMES, count)):
                tx.put(f"{METADATA}team{number // 1000}/service{number // 20}/key{number}", packed)
        await tx.commit()


async def search_all(node, token: str, query: dict[str, object]) -> None:
    cursor = None
    while cursor != "":
        cursor = (await node.request("update", "sys/search", token, after=cursor or "", **query)).data["next"]


async def measure_reads(node, token: str, search: asyncio.Task[None]) -> list[float]:
    latencies = []
    while not search.done() or len(latencies) < 2:
        due = time.perf_counter() + READ_INTERVAL_SECONDS
        await asyncio.sleep(READ_INTERVAL_SECONDS)
        await node.request("read", "secret/data/probe", token)
        latencies.append(time.perf_counter() - due)
    await search
    return latencies


async def measure_searches(count: int, folder: Path) -> list[Figure]:
    figures: list[Figure] = []
    searches = (
        ("by name", {"text": "key777"}, SEARCH_SECONDS_MAX * count / 100_000),
        ("by custom metadata", {"where": {"owner": "x"}}, 0.0),
    )
    async with running_node(folder=folder) as node:
        await write_names(node, count)
        await node.policy("app", POLICY)
        token = await node.token("app")
        for name, query, seconds_max in searches:
            start = time.process_time()
            await search_all(node, token, query)
            figures.append((f"Search {name}, s of CPU", time.process_time() - start, seconds_max))
            latencies = await measure_reads(node, token, asyncio.create_task(search_all(node, token, query)))
            p99 = statistics.quantiles(latencies, n=100, method="inclusive")[98]
            figures.append((f"p99 of reads during a search {name}, ms", p99 * 1000, READ_P99_SECONDS_MAX * 1000))
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks search", description=__doc__)
    parser.add_argument("--names", type=int, default=100_000, help="the number of secrets")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as folder:
        figures = asyncio.run(measure_searches(options.names, Path(folder)))
    method = f"One process without a network searches {options.names:,} KV v2 names, checking a policy for each."
    return report_figures("search", "Searching secrets", method, machine, figures, write=not options.no_write)
