"""`usage callers`, `paths`, `requests`, `growth` and `stale`."""

from collections.abc import Iterable
from typing import Any, Final

from strongroom_client.common.durations import SECOND
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.usage_reports import (
    LIMIT,
    build_report_fields,
    declare_since_flag,
    fetch_report,
    format_owner_name,
    format_period,
    format_time,
    print_report_warnings,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

PAGE_RESULTS_MAX: Final = 1000
"""The maximum number of results that the server returns in one response."""

FREQUENT_LOGINS_MIN: Final = 100
"""The minimum number of logins for a hint to reuse tokens. Fewer logins cause negligible load."""

_REQUEST_COLUMNS: Final = {"Requests": "requests", "Denied": "denied", "Over Quota": "over_quota"}
_COUNT_COLUMNS: Final = {
    **_REQUEST_COLUMNS,
    "Logins": "logins",
    "Tokens Created": "tokens_created",
    "Live Tokens": "live_tokens",
    "Live Secrets": "live_secrets",
}


def _format_counts(row: dict[str, Any], names: Iterable[str]) -> list[str]:
    """Format a row's numbers. An unknown one stays empty."""
    return ["" if row.get(name) is None else f"{row[name]:,}" for name in names]


def _report_callers(context: Context) -> int:
    data = fetch_report(context, "Error listing callers", "GET", "sys/usage/callers", build_report_fields(context))
    if context.format != "table":
        return print_value(context, data)
    callers = data["callers"]
    context.streams.print_line(
        f"{len(callers):,} of {format_count(data['total_callers'], 'caller')}{format_period(data)}:\n"
    )
    rows = [
        [caller["id"], format_owner_name(caller), *_format_counts(caller, _COUNT_COLUMNS.values())]
        for caller in callers
    ]
    context.streams.print_table(("ID", "Caller", *_COUNT_COLUMNS), rows)
    for caller in callers:
        if caller["logins"] >= FREQUENT_LOGINS_MIN and caller["requests"] <= 2 * caller["logins"]:
            hint = "logs in for almost every request. It should reuse its token, or use batch tokens."
            context.streams.print_line(f"\n{format_owner_name(caller)} {hint}")
    return OK


def _report_paths(context: Context) -> int:
    fields = build_report_fields(context) | {"caller": "".join(context.arguments)}
    data = fetch_report(context, "Error listing the busiest paths", "GET", "sys/usage/paths", fields)
    if context.format != "table":
        return print_value(context, data)
    context.streams.print_line(f"{format_count(data['totals']['requests'], 'request')}{format_period(data)}")
    for title, ranking in (("Mount", data["mounts"]), ("Path", data["paths"])):
        if ranking:
            rows = [[escape_controls(row["path"]), *_format_counts(row, _REQUEST_COLUMNS.values())] for row in ranking]
            context.streams.print_line("")
            context.streams.print_table((title, *_REQUEST_COLUMNS), rows)
    if hidden_count := data["totals"]["hidden"]:
        context.streams.print_stderr(f"This token may not see the paths of {format_count(hidden_count, 'request')}.")
    return OK


def _report_requests(context: Context) -> int:
    fields = {
        "interval": context.flags.get_string("interval"),
        "since": context.flags.get_int("since") // SECOND,
        "caller": "".join(context.arguments),
    }
    data = fetch_report(context, "Error reporting requests", "GET", "sys/usage/requests", fields)
    if context.format != "table":
        return print_value(context, data)
    return _print_series(context, data["series"], (*_REQUEST_COLUMNS, "Logins"))


def _print_series(context: Context, series: list[dict[str, Any]], titles: tuple[str, ...]) -> int:
    names = [title.lower().replace(" ", "_") for title in titles]
    rows = [[format_time(point["time"]), *_format_counts(point, names)] for point in series]
    context.streams.print_table(("From", *titles), rows)
    return OK


def _report_growth(context: Context) -> int:
    fields = build_report_fields(context) | ({"daily": "true"} if context.flags.get_bool("daily") else {})
    data = fetch_report(context, "Error reporting growth", "GET", "sys/usage/growth", fields)
    if context.format != "table":
        return print_value(context, data)
    if "series" in data:
        return _print_series(context, data["series"], ("Tokens", "Leases", "Secrets", "Entities"))
    context.streams.print_line(
        f"Changes{format_period(data)}:\n" if data["from"] else "No counts have been recorded yet.\n"
    )
    rows = [
        [
            group["kind"],
            escape_controls(group["path"]),
            f"{group['size']:,}",
            "" if group["change"] is None else f"{group['change']:+,}",
            f"{group['owner_share']:.0%} {format_owner_name(group['owner'])}" if group["owner"] else "",
        ]
        for group in data["groups"]
    ]
    context.streams.print_table(("Kind", "Path", "Number", "Change", "Newest Belong To"), rows)
    return OK


def _report_stale(context: Context) -> int:
    data = _fetch_stale_secrets(context)
    limit = context.flags.get_int("limit")
    if context.format != "table":
        print_value(context, data)
    elif data["results"]:
        never_read_text = f"none since {data['counting_began'][:10]}" if data["counting_began"] else "unknown"
        rows = [
            [
                escape_controls(secret["path"]),
                format_time(secret["updated_time"], ""),
                secret["last_read"] or never_read_text,
            ]
            for secret in data["results"]
        ]
        context.streams.print_table(("Path", "Updated", "Last Read"), rows)
    else:
        context.streams.print_line("No stale secrets are visible to this token.")
    if data["truncated"]:
        context.streams.print_stderr(f"Stopped after {format_count(limit, 'result')}. Use -limit=0 to see all.")
    return OK


def _fetch_stale_secrets(context: Context) -> dict[str, Any]:
    """Fetch pages until there are `-limit` results. A limit of 0 fetches all pages."""
    limit = context.flags.get_int("limit")
    results = list[dict[str, Any]]()
    cursor = ""
    query = {"days": str(context.flags.get_int("days")), "path": "".join(context.arguments)}
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            progress.show_count("Scanning secrets", len(results), "stale")
            page = {
                "after": cursor,
                "limit": str(min(PAGE_RESULTS_MAX, limit - len(results)) if limit else PAGE_RESULTS_MAX),
            }
            response = context.call("Error listing stale secrets", "GET", "sys/usage/stale", query=query | page)
            if not cursor:
                progress.clear()
                print_report_warnings(context, response)
            data = response.data()
            results, cursor = results + data["results"], data["next"]
            if not cursor or 0 < limit <= len(results):
                return {"counting_began": data["counting_began"], "results": results, "truncated": bool(cursor)}


CALLERS: Final = Command(
    "[options]",
    """Lists the callers with the most requests, logins and live leases. The IDs are those of
"lease owners". Needs sudo on sys/usage/callers.

    $ vault usage callers -since=1h""",
    _report_callers,
    flags=(FORMAT, LIMIT, declare_since_flag("24h")),
)
PATHS: Final = Command(
    "[options] [CALLER_ID]",
    """Lists the mounts and paths with the most requests, of all callers or of one from
"usage callers". It lists only those that the token may see, and needs sudo on sys/usage/paths.

    $ vault usage paths -since=15m""",
    _report_paths,
    flags=(
        FORMAT,
        Flag("limit", "Maximum number of mounts, and of paths, up to 1000.", kind="uint", default="10"),
        declare_since_flag("24h"),
    ),
    arguments_max=1,
)
REQUESTS: Final = Command(
    "[options] [CALLER_ID]",
    """Shows the numbers of requests, denials, rejections by quotas and logins over time, of all
callers or of one from "usage callers". Needs sudo on sys/usage/requests.

    $ vault usage requests -interval=day -since=168h""",
    _report_requests,
    flags=(
        FORMAT,
        Flag(
            "interval",
            'Length of each interval: "minute", "hour" or "day".',
            default="hour",
            choices=("minute", "hour", "day"),
        ),
        Flag(
            "since",
            "Length of the period. Default and maximum: 1h, 24h or 30 days, depending on -interval.",
            kind="duration",
        ),
    ),
    arguments_max=1,
)
GROWTH: Final = Command(
    "[options]",
    """Shows how the numbers of tokens, leases, KV secrets and entities have changed, and who
holds most of the new tokens and leases. Needs sudo on sys/usage/growth.

    $ vault usage growth -since=168h""",
    _report_growth,
    flags=(
        FORMAT,
        LIMIT,
        declare_since_flag("24h"),
        Flag("daily", "Show the totals of each day instead.", kind="bool"),
    ),
)
STALE: Final = Command(
    "[options] [PATH]",
    """Lists the KV secrets that were not read or written in the last -days days, in one mount or
folder, or in all mounts. An application with a cache may still depend on them. It lists only
secrets that the token may see, and needs sudo on sys/usage/stale.

    $ vault usage stale -days=365 secret/""",
    _report_stale,
    flags=(
        FORMAT,
        Flag("days", "Days without a read or write.", kind="uint", default="90"),
        Flag("limit", "Maximum number of results; 0 for all.", kind="uint", default="1000"),
    ),
    arguments_max=1,
)
