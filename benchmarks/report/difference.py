"""Compare two results of `compare`, and show the ratios that changed by more than the spread of their rounds."""

import argparse
import json
import subprocess
from collections.abc import Sequence
from typing import Any

from benchmarks.macro.cases import Case
from benchmarks.results import FOLDER, Result

CHANGE_MIN = 0.1


def classify_change(before: dict[str, Any], after: dict[str, Any]) -> str:
    """Return `better` or `worse` if the change is significant and the rounds do not overlap, otherwise ""."""
    change = after["cpu_ratio"] / before["cpu_ratio"] - 1
    if abs(change) < CHANGE_MIN:
        return ""
    if after["cpu_ratios"][0] > before["cpu_ratios"][1]:
        return "better"
    return "worse" if after["cpu_ratios"][1] < before["cpu_ratios"][0] else ""


def pair_rows(before: Result, after: Result) -> list[tuple[Case, dict[str, Any], dict[str, Any]]]:
    """Return the cases that both results have, with their two rows."""
    earlier_rows = {Case(**row["case"]): row for row in before["rows"]}
    return [(case, earlier_rows[case], row) for row in after["rows"] if (case := Case(**row["case"])) in earlier_rows]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="diff", description=__doc__)
    parser.add_argument("commit", nargs="?", default="HEAD", help="the commit that has the older result")
    options = parser.parse_args(arguments)
    before = json.loads(subprocess.check_output(["git", "show", f"{options.commit}:./compare.json"], cwd=FOLDER))
    after = json.loads((FOLDER / "compare.json").read_text())
    print(f"{'times cheaper than OpenBao':<38} {before['date']:>11} {after['date']:>11} {'CPU us':>15}")
    for case, old, new in pair_rows(before, after):
        spent = f"{old['strongroom']['cpu_us']:.0f} -> {new['strongroom']['cpu_us']:.0f}"
        print(
            f"{case!s:<38} {old['cpu_ratio']:>10.1f}x {new['cpu_ratio']:>10.1f}x {spent:>15}  {classify_change(old, new)}"
        )
    return 0
