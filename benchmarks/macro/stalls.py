"""Measure how long one request blocks the event loop when a node has many records of one kind."""

import argparse
import asyncio
import tempfile
from collections.abc import Sequence
from pathlib import Path

from support.harness.faults.pauses import pauses
from support.harness.node import running_node
from support.samples.crowds import CROWDS, send

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.http.response import encode_response
from strongroom_node.process.tuning import tune_interpreter

STALL_MS_MAX = 20


async def measure(kind: str, count: int, folder: Path) -> list[Figure]:
    """Fill a node, enable auditing, and return the longest stall of each request."""
    figures: list[Figure] = []
    async with running_node(folder=folder) as node:
        requests = await CROWDS[kind].prepare(node, count)
        await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
        tune_interpreter()
        for request in requests:
            with pauses() as stalls:
                encode_response("id", await send(node, *request))
            figures.append((f"{kind}: {request[0]} {request[1]}, ms", stalls.longest * 1000, STALL_MS_MAX))
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks stalls", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000, help="the number of records of each kind")
    parser.add_argument("--only", nargs="+", choices=list(CROWDS), default=list(CROWDS), help="the kinds of records")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures: list[Figure] = []
    for kind in options.only:
        with tempfile.TemporaryDirectory(prefix="strongroom-stalls-") as folder:
            figures += asyncio.run(measure(kind, options.records, Path(folder)))
    method = (
        f"The most CPU time of one event loop iteration during a request, with {options.records:,} records of a kind. "
        "Auditing and encoding the response are included."
    )
    return report_figures("stalls", "Event loop stalls", method, machine, figures, write=not options.no_write)
