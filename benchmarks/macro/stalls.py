"""Measure how long one request blocks the event loop when a node has many records of one kind, or a full tenant."""

import argparse
import asyncio
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support.harness.faults.pauses import pauses
from support.harness.node import running_node
from support.samples.crowds import CROWDS, send
from support.samples.full_tenant import FullTenant

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.http.response import encode_response
from strongroom_node.policy.limits import TENANT_BYTES_MAX
from strongroom_node.process.tuning import tune_interpreter

STALL_MS_MAX = 20
TENANT = "tenant"
TENANT_STALL_MS_MAX = 100
"""The limit with all of a tenant's limits reached together. From this duration, the node logs a stall."""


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


async def measure_tenant(folder: Path) -> list[Figure]:
    """Return the longest stall of each request of a tenant that has reached all limits, and its peak memory."""
    figures: list[Figure] = []

    async def measure_requests(requests: list[tuple[Any, ...]]) -> None:
        for request in requests:
            with pauses() as stalls:
                encode_response("id", await tenant.send(*request))
            figures.append((f"{TENANT}: {request[0]} {request[1]}, ms", stalls.longest * 1000, TENANT_STALL_MS_MAX))

    async with running_node(folder=folder) as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
        tune_interpreter()
        await measure_requests(tenant.list_policy_requests())
        await tenant.add_approvals()
        await measure_requests(tenant.list_approval_requests())
        async with tenant.subscribe() as write_secret:
            with pauses() as stalls:
                await write_secret()
        figures.append((f"{TENANT}: write with the most subscriptions, ms", stalls.longest * 1000, TENANT_STALL_MS_MAX))
    async with running_node() as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        peak_bytes = await tenant.measure_peak_bytes(tenant.list_policy_requests())
        figures.append((f"{TENANT}: peak memory, MiB", peak_bytes / 2**20, TENANT_BYTES_MAX >> 20))
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks stalls", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000, help="the number of records of each kind")
    kinds = [*CROWDS, TENANT]
    parser.add_argument("--only", nargs="+", choices=kinds, default=kinds, help="the kinds of records")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures: list[Figure] = []
    for kind in options.only:
        with tempfile.TemporaryDirectory(prefix="strongroom-stalls-") as folder:
            path = Path(folder)
            figures += asyncio.run(measure_tenant(path) if kind == TENANT else measure(kind, options.records, path))
    method = (
        f"The most CPU time of one event loop iteration during a request, with {options.records:,} records of a kind. "
        "Auditing and encoding the response are included. `tenant` has reached all limits on policies together."
    )
    return report_figures("stalls", "Event loop stalls", method, machine, figures, write=not options.no_write)
