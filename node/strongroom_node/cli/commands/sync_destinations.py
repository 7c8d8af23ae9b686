"""The `sync destination` commands."""

import re
import time
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.credential_input import parse_settings
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_map, print_response_warnings, print_value
from strongroom_node.cli.progress import ProgressLine

API_PATH: Final = "sys/sync/destinations"
TYPES: Final = ("aws-sm", "azure-kv", "gcp-sm")
CREDENTIAL_FIELDS: Final = frozenset({"secret_access_key", "client_secret", "credentials"})

POLL_INTERVAL_SECONDS: Final = 2.0
"""The time between polls of a deletion. Each poll lists the remaining associations, in a response of up to 5 MB."""

NO_PROGRESS_TIMEOUT_SECONDS: Final = 90.0
"""How long a deletion may make no progress.

The timeout outlasts a failover and the longest backoff for an unreachable cloud.
"""

_DESTINATION: Final = re.compile(rf"({'|'.join(TYPES)})/\w([\w.-]*\w)?", re.ASCII)


def parse_destination(argument: str) -> str:
    """Check that an argument has the form TYPE/NAME, and return it. Raises UsageFailed."""
    if not _DESTINATION.fullmatch(argument):
        raise UsageFailed(f"A destination is TYPE/NAME, such as aws-sm/shop. The types are {', '.join(TYPES)}")
    return argument


def list_destinations(context: Context) -> list[str]:
    """Return all destinations of the namespace as TYPE/NAME."""
    response = context.call(
        "Error listing the sync destinations", "GET", API_PATH, query={"list": "true"}, not_found_ok=True
    )
    return [kind + name for kind, names in sorted(response.data().get("key_info", {}).items()) for name in names]


def read_associations(context: Context, destination: str, *, ignore_dry_run: bool = False) -> list[Body]:
    """Return a destination's associations: one per secret, or one per key of a secret, depending on the granularity."""
    error_prefix, path = f"Error reading the secrets of {destination}", f"{API_PATH}/{destination}/associations"
    return list(
        context.call(error_prefix, "GET", path, ignore_dry_run=ignore_dry_run).data()["associated_secrets"].values()
    )


def is_failed(entry: Body) -> bool:
    """Return whether the latest delivery of a secret has failed."""
    return str(entry["sync_status"]).endswith("_ERROR")


def _print_destinations(context: Context) -> int:
    destinations = list_destinations(context)
    if context.format != "table":
        return print_value(context, destinations)
    if destinations:
        context.streams.print_table(("Destination",), [[name] for name in destinations])
    else:
        context.streams.print_line("There are no sync destinations.")
    return OK


def _read_destination(context: Context) -> int:
    destination = parse_destination(context.arguments[0])
    data = context.call(f"Error reading {destination}", "GET", f"{API_PATH}/{destination}", not_found_ok=True).data()
    if "options" not in data:
        raise CommandFailed(f"The sync destination {destination} does not exist")
    if context.format != "table":
        return print_value(context, data)
    details = data.pop("connection_details")
    options = data.pop("options")
    tags = ", ".join(f"{key}={value}" for key, value in sorted(options["custom_tags"].items()))
    return print_map(context, data | details | options | {"custom_tags": tags or "none"})


def _write_destination(context: Context) -> int:
    destination = parse_destination(context.arguments[0])
    body = parse_settings(context, context.arguments[1:], CREDENTIAL_FIELDS)
    if context.flags.is_provided("tag"):
        body["custom_tags"] = context.flags.get_pairs("tag")
    response = context.call(f"Error writing {destination}", "PUT", f"{API_PATH}/{destination}", body)
    print_response_warnings(context, response)
    return report_success(context, f"Wrote the sync destination {destination}.", response.data())


def _delete_destination(context: Context) -> int:
    destination = parse_destination(context.arguments[0])
    flags = context.flags
    is_purge = flags.get_bool("purge")
    keeps_copies = flags.get_bool("keep-copies")
    if is_purge and keeps_copies:
        raise UsageFailed("-purge and -keep-copies are mutually exclusive")
    total = len(read_associations(context, destination, ignore_dry_run=True))
    if total and not is_purge and not keeps_copies:
        raise CommandFailed(
            f"{destination} still syncs secrets. Add -purge to delete their copies in the cloud, or -keep-copies"
        )
    steps = [f"Delete the sync destination {destination}."]
    if total:
        steps.append(f"{'Delete' if is_purge else 'Leave'} its copies in the cloud: {total:,}.")
    confirm_plan(context, steps)
    query = {"purge": "true"} if is_purge else {"force_delete": "true"} if keeps_copies else {}
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_count("Removing", 0, "secrets", total)
        if context.call(f"Error deleting {destination}", "DELETE", f"{API_PATH}/{destination}", query={**query}).data():
            _wait_for_deletion(context, progress, destination, total)
    return report_success(context, f"Deleted the sync destination {destination}.")


def _wait_for_deletion(context: Context, progress: ProgressLine, destination: str, total: int) -> None:
    """Wait until the destination is deleted. Raises CommandFailed on timeout, or if all pending deletions fail."""
    remaining_count = total
    changed_at = time.monotonic()
    while time.monotonic() < changed_at + NO_PROGRESS_TIMEOUT_SECONDS:
        try:
            entries = read_associations(context, destination)
        except CommandFailed as error:
            if error.status == 404:
                return
            raise
        if entries and all(map(is_failed, entries)):
            raise CommandFailed(
                f"The copies at {destination} are not deleted yet; the server keeps retrying: {entries[0].get('error')}"
            )
        if len(entries) != remaining_count:
            remaining_count = len(entries)
            changed_at = time.monotonic()
        progress.show_count("Removing", max(total - remaining_count, 0), "secrets", total)
        time.sleep(POLL_INTERVAL_SECONDS)
    raise CommandFailed(
        f'The deletion stays queued. Sync may be paused; see "{context.program} sync status {destination}"'
    )


LIST: Final = Command(
    "[options]", "Lists the sync destinations of the namespace.", _print_destinations, flags=(FORMAT,)
)
READ: Final = Command(
    "[options] TYPE/NAME",
    """Prints the settings of a sync destination, with its credentials masked.

    $ vault sync destination read aws-sm/shop""",
    _read_destination,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
)
WRITE: Final = Command(
    "[options] TYPE/NAME [KEY=VALUE...]",
    """Creates a sync destination, or changes the given settings. The types and their main settings:

    aws-sm      region, access_key_id, secret_access_key, role_arn
    azure-kv    key_vault_uri, tenant_id, client_id, client_secret
    gcp-sm      project_id, credentials

All types have granularity and secret_name_template. A credential is read from a file (@FILE),
or from standard input or a prompt (-), and never from the command line.

    $ vault sync destination write gcp-sm/shop credentials=@key.json""",
    _write_destination,
    flags=(FORMAT, Flag("tag", "A key=value tag of the copies. May be repeated; replaces all tags.", kind="key=value")),
    arguments_min=1,
    arguments_max=UNLIMITED,
)
DELETE: Final = Command(
    "[options] TYPE/NAME",
    """Deletes a sync destination, and waits for the deletion to complete.

    $ vault sync destination delete -purge -yes aws-sm/shop""",
    _delete_destination,
    flags=(
        FORMAT,
        Flag("purge", "Also delete the copies of its secrets in the cloud.", kind="bool"),
        Flag("keep-copies", "Stop syncing its secrets, and leave their copies in the cloud.", kind="bool"),
        YES,
    ),
    arguments_min=1,
    arguments_max=1,
)
