"""Failover drills against a cluster that the drill starts itself: `python -m drills kill-leader pause-leader --times 20`.

Every drill keeps clients busy on all nodes while something goes wrong, checks afterwards that no acknowledged write is missing and that
what clients saw is linearizable, and ends with figures.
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
from contextlib import ExitStack
from pathlib import Path

import pytest
from drills.scenarios import DRILLS as RAFT_DRILLS
from drills.shared_database import DATABASE_DRILLS, list_possible_drills
from drills.stage import Drill, Report, Skipped
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import DATABASES, DatabaseCluster, running_database

DRILLS = RAFT_DRILLS | DATABASE_DRILLS
LEFT_OUT = "LEFT OUT"


async def play(
    name: str, times: int, nodes: int, say=lambda _line: None, storage: str = "raft", **more: float
) -> Report:
    """One drill on a cluster of its own. Raises what it found wrong."""
    plan = DRILLS[name]
    folder = Path(tempfile.mkdtemp(prefix="strongroom-drill-"))
    closing = ExitStack()
    if storage in DATABASES:
        database = closing.enter_context(running_database(storage))
        cluster: Cluster = DatabaseCluster(folder, database.url, nodes)
    else:
        database, cluster = None, Cluster(folder, nodes)
    drill = Drill(cluster, times, say=say, database=database, closing=closing, **more)
    try:
        plan.prepare(drill)
        await asyncio.to_thread(cluster.found)
        await plan.run(drill)
    except Skipped:
        raise
    except BaseException:
        for node in cluster:
            say(f"--- the end of {node.name}'s log\n{node.log[-3000:]}")
        raise
    finally:
        await asyncio.to_thread(cluster.close)
        drill.closing.close()
        shutil.rmtree(folder, ignore_errors=True)
    return drill.report


def table(reports: dict[str, Report | str]) -> str:
    lines = []
    for name, report in reports.items():
        if isinstance(report, str):
            lines.append(f"{name:<16} FAILED  {report}")
            continue
        figures = ", ".join(f"{figure} {value}" for figure, value in report.figures.items())
        lines.append(f"{name:<16} {figures}")
    return "\n".join(lines)


def main() -> int:
    parser = argparse.ArgumentParser(prog="drills", description=__doc__)
    parser.add_argument("drill", nargs="*", help=f"of {', '.join(DRILLS)}; all if none is named")
    parser.add_argument("--times", type=int, help="how often the blow falls (default: each drill's own)")
    parser.add_argument("--minutes", type=float, default=math.inf, help="kill-maker: how long the blows may fall")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="kill-maker: of the blows")
    parser.add_argument("--short", action="store_true", help="the short form that CI plays")
    parser.add_argument("--nodes", type=int, default=3, help="how many nodes")
    parser.add_argument("--storage", choices=("raft", *DATABASES), default="raft", help="what the nodes share")
    parser.add_argument("--json", type=Path, help="write the figures to this file too")
    options = parser.parse_args()
    os.environ.setdefault("VAULT_WORKERS", "0")  # several nodes share the cores of one machine
    unknown = set(options.drill) - set(DRILLS)
    if unknown:
        parser.error(f"no drill is called {', '.join(sorted(unknown))}")
    reports: dict[str, Report | str] = {}
    possible = list_possible_drills(options.storage) if options.storage in DATABASES else set(RAFT_DRILLS)
    if impossible := set(options.drill) - possible:
        parser.error(f"not with storage {options.storage}: {', '.join(sorted(impossible))}")
    usual = [name for name, plan in DRILLS.items() if name in possible and (plan.short or not options.short)]
    for name in options.drill or usual:
        plan = DRILLS[name]
        times = options.times or (plan.short if options.short else plan.times)
        print(f"== {name} ({times} times, seed {options.seed})", file=sys.stderr, flush=True)
        began = time.monotonic()
        try:
            reports[name] = asyncio.run(
                play(
                    name,
                    times,
                    options.nodes,
                    lambda line: print(f"   {line}", file=sys.stderr, flush=True),
                    options.storage,
                    seed=options.seed,
                    seconds=options.minutes * 60,
                )
            )
        except (Skipped, pytest.skip.Exception) as reason:  # also where no database server can be had
            reports[name] = Report({LEFT_OUT: str(reason)})
            print(f"   {LEFT_OUT}: {reason}", file=sys.stderr, flush=True)
        except Exception as error:
            reports[name] = f"{type(error).__name__}: {str(error)[:500]}"
            print(f"   FAILED: {reports[name]}", file=sys.stderr, flush=True)
        print(f"   {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    print(table(reports))
    if options.json:
        figures = {name: report if isinstance(report, str) else report.figures for name, report in reports.items()}
        options.json.write_text(json.dumps(figures, indent=1) + "\n")
    return 1 if any(isinstance(report, str) for report in reports.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
