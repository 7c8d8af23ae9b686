"""What the commands that report on usage counters share."""

from typing import Any, Final

from strongroom_client.durations import SECOND
from strongroom_node.cli.context import Context
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings

LIMIT: Final = Flag("limit", "Maximum number of rows, up to 1000.", kind="uint", default="100")


def declare_since(default: str) -> Flag:
    """Declare the flag that selects the period."""
    return Flag("since", "Length of the period, at most 30 days.", kind="duration", default=default)


def read_period(context: Context) -> dict[str, Any]:
    """Return the request fields for `-since` and `-limit`."""
    return {"since": context.flags.get_int("since") // SECOND, "limit": context.flags.get_int("limit")}


def fetch_report(context: Context, doing: str, method: str, path: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Request a report, print its warnings to standard error, and return its data."""
    if method == "GET":
        response = context.call(doing, method, path, query={name: str(value) for name, value in fields.items()})
    else:
        response = context.call(doing, method, path, fields)
    print_response_warnings(context, response)
    return response.data()


def format_owner_name(owner: dict[str, Any]) -> str:
    """Name a caller or lease owner. Several entities can share a role, so the entity is added to one."""
    entity = f" ({owner['entity_name']})" if owner["role"] and owner["entity_name"] else ""
    return escape_controls(owner["name"] + entity)


def format_time(time: str | None, absent: str = "never") -> str:
    """Format an RFC 3339 time to the second."""
    return f"{time[:19]}Z" if time else absent


def format_period(data: dict[str, Any]) -> str:
    """Return ` since TIME` for the period that a report covers, or "" if that is unknown."""
    return f" since {format_time(data['from'])}" if data["from"] else ""


def report_omitted(context: Context, hidden: int, unlisted: int) -> None:
    """Tell how many requests are not listed. `unlisted` includes the hidden ones."""
    if hidden:
        context.streams.print_stderr(f"{hidden:,} requests were not evaluated: this token may not see their paths.")
    if unlisted > hidden:
        context.streams.print_stderr(f"{unlisted - hidden:,} more requests are not listed. Raise -limit to see them.")
