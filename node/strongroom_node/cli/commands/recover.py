"""`operator recover`: rebuild a cluster from its backups, into the storage of a new node."""

from collections.abc import Iterable
from datetime import datetime
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.offline_run import EXIT_FAILED, OfflineRun
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.recovery import describe_backups, describe_plan, describe_report, describe_success
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.formats.takeover import list_storage_warnings
from strongroom_node.cli.output import print_value
from strongroom_node.cli.times import parse_time_flag
lazy from strongroom_node.recovery.listing import list_backups
lazy from strongroom_node.recovery.run import RecoveryFailed, RecoveryOptions, RecoveryResult, RecoveryTarget, recover
lazy from strongroom_storage import process_memory

_STEPS: Final = ("Reading", "Replaying", "Decrypting", "Checking versions", "Starting mounts", "Writing")

BACKUP: Final = Flag("backup", "If -from holds several backups: the one to use, or a unique part of its name.")


def _run_recover(context: Context) -> int:
    flags = context.flags
    if flags.get_bool("list"):
        return _list_backups(context)
    if not flags.get_list("config") or not flags.get_string("from"):
        raise UsageFailed("Specify -config and -from")
    offline_run = OfflineRun(context, "recovery", _STEPS, is_recovery_key=flags.get_bool("recovery-keys"))
    result = _recover(context, offline_run)
    duration = offline_run.format_duration()
    is_table = context.format == "table"
    _print_report(context, result.report, describe_report(result.report))
    is_confirmed = flags.get_bool("yes")
    for warning in list_storage_warnings(result.storage_type, is_written=is_confirmed):
        context.streams.print_stderr(warning)
    print_note = context.streams.print_line if is_table else context.streams.print_stderr
    for line in describe_success(result, duration) if is_confirmed else describe_plan(result, duration):
        print_note(line)
    return OK if is_confirmed else PENDING


def _list_backups(context: Context) -> int:
    flags = context.flags
    if not flags.get_string("from"):
        raise UsageFailed("Specify -from")
    for name in ("allow-renames", "only-revocations", "recovery-keys", "to-index", "to-time", "yes"):
        if flags.is_provided(name):
            raise UsageFailed(f"-{name} does not apply to -list")
    process_memory.disable_core_dumps()
    try:
        report = list_backups(flags.get_string("from"), flags.get_string("backup"))
    except RecoveryFailed as error:
        raise CommandFailed(f"Error listing the backups: {escape_lines(str(error))}", EXIT_FAILED) from error
    if flags.get_list("config"):
        report["warnings"].append("-list does not read -config, so its seals were not tried")
    _print_report(context, report, describe_backups(report["backups"]))
    return OK


def _print_report(context: Context, report: dict[str, Any], lines: Iterable[str]) -> None:
    if context.format == "table":
        for line in lines:
            context.streams.print_line(escape_controls(line))
    else:
        print_value(context, report)
    for warning in report["warnings"]:
        context.streams.print_stderr(escape_controls(f"WARNING! {warning}."))


def _parse_target(context: Context) -> tuple[float | None, int | None]:
    """Return the Unix time or the log index at which to stop. Both are None for the latest state."""
    flags = context.flags
    if flags.is_provided("to-time") and flags.is_provided("to-index"):
        raise UsageFailed("Specify only one of -to-time and -to-index")
    if flags.is_provided("to-index"):
        if (index := flags.get_int("to-index")) < 1:
            raise UsageFailed("-to-index must be at least 1")
        return None, index
    time = parse_time_flag(flags, "to-time")
    if flags.is_provided("to-time") and not time:  # an unset shell variable must not select the latest state
        raise UsageFailed("-to-time is empty")
    return datetime.fromisoformat(time).timestamp() if time else None, None


def _recover(context: Context, offline_run: OfflineRun) -> RecoveryResult:
    flags = context.flags
    time, index = _parse_target(context)
    options = RecoveryOptions(
        source=flags.get_string("from"),
        backup=flags.get_string("backup"),
        target=RecoveryTarget(time=time, index=index),
        environ=context.environment,
        read_share=offline_run.read_share,
        use_recovery_keys=flags.get_bool("recovery-keys"),
        repeats_only_revocations=flags.get_bool("only-revocations"),
        allows_renames=flags.get_bool("allow-renames"),
        on_progress=offline_run.show_phase,
    )
    try:
        with offline_run.supervise():
            return recover(options, flags.get_list("config"), write_target=flags.get_bool("yes"))
    except RecoveryFailed as error:
        raise CommandFailed(f"Error recovering: {escape_lines(str(error))}", EXIT_FAILED) from error


def escape_lines(message: str) -> str:
    """Escape the control characters of a message that lists backups, except its line breaks."""
    return "\n".join(map(escape_controls, message.split("\n")))


RECOVER: Final = Command(
    "[options] -config=PATH -from=SOURCE",
    """Rebuilds a cluster from its scheduled snapshots and its log archive, into the empty storage of a
new node. The recovered cluster changes no external system until it is activated. Unseal or
recovery keys are prompted for, or read one per line from standard input.

List each history with its periods, gaps and keys. This needs no key:

    $ vault operator recover -list -from=s3://bucket/prefix

Print the plan, which writes nothing:

    $ vault operator recover -config=server.hcl -from=s3://bucket/prefix

Recover the latest state:

    $ vault operator recover -config=server.hcl -from=s3://bucket/prefix -yes

Recover earlier data. As in a restore, credentials stay as they were last, and so do later mounts
and policies. All later changes are listed:

    $ vault operator recover -config=server.hcl -from=/backup -to-time=2030-01-02T09:14:00Z -yes

Then start the server, unseal it with the old keys, and run "operator activate". Old tokens still work.

Exit codes: 0 written or listed, 2 plan printed, 1 error. After 1 or 2, the storage is still empty.""",
    _run_recover,
    flags=(
        FORMAT,
        Flag(
            "allow-renames",
            "With -to-time or -to-index, continue even if a mount or namespace gets another path than it had, and so "
            "escapes a policy's restriction.",
            kind="bool",
        ),
        BACKUP,
        Flag(
            "config",
            "The configuration of the first new node. Its storage must be empty.",
            kind="strings",
            completion="files",
        ),
        Flag(
            "from",
            "A schedule's destination: a directory, or an s3://, az:// or gs:// address with that cloud's usual "
            "environment variables. Or one snapshot file.",
        ),
        Flag("list", "List the backups in -from, and recover nothing.", kind="bool"),
        Flag(
            "only-revocations",
            "With -to-time or -to-index, repeat only the later revocations and offboardings. Later tokens, users, "
            "keys, mounts and policies are gone, and deleted users, destroyed secret IDs and former passwords return.",
            kind="bool",
        ),
        Flag(
            "recovery-keys",
            "Decrypt the backup with the recovery keys instead of its seal. The configured seal then wraps the keys.",
            kind="bool",
        ),
        Flag("to-index", "Recover the state at this log index.", kind="int"),
        Flag(
            "to-time", "Recover the state at this time: RFC 3339, a local time such as 14:00, or a duration before now."
        ),
        Flag("yes", "Write the result. Without this flag, the recovery runs and is discarded.", kind="bool"),
    ),
    uses_api_client=False,
)
