"""Looks for regressions: what a request costs beside OpenBao now, against the same ratios in the newest result file.

Ratios of one run hardly depend on the machine, and the best round of several attempts counts, so only what costs much more than it did
fails.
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
"""Of the committed ratio, that must be reached: only a request that costs twice as much fails for sure."""

ATTEMPTS = 3
ROUNDS = 2
SECONDS = 0.7


def best_ratio(ours: Peer, theirs: Peer, case: Case, wanted: float) -> float:
    """The best of all rounds. Each attempt takes longer than the one before; the first that reaches what is wanted is the last."""
    best = 0.0
    for attempt in range(1, ATTEMPTS + 1):
        row = rounds.compare((ours, theirs), case, ROUNDS, SECONDS * attempt)
        best = max(best, row["cpu_ratios"][-1])
        if best >= wanted:
            break
    return best


def ratios(result: results.Result | None) -> dict[Case, float]:
    """The CPU ratio of each case in a result."""
    return {Case(**row["case"]): row["cpu_ratio"] for row in (result or {"rows": []})["rows"]}


def main(arguments: Sequence[str]) -> int:
    argparse.ArgumentParser(prog="check", description=__doc__).parse_args(arguments)
    committed = ratios(results.newest("compare"))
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
            wanted = committed[case] * SHARE_MIN
            best = best_ratio(ours, theirs, case, wanted)
            failed += best < wanted
            verdict = "REGRESSION" if best < wanted else "well"
            progress.say(
                f"{case!s:<14} {best:>5.1f}x cheaper, wanted {wanted:.1f}x, was {committed[case]:.1f}x: {verdict}"
            )
    return 1 if failed else 0
