"""`policy review`: the identities that have access below a folder, as evidence for an auditor."""

import csv
import io
import json
import re
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import OUTPUT_OPTIONS, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import format_json
from strongroom_node.cli.output_policy import format_policy

INCOMPLETE: Final = 3
"""The exit code of a report that lacks rows, so that it cannot pass as evidence."""

_PATH: Final = "sys/policies/review"
_COLUMNS: Final = (
    *("identity", "kind", "path", "capabilities", "access", "policy", "via", "last_used", "last_active"),
    *("source", "created_by"),
)

_FORMULA: Final = re.compile(r"(^|;)(?=[\s\"]*[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""Where a spreadsheet would start a formula. In many locales, it also splits cells at a semicolon."""

_NON_ASCII: Final = re.compile(r"[^\0-~]+")

_FORMAT: Final = Flag(
    "format",
    'Output format: "table", "csv" or "json".',
    default="table",
    variable="FORMAT",
    choices=("table", "csv", "json"),
    section=OUTPUT_OPTIONS,
)


def _review_access(context: Context) -> int:
    folder = context.arguments[0] if context.arguments else ""
    streams = context.streams
    if context.flags.get_bool("output-policy"):
        streams.print_line(format_policy(_list_auditor_rules(folder)))
        return OK
    report = _fetch_all_pages(context, folder)
    notes = [escape_controls(note) for note in report["notes"]]
    gaps = [escape_controls(f"The report is incomplete. {gap}") for gap in report["gaps"]]
    rows = [_format_cells(row) for row in report["rows"]]
    if context.format == "csv":
        streams.write(_format_csv(rows, gaps + notes))
    elif context.format == "json":  # JSON itself escapes only the ASCII controls
        streams.print_line(_NON_ASCII.sub(lambda match: json.dumps(match[0])[1:-1], format_json(report)))
    else:
        streams.print_table([name.replace("_", " ").capitalize() for name in _COLUMNS], rows)
        streams.print_line("\n".join(("", *gaps, *notes)))
    streams.flush()
    summary = f"{format_count(len(rows), 'row')} for {report['path'] or 'the namespace'}."
    for line in (escape_controls(summary), *gaps):
        streams.print_stderr(line)
    if report["hidden"]:
        streams.print_stderr("Repeat the command with -output-policy to print the policy that an auditor needs.")
    return OK if report["complete"] else INCOMPLETE


def _fetch_all_pages(context: Context, folder: str) -> dict[str, Any]:
    """Return the whole report. Nothing is printed before the last page, so that a failure leaves no partial file."""
    rows: list[dict[str, Any]] = []
    notes: list[str] = []
    cursor = ""
    while True:
        page = context.call("Error reviewing access", "PUT", _PATH, {"path": folder, "after": cursor}).data()
        rows += page["rows"]
        notes += page["notes"]
        if not (cursor := page.pop("next")):
            rows.sort(
                key=lambda row: [row[name] for name in ("kind", "identity", "entity_id", "path", "policy", "via")]
            )
            return {**page, "rows": rows, "notes": list(dict.fromkeys(notes))}


def _format_cells(row: dict[str, Any]) -> list[str]:
    values = row | {"capabilities": " ".join(row["capabilities"])}
    return [escape_controls(values.get(name) or "") for name in _COLUMNS]


def _format_csv(rows: list[list[str]], notes: list[str]) -> str:
    """Format CSV in which every cell is text, because people choose their own names. Each note gets a last row."""
    output = io.StringIO()
    writer = csv.DictWriter(output, (*_COLUMNS, "note"), lineterminator="\n")
    writer.writeheader()
    lines = [
        *(dict(zip(_COLUMNS, row, strict=True)) for row in rows),
        *({"kind": "note", "note": each} for each in notes),
    ]
    writer.writerows({name: _FORMULA.sub(r"\1'", cell) for name, cell in line.items()} for line in lines)
    return output.getvalue()


def _list_auditor_rules(folder: str) -> dict[str, tuple[str, ...]]:
    """Return the rules for a complete report. They allow listing the folder, for `last_used`, but reading no secret."""
    folder = folder.removeprefix("/").removesuffix("*")
    listed_folders = ["identity/entity/name/", "identity/group/name/", "auth/", folder]
    if "/data/" in folder:
        listed_folders.append(folder.replace("/data/", "/metadata/", 1))
    elif folder:  # it may be named as for `kv get`
        listed_folders.append(folder.replace("/", "/metadata/", 1))
    return {f"{name}*": ("list",) for name in listed_folders} | {
        _PATH: ("update", "sudo"),
        "sys/policies/acl/*": ("read", "list"),
        "auth/token/accessors/": ("list", "sudo"),
    }


REVIEW: Final = Command(
    "[options] [FOLDER]",
    """Lists each person, role and token that has access below a folder, with the rule that
gives it and the day of its last use. FOLDER ends with a slash, and is an API path or a
folder of the kv commands. Without it, the report covers the namespace, except for the
policy "default". The exit code is 3 if rows are missing. Needs sudo on
sys/policies/review; -output-policy prints all that an auditor needs.

    $ vault policy review -format=csv secret/pay/ > pay.csv""",
    _review_access,
    flags=(_FORMAT,),
    arguments_max=1,
)
