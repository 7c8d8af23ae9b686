"""Measure `operator takeover -catch-up` on three nodes, with a synthetic snapshot in Vault's formats."""

import argparse
import os
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from support.harness.clusters.cluster import SHAMIR, Cluster
from support.takeover.catch_up import LiveSource
from support.takeover.cluster import run_catch_up, start_on_hold

from benchmarks import results
from benchmarks.figures import report_figures
from benchmarks.macro.takeover import iter_mixed_groups, put_token_with_lease

SECONDS_PER_MILLION_MAX = 20.0


def read_cpu_seconds(pid: int) -> tuple[float, float]:
    """Return the CPU time of a process, and that of its children that have exited."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user, system, child_user, child_system = (int(field) / os.sysconf("SC_CLK_TCK") for field in fields[11:15])
    return user + system, child_user + child_system


def change_source(source: LiveSource, changes: int) -> None:
    """Make equally many new secrets, new versions, new tokens with a lease, and revocations of a lease."""
    lease_keys = [key for key in source.records if key.startswith("sys/expire/id/database/")]
    for number in range(changes // 4):
        source.write_secret(f"new{number}", "value")
        source.write_secret(f"old{number}", "second")
        put_token_with_lease(source, -1 - number)
        del source.records[lease_keys[number]]


def measure(records: int, changes: int, directory: Path) -> list[tuple[str, float, float]]:
    source, file = LiveSource(), directory / "backup.snap"
    for _ in iter_mixed_groups(source, records, 64):
        pass
    for number in range(changes // 4):
        source.write_secret(f"old{number}", "first")
    file.write_bytes(source.save_snapshot())
    with closing(Cluster(directory, seal=SHAMIR)) as cluster:
        start_on_hold(cluster, file, source.shares, source.root_token)
        change_source(source, changes)
        file.write_bytes(source.save_snapshot())
        nodes = (cluster.leader(), cluster.standbys()[0])
        before, start_time = [read_cpu_seconds(node.pid) for node in nodes], time.monotonic()
        code, output = run_catch_up(cluster, nodes[0], file, "-yes")
        seconds = time.monotonic() - start_time
        if code:
            raise SystemExit(output)
        print(output.splitlines()[-1])
        after = [read_cpu_seconds(node.pid) for node in nodes]
    return [
        ("Catch-up, s", seconds, SECONDS_PER_MILLION_MAX * max(records / 1e6, 1)),
        ("Conversion process, s of CPU", after[0][1] - before[0][1], 0.0),
        ("Active node, s of CPU", after[0][0] - before[0][0], 0.0),
        ("One standby, s of CPU", after[1][0] - before[1][0], 0.0),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks catch-up", description=__doc__)
    parser.add_argument("--records", type=int, default=100_000, help="the number of source records")
    parser.add_argument("--changes", type=int, default=1000, help="the number of changes between the snapshots")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name:
        figures = measure(options.records, options.changes, Path(name))
    method = (
        f"Three Raft nodes on one machine catch up with {options.changes:,} changes among {options.records:,} records "
        "of KV v2 secrets, tokens and database leases; the CLI's start is included."
    )
    return report_figures(
        "catch-up", "Catching up with a snapshot", method, machine, figures, write=not options.no_write
    )
