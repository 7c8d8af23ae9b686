"""`kv undo`."""

import json
import shlex
from datetime import datetime
from functools import partial
from tempfile import NamedTemporaryFile
from typing import Any, Final

from strongroom_client.common.paths import is_directory
from strongroom_client.errors import ClientError
from strongroom_client.request import DryRun
from strongroom_client.sync_client import SyncClient, iter_chunks
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_path import MOUNT, prepend_mount
from strongroom_node.cli.commands.recover import BACKUP, escape_lines
from strongroom_node.cli.commands.snapshot import CHUNK_BYTES, TRANSFER_TIMEOUT_SECONDS
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine, track_upload
from strongroom_node.cli.times import parse_time_flag
lazy from strongroom_node.backup.log_archive.bundle import download_backup
lazy from strongroom_node.backup.log_archive.errors import ArchiveError
lazy from strongroom_storage import process_memory

_ERROR_PREFIX: Final = "Error undoing changes"
_MOVE_HINT: Final = "Undo does not reverse a move. To do that, move the secrets back."
_ACTION_DESCRIPTIONS: Final = {
    "roll_back": "write version {version}{source} again, as version {new_version}",
    "undelete": "undelete version {version}",
    "delete": "delete version {version} (can be undeleted)",
}


def _undo_changes(context: Context) -> int:
    flags = context.flags
    path = prepend_mount(context, context.arguments[0])
    fields = {"path": path, "to": parse_time_flag(flags, "to"), "partial": flags.get_bool("partial")}
    if not fields["to"] and not flags.get_string("from"):
        raise UsageFailed("Specify a time with -to, a snapshot with -from, or both")
    source = flags.get_string("from")
    is_backup = "://" in source or (bool(source) and is_directory(source))
    if flags.get_string("backup") and not is_backup:
        raise UsageFailed("-backup needs -from with a directory or a bucket")
    if not is_backup:
        return _plan_and_apply(context, fields, source)
    with NamedTemporaryFile(prefix="strongroom-undo-", dir=context.environment.get("TMPDIR") or None) as file:
        if _download_backup(context, fields["to"], file):
            fields["to"] = ""  # the log leads to exactly that time, so the secrets' history adds nothing
        return _plan_and_apply(context, fields, file.name)


def _download_backup(context: Context, time: Any, file: Any) -> bool:
    """Download the encrypted objects that lead to an RFC 3339 time. Return whether they include a log."""
    process_memory.disable_core_dumps()
    flags = context.flags
    try:
        with ProgressLine(context.streams.stderr) as progress:
            has_log, warnings = download_backup(
                flags.get_string("from"),
                flags.get_string("backup"),
                datetime.fromisoformat(time).timestamp() if time else None,
                file,
                partial(progress.show_bytes, "Downloading"),
            )
        file.flush()
    except (ArchiveError, OSError) as error:
        raise CommandFailed(f"Error reading the backup: {escape_lines(str(error))}") from error
    for warning in warnings:
        context.streams.print_stderr(escape_controls(f"WARNING! {warning}."))
    return has_log


def _plan_and_apply(context: Context, fields: dict[str, Any], snapshot_path: str) -> int:
    flags, is_table = context.flags, context.format == "table"
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_elapsed_time("Planning")
        plan, warnings = _send_request(context, {**fields, "dry_run": True}, snapshot_path, progress)
    if is_table:
        _print_plan(context, plan)
    for warning in warnings:
        context.streams.print_stderr(escape_controls(f"WARNING! {warning}."))
    is_blocked = not fields["partial"] and bool(plan["problems"] or plan["remaining"])
    is_applied = flags.get_bool("yes") and bool(plan["changes"]) and not is_blocked
    result = _apply_plan(context, fields, snapshot_path, plan) if is_applied else plan
    if not is_table:
        print_value(
            context, {name: value for name, value in result.items() if name != "next"} | {"applied": is_applied}
        )
    if is_blocked:
        reason = "some secrets cannot be reverted" if plan["problems"] else "the changes do not fit in one transaction"
        raise CommandFailed(
            f"Nothing was changed, because {reason}. To apply as many changes as possible, add -partial."
        )
    if is_table:
        context.streams.print_line(_format_summary(result, is_applied=is_applied))
        _print_moves(context, plan)
    return PENDING if plan["changes"] and not is_applied else OK


def _apply_plan(context: Context, fields: dict[str, Any], snapshot_path: str, plan: dict[str, Any]) -> dict[str, Any]:
    """Apply all batches. Return the first response, which lists all problems, with the changes of every batch."""
    total = len(plan["changes"]) + plan["remaining"]
    results = list[dict[str, Any]]()
    with ProgressLine(context.streams.stderr) as progress:
        while not results or results[-1]["remaining"]:
            progress.show_count("Undoing", sum(len(result["changes"]) for result in results), "secrets", total)
            cursor = {"after": results[-1]["next"]} if results and results[-1].get("next") else {}
            results.append(_send_request(context, fields | cursor, snapshot_path)[0])
    changes = [change for result in results for change in result["changes"]]
    return {**results[0], "changes": changes, "remaining": 0}


def _send_request(
    context: Context, fields: dict[str, Any], path: str, progress: ProgressLine | None = None
) -> tuple[dict[str, Any], list[str]]:
    """Send one request, with the snapshot at `path` if there is one. Return the response's data and warnings."""
    if not path:
        response = context.call(_ERROR_PREFIX, "PUT", "sys/undo", fields)
        return response.data(), response.json().get("warnings") or []
    query = {name: "true" if value is True else value for name, value in fields.items() if value}
    client = context.create_client()
    if (namespace := client.settings.namespace.strip("/")) not in {"", "root"}:  # snapshots go to the root namespace
        query["path"] = f"{namespace}/{fields['path'].removeprefix('/')}"
        client = SyncClient(client.settings._replace(namespace=""), client.token, is_dry_run=client.is_dry_run)
    try:
        with open(path, "rb") as file:  # noqa: PTH123
            upload: Any = (
                file if progress is None else track_upload(file, progress, "The server is reading the snapshot")
            )
            with client.open(
                "PUT", "sys/undo/snapshot", upload, query, timeout_seconds=TRANSFER_TIMEOUT_SECONDS
            ) as stream:
                body = json.loads(b"".join(iter_chunks(lambda: stream.read(CHUNK_BYTES))))
        return body["data"], body.get("warnings") or []
    except DryRun:
        raise
    except ClientError as error:
        raise CommandFailed(f"{_ERROR_PREFIX}: {error}") from error
    except OSError as error:
        raise CommandFailed(f"Error opening snapshot file: open {path}: {(error.strerror or '').lower()}") from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise CommandFailed(f"{_ERROR_PREFIX}: the server's response is invalid") from error


def _print_plan(context: Context, plan: dict[str, Any]) -> None:
    rows = [[change["path"], _describe_change(change)] for change in plan["changes"]]
    rows += [[problem["path"], f"PROBLEM: {problem['message']}"] for problem in plan["problems"]]
    if not rows:
        return
    context.streams.print_line(escape_controls(f"Plan: revert {plan['path']} to {plan['to']}.") + "\n")
    context.streams.print_table(("Path", "Change"), [list(map(escape_controls, row)) for row in sorted(rows)])
    for count, noun in ((plan["remaining"], "change"), (plan["problem_count"] - len(plan["problems"]), "problem")):
        if count:
            context.streams.print_line(f"... and {format_count(count, 'more ' + noun)}")
    context.streams.print_line("")


def _print_moves(context: Context, plan: dict[str, Any]) -> None:
    moves = plan["moves"]
    if not moves:
        if not plan["changes"]:
            context.streams.print_line(_MOVE_HINT)
        return
    count = format_count(plan["move_count"], "secret")
    context.streams.print_line(f"Undo does not reverse the move of {count}. To do that, run:")
    for move in moves:
        command = [context.program, "kv", "move", "-yes", move["path"], move["original_path"]]
        context.streams.print_line(escape_controls(f"  {shlex.join(command)}"))
    if unlisted_count := plan["move_count"] - len(moves):
        context.streams.print_line(f"... and {format_count(unlisted_count, 'more move')}")


def _describe_change(change: dict[str, Any]) -> str:
    steps = [f"restore from the {change['restored_from']}"] if change["restored_from"] else []
    if change["action"]:
        source = " of the snapshot" if change["from_snapshot"] else ""
        steps.append(_ACTION_DESCRIPTIONS[change["action"]].format(**change, source=source))
    if change["custom_metadata"]:
        steps.append("restore the custom metadata")
    return ", then ".join(steps)


def _format_summary(result: dict[str, Any], *, is_applied: bool) -> str:
    skipped_note = f" Skipped {format_count(result['problem_count'], 'problem')}." if result["problem_count"] else ""
    if is_applied:
        return f"Success! Changed {format_count(len(result['changes']), 'secret')}.{skipped_note}"
    return (
        "To apply the plan, run the command again with -yes."
        if result["changes"]
        else f"Nothing to change.{skipped_note}"
    )


UNDO: Final = Command(
    "[options] PATH",
    """Reverts a KV v2 secret, or a folder (with a trailing slash), to an earlier state. It writes
old values as new versions, undeletes versions, restores secrets from the trash, and
soft-deletes newer secrets. It never prints a value.
Without -yes, the command prints its plan and exits with 2.

    $ vault kv undo -to=14:00 secret/team/
    $ vault kv undo -from=backup.snap -yes secret/team/db
    $ vault kv undo -from=s3://bucket/prefix -to=48h secret/team/db""",
    _undo_changes,
    flags=(
        FORMAT,
        MOUNT,
        BACKUP,
        Flag(
            "from",
            "A snapshot file, or a directory or bucket as for operator recover. With -to, a snapshot supplies only "
            "the data that the history lacks.",
        ),
        Flag("partial", "Skip secrets that cannot be reverted, and use multiple transactions if needed.", kind="bool"),
        Flag("to", "The time to revert to: RFC 3339, a local time such as 14:00, or a duration before now."),
        Flag("yes", "Make the changes after printing the plan.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=1,
)
