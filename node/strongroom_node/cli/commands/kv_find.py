"""`kv find`."""

from typing import Any, Final

from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.kv_path import prepend_mount
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

PAGE_RESULTS_MAX: Final = 1000
"""Maximum number of results that the server returns in one response."""


def _find_secrets(context: Context) -> int:
    flags = context.flags
    path = prepend_mount(context, flags.get_string("path"))
    query = {"text": " ".join(context.arguments), "path": path, "where": flags.get_pairs("where")}
    if not any(query.values()):
        raise UsageFailed("Nothing to search for: specify a word, -where or -path")
    results, is_truncated = _fetch_results(context, query, flags.get_int("limit"))
    if context.format != "table":
        print_value(context, results)
    elif results:
        context.streams.print_table(("Path", "Version", "Updated"), [_format_result(result) for result in results])
    if is_truncated:
        context.streams.print_stderr(f"Stopped after {format_count(len(results), 'result')}. Use -limit=0 to see all.")
    if not results:
        hint = "\nSpecify -path without data/ or metadata/." if {"data", "metadata"} & {*path.split("/")[1:]} else ""
        raise CommandFailed(f"No matching secrets are visible to this token{hint}")
    return OK


def _fetch_results(context: Context, query: dict[str, Any], limit: int) -> tuple[list[dict[str, Any]], bool]:
    """Fetch pages until `limit` results (0: all) have arrived. Also return whether there may be more."""
    results: list[dict[str, Any]] = []
    cursor = ""
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            progress.show_count("Searching", len(results), "results")
            page_size = min(PAGE_RESULTS_MAX, limit - len(results)) if limit else PAGE_RESULTS_MAX
            body = {**query, "after": cursor, "limit": page_size}
            data = context.call("Error searching secrets", "PUT", "sys/search", body).data()
            results += data.get("results", [])
            cursor = data.get("next", "")
            if not cursor or 0 < limit <= len(results):
                return results, bool(cursor)


def _format_result(result: dict[str, Any]) -> list[str]:
    version = f"{result['version'] or ''}{' (deleted)' if result['deleted'] else ''}"
    updated_time = result["updated_time"]
    return [escape_controls(result["path"]), version, f"{updated_time[:19]}Z" if updated_time else ""]


FIND: Final = Command(
    "[options] [WORD...]",
    """Finds the secrets whose path contains all the words, ignoring case, in every KV mount.
A "*" in a word matches any text. It shows the secrets whose folder the token may list,
and never searches values. The exit code is 2 if nothing matches.

    $ vault kv find stripe
    $ vault kv find 'prod/*/db'
    $ vault kv find -path=secret/shop -where=owner=payments""",
    _find_secrets,
    flags=(
        FORMAT,
        Flag("mount", "Search only this mount; -path is then a folder in it."),
        Flag("limit", "Maximum number of results; 0 for all.", kind="uint", default="1000"),
        Flag("path", "Search only this mount or folder."),
        Flag("where", "KEY=VALUE that the custom metadata must contain. May be repeated.", kind="key=value"),
    ),
    arguments_max=UNLIMITED,
)
