"""`audit find`: search the audit log of every node for requests to a path."""

import shlex
from typing import Any, Final

from strongroom_node.cli.audit_logs.reader import warn_uncovered
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings, print_value
from strongroom_node.cli.progress import ProgressLine
from strongroom_node.cli.times import parse_time_flag

PAGE_ENTRIES_MAX: Final = 1000
"""Maximum number of entries that the server returns per node in one response."""


def _find_entries(context: Context) -> int:
    flags = context.flags
    limit = context.flags.get_int("limit")
    body = {
        "path": context.arguments[0],
        "from": parse_time_flag(flags, "from"),
        "to": parse_time_flag(flags, "to"),
        "device": flags.get_string("device"),
        "limit": min(limit or PAGE_ENTRIES_MAX, PAGE_ENTRIES_MAX),
    }
    report = _fetch_entries(context, body, limit)
    entries, nodes = report["entries"], report["nodes"]
    if context.format != "table":
        print_value(context, report)
    else:
        _print_entries(context, entries, nodes, is_covered=not report["uncovered"])
        path = context.arguments[0]
        # A folder's own entries are only listings, which must not be mistaken for all requests to its secrets.
        if not path.endswith("*") and (path.endswith("/") or all(entry["operation"] == "list" for entry in entries)):
            pattern = shlex.quote(f"{path.rstrip('/')}/*".lstrip("/"))
            context.streams.print_line(escape_controls(f"To include everything below this path, search for {pattern}"))
        if report["truncated"]:
            context.streams.print_stderr(
                f"Stopped after {format_count(limit, 'entry', 'entries')}. Use -limit=0 to see all."
            )
    if report["hidden"]:
        hidden_entries = format_count(report["hidden"], "entry", "entries")
        context.streams.print_stderr(
            f"WARNING! Skipped {hidden_entries} under the searched paths: this token's policies deny access."
        )
    failures = {(node["node_id"], node["error"]) for node in nodes}  # printed above
    warn_uncovered(context, [row for row in report["uncovered"] if (row["node_id"], row["reason"]) not in failures])
    return SERVER_ERROR if any(node["error"] for node in nodes) else OK


def _fetch_entries(context: Context, body: dict[str, Any], limit: int) -> dict[str, Any]:
    """Fetch pages until the newest `limit` entries (0: all) have arrived, and return the report for `-format=json`."""
    entries: dict[tuple[str, str], dict[str, Any]] = {}
    nodes: dict[str, dict[str, Any]] = {}
    uncovered: list[dict[str, Any]] = []
    cursor, hidden_count = "", 0
    total_bytes = remaining_bytes = 0
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            if total_bytes and not body["from"]:  # with -from, the number of bytes to search is unknown
                progress.show_bytes("Searching", total_bytes - remaining_bytes, total_bytes)
            else:
                progress.show_count("Searching", len(entries), "entries")
            response = context.call("Error searching the audit log", "PUT", "sys/audit-find", {**body, "after": cursor})
            if not cursor:
                progress.clear()
                print_response_warnings(context, response)
            data = response.data()
            hidden_count += data["hidden"]
            remaining_bytes = data["remaining_bytes"]
            total_bytes = total_bytes or remaining_bytes
            entries |= {(entry["time"], entry["request_id"]): entry for entry in data["entries"]}
            nodes |= {node["node_id"]: node for node in data["nodes"]}
            uncovered += [row for row in data["uncovered"] if row not in uncovered]
            cursor = data["next"]
            if not cursor or (
                limit
                and len(entries) >= limit
                and _have_all_nodes_searched_to(sorted(entries)[-limit][0], data["nodes"])
            ):
                break
    sorted_entries = [entries[key] for key in sorted(entries, reverse=True)]
    is_truncated = bool(cursor) or 0 < limit < len(sorted_entries)
    return {
        "entries": sorted_entries[: limit or None],
        "nodes": list(nodes.values()),
        "truncated": is_truncated,
        "hidden": hidden_count,
        "uncovered": uncovered,
    }


def _have_all_nodes_searched_to(oldest_time: str, nodes: list[dict[str, Any]]) -> bool:
    """Return whether every node has searched back to `oldest_time`, so that none can still find a newer entry.

    A node's `searched_from` is the earliest time that its search has reached. It has none while it decompresses.
    """
    return all(node["error"] or "" < (node["searched_from"] or "") <= oldest_time for node in nodes)


def _print_entries(
    context: Context, entries: list[dict[str, Any]], nodes: list[dict[str, Any]], *, is_covered: bool
) -> None:
    if entries:
        header = ("Time", "Operation", "Path", "Caller", "Address", "Result")
        context.streams.print_table(header, [list(map(escape_controls, _format_entry(entry))) for entry in entries])
    else:
        context.streams.print_line(
            "No request to this path was found." + ("" if is_covered else " The search is incomplete.")
        )
    for node in nodes:
        name = node["node_id"] or "the server"
        if node["error"]:
            context.streams.print_stderr(
                escape_controls(f"WARNING! The entries of {name} are incomplete: {node['error']}.")
            )
        elif node["searched_from"]:
            context.streams.print_stderr(escape_controls(f"Searched {name} back to {node['searched_from'][:19]}Z."))


def _format_entry(entry: dict[str, Any]) -> list[str]:
    caller = entry["caller"]
    if entry["shared_at"] and entry["operation"] != "share":
        caller += f" (shared by {entry['shared_by']} at {entry['shared_at'][:19]}Z)"
    result = "denied" if not entry["allowed"] else "failed" if entry["error"] else "held" if entry["held"] else "ok"
    return [f"{entry['time'][:19]}Z", entry["operation"], entry["path"], caller, entry["remote_address"], result]


FIND: Final = Command(
    "[options] PATH",
    """Shows who accessed a path, when and from where, newest first. It searches the current
and rotated files of a file audit device on every node, and warns of any period that they
do not cover. PATH is an API path, a KV secret, or a prefix that ends with "*". It is
relative to the root namespace. The exit code is 2 if a node could not be searched. Needs
sudo on sys/audit-find.

    $ vault audit find -from=24h secret/team/db""",
    _find_entries,
    flags=(
        FORMAT,
        Flag("device", "The audit device to search; by default the first one that writes to a file."),
        Flag("from", "Earliest time: RFC 3339, or a duration before now."),
        Flag("limit", "Maximum number of entries; 0 for all.", kind="uint", default="100"),
        Flag("to", "Latest time: RFC 3339, or a duration before now."),
    ),
    arguments_min=1,
    arguments_max=1,
)
