"""`operator health`."""

import shutil
import textwrap
import time
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from strongroom_client.errors import APIError, ClientError
from strongroom_client.request import DryRun
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.cli.output import print_value
from strongroom_node.cli.problem_lookup import limit_to_one_attempt
from strongroom_node.problems.declared import database, nodes
from strongroom_node.problems.problem import make_printable
from strongroom_node.problems.recurring import RECURRING_ERROR

EXIT_WARNING: Final = 3
EXIT_CRITICAL: Final = 4
WATCH_INTERVAL_SECONDS: Final = 2.0
REQUEST_TIMEOUT_SECONDS: Final = 7.0
"""Within this time, the supplied load balancer stops using a node that hangs. The command then tries once more."""

_NO_TOKEN_CHECK: Final = frozenset(
    each.code
    for each in (
        nodes.QUORUM_LOST,
        nodes.NO_ACTIVE_NODE,
        nodes.CLUSTER_CONFLICT,
        database.DATABASE_DIVERGED,
        nodes.NODE_SEALED,
        nodes.NODE_NOT_INITIALIZED,
        nodes.NODE_REMOVED,
    )
)
"""The public problems of a node that cannot check a token."""

_LATE_RESPONSE_REMEDY: Final = (
    "A node responds at this address, but it or the active node is slow or has just failed. Repeat the command: such"
    " a node leaves service within 30 seconds."
)

_INDENT: Final = " " * len("CRITICAL  ")

Entry = dict[str, Any]


def fetch_problems(client: SyncClient) -> list[Entry]:
    """Return the cluster's problems and notes, or else the responding node's public ones, and why there are no more."""
    public: list[Entry] = []
    remedy = nodes.NO_RESPONSE.remedy
    try:
        with suppress(APIError, DryRun):  # Vault lacks this path, and no policy needs it
            public = client.call("GET", "sys/problems/public").data().get("problems", [])
        remedy = _LATE_RESPONSE_REMEDY
        reason = "this node cannot check a token"
        if _NO_TOKEN_CHECK.isdisjoint(entry["code"] for entry in public):
            details = client.call("GET", "sys/problems").data()
            if isinstance(details.get("problems"), list):
                return [*details["problems"], *details.get("notes", ())]
            reason = "the response has no list"
    except DryRun:
        raise
    except APIError as error:
        if error.status >= 500 and not public:
            return [nodes.NO_RESPONSE.report(" ".join(error.errors) or str(error.status)).describe()]
        reason = {
            403: 'run "strongroom login" with a token that has "read" on sys/problems in the root namespace',
            404: "this server or namespace has no sys/problems",
        }.get(error.status, " ".join(error.errors))
    except ClientError as error:
        return [*public, nodes.NO_RESPONSE.report(str(error)).describe() | {"remedy": remedy}]
    return [*public, nodes.NOT_CHECKED.report(reason, subject="the other nodes and the mounts").describe()]


def _format_age(since: str | None) -> str:
    if not since:
        return ""
    seconds = max(int((datetime.now(UTC) - datetime.fromisoformat(since)).total_seconds()), 0)
    units = (("d", 86_400), ("h", 3600), ("m", 60))
    return "for " + next((f"{seconds // size}{unit}" for unit, size in units if seconds >= size), f"{seconds}s")


def format_problems(entries: list[Entry], width: int) -> str:
    """Format each problem as one line that starts with its severity, and then its remedy. Width 0 wraps nothing."""
    is_ok = not _exclude_notes(entries) and all(entry["code"] != RECURRING_ERROR.code for entry in entries)
    lines = ["OK  No problems"] if is_ok else []
    rows = [
        (entry["code"], " ".join(filter(None, (entry["node"], entry["mount"]))), _format_age(entry["since"]))
        for entry in entries
    ]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    wrapper = textwrap.TextWrapper(width - len(_INDENT), break_long_words=False, break_on_hyphens=False)  # for paths
    for entry, row in zip(entries, rows, strict=True):
        cells = "".join(f"{cell:<{size}}  " for cell, size in zip(row, widths, strict=True) if size)
        lines.append(f"{entry['severity'].upper():<{len(_INDENT)}}{cells}{entry['summary']}")
        remedy = wrapper.wrap(entry["remedy"]) if width else [entry["remedy"]]
        runbook = [f"Runbook: {find_manual_root() / entry['runbook']}"] if entry["runbook"] else []
        lines += [_INDENT + line for line in (*remedy, *runbook)]
    return "\n".join(map(make_printable, lines))


def _exclude_notes(entries: list[Entry]) -> list[Entry]:
    return [entry for entry in entries if entry["severity"] != "note"]


def _select_exit_code(entries: list[Entry]) -> int:
    if any(entry["severity"] == "critical" for entry in entries):
        return EXIT_CRITICAL
    return EXIT_WARNING if _exclude_notes(entries) else OK


def _print_problems(context: Context, entries: list[Entry]) -> None:
    if context.format != "table":
        notes = [entry for entry in entries if entry["severity"] == "note"]
        print_value(context, {"problems": _exclude_notes(entries)} | ({"notes": notes} if notes else {}))
        return
    width = max(shutil.get_terminal_size().columns, 40) if context.streams.stdout.isatty() else 0
    context.streams.print_line(format_problems(entries, width))


def _fetch_once(context: Context) -> list[Entry]:
    """Use a new connection each time, so that a load balancer can choose a working node."""
    client = limit_to_one_attempt(context.create_client(), REQUEST_TIMEOUT_SECONDS)
    for _ in range(2):
        with client.keep_alive():  # both requests must reach the same node
            entries = fetch_problems(client)
        if all(entry["code"] != nodes.NO_RESPONSE.code for entry in entries):
            break
    return entries


def _run_health(context: Context) -> int:
    entries = _fetch_once(context)
    if not context.flags.get_bool("watch"):
        _print_problems(context, entries)
        return _select_exit_code(entries)
    printed = None
    try:
        while True:
            current = [[entry[key] for key in ("code", "severity", "node", "mount", "subject")] for entry in entries]
            if current != printed:
                if context.format == "table":
                    context.streams.print_line(f"--- {datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}")
                _print_problems(context, entries)
                context.streams.flush()
                printed = current
            time.sleep(WATCH_INTERVAL_SECONDS)
            context.client_cache.invalidate()
            entries = _fetch_once(context)
    except KeyboardInterrupt:
        return _select_exit_code(entries)


HEALTH: Final = Command(
    "[options]",
    """Lists what is wrong with the cluster, and what is about to go wrong, each with
its remedy and its runbook. A cause comes before its effects. Errors that keep
recurring follow as notes.

The token needs "read" on sys/problems in the root namespace. Without it, or
without a quorum, only the public state of the node that responds is shown.

The exit code reflects the most severe problem:

  - 0 - none, or only notes
  - 3 - a warning, or something that could not be checked
  - 4 - critical, or no response""",
    _run_health,
    flags=(FORMAT, Flag("watch", "Keep running, and print the list whenever it changes.", kind="bool")),
)
