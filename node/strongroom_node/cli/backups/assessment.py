"""Build and format the report of a schedule. No I/O."""

from collections.abc import Iterable, Iterator
from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.backups.settings import LOCAL, format_destination
from strongroom_node.cli.formats.go_format import format_seconds
from strongroom_node.problems.backup_verdict import BAD, GOOD, UNKNOWN, WARNING, judge_status

_RESULTS_BY_SEVERITY: Final = (GOOD, WARNING, UNKNOWN, BAD)
_LABEL_WIDTH: Final = len("Recoverable:  ")
_HEADLINES: Final = {
    GOOD: "good",
    WARNING: "recoverable, but needs attention",
    UNKNOWN: "not confirmed, so a recovery may fail",
    BAD: "bad, do not rely on it",
}


def assess_schedule(name: str, config: Body, status: Body, drill_problem: str, now: float) -> Body:
    """Return the report of one schedule. `now` is in Unix seconds, and `drill_problem` is "" if no drill failed."""
    result, problems = judge_status(status, drill_problem, now)
    return {
        "name": name,
        "result": result,
        "problems": problems,
        "destination": format_destination(config),
        "recoverable_until": status["recoverable_until"] if result in {GOOD, WARNING} else None,
        "recovery_command": status.get("recovery_command") or None,
        "config": config,
        "status": status,
    }


def combine_results(reports: Iterable[Body]) -> str:
    """Return the worst result. Having no schedule is bad."""
    return max((str(report["result"]) for report in reports), key=_RESULTS_BY_SEVERITY.index, default=BAD)


def describe_report(report: Body) -> Iterator[str]:
    """Yield a schedule's result, and then one line for each fact."""
    yield f"{report['name']}: {_HEADLINES[report['result']]}"
    for label, text in _list_rows(report):
        yield f"  {f'{label}:':<{_LABEL_WIDTH}}{text}"


def _list_rows(report: Body) -> Iterator[tuple[str, str]]:
    config = report["config"]
    status = report["status"]
    yield from (("Problem", problem) for problem in report["problems"])
    # The server only lists the objects of an earlier period, and a corrupt one may be the reason why that period ended.
    for position, text in enumerate(reversed(_describe_periods(config, status.get("recoverable_periods", [])))):
        yield "Recoverable" if report["recoverable_until"] and not position else "Unconfirmed", text
    yield "Stored in", report["destination"] + (", on the active node" if config["storage_type"] == LOCAL else "")
    latest = status["last_snapshot_end"] or "none"
    yield (
        "Snapshots",
        f"every {format_seconds(config['interval'])}; latest {latest}, next {status['next_snapshot_start']}",
    )
    if checked_time := status.get("recovery_checked_time"):
        yield "Checked", checked_time
    if error := status.get("last_retention_error"):  # no problem, because a bucket may deny deletions on purpose
        yield "Note", f"expired backups were not deleted: {error}"
    if report["recovery_command"]:
        yield "To recover", report["recovery_command"]


def _describe_periods(config: Body, periods: list[Body]) -> list[str]:
    if not periods:
        return []
    if not config.get("archive_log"):
        earlier = f", or an earlier one since {periods[0]['from']}" if len(periods) > 1 else ""
        return [f"the snapshot of {periods[-1]['to']}{earlier}, but no write after it"]
    texts = [
        period["to"] if period["from"] == period["to"] else f"any time from {period['from']} to {period['to']}"
        for period in periods
    ]
    return [*texts[:-1], f"{texts[-1]} (the last archived write)"]
