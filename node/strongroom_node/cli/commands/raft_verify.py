"""`operator raft verify`."""

import time
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.raft import DR_TOKEN
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_value

VERIFY_PATH: Final = "sys/storage/raft/verify"
POLL_INTERVAL_SECONDS: Final = 0.5
TIMEOUT_SECONDS_DEFAULT: Final = 1800

_ERROR_PREFIX: Final = "Error comparing the replicas"
_ADVICE_BY_STATE: Final = {
    "corrupt": "its store is corrupt, and has not been repaired",
    "disputed": "the stores differ and no majority agrees, so nothing was changed",
    "unverified": "too few nodes responded to form a majority",
    "unreachable": "it is down, sealed or far behind",
    "unreadable": "a record cannot be decrypted, and no node has a better copy; the node's log names it",
}


def _verify_replicas(context: Context) -> int:
    if context.flags.get_bool("last"):
        result = context.call(_ERROR_PREFIX, "GET", VERIFY_PATH).data()
        if not result["index"]:
            raise CommandFailed("No check has completed yet.")
    else:
        result = _run_check(context)
    if context.format == "table":
        _print_result(context, result)
    else:
        print_value(context, result)
    return OK if result["all_match"] else SERVER_ERROR


def _run_check(context: Context) -> Body:
    """Start a check, and return its result or, after a repair, that of the check which confirms the repair."""
    deadline = time.monotonic() + (context.flags.get_int("timeout") / SECOND or TIMEOUT_SECONDS_DEFAULT)
    after_index = context.call(_ERROR_PREFIX, "POST", VERIFY_PATH).data()["after_index"]
    printed_line = ""
    while time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL_SECONDS)
        try:
            status = context.call(_ERROR_PREFIX, "GET", VERIFY_PATH).data()
            is_new = status["index"] > after_index
            corrupt = [name for name, node in status["nodes"].items() if is_new and node["state"] == "corrupt"]
            if is_new and all(status["nodes"][name]["error"] for name in corrupt):
                return status
            if not status["in_progress"]:  # a change of leader has interrupted the check
                context.call(_ERROR_PREFIX, "POST", VERIFY_PATH)
        except CommandFailed as error:
            if error.status != 503:  # a corrupt active node hands over
                raise
            continue
        if (line := _format_progress(status, corrupt)) not in {"", printed_line}:
            context.streams.print_stderr(line)
            printed_line = line
    raise CommandFailed("The check did not complete in time. It continues; read its result with -last.")


def _format_progress(status: Body, corrupt: list[str]) -> str:
    if corrupt:
        return f"Repairing the corrupt store of {', '.join(corrupt)}"
    shares = [
        f"{name} {round(100 * scan['records'] / max(scan['total'], 1))}%" for name, scan in status["progress"].items()
    ]
    return f"Hashing: {', '.join(shares)}" if shares else ""


def _print_result(context: Context, result: Body) -> None:
    streams = context.streams
    rows = [
        [name, node["state"], str(node["records"]), node["last_verified"] or "", node["last_repaired"] or ""]
        for name, node in result["nodes"].items()
    ]
    streams.print_table(("Node", "Result", "Records", "Last Verified", "Last Repaired"), rows)
    for name, node in result["nodes"].items():
        if node.get("repaired"):
            streams.print_stderr(f"{name}: repaired: {node['repaired']}")
    if result["all_match"]:
        summary = f"All {len(rows)} stores match" if len(rows) > 1 else "The only node's store is intact"
        streams.print_line(f"\n{summary} at index {result['index']}.")
        return
    for name, node in result["nodes"].items():
        if node["state"] != "match":
            streams.print_stderr(f"{name}: {node['error'] or _ADVICE_BY_STATE.get(node['state'], node['state'])}")
    streams.print_stderr("The runbook StrongroomStoreCorrupt has the remedies.")


VERIFY: Final = Command(
    "[options]",
    "Verifies each node's files and compares the stores of all nodes, also with a database storage. Waits for the\n"
    "repair of one that is corrupt, and exits with 0 only if all match.",
    _verify_replicas,
    flags=(
        FORMAT,
        DR_TOKEN,
        Flag("last", "Show the result of the last check, without starting one.", kind="bool"),
        Flag("timeout", "How long to wait for the result. The default is 30m.", kind="duration"),
    ),
)
