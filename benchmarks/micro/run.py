"""Measure the CPU microseconds per call of single components. Some have a budget; none is compared with a peer."""

import argparse
import tempfile
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import structlog
import uvloop
from support.harness.node import running_node

from benchmarks import results
from benchmarks.micro import parts, raft
from benchmarks.micro.case import CASES, Case, CaseContext, measure
from benchmarks.progress import Progress

SECRETS = 1000
MODULES = (parts, raft)  # importing them declares the cases


async def run(chosen: Iterable[Case], record: Callable[[Case, float], None]) -> None:
    """Measure the cases in order, and pass the microseconds of each to `record`."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(40))
    with tempfile.TemporaryDirectory(prefix="strongroom-micro-") as folder:
        async with running_node(folder=Path(folder) / "core") as node:
            await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
            await node.request("update", "sys/mounts/transit", type="transit")
            await node.request("update", "transit/keys/bench")
            for number in range(SECRETS):
                await node.request("update", f"kv/data/app/{number}", data={"value": "v" * 1024})
            for number, case in enumerate(chosen):
                case_folder = Path(folder) / str(number)
                case_folder.mkdir()
                record(case, await measure(case, CaseContext(case_folder, node)))


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="micro", description=__doc__)
    parser.add_argument("--only", default="", help="cases with this in their name")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    chosen = [case for case in CASES if options.only in case.name]
    machine = results.describe_machine()
    rows: list[dict[str, Any]] = []
    with Progress(len(chosen)) as progress:

        def record(case: Case, cpu_us: float) -> None:
            over_budget = f"  (budget {case.budget_us:g})" if 0 < case.budget_us < cpu_us else ""
            progress.print(f"{case.name:<56} {cpu_us:>9.2f} us{over_budget}")
            progress.step(case.name)
            rows.append({"part": case.name, "cpu_us": round(cpu_us, 2), "budget_us": case.budget_us})

        progress.step("filling a store")
        uvloop.run(run(chosen, record))
    if not options.no_write:
        results.write("micro", machine, {"cpu": "all threads; the best of seven rounds"}, rows=rows)
    return 0
