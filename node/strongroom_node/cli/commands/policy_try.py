"""`policy try`: replay recent requests against a proposed policy, and show which decisions would change."""

from collections import Counter
from contextlib import suppress
from typing import Any, Final

from strongroom_node.cli.audit_logs.reader import warn_uncovered
from strongroom_node.cli.audit_logs.requests import read_audited_requests
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.policy_explain import EXIT_DENIED, read_text
from strongroom_node.cli.commands.usage_reports import (
    LIMIT,
    build_report_fields,
    declare_since_flag,
    fetch_report,
    format_owner_name,
    format_period,
    format_time,
    report_unlisted_requests,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls, format_table
from strongroom_node.cli.lookup import find_similar_names
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

BATCH_SIZE: Final = 500
"""The number of audited requests in one batch: half of the server's limit, so that long paths fit into the body."""

_ERROR_PREFIX: Final = "Error trying the policy"
_EFFECT_LABELS: Final = {
    "denied": "newly denied",
    "unknown": "undetermined",
    "allowed": "newly allowed",
}


def _try_policy(context: Context) -> int:
    flags, (name, *files) = context.flags, context.arguments
    if bool(files) == flags.get_bool("delete"):
        raise UsageFailed("Specify either a file with the new policy or -delete")
    if flags.get_bool("new") and flags.get_bool("delete"):
        raise UsageFailed("-new cannot be combined with -delete")
    if flags.is_provided("audit") and flags.is_provided("since"):
        raise UsageFailed("-audit evaluates whole files, and cannot be combined with -since")
    text = read_text(context, files[0]) if files else ""
    if files and not text.strip():
        raise UsageFailed(f"{files[0]} is empty. To try deleting the policy, use -delete")
    proposal = {"proposed_policies": {name: text}}
    if flags.is_provided("audit"):
        data = _try_on_audit_logs(context, proposal)
    else:
        data = fetch_report(context, _ERROR_PREFIX, "PUT", "sys/policies/try", proposal | build_report_fields(context))
    if context.format != "table":
        print_value(context, data)
    else:
        _print_changes(context, name, data)
    warn_uncovered(context, data.get("uncovered", []))
    for row in data["lifted_conditions"]:
        conditions = " and ".join(row["conditions"])
        context.streams.print_stderr(
            escape_controls(f'The policy would no longer require {conditions} for "{row["path"]}".')
        )
    if data.get("unknown_policies") and not flags.get_bool("new"):
        # `is_held` means that a role, user, group, entity or token references the policy.
        is_attached = bool(data["totals"]["requests"] or data["unknown_policies"][0]["is_held"])
        context.streams.print_stderr(escape_controls(_describe_unknown_policy(context, name, is_attached=is_attached)))
        if not is_attached:
            return EXIT_DENIED
    return EXIT_DENIED if any(data["totals"][total] for total in ("denied", "unknown", "hidden")) else OK


def _describe_unknown_policy(context: Context, name: str, *, is_attached: bool) -> str:
    """Return the warning that a policy does not exist, with a similar name if the token may list the policies."""
    text = f'The policy "{name}" does not exist{"" if is_attached else ", and is not attached to anything"}.'
    with suppress(CommandFailed):
        names = context.call(_ERROR_PREFIX, "GET", "sys/policies/acl", query={"list": "true"}).data()["keys"]
        text += "".join(
            f' Did you mean "{similar_name}"?' for similar_name in find_similar_names(name.lower(), names)[:1]
        )
    return text if context.flags.get_bool("delete") else f"{text} If it is new, add -new."


def _try_on_audit_logs(context: Context, proposal: dict[str, Any]) -> dict[str, Any]:
    """Evaluate the requests of audit logs in batches.

    The `callers` total is omitted, because a caller that appears in two batches would be counted twice.
    """
    requests, start_time, uncovered = read_audited_requests(context, context.flags.get_list("audit"))
    totals: Counter[str] = Counter()
    changes: list[dict[str, Any]] = []
    with ProgressLine(context.streams.stderr) as progress:
        for offset in range(0, len(requests), BATCH_SIZE):
            progress.show_count("Evaluating", offset, "requests", len(requests))
            fields = {**proposal, "requests": requests[offset : offset + BATCH_SIZE], "limit": BATCH_SIZE}
            data = context.call(_ERROR_PREFIX, "PUT", "sys/policies/try", fields).data()
            totals.update(data["totals"])
            changes += data["changes"]
    del totals["callers"]
    changes.sort(key=lambda change: (list(_EFFECT_LABELS).index(change["effect"]), -change["requests"]))
    report = {"from": start_time, "totals": dict(totals), "changes": changes[: context.flags.get_int("limit")]}
    report |= {name: data.get(name, []) for name in ("unknown_policies", "lifted_conditions")}
    return report | {"uncovered": uncovered}


def _print_changes(context: Context, name: str, data: dict[str, Any]) -> None:
    print_line, totals = context.streams.print_line, data["totals"]
    print_line(
        escape_controls(
            f'Callers with "{name}" sent {format_count(totals["requests"], "request")}{format_period(data)}.'
        )
    )
    print_line(", ".join(f"{totals[effect]:,} {text}" for effect, text in _EFFECT_LABELS.items()) + ".")
    if data["changes"]:
        print_line()
        rows = [
            [
                change["effect"],
                format_owner_name(change["caller"]),
                escape_controls(f"{change['operation']} {change['path']}"),
                f"{change['requests']:,}",
                format_time(change["last_time"], ""),
                escape_controls(change["summary"]),
            ]
            for change in data["changes"]
        ]
        print_line(format_table(("Effect", "Caller", "Request", "Times", "Last", "Reason"), rows))
    unlisted_count = sum(totals[effect] for effect in _EFFECT_LABELS) - sum(
        change["requests"] for change in data["changes"]
    )
    report_unlisted_requests(context, totals["hidden"], totals["hidden"] + unlisted_count)


TRY: Final = Command(
    "[options] NAME [PATH]",
    """Shows which recent requests would be denied or allowed if a policy had the rules in a
file, or in standard input with "-". It changes nothing. The exit code is 3 if a request
would be denied, or could not be decided or evaluated, or if the policy does not exist
and is not attached to anything. Needs sudo on sys/policies/try, and update on the policy.

    $ vault policy try app app.hcl
    $ vault policy try -delete -audit=audit.log legacy""",
    _try_policy,
    flags=(
        FORMAT,
        Flag(
            "audit",
            "Evaluate the requests in this JSON audit log and its rotated or compressed files. May be repeated.",
            kind="strings",
        ),
        Flag("delete", "Try deleting the policy.", kind="bool"),
        LIMIT,
        Flag("new", "Allow a policy name that does not exist yet.", kind="bool"),
        declare_since_flag("720h"),
    ),
    arguments_min=1,
    arguments_max=2,
    argument_completions=("policies", "files"),
)
