"""Evaluation and formatting of a failover drill's measurements. No I/O."""

from strongroom_client.response import Body
from strongroom_node.cli.drill.load import (
    NO_RESPONSE,
    LoadGenerator,
    OperationStats,
    WriteVerification,
    summarize_samples,
)

KEYS_SHOWN_MAX = 3

FAILED_SHARE_LIMIT = 0.5
"""The share of failed requests outside the gap that fails a drill.

A load balancer sends a third of the requests to the silent one of three nodes, until its health check notices.
"""


def build_report(drill: Body, load: LoadGenerator, verification: WriteVerification, max_gap_seconds: float) -> Body:
    """Build the result that `-format=json` prints. `drill` is the server's description of the drill."""
    stats = {
        "reads": summarize_samples(load.reads, load.start_time, load.end_time),
        "writes": summarize_samples(load.writes, load.start_time, load.end_time),
    }
    problems = []
    if drill["state"] == "aborted":
        problems.append(f"the drill was aborted: {drill['abort_reason']}")
    elif drill["state"] != "completed":
        problems.append(
            f"node {drill['node']} has not reported the outcome yet; check its log, and read sys/drill later"
        )
    elif drill["successor"] == drill["node"]:
        hint = "; increase -seconds to trigger one" if drill["kind"] == "silence" else ""
        problems.append(f"{drill['node']} is still active, so there was no lasting failover{hint}")
    for keys, problem in (
        (verification.lost, "acknowledged writes are missing"),
        (verification.unverified, "acknowledged writes could not be read back"),
        (load.stale_reads, "reads returned stale data"),
    ):
        if keys:
            problems.append(f"{len(keys)} {problem}, such as {', '.join(keys[:KEYS_SHOWN_MAX])}")
    if not load.acknowledged:
        problems.append("no write was acknowledged")
    problems += [
        f"{name} stopped for {operation_stats.longest_gap_seconds:.2f} s, longer than -max-gap ({max_gap_seconds:g} s)"
        for name, operation_stats in stats.items()
        if operation_stats.longest_gap_seconds > max_gap_seconds
    ]
    problems += [
        f"{each.failures_outside_gap} of {each.requests_outside_gap} {name} outside the longest gap failed"
        for name, each in stats.items()
        if each.failures_outside_gap >= max(1, FAILED_SHARE_LIMIT * each.requests_outside_gap)
    ]
    return {
        **{name: drill[name] for name in ("kind", "seconds", "start_time", "state", "node", "successor")},
        **{name: operation_stats._asdict() for name, operation_stats in stats.items()},
        "acknowledged_writes": len(load.acknowledged),
        "lost_writes": len(verification.lost),
        "unverified_writes": len(verification.unverified),
        "stale_reads": len(load.stale_reads),
        "max_gap_seconds": max_gap_seconds,
        "passed": not problems,
        "problems": problems,
    }


def format_report(report: Body) -> str:
    """Format a report as human-readable text."""
    lines = [f"{name:<8}{_format_stats(OperationStats(**report[name]))}" for name in ("reads", "writes")]
    if report["successor"] not in {"", report["node"]}:
        lines.append(f"leader  {report['successor']} took over from {report['node']}")
    lines.append("")
    if report["passed"]:
        lines.append(
            f"Passed: all {report['acknowledged_writes']} acknowledged writes were read back,"
            f" and no gap exceeded {report['max_gap_seconds']:g} s."
        )
    return "\n".join([*lines, *(f"Failed: {problem}." for problem in report["problems"])])


def _format_stats(stats: OperationStats) -> str:
    failures = ", ".join(
        f"{count} got {cause}" if cause == NO_RESPONSE else f"{count} failed with {cause}"
        for cause, count in stats.failures.items()
    )
    return f"{stats.requests}, {failures or 'none failed'}, longest gap {stats.longest_gap_seconds:.2f} s"
