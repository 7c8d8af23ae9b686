"""Measure read latency at a constant rate, alone and while many clients log in continuously.

Windows with and without logins alternate, so that noise affects both. The clients share the server's cores.
"""

import argparse
import statistics
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks import results
from benchmarks.macro import rounds
from benchmarks.macro.cases import Case
from benchmarks.macro.peers import OURS, Peer, running_peer
from benchmarks.macro.rounds import Measured
from benchmarks.progress import Progress

READS = Case("kv-read", connections=4)
READS_PER_SECOND = 400.0
RATIO_MAX = 1.5
"""Target for the ratio of the p99 read latency with logins to that without."""


def measure_round(peer: Peer, callers: int, seconds: float) -> tuple[Measured, Measured]:
    """Measure reads without logins, then with them."""
    quiet = rounds.measure(peer, READS, seconds, READS_PER_SECOND)
    with rounds.under_load(peer, "login", seconds + 2 * rounds.WARM_SECONDS, callers):
        stormy = rounds.measure(peer, READS, seconds, READS_PER_SECOND)
    return quiet, stormy


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="storm", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2.0, help="length of each window")
    parser.add_argument("--callers", type=int, default=200, help="clients that log in concurrently")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    pairs = []
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-storm-") as folder,
        running_peer(OURS, Path(folder)) as peer,
        Progress(options.rounds) as progress,
    ):
        for number in range(options.rounds):
            progress.step(f"storm {number + 1}")
            pairs.append(measure_round(peer, options.callers, options.seconds))
            quiet, stormy = pairs[-1]
            progress.print(
                f"p99 of reads: {quiet['p99_us'] / 1000:.2f} ms, in a storm {stormy['p99_us'] / 1000:.2f} ms"
            )
    ratio = statistics.median(stormy["p99_us"] / quiet["p99_us"] for quiet, stormy in pairs)
    missed = [f"p99 of reads is {ratio:.2f} times as long, wanted {RATIO_MAX}"] if ratio > RATIO_MAX else []
    print(missed[0] if missed else f"p99 of reads is {ratio:.2f} times as long, as promised")
    if not options.no_write:
        reads = {
            name: rounds.compute_medians([pair[at] for pair in pairs])
            for at, name in enumerate(("alone", "while others log in"))
        }
        results.write("storm", machine, {"callers": options.callers}, reads=reads, ratio=round(ratio, 2), missed=missed)
    return 0
