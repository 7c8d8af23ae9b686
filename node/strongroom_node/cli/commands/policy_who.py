"""`policy who` and `policy holders`: who may send a request, and where a policy is attached."""

import shlex
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.completion_names import list_names
from strongroom_node.cli.commands.usage_reports import (
    LIMIT,
    build_report_fields,
    declare_since_flag,
    fetch_report,
    format_owner_name,
    format_period,
    format_time,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.lookup import find_similar_names
from strongroom_node.cli.output import print_value


def _report_who_has_access(context: Context) -> int:
    operation, path = context.arguments
    fields = {"operation": operation, "path": path, **build_report_fields(context)}
    data = fetch_report(context, "Error finding who may send the request", "PUT", "sys/who", fields)
    if context.format != "table":
        return print_value(context, data)
    streams, totals = context.streams, data["totals"]
    if suggested_path := data.get("suggested_path"):
        streams.print_line(escape_controls(f"{path} is not an API path. Repeat the command with {suggested_path}"))
        return OK
    if data["policies"]:
        rows = [[policy["name"], str(policy["line"]), policy["path"], policy["access"]] for policy in data["policies"]]
        _print_table(context, ("Policy", "Line", "Path", "Access"), rows)
    else:
        folder = shlex.quote(data["path"].removesuffix("/") + "/")
        streams.print_line('No policy but "root" allows this request.')
        streams.print_line(escape_controls(f"If the path is a folder, run: strongroom policy review {folder}") + "\n")
    if data["holders"]:
        rows = [
            [_format_holder(holder), _format_policies(holder), holder["access"], *_format_usage(holder)]
            for holder in data["holders"]
        ]
        _print_table(context, ("Holder", "Policies", "Access", "Requests", "Last"), rows)
    if data["callers"]:
        rows = [[format_owner_name(caller), *_format_usage(caller)] for caller in data["callers"]]
        _print_table(context, ("Caller", "Requests", "Last"), rows)
    if data["has_usage"]:
        streams.print_line(f"{format_count(totals['callers'], 'caller')} sent this request{format_period(data)}.")
    _print_hidden_count(context, totals["hidden_holders"])
    if totals["holders"] > len(data["holders"]) or totals["callers"] > len(data["callers"]):
        streams.print_stderr("Not all holders and callers are listed. Raise -limit to see more.")
    return OK


def _list_policy_holders(context: Context) -> int:
    path = f"sys/policies/holders/{context.arguments[0]}"
    fields = {"limit": context.flags.get_int("limit")}
    data = fetch_report(context, "Error listing the holders", "GET", path, fields)
    _check_policy_exists(context, context.arguments[0], is_attached=any(data["totals"].values()))
    if context.format != "table":
        return print_value(context, data)
    if data["holders"]:
        _print_table(context, ("Holder", "Kind"), [[holder["path"], holder["kind"]] for holder in data["holders"]])
    elif not data["totals"]["hidden_holders"]:
        context.streams.print_line("No role, user, group or entity has a policy of this name.")
    _print_hidden_count(context, data["totals"]["hidden_holders"])
    if data["totals"]["holders"] > len(data["holders"]):
        context.streams.print_stderr("Not all holders are listed. Raise -limit to see more.")
    return OK


def _check_policy_exists(context: Context, name: str, *, is_attached: bool) -> None:
    """Raise CommandFailed for an unknown policy, or only warn if it has holders. Needs `list` on the policies."""
    names = list_names(context, "policies")
    if not names or name.lower() in names:
        return
    suggestion = "".join(f' Did you mean "{similar}"?' for similar in find_similar_names(name.lower(), names)[:1])
    message = escape_controls(f'The policy "{name}" does not exist.{suggestion}')
    if not is_attached:
        raise CommandFailed(message)
    context.streams.print_stderr(message)


def _print_hidden_count(context: Context, count: int) -> None:
    if count:
        context.streams.print_stderr(f"Not listed: {format_count(count, 'holder')} not visible to this token.")


def _print_table(context: Context, header: tuple[str, ...], rows: list[list[str]]) -> None:
    context.streams.print_table(header, [list(map(escape_controls, row)) for row in rows])
    context.streams.print_line()


def _format_holder(holder: dict[str, Any]) -> str:
    name: str = holder.get("name") or holder["path"]  # a server of the previous release sends only the path
    creators = holder.get("created_by")
    details = [holder.get("source"), creators and f"created by {creators}"]
    text = ", ".join(detail for detail in details if detail and detail != name)
    return f"{name} ({text})" if text else name


def _format_policies(holder: dict[str, Any]) -> str:
    groups = ", ".join(holder.get("via", ()))
    return ", ".join(holder["policies"]) + (groups and f" via {groups}")


def _format_usage(row: dict[str, Any]) -> list[str]:
    return ["" if row["requests"] is None else f"{row['requests']:,}", format_time(row["last_time"], "")]


WHO: Final = Command(
    "[options] OPERATION PATH",
    """Shows the policies that allow a request, the people, roles and tokens that hold
them, and the callers that sent it. OPERATION and PATH are those of "policy explain".
For a folder, use "policy review". Needs sudo on sys/who.

    $ vault policy who read secret/data/team/db""",
    _report_who_has_access,
    flags=(FORMAT, LIMIT, declare_since_flag("720h")),
    arguments_min=2,
    arguments_max=2,
)

HOLDERS: Final = Command(
    "[options] NAME",
    """Lists the roles, users, groups and entities that have a policy. Tokens that were created
with the policy directly are not listed. Needs sudo on sys/policies/holders/NAME.

    $ vault policy holders team""",
    _list_policy_holders,
    flags=(FORMAT, LIMIT),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("policies",),
)
