"""`operator generate-root`: generate a root token with a threshold of key shares."""

import secrets
import string
from base64 import b64decode
from typing import Any, Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.key_shares import resolve_key_share
from strongroom_node.cli.commands.pgp_keys import read_key
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.formats.table import align_columns
from strongroom_node.cli.output import print_value
from strongroom_node.cli.streams import StdinNotTerminal

OTP_LENGTH_DEFAULT: Final = 28
STATUS_KEYS: Final = (
    "nonce",
    "started",
    "progress",
    "required",
    "complete",
    "encoded_token",
    "encoded_root_token",
    "pgp_fingerprint",
    "otp",
    "otp_length",
)
OTP_GENERATED_NOTICE: Final = (
    "A One-Time-Password has been generated for you and is shown in the OTP field. You will need this value to decode "
    "the resulting root token, so keep it safe."
)
NOT_STARTED_MESSAGE: Final = (
    'No root generation is in progress. Start a root generation by running "{program} operator generate-root -init". '
)
OTP_LENGTH_HINT: Final = (
    "If starting root generation using the OTP method and generating your own OTP, the length of the OTP string needs "
    "to be {length} characters in length."
)
NO_TERMINAL_MESSAGE: Final = """An error occurred attempting to ask for the unseal key. The raw error message is
shown below, but usually this is because you attempted to pipe a value into the
command or you are executing outside of a terminal (tty). If you want to pipe
the value, pass "-" as the argument to read from stdin. The raw error was:  {error}"""


def _select_api_path(context: Context) -> str:
    """Return the API path for the requested kind of token."""
    if context.flags.get_bool("dr-token"):
        return "sys/replication/dr/secondary/generate-operation-token"
    return "sys/generate-recovery-token" if context.flags.get_bool("recovery-token") else "sys/generate-root"


def _run_generate_root(context: Context) -> int:
    flags = context.flags
    if flags.get_bool("generate-otp"):
        return _generate_otp(context)
    if flags.get_string("decode"):
        return _print_decoded_token(context)
    if flags.get_bool("cancel"):
        context.call("Error canceling root token generation", "DELETE", f"{_select_api_path(context)}/attempt")
        context.streams.print_line("Success! Root token generation canceled (if it was started)")
        return OK
    if flags.get_bool("init"):
        return _start_attempt(context)
    if flags.get_bool("status"):
        return _print_status(context, _read_attempt(context))
    return _submit_share(context)


def _read_attempt(context: Context) -> Body:
    return context.call("Error getting root generation status", "GET", f"{_select_api_path(context)}/attempt").data()


def _generate_otp(context: Context) -> int:
    try:
        length = int(_read_attempt(context).get("otp_length") or OTP_LENGTH_DEFAULT)
    except CommandFailed:  # an OTP can be generated without a server
        length = OTP_LENGTH_DEFAULT
    alphabet = string.ascii_letters + string.digits
    otp = "".join(secrets.choice(alphabet) for _ in range(min(length, 256)))
    if context.format != "table":
        return print_value(context, {"otp": otp, "otp_length": length})
    context.streams.print_raw(otp)
    return OK


def _print_decoded_token(context: Context) -> int:
    encoded_token = context.streams.resolve_argument(context.flags.get_string("decode"))
    otp = context.flags.get_string("otp")
    if not otp:
        raise UsageFailed("Missing otp: use -otp to supply it")
    try:
        token = decode_token(encoded_token, otp)
    except ValueError as error:
        raise UsageFailed(f"Error decoding root token: {error}") from error
    if context.format != "table":
        return print_value(context, {"token": token})
    context.streams.print_line(token)
    return OK


def decode_token(encoded: str, otp: str) -> str:
    """Decode a root token: unpadded base64, XORed with the one-time password. Raises ValueError."""
    padded = encoded + "=" * (-len(encoded) % 4)
    try:
        masked_token = b64decode(padded, validate=True)
    except ValueError as error:
        raise ValueError("error decoding base64'd token: illegal base64 data") from error
    key = otp.encode()
    if len(masked_token) != len(key):
        raise ValueError(
            f"error xoring token: length of byte slices is not equivalent: {len(masked_token)} != {len(key)}"
        )
    return bytes(a ^ b for a, b in zip(masked_token, key, strict=True)).decode("utf-8", "replace")


def _start_attempt(context: Context) -> int:
    flags = context.flags
    body: Body = {"otp": flags.get_string("otp")}
    if flags.get_string("pgp-key"):
        body = {"pgp_key": read_key("pgp-key", flags.get_string("pgp-key"))}
    status = context.call(
        "Error initializing root generation", "PUT", f"{_select_api_path(context)}/attempt", body
    ).data()
    if context.format == "table" and status.get("otp"):
        context.streams.print_stderr(wrap_text(OTP_GENERATED_NOTICE, 0))
    return _print_status(context, status)


def _submit_share(context: Context) -> int:
    status = _read_attempt(context)
    if not status.get("started"):
        hint = wrap_text(NOT_STARTED_MESSAGE.format(program=context.program).strip(), 0)
        length = status.get("otp_length") or OTP_LENGTH_DEFAULT
        raise UsageFailed(f"{hint}\n{wrap_text(OTP_LENGTH_HINT.format(length=length), 0)}")
    nonce = context.flags.get_string("nonce")
    key = read_share(context, format_go_value(status.get("nonce", "")))
    if not context.arguments:
        nonce = format_go_value(status.get("nonce", ""))
    if not nonce:
        raise UsageFailed("Missing nonce value: specify it with the -nonce flag")
    body = {"key": key, "nonce": nonce}
    return _print_status(
        context, context.call("Error posting unseal key", "PUT", f"{_select_api_path(context)}/update", body).data()
    )


def read_share(context: Context, nonce: str) -> str:
    """Read a key share from the argument, standard input or a hidden prompt. Raises UsageFailed."""
    if context.arguments:
        return resolve_key_share(context.streams, context.arguments[0].strip())
    if context.flags.get_bool("non-interactive"):
        raise UsageFailed("Refusing to read from stdin with -non-interactive specified; specify the key as an argument")
    context.streams.print_stderr(f"Operation nonce: {nonce}")
    try:
        return context.streams.prompt_hidden("Unseal Key (will be hidden): ").strip()
    except StdinNotTerminal as error:
        raise UsageFailed(NO_TERMINAL_MESSAGE.format(error=error)) from error


def _print_status(context: Context, status: Body) -> int:
    if context.format != "table":
        return print_value(context, {key: status[key] for key in STATUS_KEYS if key in status})
    rows: list[tuple[str, str]] = [
        ("Nonce", format_go_value(status.get("nonce", ""))),
        ("Started", format_go_value(bool(status.get("started")))),
        ("Progress", f"{format_go_value(status.get('progress', 0))}/{format_go_value(status.get('required', 0))}"),
        ("Complete", format_go_value(bool(status.get("complete")))),
    ]
    rows += [(title, format_go_value(status[key])) for key, title in _select_optional_rows(status)]
    context.streams.print_line(align_columns(rows))
    return OK


def _select_optional_rows(status: Body) -> list[tuple[str, str]]:
    has_token = bool(status.get("encoded_token"))
    titles: list[tuple[str, Any]] = [
        ("pgp_fingerprint", "PGP Fingerprint"),
        ("encoded_token", "Encoded Token"),
        ("encoded_root_token", "" if has_token else "Root Token"),
        ("otp", "OTP"),
        ("otp_length", "OTP Length"),
    ]
    return [(key, title) for key, title in titles if title and status.get(key)]


_OPTIONS: Final = (
    Flag("cancel", "Cancel the root token generation in progress.", kind="bool"),
    Flag("decode", 'Decode this encoded token with -otp; "-" reads it from standard input.'),
    Flag("dr-token", "Generate a DR operation token on a secondary, instead of a root token.", kind="bool"),
    Flag("generate-otp", "Generate a one-time password for -init.", kind="bool"),
    Flag("init", "Start a root token generation.", kind="bool"),
    Flag("nonce", "Nonce of the attempt, which every key holder must provide."),
    Flag("otp", "The one-time password used to encode and decode the token."),
    Flag("pgp-key", "A file with a PGP public key to encrypt the token with, instead of -otp."),
    Flag("recovery-token", "Generate a token for recovery mode.", kind="bool"),
    Flag("status", "Show the progress of the attempt.", kind="bool"),
)
GENERATE_ROOT: Final = Command(
    "[options] [KEY]",
    """Generates a root token once a threshold of key holders have submitted their keys.

    $ vault operator generate-root -init
    $ vault operator generate-root
    $ vault operator generate-root -decode=... -otp=...""",
    _run_generate_root,
    flags=(FORMAT, *_OPTIONS),
    arguments_max=1,
)
