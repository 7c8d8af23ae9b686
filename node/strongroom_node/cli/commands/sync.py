"""`sync add`, `remove`, `status`, `pause` and `resume`."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from strongroom_client.request import clean_path
from strongroom_client.response import Body, Response
from strongroom_node.cli.bulk import Call, open_job
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.kv_path import MOUNT, resolve_kv_path
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.commands.sync_destinations import (
    API_PATH,
    is_failed,
    list_destinations,
    parse_destination,
    read_associations,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value, print_warnings
from strongroom_node.cli.progress import ProgressLine


def _resolve_secrets(context: Context, arguments: Sequence[str]) -> list[dict[str, str]]:
    """Return the request fields that identify each secret. With `-mount`, this also works for a disabled mount."""
    secrets = []
    mounts: list[str] = []
    for argument in arguments:
        if argument.endswith("/"):
            raise UsageFailed(f"{argument} is a folder; specify each secret individually")
        path = clean_path(argument)
        if mount := clean_path(context.flags.get_string("mount")):
            secrets.append({"mount": mount, "secret_name": path})
            continue
        if not (mount := next((known for known in mounts if path.startswith(f"{known}/")), "")):
            mount = resolve_kv_path(context._replace(arguments=[argument])).mount
            mounts.append(mount)
        secrets.append({"mount": mount, "secret_name": path[len(mount) :].strip("/")})
    return secrets


def _format_secret(secret: Body) -> str:
    return f"{secret['mount']}/{secret['secret_name']}"


def _print_sync_statuses(context: Context, entries: list[Body]) -> int:
    """Print the status of secrets at their destinations. Return 2 if a delivery has failed."""
    if context.format != "table":
        print_value(context, entries)
    elif entries:
        rows = [
            [
                entry["destination"],
                _format_secret(entry),
                entry.get("external_name", "-"),
                entry["sync_status"],
                f"{entry['updated_at'][:19]}Z",
            ]
            for entry in entries
        ]
        header = ("Destination", "Secret", "Remote Name", "Status", "Updated")
        context.streams.print_table(header, [[escape_controls(cell) for cell in row] for row in rows])
        errors = (
            f"{_format_secret(entry)} at {entry['destination']}: {entry['error']}"
            for entry in entries
            if entry.get("error")
        )
        for error in dict.fromkeys(errors):
            context.streams.print_stderr(escape_controls(error))
    else:
        context.streams.print_line("No secrets are synced.")
    return SERVER_ERROR if any(map(is_failed, entries)) else OK


def _change_associations(context: Context, action: str) -> int:
    destination = parse_destination(context.arguments[0])
    secrets = _resolve_secrets(context, context.arguments[1:])
    if action == "remove":
        confirm_plan(
            context,
            [f"Stop syncing {_format_secret(secret)}, and delete its copy at {destination}." for secret in secrets],
        )
    entries: list[Body] = []
    warnings: list[str] = []
    failures: list[CommandFailed] = []
    for secret, result in _send_changes(context, destination, action, secrets):
        if isinstance(result, CommandFailed):
            failures.append(result)
            continue
        associations = list(result.data()["associated_secrets"].values())
        if not associations:
            failures.append(CommandFailed(f"{_format_secret(secret)} is not synced to {destination}"))
        entries += [entry | {"destination": destination} for entry in associations]
        if (envelope := result.envelope()) is not None and not any(map(is_failed, associations)):
            warnings += envelope.warnings or ()
    print_warnings(context, list(dict.fromkeys(warnings)))
    code = _print_sync_statuses(context, entries) if entries else OK
    for failure in failures[:-1]:
        context.streams.print_stderr(str(failure))
    if failures:
        raise failures[-1]
    return code


def _send_changes(
    context: Context, destination: str, action: str, secrets: Sequence[Body]
) -> list[tuple[Body, Response | CommandFailed]]:
    """Return each secret with its result, in order. Stop after a failure that the other secrets would have too."""
    path = f"{API_PATH}/{destination}/associations/{action}"
    verb = "adding" if action == "set" else "removing"
    results: list[tuple[Body, Response | CommandFailed]] = []
    with open_job(context) as bulk:
        for group in bulk.split(secrets, "Syncing" if action == "set" else "Removing", "secrets"):
            calls = [Call(f"Error {verb} {_format_secret(secret)}", "PUT", path, secret) for secret in group]
            group_results = dict(bulk.try_group(calls))
            results += [(secret, group_results[index]) for index, secret in enumerate(group)]
            if any(
                isinstance(each, CommandFailed) and each.status not in {400, 403} for each in group_results.values()
            ):
                break
    return results


def _show_status(context: Context) -> int:
    selected_destinations = [parse_destination(argument) for argument in context.arguments]
    if argument := context.flags.get_string("secret"):
        [secret] = _resolve_secrets(context, [argument])
        error_prefix = f"Error reading the status of {_format_secret(secret)}"
        data = context.call(error_prefix, "GET", "sys/sync/associations/destinations", query={**secret}).data()
        statuses = data["associated_destinations"]
        return _print_sync_statuses(
            context,
            [
                {"destination": key, **secret, **entry}
                for key, entry in statuses.items()
                if key in (selected_destinations or statuses)
            ],
        )
    destinations = selected_destinations or list_destinations(context)
    entries: list[Body] = []
    with ProgressLine(context.streams.stderr) as progress:
        for count, destination in enumerate(destinations):
            progress.show_count("Reading", count, "destinations", len(destinations))
            entries += [entry | {"destination": destination} for entry in read_associations(context, destination)]
    return _print_sync_statuses(context, entries)


def _set_paused(context: Context, *, is_paused: bool) -> int:
    context.call(
        f"Error {'pausing' if is_paused else 'resuming'} sync", "PUT", "sys/sync/config", {"disabled": is_paused}
    )
    message = "Paused sync in all namespaces. Changes stay queued." if is_paused else "Resumed sync."
    return report_success(context, message, {"disabled": is_paused})


_MOUNT: Final = MOUNT._replace(
    help="Mount path of the KV engine. If omitted, each secret's path must start with its mount."
)

ADD: Final = Command(
    "[options] TYPE/NAME SECRET...",
    """Starts syncing KV v2 secrets to a destination, or resyncs them. The token must be able
to read them. Prints their status, and exits with 2 if one has failed.

    $ vault sync add aws-sm/shop secret/shop/db secret/shop/api""",
    partial(_change_associations, action="set"),
    flags=(FORMAT, _MOUNT),
    arguments_min=2,
    arguments_max=UNLIMITED,
)
REMOVE: Final = Command(
    "[options] TYPE/NAME SECRET...",
    """Stops syncing secrets to a destination, and deletes their copies there.

    $ vault sync remove -yes aws-sm/shop secret/shop/db""",
    partial(_change_associations, action="remove"),
    flags=(FORMAT, _MOUNT, YES),
    arguments_min=2,
    arguments_max=UNLIMITED,
)
STATUS: Final = Command(
    "[options] [TYPE/NAME...]",
    """Prints the status of the synced secrets, at the given destinations or at all of them.
Exits with 2 if a delivery has failed, and prints its cause.

    $ vault sync status aws-sm/shop
    $ vault sync status -secret=secret/shop/db""",
    _show_status,
    flags=(FORMAT, _MOUNT, Flag("secret", "Print only this secret's status.")),
    arguments_max=UNLIMITED,
)
PAUSE: Final = Command(
    "[options]",
    "Pauses sync in all namespaces. Changes stay queued. Run it in the root namespace.",
    partial(_set_paused, is_paused=True),
    flags=(FORMAT,),
)
RESUME: Final = Command(
    "[options]",
    "Resumes sync, and sends the queued changes. Run it in the root namespace.",
    partial(_set_paused, is_paused=False),
    flags=(FORMAT,),
)
