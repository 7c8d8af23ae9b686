"""Compare Strongroom with OpenBao and Vault on one machine: CPU time per request, throughput and latency.

All servers have the same configuration, and get the same requests from the same generator in alternating rounds.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from support.servers.conda import ENVIRONMENTS

from benchmarks import processes, results
from benchmarks.macro import cases, rounds
from benchmarks.macro.cases import EVERY, Case
from benchmarks.macro.peers import OURS, THEIRS, VAULT, AuditMissing, Peer, add_configuration, start_peers
from benchmarks.progress import Progress

STARTS = 3
HEADING = f"{'':<38} {'CPU us':>8} {'OpenBao':>8} {'cheaper':>8} {'req/s':>8} {'OpenBao':>8} {'faster':>7} {'p99 us':>8} {'OpenBao':>9}"


def as_text(case: Case, row: dict[str, Any]) -> str:
    ours, theirs, vault = row[OURS], row[THEIRS], row.get(VAULT)
    suffix = f"   Vault: {vault['cpu_ratio']:.1f}x cheaper, {vault['speed_ratio']:.1f}x faster" if vault else ""
    return (
        f"{case!s:<38} {ours['cpu_us']:>8.0f} {theirs['cpu_us']:>8.0f} {row['cpu_ratio']:>7.1f}x"
        f" {ours['per_second']:>8.0f} {theirs['per_second']:>8.0f} {row['speed_ratio']:>6.1f}x"
        f" {ours['p99_us']:>8.0f} {theirs['p99_us']:>9.0f}{suffix}"
    )


class Comparison:
    """A run over some cases, and what came of it."""

    def __init__(self, options: argparse.Namespace, progress: Progress) -> None:
        self.rows: list[dict[str, Any]] = []
        self.footprints: list[dict[str, Any]] = []
        self.missed: list[str] = []
        self._options = options
        self._progress = progress

    def run(self, chosen: Sequence[Case]) -> None:
        """All cases, those of one number of nodes after the other."""
        for nodes in sorted({case.nodes for case in chosen}):
            group = [case for case in chosen if case.nodes == nodes]
            needs_vault = self._options.vault and any(case.includes_vault for case in group)
            names = (OURS, THEIRS, VAULT) if needs_vault else (OURS, THEIRS)
            self._progress.label(f"starting {nodes} of each")
            with (
                tempfile.TemporaryDirectory(prefix="strongroom-bench-") as folder,
                start_peers(names, Path(folder), nodes, self._options.configure) as peers,
            ):
                if self._options.footprint:
                    self._add_footprints(nodes, *peers)
                for case in group:
                    self._add(case, [peer for peer in peers if peer.name != VAULT or case.includes_vault])

    def _add(self, case: Case, peers: Sequence[Peer]) -> None:
        self._progress.step(str(case))
        try:
            with ExitStack() as stack:
                for peer in peers if case.audit else ():
                    stack.enter_context(peer.audited())
                row = rounds.compare(peers, case, self._options.rounds, self._options.seconds)
        except (AuditMissing, rounds.BadAnswers) as error:
            self.missed.append(str(error))
            self._progress.say(str(error))
            return
        self.rows.append(row)
        self._progress.say(as_text(case, row))
        if line := cases.missed(case, row):
            self.missed.append(line)

    def _add_footprints(self, nodes: int, *peers: Peer) -> None:
        for peer in peers:
            self._progress.label(f"{peer.name} at rest")
            found = footprint(peer, self._options.seconds * 2)
            self.footprints.append({"nodes": nodes, "peer": peer.name, **found})
            self._progress.say(f"{peer.name}, {nodes} of it: {found}")


def footprint(peer: Peer, seconds: float) -> dict[str, float]:
    """Of one node: share of a core and memory while nobody asks, and how long a start takes until it serves."""
    count = len(peer.pids)
    before = peer.cpu_seconds()
    time.sleep(seconds)
    idle = (peer.cpu_seconds() - before) / seconds / count
    resident = sum(map(processes.resident_bytes, peer.pids)) / count
    usage = {"idle_core_share": round(idle, 4), "resident_mib": round(resident / 2**20, 1)}
    if peer.name == VAULT:  # it does not unseal itself, so its startup time is not comparable
        return usage
    starts = []
    node = peer.cluster.standbys()[0] if count > 1 else peer.cluster.leader()
    for _ in range(STARTS):
        peer.cluster.stop(node)
        began = time.perf_counter()
        peer.cluster.start(node)
        peer.cluster.wait(lambda: peer.cluster.health(node) in {200, 429}, f"{node.name} serves")
        starts.append(time.perf_counter() - began)
    return usage | {"start_seconds": round(statistics.median(starts), 2)}


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="compare", description=__doc__)
    parser.add_argument("--plan", choices=list(cases.PLANS), default="short", help="which cases")
    parser.add_argument("--only", action="append", choices=list(EVERY), help="of them, only this workload (repeatable)")
    parser.add_argument("--nodes", type=int, help="of them, only those with so many nodes")
    parser.add_argument("--rounds", type=int, help="rounds a server, which alternate; default: as the plan says")
    parser.add_argument("--seconds", type=float, help="length of one round; default: as the plan says")
    parser.add_argument(
        "--no-footprint", dest="footprint", action="store_false", help="leave out what a node takes at rest"
    )
    parser.add_argument("--production", action="store_true", help="of them, only the production configuration")
    parser.add_argument("--no-vault", dest="vault", action="store_false", help="omit Vault, which needs micromamba")
    parser.add_argument("--no-write", action="store_true", help="print only")
    add_configuration(parser)
    options = parser.parse_args(arguments)
    plan = cases.PLANS[options.plan]
    options.seconds, options.rounds = options.seconds or plan.seconds, options.rounds or plan.rounds
    chosen = [
        case
        for case in plan.cases()
        if (not options.only or case.workload in options.only)
        and options.nodes in {None, case.nodes}
        and (case.is_production or not options.production)
    ]
    machine = results.describe_machine()
    print(HEADING, flush=True)
    with Progress(len(chosen)) as progress:
        comparison = Comparison(options, progress)
        comparison.run(chosen)
    print("\nmissed targets:\n  " + "\n  ".join(comparison.missed) if comparison.missed else "\nall targets were met")
    if not options.no_write:
        method = {
            "rounds": options.rounds,
            "seconds": options.seconds,
            "order": "alternating rounds; a ratio is the median of the rounds' ratios",
            "cpu": "user and system time of all threads of all nodes",
            "configured": options.configure,
            "storage": "raft on one disk, mutual TLS between nodes",
        }
        if any(VAULT in row for row in comparison.rows):
            method[VAULT] = ENVIRONMENTS["vault"][0].partition("=")[2]
        results.write(
            plan.kind, machine, method, rows=comparison.rows, footprints=comparison.footprints, missed=comparison.missed
        )
    return 0
