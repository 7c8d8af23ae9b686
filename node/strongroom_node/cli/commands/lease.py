"""`lease lookup`, `renew` and `revoke`."""

from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_secret


def _require_lease_id(context: Context) -> str:
    if not context.arguments:
        raise UsageFailed("Missing ID!")
    return context.arguments[0]


def _lookup_lease(context: Context) -> int:
    lease_id = _require_lease_id(context)
    response = context.call(f"error looking up lease id {lease_id}", "PUT", "sys/leases/lookup", {"lease_id": lease_id})
    return print_secret(context, response.envelope())


def _renew_lease(context: Context) -> int:
    # The two-argument form predates Vault 0.9.2: the second argument is the increment in seconds.
    lease_id = _require_lease_id(context)
    increment = context.flags.get_int("increment") // SECOND
    if len(context.arguments) == 2:
        if not context.arguments[1].isdigit():
            raise UsageFailed(f"Invalid increment: {context.arguments[1]}")
        increment = int(context.arguments[1])
    body = {"increment": increment, "lease_id": lease_id}
    return print_secret(context, context.call(f"Error renewing {lease_id}", "PUT", "sys/leases/renew", body).envelope())


def _revoke_lease(context: Context) -> int:
    flags = context.flags
    lease_id = context.arguments[0]
    is_prefix = flags.get_bool("prefix")
    is_forced = flags.get_bool("force")
    is_sync = flags.get_bool("sync")
    if is_forced and not is_prefix:
        raise UsageFailed("Specifying -force requires also specifying -prefix")
    if is_forced:
        context.streams.print_stderr(
            "Warning! Force-removing leases can cause Vault to become out of sync with\nsecret engines!",
        )
        context.call(
            f"Error force revoking leases with prefix {lease_id}", "PUT", f"sys/leases/revoke-force/{lease_id}"
        )
        context.streams.print_line(f"Success! Force revoked any leases with prefix: {lease_id}")
        return OK
    endpoint, description = ("revoke-prefix", "leases with prefix ") if is_prefix else ("revoke", "lease ")
    context.call(
        f"Error revoking {description}{lease_id}", "PUT", f"sys/leases/{endpoint}/{lease_id}", {"sync": is_sync}
    )
    if not is_sync:
        context.streams.print_line("All revocation operations queued successfully!")
    elif is_prefix:
        context.streams.print_line(f"Success! Revoked any leases with prefix: {lease_id}")
    else:
        context.streams.print_line(f"Success! Revoked lease: {lease_id}")
    return OK


LOOKUP: Final = Command(
    "[options] ID",
    """Shows when a lease was issued and when it expires.

    $ vault lease lookup database/creds/readonly/2f6a614c...""",
    _lookup_lease,
    flags=(FORMAT,),
    arguments_max=1,
)
RENEW: Final = Command(
    "[options] ID",
    """Extends a lease, so that its secret can be used for longer.

    $ vault lease renew -increment=1h database/creds/readonly/2f6a614c...""",
    _renew_lease,
    flags=(FORMAT, Flag("increment", "Requested TTL, counted from now.", kind="duration", aliases=("i",))),
    arguments_max=2,
)
REVOKE: Final = Command(
    "[options] ID",
    """Revokes a lease and its secret, or with -prefix all leases under a path.

    $ vault lease revoke database/creds/readonly/2f6a614c...
    $ vault lease revoke -prefix database/creds""",
    _revoke_lease,
    flags=(
        Flag(
            "force",
            "Delete the leases even if the secrets cannot be revoked; needs -prefix.",
            kind="bool",
            aliases=("f",),
        ),
        Flag("prefix", "Treat the argument as a lease ID prefix.", kind="bool"),
        Flag("sync", "Wait for the revocation to complete.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
