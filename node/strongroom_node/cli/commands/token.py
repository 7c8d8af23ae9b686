"""`token lookup`, `renew`, `revoke` and `capabilities`."""

from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.output import print_secret, print_value

ACCESSOR: Final = Flag("accessor", "The argument is an accessor, not a token.", kind="bool")


def _lookup_token(context: Context) -> int:
    error_prefix = "Error looking up token"
    is_accessor = context.flags.get_bool("accessor")
    if is_accessor and not context.arguments:
        raise UsageFailed("Not enough arguments with -accessor (expected 1, got 0)")
    if not context.arguments:
        return print_secret(context, context.call(error_prefix, "GET", "auth/token/lookup-self").envelope())
    argument = context.arguments[0].strip()
    if is_accessor:
        response = context.call(error_prefix, "POST", "auth/token/lookup-accessor", {"accessor": argument})
    else:
        response = context.call(error_prefix, "POST", "auth/token/lookup", {"token": argument})
    return print_secret(context, response.envelope())


def _renew_token(context: Context) -> int:
    error_prefix = "Error renewing token"
    increment = context.flags.get_int("increment") // SECOND
    target = context.arguments[0].strip() if context.arguments else None
    if target is None:
        response = context.call(error_prefix, "PUT", "auth/token/renew-self", {"increment": increment})
    elif context.flags.get_bool("accessor"):
        response = context.call(
            error_prefix, "POST", "auth/token/renew-accessor", {"accessor": target, "increment": increment}
        )
    else:
        response = context.call(error_prefix, "PUT", "auth/token/renew", {"increment": increment, "token": target})
    auth = response.json().get("auth")
    if context.flags.get_bool("fail-if-not-fulfilled") and auth and int(auth.get("lease_duration") or 0) < increment:
        raise CommandFailed(
            "Token renewal completed with capped duration, failing the command because of --fail-if-not-fulfilled", 1
        )
    return print_secret(context, response.envelope())


def _check_revoke_arguments(context: Context) -> None:
    """Raise UsageFailed if the flags and arguments of `token revoke` conflict."""
    flags = context.flags
    count = len(context.arguments)
    mode = flags.get_string("mode")
    is_accessor = flags.get_bool("accessor")
    if flags.get_bool("self") and count:
        raise UsageFailed(f"Too many arguments with -self (expected 0, got {count})")
    if not flags.get_bool("self") and count != 1:
        amount = "Too many" if count else "Not enough"
        raise UsageFailed(f"{amount} arguments (expected 1 or -self, got {count})")
    if flags.get_bool("self") and (is_accessor or mode):
        raise UsageFailed(f"Cannot use -self with {'-accessor' if is_accessor else '-mode'}")
    if is_accessor and mode in {"orphan", "path"}:
        raise UsageFailed(f"Cannot use -accessor with -mode={mode}")
    if mode not in {"", "orphan", "path"}:
        raise UsageFailed(f"Invalid mode: {mode}")


def _revoke_token(context: Context) -> int:
    _check_revoke_arguments(context)
    flags = context.flags
    arguments = [argument.strip() for argument in context.arguments]
    mode = flags.get_string("mode")
    is_accessor = flags.get_bool("accessor")
    is_self = flags.get_bool("self")
    error_prefix = "Error revoking token"
    if is_self:
        context.call(error_prefix, "PUT", "auth/token/revoke-self")
    elif is_accessor:
        context.call(error_prefix, "POST", "auth/token/revoke-accessor", {"accessor": arguments[0]})
    elif mode == "path":
        context.call(error_prefix, "PUT", f"sys/leases/revoke-prefix/{arguments[0]}")
    else:
        path = "auth/token/revoke-orphan" if mode else "auth/token/revoke"
        context.call(error_prefix, "PUT", path, {"token": arguments[0]})
    context.streams.print_line("Success! Revoked token (if it existed)")
    return OK


def _show_capabilities(context: Context) -> int:
    *token, path = context.arguments
    error_prefix = "Error listing capabilities"
    if context.flags.get_bool("accessor"):
        if not token:
            raise UsageFailed("Not enough arguments with -accessor (expected 2, got 1)")
        response = context.call(error_prefix, "POST", "sys/capabilities-accessor", {"accessor": token[0], "path": path})
    elif token:
        response = context.call(error_prefix, "POST", "sys/capabilities", {"token": token[0], "path": path})
    else:
        response = context.call(error_prefix, "POST", "sys/capabilities-self", {"path": path})
    capabilities = response.data().get("capabilities")
    names = sorted(str(name) for name in capabilities) if isinstance(capabilities, list) else []
    if context.format != "table":
        return print_value(context, names)
    context.streams.print_line(", ".join(names))
    return OK


LOOKUP: Final = Command(
    "[options] [TOKEN | ACCESSOR]",
    """Shows a token's properties. Without an argument, it looks up the current token.

    $ vault token lookup
    $ vault token lookup -accessor 9793c9b3-e04a-46f3-e7b8-748d7da248da""",
    _lookup_token,
    flags=(*OUTPUT, ACCESSOR),
    arguments_max=1,
)
RENEW: Final = Command(
    "[options] [TOKEN]",
    """Renews a token. Without an argument, it renews the current token.

    $ vault token renew -increment=30m""",
    _renew_token,
    flags=(
        FORMAT,
        ACCESSOR,
        Flag("increment", "Requested TTL, counted from now.", kind="duration", aliases=("i",)),
        Flag("fail-if-not-fulfilled", "Exit with 1 if the new TTL is shorter than -increment.", kind="bool"),
    ),
    arguments_max=1,
)
REVOKE: Final = Command(
    "[options] [TOKEN | ACCESSOR]",
    """Revokes a token, and its child tokens and leases unless -mode=orphan is given.

    $ vault token revoke -self
    $ vault token revoke -accessor 9793c9b3-e04a-46f3-e7b8-748d7da248da""",
    _revoke_token,
    flags=(
        ACCESSOR,
        Flag(
            "mode",
            '"orphan" does not revoke child tokens; "path" revokes every token created below a path.',
            choices=("orphan", "path"),
        ),
        Flag("self", "Revoke the current token.", kind="bool"),
    ),
    arguments_max=UNLIMITED,
)
CAPABILITIES: Final = Command(
    "[options] [TOKEN | ACCESSOR] PATH",
    """Shows a token's capabilities on a path. TOKEN defaults to the current token.

    $ vault token capabilities secret/data/app""",
    _show_capabilities,
    flags=(FORMAT, ACCESSOR),
    arguments_min=1,
    arguments_max=2,
)
