"""`operator handback`: convert a snapshot into the `file` storage of a Vault or OpenBao server."""

from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands import consent
from strongroom_node.cli.commands.offline_run import EXIT_FAILED, OfflineRun
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.formats.takeover import describe_handback, describe_plan
lazy from strongroom_node.handback.errors import HandbackFailed
lazy from strongroom_node.handback.run import HandbackOptions, HandbackResult, hand_back

_STEPS: Final = ("Reading", "Indexing", "Converting", "Writing")
_TARGETS: Final = ("vault", "openbao")


def _run_handback(context: Context) -> int:
    flags = context.flags
    if not flags.get_string("from-snapshot") or not flags.get_string("to"):
        raise UsageFailed("Specify -from-snapshot and -to")
    if (flags.get_string("target") or "vault") not in _TARGETS:
        raise UsageFailed("-target must be vault or openbao")
    if flags.get_bool("recovery-keys") and flags.is_set("config"):
        raise UsageFailed("-recovery-keys replaces the seal, so it cannot be combined with -config")
    accepted_omissions = consent.read_accepted_omissions(context)
    offline_run = OfflineRun(context, "handback", _STEPS, is_recovery_key=flags.get_bool("recovery-keys"))
    result = _convert_snapshot(context, accepted_omissions, offline_run)
    duration = offline_run.format_duration()
    consent.print_report(context, result.report, accepted_omissions)
    if not flags.get_bool("yes"):
        consent.print_notes(context, describe_plan(result, duration, "handback"))
        return PENDING
    if result.unaccepted_omissions:
        raise consent.build_consent_error(result.unaccepted_omissions)
    consent.print_notes(context, describe_handback(result, duration))
    return OK


def _convert_snapshot(context: Context, accepted_omissions: set[str], offline_run: OfflineRun) -> HandbackResult:
    flags = context.flags
    options = HandbackOptions(
        snapshot_path=flags.get_string("from-snapshot"),
        directory=flags.get_string("to"),
        environ=context.environment,
        read_share=offline_run.read_share,
        config_paths=flags.get_list("config"),
        use_recovery_keys=flags.get_bool("recovery-keys"),
        is_openbao=flags.get_string("target") == "openbao",
        write_target=flags.get_bool("yes"),
        accepted_omissions=accepted_omissions,
        on_progress=offline_run.show_phase,
    )
    try:
        with offline_run.supervise():
            return hand_back(options)
    except HandbackFailed as error:
        raise CommandFailed(f"Error handing back: {escape_controls(str(error))}", EXIT_FAILED) from error


HANDBACK: Final = Command(
    "[options] -from-snapshot=FILE -to=DIRECTORY",
    """Converts a snapshot into the "file" storage of a Vault or OpenBao server. The current unseal keys,
or the recovery keys under auto-unseal, unseal the result. Tokens do not return, so clients must log
in again. Data that cannot return must be skipped with -omit. Keys are prompted for, or read one per
line from standard input.

Print the plan, which writes nothing:

    $ vault operator handback -from-snapshot=ours.snap -to=/opt/vault/data

Write the result, and accept the omissions in the plan:

    $ vault operator handback -from-snapshot=ours.snap -to=/opt/vault/data -yes -omit=aws/

Exit codes: 0 written, 2 plan printed, 1 error. After 1 or 2, the directory is still empty.""",
    _run_handback,
    flags=(
        FORMAT,
        Flag("config", "A configuration with the cluster's auto-unseal seal.", kind="strings", completion="files"),
        Flag("from-snapshot", "A snapshot of the cluster.", completion="files"),
        Flag("recovery-keys", "Decrypt with recovery keys that have recovery_unseal, not the seal.", kind="bool"),
        Flag("target", "The server that will run on the result: vault (default), or openbao, which has namespaces."),
        Flag("to", "An empty directory for the storage.", completion="files"),
        *consent.CONSENT_FLAGS,
    ),
    uses_api_client=False,
)
