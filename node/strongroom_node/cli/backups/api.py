"""The requests that the `operator backup` commands share."""

import time
from collections.abc import Callable, Sequence
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.backups.assessment import assess_schedule
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.progress import ProgressLine
from strongroom_node.problems.backup_verdict import describe_failed_drill, is_pending

CONFIG_PATH: Final = "sys/storage/raft/snapshot-auto/config/"
STATUS_PATH: Final = "sys/storage/raft/snapshot-auto/status/"
DRILL_PATH: Final = "sys/drill/recovery"
MARKER_PATH: Final = "sys/drill/recovery/marker"

POLL_INTERVAL_SECONDS: Final = 0.25


def list_status_rules(name: str) -> dict[str, Sequence[str]]:
    """Return the capabilities that `collect_reports` needs for one schedule, or for all if `name` is empty."""
    listing: dict[str, Sequence[str]] = {} if name else {CONFIG_PATH: ("list", "sudo")}
    paths = (CONFIG_PATH + (name or "*"), STATUS_PATH + (name or "*"), DRILL_PATH)
    return listing | dict.fromkeys(paths, ("read", "sudo"))


def reject_curl_string(context: Context) -> None:
    """Raise UsageFailed for -output-curl-string. It would print only the first request, which is a read."""
    if context.flags.get_bool("output-curl-string"):
        raise UsageFailed("-output-curl-string does not apply to this command, which sends several requests")


def parse_name(argument: str) -> str:
    """Return a schedule's name. Raises UsageFailed if it could be a forgotten name's destination or setting."""
    if not argument or argument.startswith((".", "@")) or {"/", "="} & set(argument):
        raise UsageFailed("The first argument is the schedule's name, such as daily")
    return argument


def _read_optional(context: Context, error_prefix: str, path: str, query: dict[str, str] | None = None) -> Body | None:
    """Return None if nothing is stored at `path`. A storage without snapshots responds with another 404, an error."""
    try:
        return context.call(error_prefix, "GET", path, query={**(query or {})}, is_wrapped=False).data()
    except CommandFailed as error:
        if error.is_not_found:
            return None
        raise


def list_names(context: Context) -> list[str]:
    """List the names of the schedules."""
    listing = _read_optional(context, "Error listing the backup schedules", CONFIG_PATH, {"list": "true"})
    return list(listing["keys"]) if listing else []


def find_config(context: Context, name: str) -> Body | None:
    """Return a schedule's settings, without credentials, or None if it does not exist."""
    return _read_optional(context, f"Error reading the schedule {name}", CONFIG_PATH + name)


def read_config(context: Context, name: str) -> Body:
    """Return a schedule's settings. Raises CommandFailed if it does not exist."""
    if (config := find_config(context, name)) is None:
        raise CommandFailed(f'There is no schedule "{name}". To list them: "{context.program} operator backup list"')
    return config


def read_status(context: Context, name: str, *, check: bool = False) -> Body:
    """Return a schedule's status. With `check`, the server first checks the stored objects again."""
    query = {"check": "true"} if check else {}
    if (status := _read_optional(context, f"Error reading the status of {name}", STATUS_PATH + name, query)) is None:
        raise CommandFailed(f'The schedule "{name}" was deleted')
    return status


def wait_for_status(context: Context, name: str, is_ready: Callable[[Body], bool], deadline: float) -> Body:
    """Poll a schedule's status until `is_ready` or the monotonic `deadline`, and return the last one."""
    status = read_status(context, name, check=True)
    with ProgressLine(context.streams.stderr, delay_seconds=1) as progress:
        while not is_ready(status) and time.monotonic() < deadline:
            progress.show_elapsed_time(f"Waiting for the backup of {name}")
            time.sleep(POLL_INTERVAL_SECONDS)
            status = read_status(context, name)
    return status


def collect_reports(context: Context, configs: dict[str, Body], deadline: float) -> list[Body]:
    """Assess the schedules. A snapshot that is being saved or verified has until the monotonic `deadline`."""
    drill_problems = _read_drill_problems(context, [name for name in configs if configs[name].get("archive_log")])
    reports = []
    for name, config in configs.items():
        status = wait_for_status(context, name, lambda status: not is_pending(status), deadline)
        reports.append(assess_schedule(name, config, status, drill_problems.get(name, ""), time.time()))
    return reports


def _read_drill_problems(context: Context, names: Sequence[str]) -> dict[str, str]:
    """Return why each schedule's last recovery drill failed."""
    if not names:
        return {}
    try:
        results = context.call("Error reading the last recovery drill", "GET", DRILL_PATH, is_wrapped=False).data()
    except CommandFailed as error:
        if error.status != 403:
            raise
        return dict.fromkeys(
            names, f"the last recovery drill is unknown: the token needs read and sudo on {DRILL_PATH}"
        )
    return {
        name: describe_failed_drill(result["end_time"], result["problems"][0])
        for name, result in results.get("schedules", {}).items()
        if result and result["problems"]
    }
