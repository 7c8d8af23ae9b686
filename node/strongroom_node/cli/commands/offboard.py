"""`identity offboard`: disable a person, revoke what they hold, and report what they still know."""

import time
from typing import Any, Final

from strongroom_client.response import Body
from strongroom_node.cli.audit_logs.reader import warn_uncovered
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan
from strongroom_node.cli.commands.usage_reports import format_time
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings, print_value
from strongroom_node.cli.progress import ProgressLine

POLL_INTERVAL_SECONDS: Final = 1.0

_REVOKED_KINDS: Final = {"tokens": "token", "child_tokens": "child token", "leases": "leased secret"}
_WITHDRAWN_KINDS: Final = {
    "shares": "share",
    "wrapped_responses": "wrapped response",
    "requests": "open request",
    "approvals": "approval",
}
_SELF_WARNING: Final = "WARNING! This offboards you: your token will stop working, and you cannot undo that yourself."


def _offboard(context: Context) -> int:
    flags = context.flags
    is_dry_run = flags.get_bool("dry-run")
    if is_dry_run and flags.get_bool("yes"):
        raise UsageFailed("-dry-run and -yes exclude each other")
    path = f"sys/offboard/{_find_entity_id(context)}"
    # The report can take seconds, which must not delay the revocation.
    plan = _fetch_plan(context, path, has_report=is_dry_run)
    if plan["is_self"]:
        context.streams.print_stderr(_SELF_WARNING)
        if flags.get_bool("yes") and not flags.get_bool("force"):
            raise UsageFailed("To offboard yourself, add -force")
    steps = _list_steps(plan)
    if is_dry_run:
        if context.format != "table":
            return print_value(context, {"applied": False, "plan": steps, **plan})
        context.streams.print_line("Plan:" + "".join(f"\n  - {escape_controls(step)}" for step in steps))
        _print_report(context, plan)
        return OK
    confirm_plan(context, steps)
    return _apply_plan(context, path, plan)


def _find_entity_id(context: Context) -> str:
    """Return the ID of the entity that the argument names. Raises CommandFailed or UsageFailed."""
    name = context.arguments[0]
    mount = context.flags.get_string("mount").strip("/").removeprefix("auth/")
    if context.flags.get_bool("id"):
        if mount or not name.replace("-", "").replace(".", "").isalnum():
            raise UsageFailed("-id needs an entity ID as the argument, and excludes -mount")
        return name
    if not name.strip("/"):
        raise UsageFailed("The name must not be empty")
    if mount:
        accessor = context.call("Error reading the auth method", "GET", f"sys/auth/{mount}").data()["accessor"]
        body = {"alias_name": name, "alias_mount_accessor": accessor}
        response = context.call("Error looking up the entity", "PUT", "identity/lookup/entity", body)
        if response.status == 204:
            raise CommandFailed(
                f'No entity has the login "{escape_controls(name)}" at auth/{escape_controls(mount)}/. '
                "If its user was deleted, give the entity's name without -mount, or its ID with -id"
            )
        return str(response.data()["id"])
    try:
        return str(context.call("Error reading the entity", "GET", f"identity/entity/name/{name}").data()["id"])
    except CommandFailed as error:
        if not error.is_not_found:
            raise
        hint = "To find it by a login name, add -mount with the auth method's path"
        raise CommandFailed(f'No entity is named "{escape_controls(name)}". {hint}') from None


def _fetch_plan(context: Context, path: str, *, has_report: bool) -> Body:
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_elapsed_time("Building the report" if has_report else "Searching tokens and leases")
        return context.call("Error reading the plan", "GET", path, query={"report": str(has_report).lower()}).data()


def _list_steps(plan: Body) -> list[str]:
    def list_counts(nouns: dict[str, str]) -> str:
        counts = plan["holdings"]
        return ", ".join(
            f"any {noun}s" if counts[kind] is None else format_count(counts[kind], noun) for kind, noun in nouns.items()
        )

    names = ", ".join(token["display_name"] for token in plan.get("surviving_tokens", ()))
    return [
        f"Disable the entity {plan['display_name']} ({plan['entity_id']})",
        f"Revoke {list_counts(_REVOKED_KINDS)}, and their own batch tokens; enabling the entity does not restore them",
        f"Withdraw {list_counts(_WITHDRAWN_KINDS)}",
        "Keep any orphan tokens that they created" + (names and f": {names}"),
    ]


def _apply_plan(context: Context, path: str, plan: Body) -> int:
    is_self = plan["is_self"]
    report = _fetch_plan(context, path, has_report=True) if is_self else None  # while the token still works
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_elapsed_time("Revoking")
        response = context.call("Error offboarding", "PUT", path, {"force": context.flags.get_bool("force")})
        state = response.data()["state"]
        while state == "revoking" and not is_self:
            time.sleep(POLL_INTERVAL_SECONDS)
            error_prefix = "The entity is disabled and the server continues to revoke, but its status is unknown"
            state = context.call(error_prefix, "GET", f"{path}/status").data()["state"]
    print_response_warnings(context, response)
    exit_code = PENDING if state == "revoking" else OK
    if context.format == "table":
        name = escape_controls(plan["display_name"])
        context.streams.print_line(
            f"{name} is disabled, and the server continues to revoke."
            if state == "revoking"
            else f"Success! Offboarded {name}. The server revokes the leased secrets in the background."
        )
        context.streams.flush()
    report = report or _fetch_plan(context, path, has_report=True)
    if context.format == "table":
        _print_report(context, report)
    else:
        print_value(context, {"applied": True, **report, "state": state, "holdings": plan["holdings"]})
    return exit_code


def _print_report(context: Context, report: Body) -> None:
    if steps := report["next_steps"]:
        lines = (f"\n  {number}. {escape_controls(step)}" for number, step in enumerate(steps, 1))
        context.streams.print_line("\nWhat to do:" + "".join(lines))
    secrets = [
        [row["path"], _format_status(row), format_time(row["last_time"]), _format_optional_time(row["updated_time"])]
        for row in report["secrets_to_rotate"]
    ]
    _print_section(context, "Secrets to rotate", ("Path", "Status", "Last Access", "Last Changed"), secrets)
    credentials = [
        [row["kind"], row["path"], format_time(row["last_time"]), row["lease_id"] or "n/a"]
        for row in report["surviving_credentials"]
    ]
    _print_section(context, "Credentials that may outlive them", ("Kind", "Path", "Created", "Lease ID"), credentials)
    if requests := report["requests_to_review"]:
        rows = [[row["operation"], row["path"], format_time(row["last_time"])] for row in requests]
        _print_section(context, "Requests to review", ("Operation", "Path", "Last Request"), rows)
    limitations = "".join(f"\n  - {escape_controls(text)}" for text in report["limitations"])
    context.streams.print_line(f"\nWhat this report cannot see:{limitations}")
    warn_uncovered(context, report["uncovered"])


def _format_status(row: Body) -> str:
    known_keys = f" (known: {', '.join(row['keys'])})" if row.get("keys") else ""
    source = f" (seen at {row['source']})" if row.get("source") else ""
    return f"{row.get('status', 'unknown')}{known_keys}{source}"


def _format_optional_time(value: Any) -> str:
    return format_time(value) if value else "unknown"


def _print_section(context: Context, title: str, columns: tuple[str, ...], rows: list[list[str]]) -> None:
    context.streams.print_line(f"\n{title}:" if rows else f"\n{title}: none found.")
    if rows:
        context.streams.print_table(columns, [[escape_controls(cell) for cell in row] for row in rows])


OFFBOARD: Final = Command(
    "[options] NAME",
    """Disables a person's entity, revokes its tokens and leases, and withdraws its shares and
requests. It then reports the secrets to rotate and the credentials that outlive the person.
Repeating the command is safe. Needs sudo on sys/offboard/*.

    $ vault identity offboard -mount=userpass -yes ann""",
    _offboard,
    flags=(
        FORMAT,
        Flag("dry-run", "Print the plan and the report, and change nothing.", kind="bool"),
        Flag("force", "Allow offboarding yourself.", kind="bool"),
        Flag("id", "NAME is the entity's ID.", kind="bool"),
        Flag("mount", "NAME is a login name at this auth method.", completion="auth-methods"),
        YES,
    ),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("entities",),
)
