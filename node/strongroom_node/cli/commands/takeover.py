"""`operator takeover`: convert the backup of a Vault or OpenBao cluster into the storage of a new cluster."""

from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands import consent
from strongroom_node.cli.commands.offline_run import EXIT_FAILED, OfflineRun
from strongroom_node.cli.commands.takeover_catch_up import send_snapshot
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.formats.takeover import (
    describe_catch_up,
    describe_plan,
    describe_success,
    list_storage_warnings,
)
lazy from strongroom_node.takeover.errors import TakeoverFailed
lazy from strongroom_node.takeover.run import TakeoverOptions, TakeoverResult, take_over

_STEPS: Final = ("Reading", "Converting", "Decrypting", "Checking versions", "Starting mounts", "Writing")


def _run_takeover(context: Context) -> int:
    flags = context.flags
    if flags.get_bool("catch-up"):
        return _run_catch_up(context)
    if not flags.get_list("config") or not (flags.get_string("from-snapshot") or flags.get_list("from-config")):
        raise UsageFailed("Specify -config, and -from-snapshot or -from-config")
    accepted_omissions = consent.read_accepted_omissions(context)
    offline_run = OfflineRun(context, "takeover", _STEPS)
    result = _convert_backup(context, accepted_omissions, offline_run)
    duration = offline_run.format_duration()
    consent.print_report(context, result.report, accepted_omissions)
    is_confirmed = flags.get_bool("yes")
    if is_confirmed and result.unaccepted_omissions:
        raise consent.build_consent_error(result.unaccepted_omissions)
    for warning in list_storage_warnings(result.storage_type, is_written=is_confirmed):
        context.streams.print_stderr(warning)
    consent.print_notes(
        context, describe_success(result, duration) if is_confirmed else describe_plan(result, duration)
    )
    return OK if is_confirmed else PENDING


def _run_catch_up(context: Context) -> int:
    accepted_omissions = consent.read_accepted_omissions(context)
    data, duration = send_snapshot(context, accepted_omissions)
    consent.print_report(context, data["report"], accepted_omissions)
    if context.flags.get_bool("yes") and not data["applied"]:
        reasons = {entry["path"]: entry["reason"] for entry in data["report"]["omitted"]}
        raise consent.build_consent_error(f"{path}: {reasons[path]}" for path in data["unaccepted_omissions"])
    consent.print_notes(context, describe_catch_up(data, duration))
    return OK if data["applied"] else PENDING


def _convert_backup(context: Context, accepted_omissions: set[str], offline_run: OfflineRun) -> TakeoverResult:
    flags = context.flags
    options = TakeoverOptions(
        config_paths=flags.get_list("config"),
        environ=context.environment,
        read_share=offline_run.read_share,
        snapshot_path=flags.get_string("from-snapshot"),
        source_config_paths=flags.get_list("from-config"),
        write_target=flags.get_bool("yes"),
        accepted_omissions=accepted_omissions,
        on_progress=offline_run.show_phase,
    )
    try:
        with offline_run.supervise():
            return take_over(options)
    except TakeoverFailed as error:
        raise CommandFailed(f"Error taking over: {escape_controls(str(error))}", EXIT_FAILED) from error


TAKEOVER: Final = Command(
    "[options] -config=PATH -from-snapshot=FILE",
    """Converts the backup of a Vault or OpenBao cluster into the empty storage of a new node. The unseal
keys, secrets and credentials stay valid. Data that cannot be converted must be skipped with -omit.
The new cluster changes none of the old one's credentials until it is activated. Unseal keys are prompted for,
or read one per line from standard input.

Print the plan, which writes nothing:

    $ vault operator takeover -config=server.hcl -from-snapshot=backup.snap

Write the result, and accept the omissions in the plan:

    $ vault operator takeover -config=server.hcl -from-snapshot=backup.snap -yes -omit=alicloud/

For auto-unseal, or a storage backend other than Raft, pass the old server's configuration. Stop that
server before its storage is read:

    $ vault operator takeover -config=server.hcl -from-config=/etc/vault.d/vault.hcl

Bring the new cluster, running on hold at VAULT_ADDR, up to a newer snapshot. This needs sudo, but no keys:

    $ vault operator takeover -catch-up -from-snapshot=final.snap -yes

Exit codes: 0 written, 2 plan printed, 1 error. After 1 or 2, the storage is unchanged.""",
    _run_takeover,
    flags=(
        FORMAT,
        Flag("catch-up", "Update the running cluster on hold instead of an empty storage.", kind="bool"),
        Flag(
            "config",
            "The configuration of the first new node. Its storage must be empty. Prefer raft: file has no backups.",
            kind="strings",
            completion="files",
        ),
        Flag(
            "from-config",
            "The old server's configuration. Provides the seal, and the storage if no snapshot is given.",
            kind="strings",
            completion="files",
        ),
        Flag("from-snapshot", "A Raft snapshot of the old cluster.", completion="files"),
        *consent.CONSENT_FLAGS,
    ),
)
