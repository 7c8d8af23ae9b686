"""`operator init`."""

from base64 import b64decode
from typing import Any, Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.pgp_keys import read_key, read_keys
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.output import print_unrecoverable_output, print_value, print_warnings

SHARES_DEFAULT: Final = 5
THRESHOLD_DEFAULT: Final = 3
_COMMON_SECTION: Final = "Common Options"
_RECOVERY_SECTION: Final = "HSM and Seal Options"
INITIALIZED_NOTICE: Final = (
    "Vault initialized with {shares} key shares and a key threshold of {threshold}. Please securely distribute the "
    "key shares printed above. When the Vault is re-sealed, restarted, or stopped, you must supply at least "
    "{threshold} of these keys to unseal it before it can start servicing requests."
)
ROOT_KEY_NOT_STORED_NOTICE: Final = (
    "Vault does not store the generated root key. Without at least {threshold} keys to reconstruct the root key, "
    "Vault will remain permanently sealed!"
)
REKEY_HINT: Final = (
    "It is possible to generate new unseal keys, provided you have a quorum of existing unseal keys shares. "
    'See "{program} operator rekey" for more information.'
)
RECOVERY_KEYS_NOTICE: Final = (
    "Recovery key initialized with {shares} key shares and a key threshold of {threshold}. Please securely "
    "distribute the key shares printed above."
)
LOST_KEYS_NOTICE: Final = (
    'If "{program} status" shows the server as initialized, the response with its keys may have been lost. Unless '
    "another operator initialized it, or it joined a cluster, it has no data: empty its storage, and start again."
)
NO_ROOT_TOKEN_MESSAGE: Final = (
    "Error initializing: the server created its keys but no root token. Keep any keys printed above; "
    '"{program} operator generate-root" needs them.'
)


def _run_init(context: Context) -> int:
    if context.flags.get_bool("status"):
        return _print_init_status(context)
    seal_status = context.call("", "GET", "sys/seal-status", ignore_dry_run=True).data()
    is_auto_unseal = bool(seal_status.get("recovery_seal"))
    body = build_init_body(context, is_auto_unseal=is_auto_unseal)
    try:
        response = context.call("Error initializing", "PUT", "sys/init", body).data()
    except CommandFailed as error:
        if seal_status.get("initialized") or (400 <= error.status < 500 and "already initialized" not in str(error)):
            raise
        raise CommandFailed(f"{error}\n\n{LOST_KEYS_NOTICE.format(program=context.program)}") from error
    result = _build_result(response, body, is_auto_unseal=is_auto_unseal)
    code = print_unrecoverable_output(context, lambda output_context: _print_keys(output_context, result))
    print_warnings(context, _coerce_strings(response.get("warnings")))
    if body.get("recovery_unseal") and not context.call("", "GET", "sys/seal-status").data().get("recovery_unseal"):
        print_warnings(context, ["This server does not support -recovery-unseal, so these keys cannot unseal it."])
    if not result["root_token"]:
        raise CommandFailed(wrap_text(NO_ROOT_TOKEN_MESSAGE.format(program=context.program), 0))
    return code


def _print_keys(context: Context, result: Body) -> int:
    if context.format != "table":
        return print_value(context, result)
    for index, key in enumerate(result["unseal_keys_b64"], 1):
        context.streams.print_line(f"Unseal Key {index}: {key}")
    for index, key in enumerate(result["recovery_keys_b64"], 1):
        context.streams.print_line(f"Recovery Key {index}: {key}")
    if not result["root_token"]:
        return OK
    context.streams.print_line(f"\nInitial Root Token: {result['root_token']}")
    counts = {"shares": result["unseal_shares"], "threshold": result["unseal_threshold"]}
    if result["unseal_keys_b64"] and counts["shares"]:
        for text in (INITIALIZED_NOTICE, ROOT_KEY_NOT_STORED_NOTICE, REKEY_HINT):
            context.streams.print_line("\n" + wrap_text(text.format(**counts, program=context.program), 0))
    else:
        context.streams.print_line("\nSuccess! Vault is initialized")
    if result["recovery_keys_b64"]:
        counts = {"shares": result["recovery_keys_shares"], "threshold": result["recovery_keys_threshold"]}
        context.streams.print_line("\n" + wrap_text(RECOVERY_KEYS_NOTICE.format(**counts), 0))
    return OK


def build_init_body(context: Context, *, is_auto_unseal: bool) -> Body:
    """Build the body of `sys/init`, with 5 shares and a threshold of 3 by default.

    With auto-unseal, -key-shares and -key-threshold provide the defaults for -recovery-shares and -recovery-threshold.
    If provided, they are also sent as `secret_shares` and `secret_threshold`, so that the server warns about them.
    """
    flags = context.flags
    counts: dict[str, int] = {}
    for name, default in (("shares", SHARES_DEFAULT), ("threshold", THRESHOLD_DEFAULT)):
        key_flag, recovery_flag = f"key-{name}", f"recovery-{name}"
        key_count = flags.get_int(key_flag) if flags.is_provided(key_flag) else 0 if is_auto_unseal else default
        recovery_count = flags.get_int(recovery_flag) if flags.is_provided(recovery_flag) else key_count or default
        counts |= {f"secret_{name}": key_count, f"recovery_{name}": recovery_count if is_auto_unseal else 0}
    root_token_pgp_file = flags.get_string("root-token-pgp-key")
    body: Body = {
        "secret_shares": counts["secret_shares"],
        "secret_threshold": counts["secret_threshold"],
        "pgp_keys": read_keys("pgp-keys", flags.get_list("pgp-keys")) or None,
        "recovery_shares": counts["recovery_shares"],
        "recovery_threshold": counts["recovery_threshold"],
        "recovery_pgp_keys": read_keys("recovery-pgp-keys", flags.get_list("recovery-pgp-keys")) or None,
        "root_token_pgp_key": read_key("root-token-pgp-key", root_token_pgp_file) if root_token_pgp_file else "",
    }
    if flags.get_bool("recovery-unseal"):
        body["recovery_unseal"] = True
    if flags.is_provided("stored-shares"):
        body["stored_shares"] = flags.get_int("stored-shares")
    return body


def _build_result(response: Body, body: Body, *, is_auto_unseal: bool) -> Body:
    unseal_keys = _coerce_strings(response.get("keys_base64"))
    recovery_keys = _coerce_strings(response.get("recovery_keys_base64"))
    return {
        "unseal_keys_b64": unseal_keys,
        "unseal_keys_hex": _coerce_strings(response.get("keys")),
        "unseal_shares": 1 if is_auto_unseal else body["secret_shares"],
        "unseal_threshold": 1 if is_auto_unseal else body["secret_threshold"],
        "recovery_keys_b64": recovery_keys,
        "recovery_keys_hex": _coerce_strings(response.get("recovery_keys"))
        or [_convert_to_hex(key) for key in recovery_keys],
        "recovery_keys_shares": body["recovery_shares"],
        "recovery_keys_threshold": body["recovery_threshold"],
        "root_token": str(response.get("root_token") or ""),
    }


def _coerce_strings(value: Any) -> list[str]:
    return [str(item) for item in value] if isinstance(value, list) else []


def _convert_to_hex(text: str) -> str:
    try:
        return b64decode(text).hex()
    except ValueError:
        return ""


def _print_init_status(context: Context) -> int:
    is_initialized = bool(context.call("", "GET", "sys/init").data().get("initialized"))
    if context.format != "table":
        print_value(context, {"Initialized": is_initialized})
    else:
        context.streams.print_line("Vault is initialized" if is_initialized else "Vault is not initialized")
    return OK if is_initialized else SERVER_ERROR


INIT: Final = Command(
    "[options]",
    """Initializes a server: generates its keys, splits the unseal key into shares, and prints them once.
With an auto-unseal seal the shares are recovery keys.

    $ vault operator init
    $ vault operator init -key-shares=3 -key-threshold=2""",
    _run_init,
    flags=(
        FORMAT,
        Flag(
            "consul-auto",
            "Nodes are not discovered through Consul; pass one node's address with -address.",
            kind="bool",
            compatibility="unsupported",
        ),
        Flag("consul-service", "It applies only to -consul-auto.", compatibility="ignored"),
        Flag(
            "key-shares",
            "Number of unseal key shares to generate.",
            kind="int",
            default="5",
            aliases=("n",),
            section=_COMMON_SECTION,
        ),
        Flag(
            "key-threshold",
            "Number of shares required to unseal.",
            kind="int",
            default="3",
            aliases=("t",),
            section=_COMMON_SECTION,
        ),
        Flag(
            "pgp-keys",
            "Comma-separated list of PGP public key files, one per share, used to encrypt the unseal keys.",
            kind="strings",
            section=_COMMON_SECTION,
        ),
        Flag("root-token-pgp-key", "A PGP public key file used to encrypt the root token.", section=_COMMON_SECTION),
        Flag(
            "status",
            "Only report whether the server is initialized: exit code 0 or 2.",
            kind="bool",
            section=_COMMON_SECTION,
        ),
        Flag(
            "recovery-shares",
            "Number of recovery key shares to generate.",
            kind="int",
            default="5",
            section=_RECOVERY_SECTION,
        ),
        Flag(
            "recovery-threshold",
            "Number of recovery shares required to authorize an operation.",
            kind="int",
            default="3",
            section=_RECOVERY_SECTION,
        ),
        Flag(
            "recovery-pgp-keys",
            "Comma-separated list of PGP public key files, one per share, used to encrypt the recovery keys.",
            kind="strings",
            section=_RECOVERY_SECTION,
        ),
        Flag(
            "recovery-unseal",
            "Let a threshold of recovery keys unseal, and decrypt snapshots, without any seal.",
            kind="bool",
            section=_RECOVERY_SECTION,
        ),
        Flag(
            "stored-shares",
            "Has no effect; accepted for compatibility.",
            kind="int",
            default="1",
            section=_RECOVERY_SECTION,
            is_hidden=True,
        ),
    ),
)
