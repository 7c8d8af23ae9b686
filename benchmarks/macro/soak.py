"""Run a mixed load on one node for minutes or hours, and detect leaks, slowdowns and failures.

Reads, writes, encryptions and one-minute tokens arrive at a constant rate, with a file audit device. Each minute is one
sample, after which the audit log is rotated. The last third of the samples is compared with the second; the first third
is the warm-up. `--churn` runs the load of `churn.py` on three nodes instead, and sums their memory.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import processes, results
from benchmarks.macro import churn, rounds
from benchmarks.macro.peers import OURS, AuditMissing, Peer, add_configuration_option, running_peer
from benchmarks.macro.workloads import BRIEF_TOKEN, ENCRYPT, READ, WRITE, Mix
from benchmarks.progress import Progress

MIX = Mix("soak", "a typical mix of requests", ((READ, 10), (WRITE, 4), (ENCRYPT, 4), (BRIEF_TOKEN, 2)))
SAMPLES_MIN = 9
VALUE_BYTES = 1024

GROWTH_MAX: Mapping[str, tuple[float, float]] = {
    "anonymous_mib": (1.05, 2.0),
    "descriptors": (1.0, 4.0),
    "disk_mib": (1.1, 128.0),  # the journal is truncated at 64 MiB
    "cpu_us": (1.25, 10.0),
    "p99_us": (2.0, 5000.0),
}
"""The limit of each median in the last third: a factor and an offset applied to the median of the second third."""


def find_regressions(samples: Sequence[Mapping[str, float]]) -> list[str]:
    """Return a line for each figure that grew, and one if any request failed."""
    third = len(samples) // 3
    problems = [f"{failed:.0f} requests failed" for failed in [sum(sample["bad"] for sample in samples)] if failed]
    for name, (factor, offset) in GROWTH_MAX.items():
        before = statistics.median(sample[name] for sample in samples[third : 2 * third])
        after = statistics.median(sample[name] for sample in samples[2 * third :])
        if after > before * factor + offset:
            problems.append(f"{name} grew from {before:g} to {after:g}")
    return problems


def run_mix(peer: Peer, requests: Sequence[str], rate: float, seconds: float) -> dict[str, Any]:
    return rounds.run_generator(
        peer.targets("leader"), requests, peer.cpu_seconds, seconds - rounds.WARM_SECONDS, rate=rate
    )


def take_sample(peer: Peer, result: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "requests": result["requests"],
        "bad": sum(result["bad"].values()),
        "cpu_us": round(result["cpu_seconds"] / max(result["requests"], 1) * 1e6, 1),
        "p50_us": result["latency_us"]["p50"],
        "p99_us": result["latency_us"]["p99"],
        "anonymous_mib": round(sum(map(processes.anonymous_bytes, peer.pids)) / 2**20, 1),
        "descriptors": sum(map(processes.count_descriptors, peer.pids)),
        "disk_mib": round(processes.disk_bytes(peer.cluster.folder / "n0" / "data") / 2**20, 1),
    }


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=30.0)
    parser.add_argument("--rate", type=float, help=f"requests a second: 1000, or {churn.RATE:g} with --churn")
    parser.add_argument("--churn", action="store_true", help="create and delete objects on three nodes")
    parser.add_argument("--no-write", action="store_true", help="print only")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    options.rate = options.rate or (churn.RATE if options.churn else 1000.0)
    machine = results.describe_machine()
    count = max(SAMPLES_MIN, round(options.minutes))
    seconds = options.minutes * 60 / count
    samples: list[dict[str, Any]] = []
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-soak-"))
        peer = stack.enter_context(running_peer(OURS, Path(folder), 3 if options.churn else 1, options.configure))
        try:
            stack.enter_context(peer.audited())
        except AuditMissing:
            print("without an audit device: this server has none")
        run_load: Callable[[float, float], dict[str, Any]] = (
            churn.Churn(peer).run
            if options.churn
            else partial(run_mix, peer, MIX.requests(peer, peer.token, VALUE_BYTES))
        )
        progress = stack.enter_context(Progress(count))
        began = time.monotonic()
        for _ in range(count):
            progress.step(f"{options.rate:.0f} requests a second")
            sample = take_sample(peer, run_load(options.rate, seconds))
            samples.append({"minute": round((time.monotonic() - began) / 60, 1), **sample})
            progress.print(", ".join(f"{name} {value}" for name, value in samples[-1].items()))
            peer.rotate_audit_log()
    failed = find_regressions(samples)
    print("\nnot flat:\n  " + "\n  ".join(failed) if failed else "\nflat")
    if not options.no_write:
        results.write(
            "churn" if options.churn else "soak",
            machine,
            {"rate": options.rate, "minutes": options.minutes, "configured": options.configure},
            rows=samples,
            missed=failed,
        )
    return 1 if failed else 0
