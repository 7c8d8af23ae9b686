"""`operator backup now`: bring the log archives up to date, or save and verify a snapshot file."""

import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_directory
from strongroom_client.response import Body
from strongroom_node.cli.backups import api
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.backup_status import EXIT_CODES, compute_deadline, print_reports
from strongroom_node.cli.commands.snapshot import SNAPSHOT_PATH, save_snapshot_file
from strongroom_node.cli.commands.snapshot_verify import VERIFY_PATH, verify_on_server
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.output_policy import format_policy
from strongroom_node.cli.progress import ProgressLine
from strongroom_node.problems.backup_verdict import BAD, GOOD, UNKNOWN, is_paused


def _back_up_now(context: Context) -> int:
    api.reject_curl_string(context)
    has_file = context.flags.is_provided("to")
    if context.flags.get_bool("output-policy"):
        archive_rules = api.list_status_rules("") | {api.MARKER_PATH: ("update", "sudo")}
        rules = {SNAPSHOT_PATH: ("read",), VERIFY_PATH: ("update",)} if has_file else archive_rules
        context.streams.print_line(format_policy(rules))
        return OK
    return _save_file(context) if has_file else _update_archives(context)


def _update_archives(context: Context) -> int:
    """Write a marker, and wait until each log archive has it, and thus every earlier write."""
    configs = {name: api.read_config(context, name) for name in api.list_names(context)}
    archiving = {name: config for name, config in configs.items() if config.get("archive_log")}
    if not archiving:
        raise CommandFailed(
            f'No schedule archives the log. Save a snapshot with "{context.program} operator backup now -to=FILE",'
            f' or see "{context.program} operator backup schedule -help".'
        )
    for name in sorted(configs.keys() - archiving.keys()):
        context.streams.print_stderr(f"WARNING! The schedule {name} is skipped, because it does not archive the log.")
    index = context.call("Error writing the marker", "POST", api.MARKER_PATH, {}, is_wrapped=False).data()["index"]

    def is_finished(status: Body) -> bool:
        return status["archived_index"] >= index or is_paused(status)

    deadline = compute_deadline(context)
    for name in archiving:
        api.wait_for_status(context, name, is_finished, deadline)
    reports = api.collect_reports(context, archiving, deadline)
    for report in reports:
        if report["status"]["archived_index"] < index:
            report["problems"].insert(0, "the latest writes have not been archived")
            report["result"] = BAD if report["result"] == BAD else UNKNOWN
    result = print_reports(context, reports)
    if result == GOOD and context.format == "table":
        context.streams.print_line("\nSuccess! Every write up to now is backed up.")
    return EXIT_CODES[result]


def _save_file(context: Context) -> int:
    destination = context.flags.get_string("to")
    if not destination or "://" in destination:
        raise UsageFailed("-to must be a file or a directory on this machine. Only a schedule uploads to a bucket")
    path = Path(destination).absolute()
    if is_directory(path) or destination.endswith("/"):
        path /= f"strongroom-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}.snap"
    save_snapshot_file(context, str(path))
    try:
        with path.open("rb") as file, ProgressLine(context.streams.stderr) as progress:
            verdict = verify_on_server(context, file, progress)
    except (CommandFailed, OSError) as error:
        verdict = {"result": UNKNOWN, "error": str(error)}
    result = verdict["result"] if verdict["result"] in {GOOD, BAD} else UNKNOWN
    command = shlex.join([context.program, "operator", "recover", "-config=server.hcl", f"-from={path}"])
    if context.format != "table":
        print_value(context, {"result": result, "file": str(path), "recovery_command": command, "verdict": verdict})
    elif result == GOOD:
        context.streams.print_line(escape_controls(f"Success! Saved and verified {path}"))
        context.streams.print_line(escape_controls(f"To recover: {command}"))
    else:
        conclusion = "is bad" if result == BAD else "was not verified"
        lines = f"Saved {path}, but it {conclusion}: {verdict['error']}".splitlines()
        context.streams.print_line("\n".join(map(escape_controls, lines)))
    return EXIT_CODES[result]


NOW: Final = Command(
    "[options]",
    """Backs up everything that has been written so far, such as before an upgrade.

Bring the scheduled backups up to date. This waits until each schedule that archives the log
has every write, and needs no new snapshot:

    $ vault operator backup now

Or save a snapshot on this machine, and let the server verify it. This needs no schedule:

    $ vault operator backup now -to=backup.snap

Exit codes: 0 backed up, 1 or 2 error, 3 not confirmed or needs attention, 4 the backup is bad.""",
    _back_up_now,
    flags=(
        FORMAT,
        Flag("to", "Save a snapshot as this file, or in this directory, on this machine.", completion="files"),
        Flag("wait", "How long to wait for the scheduled backups.", kind="duration", default="2m"),
    ),
)
