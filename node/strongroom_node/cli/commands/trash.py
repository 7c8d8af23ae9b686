"""`trash list`, `trash restore` and `trash erase`, for all kinds of entries."""

from collections.abc import Sequence
from typing import Any, Final

from strongroom_node.cli.bulk import Call, open_job
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.restore import KINDS, TO_FLAG
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings, print_value

PAGE_ENTRIES: Final = 1000
"""The server's limit."""

type Entry = dict[str, Any]


def _build_query(context: Context, *flag_names: str) -> dict[str, str]:
    """Return the query for the argument and these flags. An empty value, as of an unset variable, is an error."""
    flags = context.flags
    query = {"path": context.arguments[0].removeprefix("/")} if context.arguments else {}
    for name in filter(flags.is_given, flag_names):
        value = f"{flags.get_int(name)}ns" if name == "older-than" else flags.get_string(name)
        query[name.replace("-", "_")] = value
    if empty_name := next((name for name, value in query.items() if not value), ""):
        raise UsageFailed(f"The {empty_name} is empty")
    return query


def _load_entries(context: Context, query: dict[str, str]) -> tuple[list[Entry], int]:
    """Return the entries of all pages, and the undo window in seconds. The server does not filter by `id`."""
    filters = {name: value for name, value in query.items() if name != "id"} | {"limit": str(PAGE_ENTRIES)}
    entries: list[Entry] = []
    while True:
        data = context.call("Error listing the trash", "GET", "sys/trash/entries", query=filters).data()
        entries += (entry for entry in data["entries"] if query.get("id") in {None, entry["id"]})
        if not data["next"]:
            return entries, data["undo_window"]
        filters["after"] = data["next"]


def _find_entries(context: Context, query: dict[str, str]) -> list[Entry]:
    """Return the entries of a path, which are of one kind. Raises CommandFailed."""
    entries, _ = _load_entries(context, query)
    path = escape_controls(query["path"])
    if not entries:
        raise CommandFailed(f'The trash has no such entry from {path} that your token may see; try "trash list"')
    if len(kinds := sorted({entry["kind"] for entry in entries})) > 1:
        raise CommandFailed(f"The trash has several kinds of entries from {path}; add -kind={' or -kind='.join(kinds)}")
    return entries


def _print_entries(context: Context, entries: Sequence[Entry]) -> None:
    rows = [
        [
            escape_controls(entry["path"]),
            f"{entry['kind']} ({escape_controls(entry['type'])})" if entry["type"] else entry["kind"],
            f"{entry['deleted_time'][:19]}Z",
            escape_controls(entry["deleted_by"] or "n/a"),
            f"{entry['expire_time'][:19]}Z",
            escape_controls(entry["id"]),
        ]
        for entry in entries
    ]
    context.streams.print_table(("Path", "Kind", "Deleted", "By", "Expires", "ID"), rows)


def _list_trash(context: Context) -> int:
    entries, window_seconds = _load_entries(context, _build_query(context, "kind", "prefix", "older-than"))
    if context.format != "table":
        return print_value(context, {"entries": entries, "undo_window": window_seconds})
    if entries:
        _print_entries(context, entries)
    else:
        reason = "" if window_seconds else " The server's undo_window is 0, so every deletion is permanent."
        context.streams.print_line(f"The trash has no such entries that your token may see.{reason}")
    return OK


def _restore_entry(context: Context) -> int:
    entries = _find_entries(context, _build_query(context, "kind", "id"))
    entry = entries[0]
    entry_id = entry["id"] if len(entries) == 1 else ""  # without one, the server's error lists the choices
    target = context.flags.get_string("to").removeprefix("auth/" if entry["kind"] == "auth" else "")
    try:
        return KINDS[entry["kind"]].restore_entry(context, entry["path"], entry["api_path"], entry_id, target)
    except CommandFailed as error:
        if entry_id:
            raise
        raise CommandFailed(f"{error}\nSelect the entry with -id.") from error


def _has_keys(entry: Entry) -> bool:
    return bool(entry["kind"] == "key" or entry["erases_keys"])


def _select_for_erasure(context: Context) -> tuple[list[Entry], list[Entry]]:
    """Return the entries to erase, and those that match but that the token may not erase."""
    query = _build_query(context, "kind", "id", "prefix", "older-than")
    if "path" in query:
        return _find_entries(context, query), []  # the server says what the token lacks
    if not query.keys() & {"prefix", "older_than"}:
        raise UsageFailed("Specify a PATH, -prefix or -older-than")
    entries, _ = _load_entries(context, query)
    if "kind" not in query and (skipped := list(filter(_has_keys, entries))):
        kinds = " or -kind=".join(sorted({entry["kind"] for entry in skipped}))
        context.streams.print_stderr(
            f"Skipping entries with keys ({len(skipped)}): erase them by their paths, or with -kind={kinds}."
        )
        entries = [entry for entry in entries if not _has_keys(entry)]
    return [entry for entry in entries if entry["can_erase"]], [entry for entry in entries if not entry["can_erase"]]


def _erase_entries(context: Context) -> int:
    entries, denied_entries = _select_for_erasure(context)
    is_table = context.format == "table"
    is_confirmed = context.flags.get_bool("yes")
    count = f"{len(entries):,} {'entry' if len(entries) == 1 else 'entries'}"
    if is_table and entries:
        context.streams.print_line(f"Plan: erase {count} permanently.\n")
        _print_entries(context, entries)
        context.streams.print_line("")
    if is_confirmed:
        _send_erasures(context, entries)
    if not is_table:
        print_value(context, {"entries": entries, "applied": is_confirmed})
    elif not entries:
        context.streams.print_line("The trash has no such entries that your token may erase.")
    elif is_confirmed:
        context.streams.print_line(f"Success! Erased {count}.")
    else:
        context.streams.print_line("To apply the plan, run the command again with -yes.")
    if denied_entries:
        first_path = escape_controls(denied_entries[0]["path"])
        raise CommandFailed(f"Your token may not erase {len(denied_entries):,} of the entries, such as {first_path}")
    return PENDING if entries and not is_confirmed else OK


def _send_erasures(context: Context, entries: Sequence[Entry]) -> None:
    """Erase each entry by its ID, so that nothing goes that was deleted after the plan was printed."""
    calls = [
        Call(
            f"Error erasing {escape_controls(entry['path'])}",
            "DELETE",
            entry["api_path"],
            query={KINDS[entry["kind"]].id_field: entry["id"]},
        )
        for entry in entries
    ]
    with open_job(context) as bulk:
        for group in bulk.split(calls, "Erasing", "entries"):
            for response in bulk.call_group(group):
                print_response_warnings(context, response)


_KIND: Final = Flag("kind", "Selects only entries of this kind.", choices=tuple(KINDS))
_ID: Final = Flag("id", "Selects one of several entries from PATH.")
_FILTERS: Final = (
    Flag("prefix", "Selects the entries whose paths start with this text."),
    Flag("older-than", "Selects the entries that were deleted at least this long ago.", kind="duration"),
)

LIST: Final = Command(
    "[options] [PATH]",
    """Lists the secrets, transit keys, secrets engines, auth methods and namespaces that were deleted
within the server's undo_window, the latest first. You see what you could list before.

    $ vault trash list -prefix=secret/team/""",
    _list_trash,
    flags=(FORMAT, _KIND, *_FILTERS),
    arguments_max=1,
)
RESTORE: Final = Command(
    "[options] PATH",
    """Restores an entry of the trash as it was at its deletion. Tokens and leases stay revoked.
Without -yes, the command prints its plan and exits with 2.

    $ vault trash restore -yes secret/team/db""",
    _restore_entry,
    flags=(FORMAT, _KIND, _ID, TO_FLAG, Flag("yes", "Restore it after printing the plan.", kind="bool")),
    arguments_min=1,
    arguments_max=1,
)
ERASE: Final = Command(
    "[options] [PATH]",
    """Permanently erases all entries from PATH, or those that -prefix and -older-than select.
These two flags skip the entries with transit, CA or TOTP keys, unless you add -kind.
Without -yes, the command prints its plan and exits with 2.

    $ vault trash erase -yes transit/keys/orders
    $ vault trash erase -yes -prefix=ci- -older-than=1h""",
    _erase_entries,
    flags=(FORMAT, _KIND, _ID, *_FILTERS, Flag("yes", "Erase them after printing the plan.", kind="bool")),
    arguments_max=1,
)
