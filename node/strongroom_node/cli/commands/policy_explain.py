"""The `policy explain` command: show why policies allow or deny a request."""

import textwrap
from typing import Any, Final

from strongroom_client.common.durations import SECOND
from strongroom_client.decoding import decode_document
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.usage_reports import (
    LIMIT,
    build_report_fields,
    fetch_report,
    format_owner_name,
    format_period,
    format_time,
    report_unlisted_requests,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls, format_table
from strongroom_node.cli.output import print_value
from strongroom_node.cli.streams import read_file

EXIT_DENIED: Final = 3
"""The exit code for a denied request; 1 and 2 mean that the command itself failed."""

_SKIP_REASONS: Final = {"expired": "expired", "template": "no template value"}


def _explain_request(context: Context) -> int:
    if context.flags.is_provided("since"):
        return _explain_denials(context)
    if len(context.arguments) < 2:
        raise UsageFailed(f"Not enough arguments (expected 2, got {len(context.arguments)})")
    if context.flags.is_provided("limit"):
        raise UsageFailed("-limit requires -since")
    data = context.call("Error explaining the request", "PUT", "sys/explain", _build_body(context)).data()
    if context.format == "table":
        _print_explanation(context, data)
    else:
        print_value(context, data)
    return OK if data.get("allowed") else EXIT_DENIED


def _explain_denials(context: Context) -> int:
    if context.arguments or any(context.flags.is_provided(flag.name) for flag in _REQUEST_FLAGS):
        raise UsageFailed(
            "-since explains the denials of all callers, and cannot be combined with a request, token or policy"
        )
    data = fetch_report(context, "Error explaining denials", "GET", "sys/usage/denials", build_report_fields(context))
    if context.format != "table":
        return print_value(context, data)
    print_line, totals = context.streams.print_line, data["totals"]
    print_line(f"{format_count(totals['requests'], 'request was', 'requests were')} denied{format_period(data)}.")
    for denial in data["denials"]:
        request = f"{denial['operation']} {denial['path']}"
        times = f"{format_count(denial['requests'], 'time')}, last at {format_time(denial['last_time'])}"
        print_line("\n" + escape_controls(f"{format_owner_name(denial['caller'])}: {request} ({times})"))
        print_line(
            escape_controls(f"    {'Not denied by the current policies. ' * denial['allowed']}{denial['summary']}")
        )
        if denial["suggested_rule"]:
            print_line(textwrap.indent(denial["suggested_rule"], "    "))
    hidden_count = totals["hidden"]  # requests to paths that the caller's token may not see
    unlisted_count = totals["requests"] - sum(denial["requests"] for denial in data["denials"])
    report_unlisted_requests(context, hidden_count, unlisted_count)
    return OK


def _build_body(context: Context) -> dict[str, Any]:
    flags, (operation, path, *pairs) = context.flags, context.arguments
    body: dict[str, Any] = {"operation": operation, "path": path}
    if pairs:
        body["parameters"] = parse_data(pairs, context.streams)
    if flags.is_provided("request-wrap-ttl"):
        body["wrap_ttl"] = flags.get_int("request-wrap-ttl") // SECOND
    for name in ("accessor", "entity-id", "remote-address"):
        if flags.is_provided(name):
            body[name.replace("-", "_")] = flags.get_string(name)
    if flags.is_provided("token-file"):
        body["token"] = read_text(context, flags.get_string("token-file")).strip()
    if flags.is_provided("policy"):
        body["policies"] = flags.get_list("policy")
    if flags.is_provided("proposed"):
        body["proposed_policies"] = {
            name: read_text(context, file) for name, file in flags.get_pairs("proposed").items()
        }
    return body


def read_text(context: Context, path: str) -> str:
    """Return the text of a file, or of standard input for "-". Raises CommandFailed."""
    try:
        return context.streams.read_text() if path == "-" else decode_document(read_file(path), path)
    except ValueError as error:
        raise CommandFailed(f"Error reading {path}: {error}", 1) from error


def _print_explanation(context: Context, data: dict[str, Any]) -> None:
    print_line = context.streams.print_line
    print_line(escape_controls(data["summary"]))
    rows = [_format_rule(rule, "decides") for rule in data["rules"]]
    condition_rules = data.get("condition_rules", [])
    overridden_rules = [rule for rule in data["overridden_rules"] if rule not in condition_rules]
    rows += [_format_rule(rule, "adds a condition") for rule in condition_rules if rule not in data["rules"]]
    rows += [_format_rule(rule, "overridden") for rule in overridden_rules]
    rows += [_format_rule(rule, _SKIP_REASONS.get(rule["reason"], rule["reason"])) for rule in data["skipped_rules"]]
    if rows:
        print_line("\n" + format_table(("Policy", "Line", "Path", "Capabilities", "Effect"), rows))
    elif data["reason"] == "no_rule":
        print_line(escape_controls(f"Policies: {', '.join(data['policies']) or 'none'}"))
    if overridden_rules and not data["allowed"]:
        print_line("\nOnly the most specific matching path applies.")
    for hint in data["hints"]:
        print_line("\n" + escape_controls(hint))
    if data["suggested_rule"]:
        print_line("\nThis rule allows the request and changes nothing else:\n")
        print_line(textwrap.indent(data["suggested_rule"], "    "))


def _format_rule(rule: dict[str, Any], effect: str) -> list[str]:
    path = rule["path"] if rule["path"] == rule["resolved_path"] else f"{rule['path']} = {rule['resolved_path']}"
    return [
        escape_controls(rule["policy"]),
        str(rule["line"]),
        escape_controls(path),
        ", ".join(rule["capabilities"]),
        effect,
    ]


_REQUEST_FLAGS: Final = (
    Flag("accessor", "Explain for the token with this accessor."),
    Flag("entity-id", "Explain for a token of this entity, with the policies of the entity and its groups."),
    Flag("policy", "Explain for a token with this policy. May be repeated.", kind="strings", completion="policies"),
    Flag("proposed", "NAME=FILE: evaluate the file in place of the stored policy. May be repeated.", "key=value"),
    Flag("remote-address", "Check this client address against the token's bound CIDRs."),
    Flag("request-wrap-ttl", "The response wrapping TTL of the explained request.", kind="duration"),
    Flag("token-file", 'Explain for the token in this file, or from standard input with "-".'),
)

EXPLAIN: Final = Command(
    "[options] OPERATION PATH [K=V...]",
    """Explains why policies allow or deny a request, without sending it, and suggests a rule
that allows it. OPERATION is read, list, scan, write, create, update, patch or delete.
PATH and the parameters are those of "read" and "write". The exit code is 0 if the
request is allowed, and 3 if it is denied or needs approval or MFA.

    $ vault policy explain read secret/data/team/db
    $ vault policy explain write pki/issue/web common_name=example.com

Explaining the request of another token, entity or policy needs sudo on sys/explain:

    $ vault policy explain -policy=app -proposed=app=app.hcl list secret/metadata/team

With -since, it explains the most frequent recent denials of all callers instead. This
needs sudo on sys/usage/denials:

    $ vault policy explain -since=24h""",
    _explain_request,
    flags=(
        FORMAT,
        *_REQUEST_FLAGS,
        Flag("since", "Explain the denials of this period, such as 24h.", kind="duration"),
        LIMIT,
    ),
    arguments_max=UNLIMITED,
)
