"""Compare reads, writes and failovers on PostgreSQL with OpenBao's, counting the database's CPU time.

Each cluster has three nodes and its own PostgreSQL server. Strongroom has `ha_storage "consul"`. OpenBao lacks that
storage, and elects through its own lock table. Consul needs micromamba.
"""

import argparse
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from support.servers.databases.postgres import running_postgres
from support.servers.real_services import ADMIN_TOKEN, running_consul

from benchmarks import results
from benchmarks.macro import failover, rounds
from benchmarks.macro.cases import Case
from benchmarks.macro.peers import OURS, THEIRS, Peer, running_peer
from benchmarks.macro.workloads import ITEMS
from benchmarks.progress import Progress

NODES = 3
CPU_RATIO_MIN = 2.0
CASES = {
    f"{operation}, saturated, on {target}": Case(workload, NODES, role, tls=True, audit=True)
    for role, target in (("all", "all nodes"), ("leader", "the active node"))
    for workload, operation in (("kv-read", "Read"), ("kv-write", "Write"))
}

POSTGRES_SETTINGS = {"fsync": "on", "shared_buffers": "128MB", "max_wal_size": "1GB"}
"""PostgreSQL's defaults, in place of those of the test servers."""

OPENBAO_STORAGE = {"ha_enabled": "true", "max_idle_connections": "64"}
"""A pool that is larger than the number of clients keeps logins to the database out of OpenBao's cost."""


@contextmanager
def running_on_postgres(name: str, folder: Path) -> Iterator[Peer]:
    """Run an audited cluster whose CPU time includes that of its database."""
    with ExitStack() as stack:
        database = stack.enter_context(running_postgres(**POSTGRES_SETTINGS))
        options: dict[str, Any] = {"storage_settings": OPENBAO_STORAGE}
        if name == OURS:
            consul = stack.enter_context(running_consul())
            stanza = f'ha_storage "consul" {{ address = "{consul.address}" token = "{ADMIN_TOKEN}" }}'
            options = {"configuration": f"workers = 0\n{stanza}"}
        peer = stack.enter_context(running_peer(name, folder / name, NODES, database_url=database.url, **options))
        peer.enable_audit()
        yield replace(peer, database_pid=database.pid)


def format_row(row: Mapping[str, Any]) -> str:
    costs = (
        f"{name} {row[name]['cpu_us']:,.0f} µs ({row[name]['database_cpu_us']:,.0f} in the database)"
        for name in (OURS, THEIRS)
    )
    return f"{row['title']}: {', '.join(costs)}, {row['cpu_ratio']:.1f}x"


def list_missed_targets(rows: Sequence[Mapping[str, Any]], longest_failover_ms: float) -> Iterator[str]:
    for row in rows:
        if row["cpu_ratio"] < CPU_RATIO_MIN:
            yield f"{row['title']}: CPU {row['cpu_ratio']:.2f}x, wanted {CPU_RATIO_MIN:g}x"
    if longest_failover_ms >= failover.MAX_MS_TARGET:
        yield f"Longest failover: {longest_failover_ms:.0f} ms, wanted below {failover.MAX_MS_TARGET}"


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks postgresql", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="rounds of each case, and failovers of each cluster")
    parser.add_argument("--seconds", type=float, default=3.0, help="the duration of a round of requests")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    steps = len(CASES) + 2 * options.rounds
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack, Progress(steps) as progress:
        progress.label("starting the clusters")
        peers = [stack.enter_context(running_on_postgres(name, Path(folder))) for name in (OURS, THEIRS)]
        for title, case in CASES.items():
            progress.step(title)
            rows.append({"title": title, **rounds.compare(peers, case, options.rounds, options.seconds)})
            progress.print(format_row(rows[-1]))
        failovers = {peer.name: failover.measure(peer, ITEMS, options.rounds, progress) for peer in peers}
    missed = list(list_missed_targets(rows, failovers[OURS]["max_ms"]))
    print("missed targets: " + "; ".join(missed) if missed else "all targets were met")
    if not options.no_write:
        method = {"rounds": options.rounds, "seconds": options.seconds, "openbao_storage": OPENBAO_STORAGE}
        results.write("postgresql", machine, method, rows=rows, failovers=failovers, missed=missed)
    return 1 if missed else 0
