"""Measure how the read throughput of one node grows with its number of processes."""

import argparse
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro import rounds
from benchmarks.macro.cases import Case
from benchmarks.macro.peers import OURS, running_peer

CASE = Case("kv-read", connections=64, tls=True)


def measure(process_counts: Sequence[int], round_count: int, seconds: float) -> list[Figure]:
    """Run a node for each number of processes, and measure them in alternating rounds."""
    with tempfile.TemporaryDirectory(prefix="strongroom-workers-") as folder, ExitStack() as stack:
        peers = [
            stack.enter_context(running_peer(OURS, Path(folder) / str(count), configuration=f"workers = {count - 1}"))
            for count in process_counts
        ]
        for peer in peers:  # lets the workers start and fills their caches
            rounds.measure(peer, CASE, seconds)
        measured = [[rounds.measure(peer, CASE, seconds) for peer in peers] for _ in range(round_count)]
    figures: list[Figure] = []
    for count, series in zip(process_counts, zip(*measured, strict=True), strict=True):
        median, label = rounds.compute_medians(list(series)), f"{count} process{'es' if count > 1 else ''}"
        figures.append((f"{label}, reads/s", round(median["per_second"]), 0))
        figures.append((f"{label}, CPU us per read", round(median["cpu_us"]), 0))
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks workers", description=__doc__)
    parser.add_argument("--processes", type=int, nargs="+", default=[1, 2], help="the numbers of processes to compare")
    parser.add_argument("--rounds", type=int, default=3, help="rounds for each node")
    parser.add_argument("--seconds", type=float, default=1.5, help="the duration of a round")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures = measure(options.processes, options.rounds, options.seconds)
    method = (
        f"KV reads from one node, over {CASE.connections} TLS connections. The load generator shares the node's cores."
    )
    return report_figures("workers", "Worker processes", method, machine, figures, write=not options.no_write)
