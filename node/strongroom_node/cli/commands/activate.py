"""`operator activate`: end the hold after a recovery, a takeover or a restore."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.output import print_response_warnings, print_value

_STATE_PATH: Final = "sys/takeover"
_ACTIVATE_PATH: Final = "sys/takeover/activate"
_PRECONDITION: Final = "This cannot be undone. The old cluster must be stopped for good, and this must be no rehearsal."


def _activate(context: Context) -> int:
    flags = context.flags
    mount = flags.get_string("mount").strip("/")
    if flags.is_provided("mount") and not mount:  # an unset shell variable must not activate the whole cluster
        raise UsageFailed("-mount is empty")
    if context.create_client().settings.namespace.strip("/") not in {"", "root"}:
        raise UsageFailed(
            "The hold belongs to the root namespace. Unset -namespace or VAULT_NAMESPACE."
            " To activate one mount of a namespace, use -mount=NAMESPACE/PATH"
        )
    is_dry_run = flags.get_bool("output-policy") or flags.get_bool("output-curl-string")
    hold = {} if is_dry_run else _read_hold(context)
    if hold.get("state") == "active":
        if context.format != "table":
            return print_value(context, {"applied": False, "state": "active", "activated_at": hold["activated_at"]})
        context.streams.print_line(f"The cluster has been active since {hold['activated_at']}. Nothing was changed.")
        return OK
    confirm_plan(context, [*(_list_mount_steps(mount) if mount else _list_cluster_steps(hold)), _PRECONDITION])
    path = f"{_ACTIVATE_PATH}/{mount}" if mount else _ACTIVATE_PATH
    print_response_warnings(context, context.call("Error activating", "PUT", path, {}))
    if mount:
        message = f"{mount}/ is active. The rest of the cluster is still on hold."
        return report_success(context, message, {"state": "held", "mount": f"{mount}/"})
    message = f'The cluster is active. Check its backups with "{context.program} operator backup status".'
    return report_success(context, message, {"state": "active"})


def _read_hold(context: Context) -> Body:
    """Return the hold's state and report, or nothing if the token may not read them, which activation does not need."""
    try:
        return context.call("Error reading the hold", "GET", _STATE_PATH, is_wrapped=False).data()
    except CommandFailed as error:
        if error.is_not_found:
            raise CommandFailed(
                "This cluster is not on hold: no recovery, takeover or restore created it. Check VAULT_ADDR."
            ) from error
        if error.status != 403:
            raise
        return {}


def _list_cluster_steps(hold: Body) -> list[str]:
    since = f", which began at {hold['converted_at']}" if hold else ""
    lease_count = sum(hold.get("due", {}).get("expired_leases", {}).values())
    lease_count += hold.get("revoked", {}).get("later_leases", 0)
    leases = f", starting with {format_count(lease_count, 'lease')} in the report" if lease_count else ""
    return [
        f"End the cluster's hold{since}.",
        f"Revoke the old cluster's credentials in external systems as they expire{leases}.",
        "Resume rotations, secret sync, webhooks and scheduled backups.",
    ]


def _list_mount_steps(mount: str) -> list[str]:
    return [
        f"End the hold of {mount}/, which then revokes and rotates the old cluster's credentials.",
        "End the possibility of a takeover's catch-up.",
    ]


ACTIVATE: Final = Command(
    "[options]",
    """Ends the hold after "operator recover", "operator takeover", or the restore of another cluster's
snapshot. On hold, the cluster serves clients, but revokes and rotates none of the old cluster's
credentials, and uploads no backup.

Activation cannot be undone. First stop the old cluster for good, and never activate a rehearsal.

Print the plan:

    $ vault operator activate

Activate the cluster:

    $ vault operator activate -yes

Activate only one mount:

    $ vault operator activate -mount=database -yes

Exit codes: 0 active, 1 usage error, 2 plan printed or error.""",
    _activate,
    flags=(FORMAT, YES, Flag("mount", "Activate only this mount. Its path includes any namespace and auth/.")),
)
