"""`print token`."""

from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK


def _print_token(context: Context) -> int:
    context.streams.print_line(context.resolve_token())
    return OK


TOKEN: Final = Command(
    "",
    "Prints the current token, from the environment or the token helper.",
    _print_token,
    uses_api_client=False,
)
