"""Detect regressions: compare the current CPU ratios to OpenBao with those in the latest result file.

Ratios within one run hardly depend on the machine. The best round of several attempts counts, so only a large
regression fails.
"""

import argparse
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks import results
from benchmarks.macro import rounds
from benchmarks.macro.cases import HEAVY, Case
from benchmarks.macro.peers import OURS, THEIRS, Peer, start_peers
from benchmarks.progress import Progress

SHARE_MIN = 0.5
"""The fraction of the committed ratio that must be reached. A request that costs twice as much certainly fails."""

ATTEMPTS = 3
ROUNDS = 2
SECONDS = 0.7


def measure_best_ratio(ours: Peer, theirs: Peer, case: Case, target: float) -> float:
    """Return the best ratio of all rounds. Each attempt is longer than the last, until one reaches the target."""
    best = 0.0
    for attempt in range(1, ATTEMPTS + 1):
        row = rounds.compare((ours, theirs), case, ROUNDS, SECONDS * attempt)
        best = max(best, row["cpu_ratios"][-1])
        if best >= target:
            break
    return best


def extract_ratios(result: results.Result | None) -> dict[Case, float]:
    """Return the CPU ratio of each case in a result."""
    return {Case(**row["case"]): row["cpu_ratio"] for row in (result or {"rows": []})["rows"]}


def main(arguments: Sequence[str]) -> int:
    argparse.ArgumentParser(prog="check", description=__doc__).parse_args(arguments)
    committed = extract_ratios(results.load_latest("compare"))
    chosen = [case for case in map(Case, HEAVY) if case in committed]
    if not chosen:
        print("there is no result to compare with: run `make bench` and commit what it writes")
        return 1
    failed = 0
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-check-") as folder,
        Progress(len(chosen)) as progress,
        start_peers((OURS, THEIRS), Path(folder), 1) as (ours, theirs),
    ):
        for case in chosen:
            progress.step(str(case))
            target = committed[case] * SHARE_MIN
            best = measure_best_ratio(ours, theirs, case, target)
            failed += best < target
            verdict = "REGRESSION" if best < target else "ok"
            progress.print(
                f"{case!s:<14} {best:>5.1f}x cheaper, wanted {target:.1f}x, was {committed[case]:.1f}x: {verdict}"
            )
    return 1 if failed else 0
