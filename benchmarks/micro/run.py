"""What small parts cost: CPU microseconds of one call. There is no peer; some have budgets."""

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
from benchmarks.micro.case import CASES, Case, Place, measure
from benchmarks.progress import Progress

SECRETS = 1000
MODULES = (parts, raft)  # importing them declares the cases


async def run(chosen: Iterable[Case], note: Callable[[Case, float], None]) -> None:
    """Measure cases, one after the other; `note` gets the microseconds of each."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(40))
    with tempfile.TemporaryDirectory(prefix="strongroom-micro-") as folder:
        async with running_node(folder=Path(folder) / "core") as node:
            await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
            await node.request("update", "sys/mounts/transit", type="transit")
            await node.request("update", "transit/keys/bench")
            for number in range(SECRETS):
                await node.request("update", f"kv/data/app/{number}", data={"value": "v" * 1024})
            for number, one in enumerate(chosen):
                own = Path(folder) / str(number)
                own.mkdir()
                note(one, await measure(one, Place(own, node)))


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="micro", description=__doc__)
    parser.add_argument("--only", default="", help="cases with this in their name")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    chosen = [one for one in CASES if options.only in one.name]
    machine = results.describe_machine()
    rows: list[dict[str, Any]] = []
    with Progress(len(chosen)) as progress:

        def note(one: Case, cpu_us: float) -> None:
            late = f"  (budget {one.budget_us:g})" if 0 < one.budget_us < cpu_us else ""
            progress.say(f"{one.name:<56} {cpu_us:>9.2f} us{late}")
            progress.step(one.name)
            rows.append({"part": one.name, "cpu_us": round(cpu_us, 2), "budget_us": one.budget_us})

        progress.step("filling a store")
        uvloop.run(run(chosen, note))
    if not options.no_write:
        results.write("micro", machine, {"cpu": "all threads; the best of seven rounds"}, rows=rows)
    return 0
