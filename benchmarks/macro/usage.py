"""Measure the usage counters: the cost of counting, their stored size, and the time of the tools that read them.

The node runs in this process. Each caller reads its paths on each day, as steady applications do.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from support.harness.node import running_node
from support.harness.usage import pass_time

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.usage.rollup import DAY
from strongroom_node.usage.totals import Caller, CounterKey, CounterTable, PathKind, Total

READ_P99_SECONDS_MAX = 0.020
READ_INTERVAL_SECONDS = 0.002
PATHS_PER_CALLER = 40
COUNTED_REQUESTS = 200_000
POLICY = 'path "secret/data/*" { capabilities = ["read"] }\n'


async def measure_reads(node, token: str, task: asyncio.Task[None]) -> list[float]:
    """Return the latencies of reads while a task runs, from their scheduled start."""
    latencies = []
    while not task.done() or len(latencies) < 2:
        due = time.perf_counter() + READ_INTERVAL_SECONDS
        await asyncio.sleep(READ_INTERVAL_SECONDS)
        await node.request("read", "secret/data/probe", token)
        latencies.append(time.perf_counter() - due)
    await task
    return latencies


async def store_days(node, callers: int, days: int) -> None:
    for _ in range(days):
        table, now = CounterTable(callers * PATHS_PER_CALLER), int(node.time)
        for number in range(callers):
            caller = Caller("", "auth/approle/", f"service{number}", "", ("app", "default"))
            paths = (f"secret/data/team{number // 50}/service{number}/key{key}" for key in range(PATHS_PER_CALLER))
            table.add((CounterKey(caller, "read", path, PathKind.EXACT, True), Total(99, now, now)) for path in paths)
        for chunk in table.iter_chunks():
            await node.core.components.usage.counters.append(chunk)
        await node.request("read", "secret/data/probe")
        await pass_time(node, DAY)


async def measure_counting(node) -> Figure:
    request = Request(Operation.READ, "secret/data/probe", token="root")
    await node.core.dispatcher.handle(request)
    count, start = node.core.components.usage.count, time.process_time()
    for _ in range(COUNTED_REQUESTS):
        count(request)
    return "Counting a request, µs of CPU", (time.process_time() - start) / COUNTED_REQUESTS * 1e6, 0.0


async def measure_tool(node, name: str, call: Callable[[], Awaitable[object]]) -> list[Figure]:
    async def run() -> None:
        await call()

    start = time.process_time()
    await run()
    seconds = time.process_time() - start
    latencies = await measure_reads(node, "root", asyncio.create_task(run()))
    p99 = statistics.quantiles(latencies, n=100, method="inclusive")[98]
    return [
        (f"{name}, s of CPU", seconds, 0.0),
        (f"p99 of reads during {name}, ms", p99 * 1000, READ_P99_SECONDS_MAX * 1000),
    ]


async def measure_usage(callers: int, days: int, folder: Path) -> list[Figure]:
    async with running_node(folder=folder) as node:
        await node.request("update", "secret/data/probe", data={"key": "value"})
        await node.policy("app", POLICY)
        await store_days(node, callers, days)
        view = node.core.components.barrier.view("counters/requests/")
        figures = [
            await measure_counting(node),
            ("Stored per day, MB", sum(map(view.size_of, view.walk())) / days / 1e6, 0.0),
        ]
        proposal = {"app": POLICY + 'path "secret/data/team0/*" { capabilities = ["deny"] }'}
        tools = {
            "policy try": partial(node.request, "update", "sys/policies/try", proposed_policies=proposal),
            "policy who": partial(node.request, "update", "sys/who", path="secret/data/team0/service0/key0"),
            "usage callers": partial(node.request, "read", "sys/usage/callers", since="720h"),
        }
        for name, call in tools.items():
            figures += await measure_tool(node, name, call)
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks usage", description=__doc__)
    parser.add_argument("--callers", type=int, default=2000, help=f"callers, with {PATHS_PER_CALLER} paths each")
    parser.add_argument("--days", type=int, default=30, help="days of history")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as folder:
        figures = asyncio.run(measure_usage(options.callers, options.days, Path(folder)))
    counters = options.callers * PATHS_PER_CALLER
    method = f"One process without a network queries {options.days} days of {counters:,} counters each."
    return report_figures("usage", "Usage counters", method, machine, figures, write=not options.no_write)
