"""`version` and `version-history`."""

from typing import Final

from strongroom_client.response import sort_keys
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.table import align_columns
from strongroom_node.cli.output import print_value
from strongroom_node.cli.version import format_version_line

VERSION_HISTORY_NOTE: Final = """
Note:
Use of this command requires a server running Vault 1.10.0 or greater.
Version tracking was added in 1.9.0. Earlier versions have not been tracked.

"""


def _print_version(context: Context) -> int:
    context.streams.print_line(format_version_line())
    return OK


def _print_version_history(context: Context) -> int:
    response = context.call("Error listing version history", "GET", "sys/version-history", query={"list": "true"})
    data = response.data()
    keys = data.get("keys")
    info = data.get("key_info")
    if not isinstance(keys, list) or not isinstance(info, dict):
        context.streams.print_stderr("Invalid response returned from Vault.")
        return SERVER_ERROR
    if context.format != "table":
        return print_value(context, sort_keys(response.json()))
    rows = [["Version", "Installation Time", "Build Date"], ["-------", "-----------------", "----------"]]
    for key in keys:
        version_info = info.get(key)
        details = version_info if isinstance(version_info, dict) else {}
        rows.append([str(key), str(details.get("timestamp_installed") or ""), str(details.get("build_date") or "")])
    context.streams.print_stderr(VERSION_HISTORY_NOTE)
    context.streams.print_line(align_columns(rows, "  "))
    return OK


VERSION: Final = Command("", "Prints the version of this program.", _print_version, uses_api_client=False)
VERSION_HISTORY: Final = Command(
    "[options]",
    "Prints the versions the server has run, with their installation times.",
    _print_version_history,
    flags=(FORMAT,),
)
