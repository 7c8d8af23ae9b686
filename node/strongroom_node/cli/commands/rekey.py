"""`operator rekey`: generate new unseal or recovery keys with a threshold of the current ones."""

import contextlib
from typing import Any, Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.key_shares import resolve_key_share
from strongroom_node.cli.commands.new_keys import hide_verification, needs_verification, print_and_verify_keys
from strongroom_node.cli.commands.pgp_keys import read_keys
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, OUTCOME_UNKNOWN, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.formats.table import format_key_value_table
from strongroom_node.cli.output import print_secret, print_unrecoverable_output, print_value, print_warnings
from strongroom_node.cli.streams import StdinNotTerminal

_COMMON_SECTION: Final = "Common Options"
_BACKUP_SECTION: Final = "Backup Options"
AUTO_UNSEAL_WARNING: Final = (
    "WARNING! This server uses auto-unseal, so no unseal keys are generated: only the root key is "
    "replaced. To generate new recovery keys, use -target=recovery."
)
SUCCESS_MESSAGE: Final = (
    "Vault {kind} keys rekeyed to {shares} key shares and a key threshold of {threshold}. Please securely distribute "
    "the key shares printed above."
)
SUCCESS_WITHOUT_SHARES_MESSAGE: Final = (
    "Success! The root key was replaced. Vault uses auto-unseal, so there are no unseal keys."
)
UNVERIFIED_KEYS_NOTICE: Final = (
    "Vault has created a new {kind} key, split into {shares} key shares and a key threshold of {threshold}. These "
    "will not be active until after verification is complete. Please securely distribute the key shares printed above."
)
UNSEAL_THRESHOLD_NOTICE: Final = (
    " When Vault is re-sealed, restarted, or stopped, you must supply at least {threshold} of these keys to unseal it "
    "before it can start servicing requests."
)
KEEP_CURRENT_KEYS_NOTICE: Final = (
    "Again, these key shares are _not_ valid until verification is performed. Do not lose or discard your current key "
    "shares until after verification is complete or you will be unable to {purpose} Vault. If you cancel the rekey "
    "process or seal Vault before verification is complete the new shares will be discarded and the current shares "
    "will remain valid."
)
NO_MANUAL_VERIFICATION_WARNING: Final = (
    "This server does not record -verify, so this CLI will verify the new keys itself once it has printed them."
)
KEYS_UNCHANGED_NOTICE: Final = (
    'This command has not replaced the keys. If "{command} -status" shows a verification nonce, and no key holder has '
    'received new keys, they never take effect: run "{command} -cancel -nonce={nonce}", and start again.'
)
KEYS_UNKNOWN_NOTICE: Final = (
    'The rekey may have completed, unless "{command} -status" still shows it. If it has replaced the key shares, do '
    "not restart or seal any node until you have the new ones, or have restored an earlier snapshot with -force."
)
RETRIEVE_BACKUP_NOTICE: Final = ' "{command} -backup-retrieve" prints the new shares.'
VERIFYING_NOTICE: Final = "Verifying the new keys. Keep the current ones until that has succeeded."
NO_TERMINAL_MESSAGE: Final = """An error occurred attempting to ask for the unseal key. The raw error message is
shown below, but usually this is because you attempted to pipe a value into the
command or you are executing outside of a terminal (tty). If you want to pipe
the value, pass "-" as the argument to read from stdin. The raw error was:  {error}"""


def _parse_target(context: Context) -> str:
    """Return the kind of keys that `-target` selects: "unseal", or "recovery" with auto-unseal. Raises UsageFailed."""
    target = context.flags.get_string("target").strip().lower()
    if target in {"barrier", ""}:
        return "unseal"
    if target in {"recovery", "hsm"}:
        return "recovery"
    raise UsageFailed(f"Unknown target: {context.flags.get_string('target')}")


def _select_base_path(context: Context) -> str:
    return "sys/rekey-recovery-key" if _parse_target(context) == "recovery" else "sys/rekey"


def _run_rekey(context: Context) -> int:
    flags = context.flags
    for name in ("recovery-unseal", "skip-seals"):
        if flags.is_provided(name) and not flags.get_bool("init"):
            raise UsageFailed(f"-{name} is valid only with -init")
    base_path = _select_base_path(context)
    step = "verify" if flags.get_bool("verify") else "init"
    backup_endpoint = "recovery-key-backup" if _parse_target(context) == "recovery" else "backup"
    if flags.get_bool("backup-delete"):
        context.call("Error deleting backed up keys", "DELETE", f"sys/rekey/{backup_endpoint}")
        context.streams.print_line("Success! Deleted backed up keys (if they existed)")
        return OK
    if flags.get_bool("backup-retrieve"):
        response = context.call("Error retrieving rekey backed up keys", "GET", f"sys/rekey/{backup_endpoint}")
        return print_secret(context, response.envelope())
    if flags.get_bool("cancel"):
        nonce = flags.get_string("nonce")  # Vault requires it
        context.call("Error canceling rekey", "DELETE", f"{base_path}/{step}", {"nonce": nonce} if nonce else None)
        context.streams.print_line("Success! Canceled rekeying (if it was started)")
        return OK
    if flags.get_bool("init"):
        return _start_rekey(context, base_path)
    if flags.get_bool("status"):
        return _print_status(context, context.call("Error reading rekey status", "GET", f"{base_path}/{step}").data())
    return _submit_share(context, base_path)


def _start_rekey(context: Context, base_path: str) -> int:
    flags = context.flags
    pgp_keys = read_keys("pgp-keys", flags.get_list("pgp-keys"))
    is_manual = flags.get_bool("verify")
    is_automatic = not is_manual and not pgp_keys and _returns_keys(context)
    body: Body = {
        "secret_shares": flags.get_int("key-shares"),
        "secret_threshold": flags.get_int("key-threshold"),
        "pgp_keys": pgp_keys or None,
        # This CLI cannot verify encrypted keys, so only their backup survives a lost response.
        "backup": flags.get_bool("backup") if flags.is_provided("backup") else bool(pgp_keys),
        "require_verification": is_manual or is_automatic,
    }
    if is_automatic:
        body["auto_verify"] = True
    if flags.is_provided("recovery-unseal"):
        body["recovery_unseal"] = flags.get_bool("recovery-unseal")
    if skip_seals := flags.get_list("skip-seals"):
        body["skip_seals"] = skip_seals
    status = context.call("Error initializing rekey", "PUT", f"{base_path}/init", body).data()
    if body.get("recovery_unseal") and not status.get("recovery_unseal"):
        print_warnings(context, ["The active node does not support -recovery-unseal, so the new keys will not unseal."])
    if is_manual and not pgp_keys and not status.get("manual_verification"):
        print_warnings(context, [NO_MANUAL_VERIFICATION_WARNING])
    if context.format == "table":
        print_warnings(context, _coerce_strings(status.get("warnings")))
    if _parse_target(context) == "unseal" and status.get("n") == 1 != flags.get_int("key-shares"):
        context.streams.print_stderr(wrap_text(AUTO_UNSEAL_WARNING, 0) + "\n")
    return _print_status(context, status)


def _returns_keys(context: Context) -> bool:
    """Return whether the rekey generates key shares. With auto-unseal, one of the root key has none to verify."""
    if _parse_target(context) == "recovery":
        return True
    response = context.call("Error checking seal status", "GET", "sys/seal-status", ignore_dry_run=True)
    return not response.data().get("recovery_seal")


def _submit_share(context: Context, base_path: str) -> int:
    is_verification = context.flags.get_bool("verify")
    status_endpoint, submit_endpoint = ("verify", "verify") if is_verification else ("init", "update")
    status = context.call("Error getting rekey status", "GET", f"{base_path}/{status_endpoint}").data()
    is_started = bool(status.get("started")) or bool(is_verification and status.get("nonce"))
    if not is_started:
        raise UsageFailed(
            wrap_text(
                f'No rekey is in progress. Start a rekey process by running "{context.program} operator rekey -init".',
                0,
            ),
        )
    nonce, key = _read_nonce_and_key(context, format_go_value(status.get("nonce", "")))
    body: Body = {"key": key, "nonce": nonce} | ({} if is_verification else {"auto_verify": True})
    try:
        response = context.call("Error posting unseal key", "PUT", f"{base_path}/{submit_endpoint}", body).data()
    except CommandFailed as error:
        if is_verification:
            raise
        raise _explain_failed_share(context, base_path, status, error) from error.__cause__
    if not response.get("complete"):
        current_status = context.call("Error getting rekey status", "GET", f"{base_path}/{status_endpoint}").data()
        return _print_status(context, current_status)
    if is_verification:
        context.streams.print_line("Success! Rekey verification completed; the new keys are now active.")
        return OK
    if not needs_verification(response):
        return print_unrecoverable_output(context, lambda output_context: _print_keys(output_context, status, response))
    print_and_verify_keys(context, response, lambda: _print_unverified_keys(context, response), f"{base_path}/verify")
    if context.format == "table":
        context.streams.print_last_line("\n" + _format_notice(context, SUCCESS_MESSAGE, status))
    return OK


def _explain_failed_share(context: Context, base_path: str, status: Body, error: CommandFailed) -> CommandFailed:
    """Add to an error which keys are valid. The server may have accepted the last share, and its response be lost."""
    current_status: Body = {}
    with contextlib.suppress(CommandFailed):
        current_status = context.call("", "GET", f"{base_path}/init").data()
    is_in_progress = current_status.get("nonce") == status.get("nonce")
    is_verifying = is_in_progress and current_status.get("verification_nonce")
    if is_in_progress and not is_verifying and 400 <= error.status < 500:
        return error
    if is_verifying or status.get("verification_required"):
        notice = KEYS_UNCHANGED_NOTICE
        code = error.code
    else:
        notice = KEYS_UNKNOWN_NOTICE + (RETRIEVE_BACKUP_NOTICE if status.get("backup") else "")
        code = OUTCOME_UNKNOWN
    target = " -target=recovery" if _parse_target(context) == "recovery" else ""
    notice = notice.format(command=f"{context.program} operator rekey{target}", nonce=status.get("nonce"))
    return CommandFailed(f"{error}\n\n{notice}", code)


def _read_nonce_and_key(context: Context, current_nonce: str) -> tuple[str, str]:
    """Return the nonce and the key share. A share passed as an argument requires an explicit `-nonce`."""
    nonce = context.flags.get_string("nonce")
    if context.arguments:
        key = resolve_key_share(context.streams, context.arguments[0].strip())
        if not nonce:
            raise UsageFailed("Missing nonce value: specify it via the -nonce flag")
        return nonce, key
    if context.flags.get_bool("non-interactive"):
        raise UsageFailed("Refusing to read from stdin with -non-interactive specified; specify the key as an argument")
    context.streams.print_stderr(f"Rekey operation nonce: {current_nonce}")
    try:
        return nonce or current_nonce, context.streams.prompt_hidden("Unseal Key (will be hidden): ").strip()
    except StdinNotTerminal as error:
        raise UsageFailed(NO_TERMINAL_MESSAGE.format(error=error)) from error


def _print_status(context: Context, status: Body) -> int:
    if context.format != "table":
        return print_value(context, status)
    rows = [
        ("Nonce", format_go_value(status.get("nonce", ""))),
        ("Started", format_go_value(bool(status.get("started")))),
    ]
    if status.get("started"):
        required = status.get("required", status.get("t", 0))  # a verification status has no `required`
        rows += [
            ("Progress", f"{format_go_value(status.get('progress', 0))}/{format_go_value(required)}"),
            ("New Shares", format_go_value(status.get("n", 0))),
            ("New Threshold", format_go_value(status.get("t", 0))),
        ]
        if "verification_required" in status:
            rows.append(("Verification Required", format_go_value(bool(status["verification_required"]))))
        if status.get("verification_nonce"):
            rows.append(("Verification Nonce", format_go_value(status["verification_nonce"])))
    for key, title in (("recovery_unseal", "Recovery Unseal"), ("skip_seals", "Skipped Seals")):
        if status.get(key):
            rows.append((title, format_go_value(status[key])))
    fingerprints = status.get("pgp_fingerprints")
    if isinstance(fingerprints, list) and fingerprints:
        rows += [
            ("PGP Fingerprints", format_go_value(fingerprints)),
            ("Backup", format_go_value(bool(status.get("backup")))),
        ]
    context.streams.print_line(format_key_value_table(rows))
    return OK


def _print_keys(context: Context, status: Body, response: Body) -> int:
    if context.format != "table":
        return print_value(context, response)
    _print_key_lines(context, response)
    if not response.get("keys_base64"):
        context.streams.print_line("\n" + SUCCESS_WITHOUT_SHARES_MESSAGE)
    elif response.get("verification_required"):
        context.streams.print_line("\n" + _format_notice(context, UNVERIFIED_KEYS_NOTICE, status))
        key_purpose = "unseal" if _parse_target(context) == "unseal" else "perform operations on"
        context.streams.print_line("\n" + wrap_text(KEEP_CURRENT_KEYS_NOTICE.format(purpose=key_purpose), 0))
        context.streams.print_line(f"\nVerification nonce: {format_go_value(response.get('verification_nonce', ''))}")
    else:
        context.streams.print_line("\n" + _format_notice(context, SUCCESS_MESSAGE, status))
    return OK


def _print_unverified_keys(context: Context, response: Body) -> None:
    if context.format != "table":
        print_value(context, hide_verification(response))
        return
    _print_key_lines(context, response)
    context.streams.print_line("\n" + VERIFYING_NOTICE)


def _print_key_lines(context: Context, response: Body) -> None:
    fingerprints = _coerce_strings(response.get("pgp_fingerprints"))
    context.streams.print_line()
    for index, key in enumerate(_coerce_strings(response.get("keys_base64"))):
        label = f" fingerprint: {fingerprints[index]}; value" if index < len(fingerprints) else ""
        context.streams.print_line(f"Key {index + 1}{label}: {key}")
    context.streams.print_line(f"\nOperation nonce: {format_go_value(response.get('nonce', ''))}")


def _format_notice(context: Context, template: str, status: Body) -> str:
    kind = _parse_target(context)
    text = (template + (UNSEAL_THRESHOLD_NOTICE if kind == "unseal" else "")).format(
        shares=format_go_value(status.get("n", 0)), threshold=format_go_value(status.get("t", 0)), kind=kind
    )
    return wrap_text(text, 0)


def _coerce_strings(value: Any) -> list[str]:
    return [str(item) for item in value] if isinstance(value, list) else []


REKEY: Final = Command(
    "[options] [KEY]",
    """Generates new unseal keys once a threshold of the current ones has been submitted. The last key
holder's command prints them, and only then puts them into effect. If it exits with 1 or 2, the current keys remain
valid; with 3, keep both sets.

    $ vault operator rekey -init -key-shares=5 -key-threshold=3
    $ vault operator rekey""",
    _run_rekey,
    flags=(
        FORMAT,
        Flag("cancel", "Cancel the rekey in progress.", kind="bool", section=_COMMON_SECTION),
        Flag("init", "Start a rekey.", kind="bool", section=_COMMON_SECTION),
        Flag(
            "key-shares",
            "Number of key shares to generate.",
            kind="int",
            default="5",
            aliases=("n",),
            section=_COMMON_SECTION,
        ),
        Flag(
            "key-threshold",
            "Number of shares required to reconstruct the key.",
            kind="int",
            default="3",
            aliases=("t",),
            section=_COMMON_SECTION,
        ),
        Flag("nonce", "Nonce of the rekey, which every key holder must provide.", section=_COMMON_SECTION),
        Flag(
            "pgp-keys",
            "Comma-separated list of PGP public key files used to encrypt the new shares.",
            kind="strings",
            section=_COMMON_SECTION,
        ),
        Flag(
            "recovery-unseal",
            "With -target=recovery: let the new keys unseal without any seal. -recovery-unseal=false turns that off.",
            kind="bool",
            section=_COMMON_SECTION,
        ),
        Flag(
            "skip-seals",
            "Comma-separated names of unreachable seals, which get the new root key when they return.",
            kind="strings",
            section=_COMMON_SECTION,
        ),
        Flag("status", "Show the progress of the rekey.", kind="bool", section=_COMMON_SECTION),
        Flag(
            "target",
            'The keys to rekey: "barrier" or "recovery".',
            default="barrier",
            choices=("barrier", "recovery"),
            section=_COMMON_SECTION,
        ),
        Flag(
            "verify",
            "Let the new keys wait until their holders have submitted them (with -init), or submit one of them.",
            kind="bool",
            section=_COMMON_SECTION,
        ),
        Flag(
            "backup",
            "Store the keys that -pgp-keys has encrypted on the server. This is the default with -pgp-keys.",
            kind="bool",
            section=_BACKUP_SECTION,
        ),
        Flag("backup-delete", "Delete the key backup.", kind="bool", section=_BACKUP_SECTION),
        Flag("backup-retrieve", "Print the key backup.", kind="bool", section=_BACKUP_SECTION),
    ),
    arguments_max=1,
)
