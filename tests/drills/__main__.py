"""Failover drills against a cluster that the drill starts itself: `python -m drills kill-leader pause-leader --times
20`.

Each drill injects faults while clients use all nodes. It then checks that no acknowledged write is missing and that the
history is linearizable, and reports its figures.
"""

import argparse
import asyncio
import json
import math
import os
import secrets
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest
from drills.scenarios import DRILLS as RAFT_DRILLS
from drills.shared_database import DATABASE_DRILLS, list_possible_drills
from drills.stage import Drill, Report, Skipped
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import DATABASES, DatabaseCluster, running_database
from support.pytest_plugins.skips import is_skip_allowed

DRILLS = RAFT_DRILLS | DATABASE_DRILLS
LEFT_OUT = "LEFT OUT"


async def run_drill(
    name: str, times: int, nodes: int, log=lambda _line: None, storage: str = "raft", **options: float
) -> Report:
    """Run one drill on a new cluster. Raises an exception for any violation."""
    plan = DRILLS[name]
    folder = Path(tempfile.mkdtemp(prefix="strongroom-drill-"))
    closing = ExitStack()
    if storage in DATABASES:
        database = closing.enter_context(running_database(storage))
        cluster: Cluster = DatabaseCluster(folder, database.url, nodes)
    else:
        database, cluster = None, Cluster(folder, nodes)
    drill = Drill(cluster, times, log=log, database=database, closing=closing, **options)
    try:
        plan.prepare(drill)
        await asyncio.to_thread(cluster.bootstrap)
        await plan.run(drill)
    except Skipped:
        raise
    except BaseException:
        for node in cluster:
            log(f"--- the end of {node.name}'s log\n{node.log[-3000:]}")
        raise
    finally:
        await asyncio.to_thread(cluster.close)
        drill.closing.close()
        shutil.rmtree(folder, ignore_errors=True)
    return drill.report


def format_reports(reports: dict[str, Report | str]) -> str:
    lines = []
    for name, report in reports.items():
        if isinstance(report, str):
            lines.append(f"{name:<16} FAILED  {report}")
            continue
        figures = ", ".join(f"{figure} {value}" for figure, value in report.figures.items())
        lines.append(f"{name:<16} {figures}")
    return "\n".join(lines)


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the command line. `drill` is set to the selected drills."""
    parser = argparse.ArgumentParser(prog="drills", description=__doc__)
    parser.add_argument("drill", nargs="*", help=f"of {', '.join(DRILLS)}; all if none is named")
    parser.add_argument("--times", type=int, help="the number of faults (default: each drill's own)")
    parser.add_argument(
        "--minutes", type=float, default=math.inf, help="kill-maker: the time limit for injecting faults"
    )
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="kill-maker: the seed of the faults")
    size = parser.add_mutually_exclusive_group()
    size.add_argument("--short", action="store_true", help="inject only a few faults in each drill")
    size.add_argument("--rest", action="store_true", help="run what --short omits, apart from the overload drills")
    parser.add_argument("--except", dest="omitted", nargs="+", default=(), metavar="DRILL", help="omit these drills")
    parser.add_argument("--nodes", type=int, default=3, help="the number of nodes")
    parser.add_argument("--storage", choices=("raft", *DATABASES), default="raft", help="the storage type")
    parser.add_argument("--json", type=Path, help="write the figures to this file too")
    options = parser.parse_args(arguments)
    unknown = {*options.drill, *options.omitted} - set(DRILLS)
    if unknown:
        parser.error(f"no drill is called {', '.join(sorted(unknown))}")
    possible = list_possible_drills(options.storage) if options.storage in DATABASES else set(RAFT_DRILLS)
    if impossible := set(options.drill) - possible:
        parser.error(f"not with storage {options.storage}: {', '.join(sorted(impossible))}")
    options.drill = options.drill or [
        name
        for name, plan in DRILLS.items()
        if name in possible
        and (plan.short or not options.short)
        and not (options.rest and (plan.short or not plan.rest))
    ]
    options.drill = [name for name in options.drill if name not in options.omitted]
    if idle := [name for name in options.drill if count_rounds(name, options) < 1 or options.minutes <= 0]:
        parser.error(f"{', '.join(idle)} would inject no fault: set --times and --minutes above 0")
    return options


def count_rounds(name: str, options: argparse.Namespace) -> int:
    plan = DRILLS[name]
    return options.times or ((plan.short or plan.rest) if options.short or options.rest else plan.times)


def main() -> int:
    options = parse_options(sys.argv[1:])
    os.environ.setdefault("VAULT_WORKERS", "0")  # several nodes share the cores of one machine
    reports: dict[str, Report | str] = {}
    for name in options.drill:
        times = count_rounds(name, options)
        print(f"== {name} ({times} times, seed {options.seed})", file=sys.stderr, flush=True)
        began = time.monotonic()
        try:
            reports[name] = asyncio.run(
                run_drill(
                    name,
                    times,
                    options.nodes,
                    lambda line: print(f"   {line}", file=sys.stderr, flush=True),
                    options.storage,
                    seed=options.seed,
                    seconds=options.minutes * 60,
                )
            )
        except (Skipped, pytest.skip.Exception) as reason:  # also when no database server is available
            reports[name] = Report({LEFT_OUT: str(reason)}) if is_skip_allowed(str(reason)) else f"{LEFT_OUT}: {reason}"
            print(f"   {LEFT_OUT}: {reason}", file=sys.stderr, flush=True)
        except Exception as error:
            reports[name] = f"{type(error).__name__}: {str(error)[:500]}"
            print(f"   FAILED: {reports[name]}", file=sys.stderr, flush=True)
        print(f"   {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    print(format_reports(reports))
    if options.json:
        figures = {name: report if isinstance(report, str) else report.figures for name, report in reports.items()}
        options.json.write_text(json.dumps(figures, indent=1) + "\n")
    return 1 if any(isinstance(report, str) for report in reports.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
