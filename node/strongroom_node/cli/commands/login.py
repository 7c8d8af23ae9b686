"""`login`: obtain a token and store it for later commands."""

from typing import Final

from strongroom_client.environment import get_variable
from strongroom_client.errors import ClientError
from strongroom_client.request import DryRun
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands import login_mfa
from strongroom_node.cli.commands.credentials import LoginCredentials, LoginFailed
from strongroom_node.cli.commands.login_methods import METHODS
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_strings
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import OUTPUT, Flag
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.output import get_secret_field, print_secret

UNKNOWN_METHOD_MESSAGE: Final = (
    'Unknown auth method: {method}. Use "{program} auth list" to see the complete list of auth methods. '
    "Additionally, some auth methods are only available via the HTTP API."
)
TOKEN_VARIABLE_WARNING: Final = (
    "WARNING! The VAULT_TOKEN environment variable is set! The value of this variable will take precedence; "
    "if this is unwanted please unset VAULT_TOKEN or update its value accordingly."
)
NOT_STORED_NOTICE: Final = (
    "The token was not stored in token helper. Set the VAULT_TOKEN environment variable or pass the token below "
    "with each request to Vault."
)
STORE_FAILED_NOTICE: Final = "Authentication was successful, but the token was not persisted."
TOKEN_DISPLAYED_NOTICE: Final = " The resulting token is shown below for your records."
SUCCESS_MESSAGE: Final = (
    "Success! You are now authenticated. The token information displayed below is already stored in the token "
    'helper. You do NOT need to run "{program} login" again. Future Vault requests will automatically use this token.'
)
SUCCESS_NOT_STORED_MESSAGE: Final = "Success! You are now authenticated. The token information is displayed below."


def _run_login(context: Context) -> int:
    flags = context.flags
    method = flags.get_string("method")
    login_method = METHODS.get(method)
    if login_method is None:
        raise UsageFailed(wrap_text(UNKNOWN_METHOD_MESSAGE.format(method=method, program=context.program), 0))
    context.client_cache.stop_reusing_connections()  # the OIDC callback is a GET that must not be repeated
    client = context.create_client()
    credentials = _parse_credentials(context, method)
    is_token_only = flags.get_bool("token-only")
    should_store = not (flags.get_bool("no-store") or is_token_only)
    try:
        secret = login_method.authenticate(client, credentials)
        if secret is not None and secret.wrap_info is not None and should_store:
            secret = _unwrap_login(client, secret)
        if secret is not None:
            secret = login_mfa.complete_mfa(context, client, secret, credentials.prompt)
    except DryRun:
        raise
    except (LoginFailed, ClientError) as error:
        raise CommandFailed(f"Error authenticating: {error}") from error
    if secret is None or (secret.auth is None and secret.wrap_info is None):
        raise CommandFailed("Vault returned a token, but no further information is known about it.", SERVER_ERROR)
    if login_mfa.requires_mfa(secret):
        return print_secret(context, secret)
    if should_store and not _store_token(context, secret):
        _print_login(context, secret, is_token_only=False, is_stored=None)
        return SERVER_ERROR
    if (
        not should_store
        and secret.auth is not None
        and not (is_token_only or flags.get_string("field") or context.format != "table")
    ):
        context.streams.print_stderr(wrap_text(NOT_STORED_NOTICE, 0) + "\n")
    return _print_login(context, secret, is_token_only=is_token_only, is_stored=should_store)


def _parse_credentials(context: Context, method: str) -> LoginCredentials:
    arguments = list(context.arguments)
    if method == "token" and arguments[:1] in (["-"], ["token=-"]):
        arguments[0] = f"token={context.streams.read_text().strip()}"
    elif method == "token" and arguments and "=" not in arguments[0]:
        arguments[0] = f"token={arguments[0]}"
    try:
        values = parse_strings(arguments, context.streams)
    except UsageFailed as error:
        text = str(error).replace("Failed to parse K=V data", "Error parsing configuration", 1)
        raise UsageFailed(text) from error
    path = context.flags.get_string("path").strip("/") or values.pop("mount", "").strip("/") or method
    is_non_interactive = context.flags.get_bool("non-interactive")
    return LoginCredentials(
        path,
        values,
        context.environment,
        None if is_non_interactive else context.streams.prompt_hidden,
        context.streams.print_stderr,
    )


def _unwrap_login(client: SyncClient, secret: ResponseEnvelope) -> ResponseEnvelope | None:
    """Unwrap a wrapped login response, so that the client token can be stored."""
    token = str((secret.wrap_info or {}).get("token") or "")
    return client.with_token(token).call("PUT", "sys/wrapping/unwrap").envelope()


def _store_token(context: Context, secret: ResponseEnvelope) -> bool:
    """Store the token with the token helper. On failure, print the error and return False."""
    token = str((secret.auth or {}).get("client_token") or "")
    if not token:
        return True
    try:
        context.load_token_helper().store(token)
        context.client_cache.invalidate()
    except ClientError as error:
        token_notice = "" if context.flags.get_bool("no-print") else TOKEN_DISPLAYED_NOTICE
        context.streams.print_stderr(
            f"Error storing token: {error}\n\n{wrap_text(STORE_FAILED_NOTICE + token_notice, 0)}\n"
        )
        return False
    if get_variable(context.environment, "TOKEN"):
        context.streams.print_stderr(wrap_text(TOKEN_VARIABLE_WARNING, 0) + "\n")
    return True


def _print_login(context: Context, secret: ResponseEnvelope, *, is_token_only: bool, is_stored: bool | None) -> int:
    """Print the result of a login. `is_stored` is None if a storage failure has already been reported."""
    if is_token_only:
        context.streams.print_raw(str(get_secret_field(secret, "token" if secret.auth else "wrapping_token") or ""))
        return OK
    if context.flags.get_bool("no-print"):
        return OK
    if (
        context.format == "table"
        and secret.auth is not None
        and is_stored is not None
        and not context.flags.get_string("field")
    ):
        text = (SUCCESS_MESSAGE if is_stored else SUCCESS_NOT_STORED_MESSAGE).format(program=context.program)
        context.streams.print_line(wrap_text(text, 0) + "\n")
    return print_secret(context, secret)


LOGIN: Final = Command(
    "[options] [AUTH K=V...]",
    """Authenticates to the server and stores the token for later commands.

Without -method, the argument is a token. If you omit it, the command prompts for the
token and does not echo it. Other methods take key=value arguments. If the login needs a
passkey, the command opens a browser.

    $ vault login
    $ vault login -method=userpass username=ann
    $ vault login -method=ldap -path=corp username=ann""",
    _run_login,
    flags=(
        *OUTPUT,
        Flag("method", "The type of auth method, such as userpass.", default="token", choices=tuple(METHODS)),
        Flag("no-print", "Store the token without printing it.", kind="bool"),
        Flag("no-store", "Print the token without storing it.", kind="bool"),
        Flag("path", "Mount path of the auth method; defaults to its type.", completion="auth-methods"),
        Flag("token-only", "Print only the token, and do not store it.", kind="bool"),
    ),
    arguments_max=UNLIMITED,
)
