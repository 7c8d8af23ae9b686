"""`operator backup schedule` and `delete`."""

import re
from collections.abc import Iterable
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.response import Body
from strongroom_node.cli.backups import api
from strongroom_node.cli.backups.settings import (
    CREDENTIAL_FIELDS,
    LOCAL,
    OBJECT_STORES,
    format_destination,
    list_setting_names,
    parse_destination,
)
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.backup_status import EXIT_CODES, compute_deadline, print_reports
from strongroom_node.cli.commands.credential_input import parse_settings
from strongroom_node.cli.commands.plans import report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag, Flags
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.output import print_response_warnings
from strongroom_node.cli.output_policy import format_policy

_SETTING_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,40}")


def _write_schedule(context: Context) -> int:
    api.reject_curl_string(context)
    name = api.parse_name(context.arguments[0])
    flags = context.flags
    path = api.CONFIG_PATH + name
    if flags.get_bool("output-policy"):
        rules = api.list_status_rules(name) | {path: ("create", "read", "update", "sudo")}
        context.streams.print_line(format_policy(rules))
        return OK
    body = parse_destination(flags.get_string("to")) if flags.is_provided("to") else {}
    stored = api.find_config(context, name)
    if stored is None and not body:
        raise UsageFailed(f'There is no schedule "{name}" yet. Specify its directory or bucket with -to')
    storage_type = {**(stored or {}), **body}["storage_type"]
    body |= _collect_flag_fields(flags, stored, storage_type) | _parse_storage_settings(context, storage_type)
    if not body:
        raise UsageFailed(f'The schedule "{name}" exists. Specify what to change, such as -retain=14')
    print_response_warnings(context, context.call(f"Error saving the schedule {name}", "PUT", path, body))
    message = f"{'Changed' if stored else 'Created'} the schedule {name}."
    if flags.get_int("wait") <= 0:
        return report_success(context, f"{message} Its backups were not checked.", {"name": name})
    if context.format == "table":
        context.streams.print_line(f"{message}\n")
        context.streams.flush()
    reports = api.collect_reports(context, {name: api.read_config(context, name)}, compute_deadline(context))
    return EXIT_CODES[print_reports(context, reports)]


def _collect_flag_fields(flags: Flags, stored: Body | None, storage_type: str) -> Body:
    """Return the fields of the flags. A flag's default applies only to a schedule that lacks the field."""
    values: Body = {
        "interval": flags.get_int("interval") // SECOND,
        "retain": flags.get_int("retain"),
        "archive_log": flags.get_bool("archive-log"),
        "archive_interval": flags.get_int("archive-interval") // SECOND,
    }
    if storage_type == LOCAL:
        values["local_max_space"] = flags.get_string("max-space")
    elif flags.is_provided("max-space"):
        raise UsageFailed("-max-space applies only to a directory")
    return {
        field: value
        for field, value in values.items()
        if field not in (stored or {}) or flags.is_provided(field.removeprefix("local_").replace("_", "-"))
    }


def _parse_storage_settings(context: Context, storage_type: str) -> Body:
    """Parse the KEY=VALUE arguments. The server would ignore a misspelled key, and use its own identity instead."""
    arguments = context.arguments[1:]
    pairs = [argument for argument in arguments if argument not in {"", "-"} and not argument.startswith("@")]
    if not all("=" in pair for pair in pairs):  # the parser's error would quote it, and it may be a secret
        raise UsageFailed("Each argument after the schedule's name must be KEY=VALUE. The destination goes in -to")
    _require_known_names((pair.partition("=")[0] for pair in pairs), storage_type)
    settings = parse_settings(context, arguments, CREDENTIAL_FIELDS)
    _require_known_names(settings, storage_type)  # also those from a JSON file
    return settings


def _require_known_names(names: Iterable[str], storage_type: str) -> None:
    valid_names = list_setting_names(storage_type)
    for name in names:
        if name not in valid_names:
            subject = name if _SETTING_NAME.fullmatch(name) else "An argument"
            raise UsageFailed(
                f"{subject} is not a setting of this destination. Besides the flags, it has: {', '.join(valid_names)}"
            )


def _delete_schedule(context: Context) -> int:
    api.reject_curl_string(context)
    name = api.parse_name(context.arguments[0])
    path = api.CONFIG_PATH + name
    if context.flags.get_bool("output-policy"):
        context.streams.print_line(format_policy({path: ("read", "delete", "sudo")}))
        return OK
    destination = format_destination(api.read_config(context, name))
    context.call(f"Error deleting the schedule {name}", "DELETE", path)
    message = f"Deleted the schedule {name}. Its backups remain in {destination}, until you delete them."
    return report_success(context, message, {"name": name, "destination": destination})


def _format_settings_help() -> str:
    return "\n".join(
        f"    {scheme}://   " + wrap_text(", ".join(store.fields), 12, 100).lstrip()
        for scheme, store in OBJECT_STORES.items()
    )


SCHEDULE: Final = Command(
    "[options] NAME [KEY=VALUE...]",
    f"""Creates a backup schedule, or changes the given settings of one. The active node saves
snapshots, and archives every write in between, so that you can recover to any second. The
command waits until the first backup is verified, and prints its status.

Back up to a directory on the server, preferably on another machine's disk. It must exist. Add
snapshot_dirs = ["/mnt/backups"] to the server's configuration, and under systemd
ReadWritePaths=/mnt/backups to its unit. Restart the server, and run:

    $ vault operator backup schedule daily -to=/mnt/backups

Back up to a bucket, with the node's own cloud identity:

    $ vault operator backup schedule offsite -to=s3://backups/prod aws_s3_region=eu-west-1

Or with a key, which is read from a file (@FILE), or from standard input or a prompt (-), and
never from the command line:

    $ vault operator backup schedule offsite -to=s3://backups/prod aws_s3_region=eu-west-1 \\
        aws_access_key_id=AKIAEXAMPLE aws_secret_access_key=-
    $ vault operator backup schedule offsite -to=az://backups/prod azure_account_name=example \\
        azure_account_key=@account.key
    $ vault operator backup schedule offsite -to=gs://backups/prod google_service_account_key=@key.json

Change a schedule. The settings that you omit stay as they are:

    $ vault operator backup schedule offsite -interval=6h -retain=28

The settings of each kind of bucket are:

{_format_settings_help()}

A recovery also needs the unseal keys or the seal's key, so store those separately.

Exit codes: 0 good, 1 or 2 error. With 3 or 4, as in "operator backup status", the schedule is
saved, but its backups are not good.""",
    _write_schedule,
    flags=(
        FORMAT,
        Flag("to", "A directory on the server, or s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX."),
        Flag("interval", "The time between snapshots.", kind="duration", default="24h"),
        Flag(
            "retain", "How many snapshots to retain. Older ones are deleted, with their log.", kind="int", default="7"
        ),
        Flag("archive-log", "Archive the writes between snapshots.", kind="bool", default="true"),
        Flag("archive-interval", "The time between uploads of new writes.", kind="duration", default="5s"),
        Flag("max-space", "In a directory, the limit for all snapshots (local_max_space).", default="10GB"),
        Flag("wait", "How long to wait for a verified backup. With 0, only save.", kind="duration", default="5m"),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
)
DELETE: Final = Command(
    "[options] NAME",
    """Deletes a backup schedule with its credentials. Its backups remain, and can still be recovered.

    $ vault operator backup delete daily""",
    _delete_schedule,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=1,
)
