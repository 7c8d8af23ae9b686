"""Measure `policy review` for a small and a large company: its time, and the longest delay of another request.

The node runs in this process. Each entity has three rows, one of them from a template, and a week of counted reads.
"""

import argparse
import asyncio
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.harness.node import running_node
from support.harness.usage import FOLDER, create_company, fetch_review, pass_time

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro.search import measure_reads
from strongroom_node.process.tuning import tune_interpreter
from strongroom_node.usage.rollup import DAY
from strongroom_node.usage.totals import Caller, CounterKey, CounterTable, PathKind, Total

SIZES = (500, 5000)
ROWS_PER_ENTITY = 3
DAYS = 7
SECONDS_MAX = 10.0
DELAY_MS_MAX = 100.0
GROWTH_MAX = 1.5
"""The limit on the CPU time per entity of the large company, relative to that of the small one."""


async def store_reads(node, entity_ids: list[str]) -> None:
    for _ in range(DAYS):
        table = CounterTable(len(entity_ids))
        total = Total(9, int(node.time), int(node.time))
        callers = (Caller(entity_id, "auth/oidc/", "people") for entity_id in entity_ids)
        table.add((CounterKey(caller, "read", FOLDER + "shared/db", PathKind.EXACT, True), total) for caller in callers)
        for chunk in table.iter_chunks():
            await node.core.components.usage.counters.append(chunk)
        await node.request("read", "secret/data/probe")
        await pass_time(node, DAY)


async def measure_review(size: int, folder: Path) -> list[Figure]:
    async with running_node(folder=folder) as node:
        await node.request("update", "secret/data/probe", data={"key": "value"})
        tune_interpreter()  # as a server does when it has started
        await store_reads(node, await create_company(node, size))
        await node.policy("auditor", 'path "*" { capabilities = ["read", "update", "list", "sudo"] }')
        auditor = await node.token("auditor")

        async def review() -> None:
            report = await fetch_review(node, token=auditor)
            if (
                not report["complete"]
                or sum(row["kind"] == "entity" for row in report["rows"]) != ROWS_PER_ENTITY * size
            ):
                raise SystemExit("the report lacks rows")

        start = time.perf_counter()
        cpu_start = time.process_time()
        await review()
        seconds = time.perf_counter() - start
        cpu_seconds = time.process_time() - cpu_start
        latencies = await measure_reads(node, "root", asyncio.create_task(review()))
    return [
        (f"Review of {size:,} entities, s of CPU", cpu_seconds, 0.0),
        (f"Review of {size:,} entities, s", seconds, SECONDS_MAX),
        (f"Longest read during the review of {size:,} entities, ms", max(latencies) * 1000, DELAY_MS_MAX),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks access-review", description=__doc__)
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures: list[Figure] = []
    cpu_per_entity = []
    for size in SIZES:
        with tempfile.TemporaryDirectory() as folder:
            size_figures = asyncio.run(measure_review(size, Path(folder)))
        figures += size_figures
        cpu_per_entity.append(size_figures[0][1] / size)
    figures.append(("CPU time per entity, large to small", cpu_per_entity[1] / cpu_per_entity[0], GROWTH_MAX))
    method = "One process without a network reviews a folder for a token that is not root, and follows every cursor."
    return report_figures("access-review", "Access review", method, machine, figures, write=not options.no_write)
