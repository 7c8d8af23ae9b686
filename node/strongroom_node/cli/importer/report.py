"""The report of an import. It has paths, counts and reasons, and never a value."""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.importer.decision import CHANGES, PROBLEMS, Status
from strongroom_node.cli.importer.rounds import Outcome

_COLUMNS: Final = ("total", "created", "updated", "deleted", "equal", "pending", "kept", "problems", "omitted")
_SECTIONS: Final = {
    "pending": "Pending changes",
    "problems": "Problems (nothing was overwritten)",
    "kept": "Kept as they are on the target",
    "omitted": "Cannot be imported",
}


def _classify(status: Status) -> str:
    return "pending" if status in CHANGES else "problems" if status in PROBLEMS else status.value


def build_report(
    totals: Counter[str],
    outcomes: dict[str, Outcome],
    omissions: Iterable[tuple[str, str]],
    changes: Counter[tuple[str, Status]],
) -> Body:
    """Build the report of a plan or a final comparison. `changes` counts the writes of the rounds before it."""
    report: Body = {"counts": {}, **{section: [] for section in _SECTIONS}}
    for kind in dict.fromkeys(
        [*totals, *(outcome.kind for outcome in outcomes.values()), *(kind for kind, _ in changes)]
    ):
        made = {f"{status.value}d": changes[kind, status] for status in CHANGES}
        report["counts"][kind] = dict.fromkeys(_COLUMNS, 0) | {"total": totals[kind], "equal": totals[kind], **made}
    for path, outcome in sorted(outcomes.items()):
        section, counts = _classify(outcome.status), report["counts"][outcome.kind]
        report[section].append({"path": path, "status": outcome.status.value, "reason": outcome.reason})
        counts[section] += 1
        counts["equal"] -= outcome.is_listed
    report["omitted"] += [{"path": path, "status": "omitted", "reason": reason} for path, reason in sorted(omissions)]
    return report


def _escape(text: str) -> str:
    """Escape the control characters in a name from the source, which could forge lines or drive the terminal."""
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def format_report(report: Body, lines_max: int | None = None) -> str:
    """Format the counts as a table, followed by at most `lines_max` items of each section."""
    columns = [name for name in _COLUMNS if name == "total" or any(row[name] for row in report["counts"].values())]
    lines = [f"{'':18}" + "".join(f"{name:>10}" for name in columns)]
    lines += [f"{kind:18}" + "".join(f"{row[name]:>10,}" for name in columns) for kind, row in report["counts"].items()]
    for section, title in _SECTIONS.items():
        if not (entries := report[section]):
            continue
        lines += ["", f"{title}:"]
        for entry in entries[:lines_max]:
            status = f"{entry['status']:10}" if section in {"pending", "problems"} else ""
            lines.append(_escape(f"  {status}{entry['path']}  {entry['reason']}".rstrip()))
        if lines_max is not None and len(entries) > lines_max:
            lines.append(f"  and {len(entries) - lines_max:,} more")
    return "\n".join(lines)
