"""Results that are a plain list of figures, each with an optional upper target."""

from collections.abc import Iterable
from typing import Any

from benchmarks import results

Figure = tuple[str, float, float]
"""The name with its unit, the measured value, and the target; 0 if there is none."""


def report_figures(
    kind: str, title: str, method: str, machine: dict[str, Any], figures: Iterable[Figure], *, write: bool
) -> int:
    """Print the figures, and return 1 if one misses its target. A written result gets a section in the report."""
    rows = []
    for name, value, target in figures:
        rows.append({"name": name, "value": round(value, 3), "at most": round(target, 3)})
        print(f"{name:<70} {value:>14,.2f}" + (f"   at most {target:,.2f}" if target else ""), flush=True)
    missed = [row["name"] for row in rows if row["at most"] and row["value"] > row["at most"]]
    print("missed targets: " + "; ".join(missed) if missed else "all targets were met")
    if write:
        results.write(kind, machine, {"description": method}, title=title, rows=rows, missed=missed)
    return 1 if missed else 0
