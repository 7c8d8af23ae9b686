"""`secrets restore`."""

from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value

_API_PATH: Final = "sys/trash/mounts"


def _restore_mount(context: Context) -> int:
    flags = context.flags
    if not context.arguments:
        if any(map(flags.is_set, ("accessor", "to", "yes"))):
            raise UsageFailed("Specify the PATH at which the secrets engine was disabled")
        return _list_trash(context)
    path = context.arguments[0].strip("/")
    if not path:
        raise UsageFailed("The path is empty")
    error_prefix = f"Error restoring {path}/"
    is_table = context.format == "table"
    is_confirmed = flags.get_bool("yes")
    body = {"accessor": flags.get_string("accessor"), "to": flags.get_string("to")}
    plan = context.call(error_prefix, "PUT", f"{_API_PATH}/{path}", {**body, "dry_run": True}).data()
    if is_table:
        subject = f"the {plan['type']} secrets engine that was disabled at {plan['disabled_time'][:19]}Z"
        context.streams.print_line(escape_controls(f"Plan: restore {subject} to {plan['to']}."))
    if is_confirmed:
        context.call(error_prefix, "PUT", f"{_API_PATH}/{path}", {**body, "accessor": plan["accessor"]})
    if not is_table:
        print_value(context, {**plan, "applied": is_confirmed})
    elif is_confirmed:
        context.streams.print_line(escape_controls(f"Success! Restored the secrets engine at: {plan['to']}"))
    else:
        context.streams.print_line("To apply the plan, run the command again with -yes.")
    return OK if is_confirmed else PENDING  # exit code 2: the plan was printed but not applied


def _list_trash(context: Context) -> int:
    data = context.call("Error listing disabled secrets engines", "GET", _API_PATH).data()
    if context.format != "table":
        return print_value(context, data)
    rows = [
        [escape_controls(mount["path"]), mount["type"], mount["accessor"]]
        + [f"{mount[name][:19]}Z" for name in ("disabled_time", "expire_time")]
        for mount in data["mounts"]
    ]
    if rows:
        context.streams.print_table(("Path", "Type", "Accessor", "Disabled", "Expires"), rows)
    else:
        reason = "" if data["undo_window"] else " The server has no undo_window, so disabling an engine is permanent."
        context.streams.print_line(f"No secrets engine can be restored.{reason}")
    return OK


RESTORE: Final = Command(
    "[options] [PATH]",
    """Restores a secrets engine that was disabled within the server's undo_window, with its data
and settings. Its leases stay revoked. Without PATH, lists the engines that can be
restored. Without -yes, the command prints its plan and exits with 2.

    $ vault secrets restore -yes secret/""",
    _restore_mount,
    flags=(
        FORMAT,
        Flag("accessor", "Selects one of several engines that were disabled at PATH."),
        Flag("to", "Restore it at this path instead."),
        Flag("yes", "Restore it after printing the plan.", kind="bool"),
    ),
    arguments_max=1,
)
