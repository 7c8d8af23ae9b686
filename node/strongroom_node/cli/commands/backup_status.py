"""`operator backup status` and `list`."""

import time
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.response import Body
from strongroom_node.cli.backups import api
from strongroom_node.cli.backups.assessment import combine_results, describe_report
from strongroom_node.cli.backups.settings import format_destination
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_seconds
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.output_policy import format_policy
from strongroom_node.problems.backup_verdict import BAD, GOOD, UNKNOWN, WARNING

EXIT_CODES: Final = {GOOD: OK, WARNING: 3, UNKNOWN: 3, BAD: 4}
"""The codes of `operator health`."""

NO_SCHEDULE: Final = 'No backups are scheduled. To schedule them: "{program} operator backup schedule -help"'


def compute_deadline(context: Context) -> float:
    """Return the monotonic time at which `-wait` ends."""
    return time.monotonic() + context.flags.get_int("wait") / SECOND


def print_reports(context: Context, reports: list[Body]) -> str:
    """Print the reports of schedules, and return their worst result."""
    result = combine_results(reports)
    if context.format != "table":
        print_value(context, {"result": result, "schedules": reports})
    else:
        texts = ["\n".join(map(escape_controls, describe_report(report))) for report in reports]
        context.streams.print_line("\n\n".join(texts) or NO_SCHEDULE.format(program=context.program))
    return result


def _print_status(context: Context) -> int:
    api.reject_curl_string(context)
    name = api.parse_name(context.arguments[0]) if context.arguments else ""
    if context.flags.get_bool("output-policy"):
        context.streams.print_line(format_policy(api.list_status_rules(name)))
        return OK
    configs = {each: api.read_config(context, each) for each in ([name] if name else api.list_names(context))}
    return EXIT_CODES[print_reports(context, api.collect_reports(context, configs, compute_deadline(context)))]


def _print_schedules(context: Context) -> int:
    if context.flags.get_bool("output-policy"):
        rules = {api.CONFIG_PATH: ["list", "sudo"], api.CONFIG_PATH + "*": ["read", "sudo"]}
        context.streams.print_line(format_policy(rules))
        return OK
    configs = {name: api.read_config(context, name) for name in api.list_names(context)}
    if context.format != "table":
        return print_value(
            context, [{"name": name, "destination": format_destination(each), **each} for name, each in configs.items()]
        )
    if not configs:
        context.streams.print_line(NO_SCHEDULE.format(program=context.program))
        return OK
    rows = [
        (
            name,
            escape_controls(format_destination(config)),
            format_seconds(config["interval"]),
            str(config["retain"]),
            f"every {format_seconds(config['archive_interval'])}" if config.get("archive_log") else "off",
        )
        for name, config in configs.items()
    ]
    context.streams.print_table(("Name", "Destination", "Interval", "Retain", "Log archive"), rows)
    return OK


STATUS: Final = Command(
    "[options] [NAME]",
    """Checks the backups of all schedules, or of one. Shows whether they are good, up to when
you could recover, and the command that recovers them. Store that command outside the cluster.

    $ vault operator backup status

The server checks its latest snapshot and the log after it. To test your keys and the older
objects too, run "operator drill recovery".

The exit code reflects the worst result:

  - 0 - good
  - 2 - the status could not be read
  - 3 - warning: recoverable, but needs attention; or unknown: not confirmed
  - 4 - bad: corrupt, missing, or not scheduled""",
    _print_status,
    flags=(
        FORMAT,
        Flag(
            "wait", "How long to wait for a snapshot that is being saved or verified.", kind="duration", default="30s"
        ),
    ),
    arguments_max=1,
)
LIST: Final = Command(
    "[options]",
    """Lists the backup schedules. -format=json prints all their settings, except credentials.

    $ vault operator backup list""",
    _print_schedules,
    flags=(FORMAT,),
)
