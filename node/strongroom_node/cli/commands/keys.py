"""`operator rotate` and `operator key-status`."""

from datetime import datetime
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.formats.table import align_columns
from strongroom_node.cli.output import print_value


def _read_key_status(context: Context) -> Body:
    data = context.call("Error reading key status", "GET", "sys/key-status").data()
    return {key: data[key] for key in ("term", "install_time", "encryptions") if key in data}


def _print_key_status(context: Context, status: Body) -> int:
    if context.format != "table":
        return print_value(context, status)
    rows = [
        ("Key Term", format_go_value(status.get("term"))),
        ("Install Time", _format_timestamp(str(status.get("install_time") or ""))),
        ("Encryption Count", format_go_value(status.get("encryptions", 0))),
    ]
    context.streams.print_line(align_columns(rows))
    return OK


def _format_timestamp(text: str) -> str:
    """Convert an RFC 3339 timestamp to Go's RFC 822 layout: "23 Nov 26 19:29 UTC"."""
    without_fraction, _, _ = text.partition(".")
    try:
        parsed = datetime.strptime(without_fraction.removesuffix("Z") + "+0000", "%Y-%m-%dT%H:%M:%S%z")
    except ValueError:
        return text
    return parsed.strftime("%d %b %y %H:%M UTC")


def _show_key_status(context: Context) -> int:
    return _print_key_status(context, _read_key_status(context))


def _rotate_key(context: Context) -> int:
    context.call("Error rotating key", "PUT", "sys/rotate")
    status = _read_key_status(context)
    if context.format == "table":
        context.streams.print_line("Success! Rotated key\n")
    return _print_key_status(context, status)


KEY_STATUS: Final = Command(
    "[options]",
    "Shows the term, install time and encryption count of the active encryption key.",
    _show_key_status,
    flags=(FORMAT,),
)
ROTATE: Final = Command(
    "[options]",
    ("Rotates the encryption key, without downtime. New writes use the new key; existing data stays readable."),
    _rotate_key,
    flags=(FORMAT,),
)
