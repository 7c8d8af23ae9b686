"""Confirmation for commands that print a plan and apply it only with `-yes`."""

from collections.abc import Sequence
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value

YES: Final = Flag("yes", "Apply the plan. Without it, print the plan and exit with 2.", kind="bool")


def confirm_plan(context: Context, steps: Sequence[str]) -> None:
    """Print a plan. Without `-yes`, stop the command by raising CommandFailed with no message.

    Do nothing with `-output-curl-string` or `-output-policy`.
    """
    flags, streams = context.flags, context.streams
    if flags.get_bool("output-curl-string") or flags.get_bool("output-policy"):
        return
    if context.format == "table":
        streams.print_line("Plan:" + "".join(f"\n  - {escape_controls(step)}" for step in steps))
        streams.flush()
    if flags.get_bool("yes"):
        return
    if context.format == "table":
        streams.print_line("To apply the plan, run the command again with -yes.")
    else:
        print_value(context, {"applied": False, "plan": list(steps)})
    raise CommandFailed("", PENDING)  # exit code 2: the plan awaits confirmation


def report_success(context: Context, message: str, data: Body | None = None) -> int:
    """Print the success `message`, or `data` if the output format is not a table."""
    if context.format != "table":
        return print_value(context, {"applied": True, **(data or {})})
    context.streams.print_line(f"Success! {escape_controls(message)}")
    return OK
