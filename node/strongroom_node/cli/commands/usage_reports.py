"""Flags, requests and formatting shared by the commands that report on usage counters."""

from typing import Any, Final

from strongroom_client.common.durations import SECOND
from strongroom_client.response import Response
from strongroom_node.cli.context import Context
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_warnings
from strongroom_node.cli.progress import ProgressLine

LIMIT: Final = Flag("limit", "Maximum number of rows, up to 1000.", kind="uint", default="100")


def declare_since_flag(default: str) -> Flag:
    """Declare `-since`, which selects the period that a report covers."""
    return Flag("since", "Length of the period, at most 30 days.", kind="duration", default=default)


def build_report_fields(context: Context) -> dict[str, Any]:
    """Return the request fields for `-since` and `-limit`."""
    return {"since": context.flags.get_int("since") // SECOND, "limit": context.flags.get_int("limit")}


def fetch_report(context: Context, error_prefix: str, method: str, path: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Request a report, print its warnings to standard error, and return its data."""
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_elapsed_time("The server is preparing the report")
        if method == "GET":
            response = context.call(
                error_prefix, method, path, query={name: str(value) for name, value in fields.items()}
            )
        else:
            response = context.call(error_prefix, method, path, fields)
    print_report_warnings(context, response)
    return response.data()


def print_report_warnings(context: Context, response: Response) -> None:
    """Print a report's warnings.

    The warning "Counting began ..." says that the counters do not cover the whole period. It is printed as a note,
    because it appears for up to 30 days.
    """
    warnings: list[str] = response.json().get("warnings") or []
    notes = [warning for warning in warnings if warning.startswith("Counting began")]
    for note in notes:
        context.streams.print_stderr(escape_controls(f"Note: {note}"))
    print_warnings(context, [warning for warning in warnings if warning not in notes])


def format_owner_name(owner: dict[str, Any]) -> str:
    """Format the name of a caller or lease owner.

    The person or application is appended to a role name, because several entities can share a role.
    """
    name = owner["entity_display_name"]
    entity = f" ({name})" if owner["role"] and name else ""
    return escape_controls(owner["name"] + entity)


def format_time(time: str | None, default: str = "never") -> str:
    """Format an RFC 3339 time to the second."""
    return f"{time[:19]}Z" if time else default


def format_period(data: dict[str, Any]) -> str:
    """Return ` since TIME` for the period that a report covers, or "" if that is unknown."""
    return f" since {format_time(data['from'])}" if data["from"] else ""


def report_unlisted_requests(context: Context, hidden_count: int, unlisted_count: int) -> None:
    """Report how many requests are not listed.

    `hidden_count` counts the requests to paths that the token may not see. `unlisted_count` includes them.
    """
    if hidden_count:
        context.streams.print_stderr(
            f"Not evaluated: {format_count(hidden_count, 'request')} to paths not visible to this token."
        )
    if unlisted_count > hidden_count:
        context.streams.print_stderr(
            f"Not listed: {format_count(unlisted_count - hidden_count, 'more request')}. Raise -limit to see more."
        )
