"""`operator finalize-upgrade`: raise the storage format, which ends the possibility of a rollback."""

from collections.abc import Iterator
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.output import print_value
from strongroom_node.cli.output_policy import format_policy

_PATH: Final = "sys/storage/finalize-upgrade"


def _finalize_upgrade(context: Context) -> int:
    if context.flags.get_bool("output-policy"):
        context.streams.print_line(format_policy({"sys/ha-status": ["read"], _PATH: ["create", "update", "sudo"]}))
        return OK
    if not context.flags.get_bool("output-curl-string"):
        status = context.call("Error reading the storage format", "GET", "sys/ha-status", is_wrapped=False).data()
        state = status.get("storage_format")
        if state is None:
            raise CommandFailed("This server reports no storage format. Check VAULT_ADDR.")
        if state["current"] >= state["latest"]:
            return _report_nothing_to_do(context, state)
        confirm_plan(context, list(_list_steps(state)))
    state = context.call("Error finalizing the upgrade", "PUT", _PATH, {}, is_wrapped=False).data()
    return report_success(context, f"The upgrade is final, with storage format {state['current']}.", state)


def _list_steps(state: Body) -> Iterator[str]:
    yield f"Raise the storage format from {state['current']} to {state['latest']}, which new features need."
    yield f"This cannot be undone: the cluster can no longer be rolled back to {state['rollback_version']}."
    if state["waiting_for"]:
        yield f"It fails while it waits for: {', '.join(state['waiting_for'])}."


def _report_nothing_to_do(context: Context, state: Body) -> int:
    if context.format != "table":
        return print_value(context, {"applied": False, **state})
    rollback = f" A rollback to {state['rollback_version']} stays possible." if state["rollback_possible"] else ""
    context.streams.print_line(
        f"The cluster already has storage format {state['current']}, the latest of its active node. Nothing was"
        f" changed.{rollback}"
    )
    return OK


FINALIZE_UPGRADE: Final = Command(
    "[options]",
    """Completes an upgrade by raising the storage format. Until then, the cluster can be rolled back to
the previous release, and features that need the new format are rejected. Every node must be running
the new release. With two sites, run this at both, and at the secondary first.

Print the plan:

    $ vault operator finalize-upgrade

Raise the format, which cannot be undone:

    $ vault operator finalize-upgrade -yes

Exit codes: 0 the cluster has the latest format, 1 usage error, 2 plan printed or error.""",
    _finalize_upgrade,
    flags=(FORMAT, YES),
)
