"""The report of an import. It has paths, counts and reasons, and never a value."""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.importer.decision import CHANGE_STATUSES, PROBLEM_STATUSES, Status
from strongroom_node.cli.importer.rounds import Outcome

SUMMARY_LINES_MAX: Final = 20
SUMMARY_PATHS_MAX: Final = 3

_OMISSION_RANK_PATTERNS: Final = (
    re.compile(r"control_group|mfa_methods"),
    re.compile(r"MFA|Sentinel|CEL|CRL|denied|expires|quota|audit devices|does not have"),
    re.compile(r"\bkey\b"),
    re.compile(r"not return"),
)
"""Patterns that sort omissions by their reason: conditions in policies, other restrictions, keys, other secrets."""

_VERSION_NUMBERS: Final = re.compile(r" \([\d, ]+\)")
_TARGET_CHANGED: Final = Status.TARGET_CHANGED.value
"""The column and section for items that changed only on the target, which the import does not overwrite."""

_COLUMNS: Final = ("total", "created", "updated", "deleted", "equal", "pending", _TARGET_CHANGED, "problems", "omitted")
_SECTIONS: Final = {
    "pending": "Pending changes",
    "problems": "Problems (nothing was overwritten)",
    _TARGET_CHANGED: "Left unchanged on the target",
    "warnings": "Warnings from the target",
    "omitted": "Cannot be imported",
}


def _select_section(status: Status) -> str:
    return "pending" if status in CHANGE_STATUSES else "problems" if status in PROBLEM_STATUSES else status.value


def build_report(
    totals: Counter[str],
    outcomes: dict[str, Outcome],
    omissions: Iterable[tuple[str, str]],
    warnings: Iterable[tuple[str, str]],
    changes: Counter[tuple[str, Status]],
) -> Body:
    """Build the report of a plan or a final comparison. `changes` counts the writes of earlier copy rounds."""
    report: Body = {"counts": {}, **{section: [] for section in _SECTIONS}}
    for kind in dict.fromkeys(
        [*totals, *(outcome.kind for outcome in outcomes.values()), *(kind for kind, _ in changes)]
    ):
        change_counts = {f"{status.value}d": changes[kind, status] for status in CHANGE_STATUSES}
        report["counts"][kind] = dict.fromkeys(_COLUMNS, 0) | {
            "total": totals[kind],
            "equal": totals[kind],
            **change_counts,
        }
    for path, outcome in sorted(outcomes.items()):
        section = _select_section(outcome.status)
        counts = report["counts"][outcome.kind]
        entry = {"path": path, "status": outcome.status.value, "reason": outcome.reason}
        report[section].append(entry | {"location": outcome.location} if section == "pending" else entry)
        counts[section] += 1
        counts["equal"] -= outcome.is_listed_by_source  # only the items that the source lists are part of the total
    report["omitted"] += [{"path": path, "status": "omitted", "reason": reason} for path, reason in sorted(omissions)]
    report["warnings"] = [{"path": path, "status": "warning", "reason": text} for path, text in sorted(warnings)]
    return report


def _escape_controls(text: str) -> str:
    """Escape the control characters in a name from the source, which could forge lines or control the terminal."""
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def _format_counts(report: Body) -> list[str]:
    columns = [name for name in _COLUMNS if name == "total" or any(row[name] for row in report["counts"].values())]
    lines = [f"{'':18}" + "".join(f"{name:>10}" for name in columns)]
    lines += [f"{kind:18}" + "".join(f"{row[name]:>10,}" for name in columns) for kind, row in report["counts"].items()]
    return lines


def _format_sections(report: Body, format_entries: Callable[[str, list[Body]], list[str]]) -> str:
    lines = _format_counts(report)
    for section, title in _SECTIONS.items():
        if report[section]:
            lines += ["", f"{title}:", *map(_escape_controls, format_entries(section, report[section]))]
    return "\n".join(lines)


def format_report(report: Body) -> str:
    """Format the counts as a table, followed by a line for each item."""
    return _format_sections(report, _list_entries)


def format_summary(report: Body) -> str:
    """Format the counts as a table, followed by a line for each reason, or for each mount with pending changes."""
    return _format_sections(report, _summarize_entries)


def _list_entries(section: str, entries: list[Body]) -> list[str]:
    line = "  {status:10}{path}  {reason}" if section in {"pending", "problems"} else "  {path}  {reason}"
    return [line.format_map(entry).rstrip() for entry in entries]


def _summarize_entries(section: str, entries: list[Body]) -> list[str]:
    groups: dict[str, list[str]] = {}
    for entry in entries:
        groups.setdefault(_describe_group(section, entry), []).append(entry["path"])
    # Omissions are never truncated: they have few distinct reasons, and the exit code does not reflect them.
    listed_groups = sorted(groups, key=_rank_omission) if section == "omitted" else list(groups)[:SUMMARY_LINES_MAX]
    lines = []
    for text in listed_groups:
        paths = groups[text]
        examples = ", ".join(paths[:SUMMARY_PATHS_MAX]) + (", ..." if len(paths) > SUMMARY_PATHS_MAX else "")
        lines.append(f"{len(paths):9,}  {text}  [{examples}]")
    if unlisted_count := len(entries) - sum(len(groups[text]) for text in listed_groups):
        lines.append(f"{unlisted_count:9,}  more, in the full report")
    return lines


def _describe_group(section: str, entry: Body) -> str:
    if section == "pending":
        return f"to {entry['status']} in {entry['location']}"
    reason = _VERSION_NUMBERS.sub("", entry["reason"])
    return f"{entry['status']}: {reason}" if section == "problems" else reason


def _rank_omission(reason: str) -> int:
    return next(
        (rank for rank, pattern in enumerate(_OMISSION_RANK_PATTERNS) if pattern.search(reason)),
        len(_OMISSION_RANK_PATTERNS),
    )
