"""Time whole jobs beside OpenBao, or beside a lower bound where OpenBao lacks the job."""

import argparse
import statistics
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from benchmarks import results
from benchmarks.jobs import administration, clients, folders, snapshots
from benchmarks.jobs.job import Job
from benchmarks.jobs.workspace import open_workspace
from benchmarks.macro.peers import OURS, THEIRS
from benchmarks.macro.source_tree import export_commit, prepare_source
from benchmarks.progress import Progress

JOBS = {job.name: job for module in (folders, clients, administration, snapshots) for job in module.JOBS}
ROUNDS = 3
STALL_MS_MAX = 250
GROWTH_MAX = 1.25
"""The limit on the cost per item at the larger size, relative to the smaller one. The excess over 1 is for noise."""


def measure_size(job: Job, size: int, names: Sequence[str], prefix: tuple[str, ...], rounds: int) -> dict[str, Any]:
    """Return each side's costs from alternating rounds, and at the job's larger size also our longest stall."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-jobs-")))
        sides = {}
        for name in names:
            space = open_workspace(name, folder / name, job.round_trip_ms, prefix if name == OURS else ())
            script = job.bound.script if job.bound and name == THEIRS else job.script
            workspace = stack.enter_context(space)
            sides[name] = workspace, script(workspace, size)
        figures: dict[str, Any] = {name: [] for name in names}
        for _ in range(rounds):
            for name, (workspace, actions) in sides.items():
                timing = workspace.measure(next(actions))
                figures[name].append(timing.wall_ms if job.round_trip_ms else timing.cpu_ms)
        if size == max(job.size, job.other_size):
            workspace, actions = sides[OURS]
            figures["stall_ms"] = workspace.measure_stall_ms(next(actions))
        return figures


def build_row(job: Job, compared: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    """Return a row of the result file. The lead is the median of the rounds' ratios."""
    ours, theirs, other_ms = map(statistics.median, (compared[OURS], compared[THEIRS], other[OURS]))
    growth = (other_ms / job.other_size) / (ours / job.size)
    leads = (their_ms / our_ms for our_ms, their_ms in zip(compared[OURS], compared[THEIRS], strict=True))
    return {
        "name": job.name,
        "title": job.title + (f", {job.round_trip_ms} ms away" if job.round_trip_ms else ""),
        "size": f"{job.size:,} {job.unit}",
        OURS: round(ours),
        THEIRS: round(theirs),
        "bound": job.bound.description if job.bound else "",
        "lead": round(statistics.median(leads), 2),
        "target": job.target,
        "other_size": job.other_size,
        "other_ms": round(other_ms),
        "growth": round(growth if job.other_size > job.size else 1 / growth, 2),
        "stall_ms": round({**compared, **other}["stall_ms"]),
    }


def list_missed_targets(rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    for row in rows:
        if row["lead"] < row["target"]:
            yield f"{row['title']}: lead {row['lead']}, wanted {row['target']}"
        if row["growth"] > GROWTH_MAX:
            yield f"{row['title']}: growth {row['growth']}, wanted {GROWTH_MAX}"
        if row["stall_ms"] > STALL_MS_MAX:
            yield f"{row['title']}: stall {row['stall_ms']} ms, wanted {STALL_MS_MAX} ms"


def format_row(row: Mapping[str, Any]) -> str:
    return (
        f"{row['name']:<20}{row['size']:>25}{row[OURS]:>8,} ms against{row[THEIRS]:>7,}, lead {row['lead']:5.2f};"
        f"{row['other_ms']:>8,} ms for{row['other_size']:>7,}, growth {row['growth']:.2f}, stall {row['stall_ms']} ms"
    )


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks jobs", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=JOBS, metavar="JOB", help=f"print only: {', '.join(JOBS)}")
    parser.add_argument("--round-trip", type=int, metavar="MS", help="delay every job's link; print only")
    parser.add_argument("--commit", help="measure the server and the CLI of this commit; print only")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="for each side and size")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    jobs = [JOBS[name] for name in options.only or JOBS]
    if options.round_trip is not None:
        jobs = [replace(job, round_trip_ms=options.round_trip, target=0.0) for job in jobs]
    rows = []
    with tempfile.TemporaryDirectory() as folder, Progress(len(jobs)) as progress:
        prefix = prepare_source(export_commit(options.commit, Path(folder, "source"))) if options.commit else ()
        for job in jobs:
            progress.step(job.name)
            compared = measure_size(job, job.size, (OURS, THEIRS), prefix, options.rounds)
            rows.append(build_row(job, compared, measure_size(job, job.other_size, (OURS,), prefix, options.rounds)))
            progress.print(format_row(rows[-1]))
    missed = list(list_missed_targets(rows))
    print(*(f"missed target: {line}" for line in missed), sep="\n")
    if not (options.no_write or options.only or options.commit or options.round_trip is not None):
        results.write("jobs", machine, {"rounds": options.rounds}, rows=rows, missed=missed)
    return int(bool(missed))
