"""`path-help`."""

from typing import Final

from strongroom_client.request import clean_path, encode_json
from strongroom_client.response import sort_keys
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT


def _print_path_help(context: Context) -> int:
    path = clean_path(context.arguments[0])
    response = context.call("Error retrieving help", "GET", path, query={"help": "1"})
    body = response.json()
    if context.format == "table":
        context.streams.print_line(str(body.get("help") or "").strip())
    else:
        context.streams.print_line(encode_json(sort_keys(body.get("openapi"))).decode())
    return OK


PATH_HELP: Final = Command(
    "[options] PATH",
    """Prints the server's help for a path.

    $ vault path-help transit
    $ vault path-help auth/token/create""",
    _print_path_help,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
