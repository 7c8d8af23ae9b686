"""Evaluation and formatting of a recovery drill. No I/O."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass

from strongroom_client.response import Body


@dataclass(frozen=True, slots=True)
class RecoveryAttempt:
    """One recovery with one key, such as `seal "main"` or `recovery keys`. `error` is empty if it found the marker."""

    key: str
    seconds: float
    error: str = ""
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PeriodCheck:
    """The periods that were read, their defects, and the command that recovers this backup."""

    periods: tuple[Body, ...] = ()
    problems: tuple[str, ...] = ()
    command: str = ""


def build_report(
    plan: Body, loss_window_seconds: float, archive_error: str, attempts: Sequence[RecoveryAttempt], period: PeriodCheck
) -> Body:
    """Build the result that `-format=json` prints. With `archive_error`, the marker was never archived."""
    passed = [attempt for attempt in attempts if not attempt.error]
    problems = [f"{attempt.key}: {attempt.error}" for attempt in attempts if attempt.error]
    if archive_error:
        problems.append(archive_error)
    problems += period.problems
    return {
        **plan,
        "loss_window_seconds": loss_window_seconds,
        "recovery_seconds": max((attempt.seconds for attempt in passed), default=0.0),
        "recovered_with": [attempt.key for attempt in passed],
        "attempts": [asdict(attempt) for attempt in attempts],
        "periods": list(period.periods),
        "recovery_command": period.command,
        "warnings": list(dict.fromkeys(warning for attempt in attempts for warning in attempt.warnings)),
        "passed": not problems,
        "problems": problems,
    }


def format_plan(plan: Body) -> list[str]:
    """Format what the drill will do."""
    untested = f"; not tried: {', '.join(plan['untested_keys'])}" if plan["untested_keys"] else ""
    return [
        f"backup  the schedule {plan['schedule']}, read from {plan['source']}",
        f"keys    {', '.join(plan['keys'])}{untested}",
        f"limits  a marker is archived within {plan['max_loss_seconds']:g} s, and each key recovers it",
        "        every retained snapshot and segment is intact",
        "",
    ]


def format_report(report: Body) -> list[str]:
    """Format a report as human-readable lines."""
    lines = []
    if report["attempts"]:
        width = max(len(attempt["key"]) for attempt in report["attempts"])
        for attempt in report["attempts"]:
            outcome = "failed after" if attempt["error"] else "recovered the marker in"
            lines.append(f"{attempt['key']:<{width}}  {outcome} {attempt['seconds']:.2f} s")
        lines.append("")
    if report["recovery_command"]:
        lines += [f"checked  {period['from']} to {period['to']}" for period in report["periods"]]
        lines += [f"command  {report['recovery_command']}", ""]
    if report["passed"]:
        lines.append(
            f"Passed: the loss window is {report['loss_window_seconds']:.2f} s,"
            f" and the recovery time {report['recovery_seconds']:.2f} s."
        )
    return [*lines, *(f"Failed: {problem}." for problem in report["problems"])]
