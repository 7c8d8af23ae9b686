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
from benchmarks.macro.cases import ALL_WORKLOADS, Case
from benchmarks.macro.peers import OURS, THEIRS, VAULT, AuditMissing, Peer, add_configuration_option, start_peers
from benchmarks.macro.source_tree import export_commit, prepare_source
from benchmarks.progress import Progress

STARTS = 3
HEADING = f"{'':<38} {'CPU us':>8} {'OpenBao':>8} {'cheaper':>8} {'req/s':>8} {'OpenBao':>8} {'faster':>7} {'p50 us':>8} {'OpenBao':>8} {'p99 us':>8} {'OpenBao':>9}"


def format_row(case: Case, row: dict[str, Any]) -> str:
    ours, theirs, vault = row[OURS], row[THEIRS], row.get(VAULT)
    suffix = ""
    if vault:
        suffix = f"   Vault: {vault['cpu_ratio']:.1f}x cheaper, {vault['speed_ratio']:.1f}x faster, p50 {vault['p50_us']:.0f}"
    return (
        f"{case!s:<38} {ours['cpu_us']:>8.0f} {theirs['cpu_us']:>8.0f} {row['cpu_ratio']:>7.1f}x"
        f" {ours['per_second']:>8.0f} {theirs['per_second']:>8.0f} {row['speed_ratio']:>6.1f}x"
        f" {ours['p50_us']:>8.0f} {theirs['p50_us']:>8.0f} {ours['p99_us']:>8.0f} {theirs['p99_us']:>9.0f}{suffix}"
    )


class Comparison:
    """Runs a list of cases and collects their results."""

    def __init__(self, options: argparse.Namespace, progress: Progress) -> None:
        self.rows: list[dict[str, Any]] = []
        self.footprints: list[dict[str, Any]] = []
        self.missed: list[str] = []
        self._options = options
        self._progress = progress

    def run(self, chosen: Sequence[Case]) -> None:
        """Run all cases, grouped by their number of nodes."""
        for nodes in sorted({case.nodes for case in chosen}):
            group = [case for case in chosen if case.nodes == nodes]
            needs_vault = self._options.vault and any(case.includes_vault for case in group)
            names = (OURS, THEIRS, VAULT) if needs_vault else (OURS, THEIRS)
            self._progress.label(f"starting {nodes} of each")
            with (
                tempfile.TemporaryDirectory(prefix="strongroom-bench-") as folder,
                start_peers(
                    names, Path(folder), nodes, self._options.configure, self._prepare_commit(Path(folder))
                ) as peers,
            ):
                if self._options.footprint:
                    self._add_footprints(nodes, *peers)
                for case in group:
                    self._add(case, [peer for peer in peers if peer.name != VAULT or case.includes_vault])

    def _prepare_commit(self, folder: Path) -> tuple[str, ...]:
        """Return the prefix of our server's command, which is empty unless another commit is measured."""
        commit = self._options.commit
        return prepare_source(export_commit(commit, folder / "source")) if commit else ()

    def _add(self, case: Case, peers: Sequence[Peer]) -> None:
        self._progress.step(str(case))
        try:
            with ExitStack() as stack:
                for peer in peers if case.audit else ():
                    stack.enter_context(peer.audited())
                row = rounds.compare(peers, case, self._options.rounds, self._options.seconds)
        except (AuditMissing, rounds.RequestsFailed) as error:
            self.missed.append(str(error))
            self._progress.print(str(error))
            return
        self.rows.append(row)
        self._progress.print(format_row(case, row))
        if line := cases.describe_missed_target(case, row):
            self.missed.append(line)

    def _add_footprints(self, nodes: int, *peers: Peer) -> None:
        for peer in peers:
            self._progress.label(f"{peer.name} at rest")
            footprint = measure_footprint(peer)
            self.footprints.append({"nodes": nodes, "peer": peer.name, **footprint})
            self._progress.print(f"{peer.name}, {nodes} of it: {footprint}")


def measure_footprint(peer: Peer) -> dict[str, float]:
    """Return one idle node's resident memory, and its startup time."""
    count = len(peer.pids)
    resident = sum(map(processes.resident_bytes, peer.pids)) / count
    usage = {"resident_mib": round(resident / 2**20, 1)}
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
    parser.add_argument("--plan", choices=list(cases.PLANS), default="short", help="the set of cases")
    parser.add_argument(
        "--only", action="append", choices=list(ALL_WORKLOADS), help="run only this workload (repeatable)"
    )
    parser.add_argument("--nodes", type=int, help="run only the cases with this number of nodes")
    parser.add_argument("--rounds", type=int, help="alternating rounds per server; default: from the plan")
    parser.add_argument("--seconds", type=float, help="length of one round; default: from the plan")
    parser.add_argument("--no-footprint", dest="footprint", action="store_false", help="skip the idle resource use")
    parser.add_argument("--production", action="store_true", help="run only the production configuration")
    parser.add_argument("--no-vault", dest="vault", action="store_false", help="omit Vault, which needs micromamba")
    parser.add_argument("--no-write", action="store_true", help="print only")
    parser.add_argument("--commit", help="measure the server of this commit instead of the working tree; print only")
    add_configuration_option(parser)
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
    if not (options.no_write or options.commit):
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
