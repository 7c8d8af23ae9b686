"""Measure a case on each server in alternating rounds.

A ratio is the median of the rounds' ratios, so that noise on the machine affects both servers.
"""

import json
import math
import statistics
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks import processes
from benchmarks.macro.cases import (
    ALL_WORKLOADS,
    OPEN,
    PUBLISHED_ROUNDS_MIN,
    PUBLISHED_SECONDS_MIN,
    SECONDS_MIN,
    WARM_REQUESTS_MIN,
    Case,
)
from benchmarks.macro.peers import OURS, THEIRS, VAULT, Peer

GENERATOR = Path(__file__).with_name("generator.py")
WARM_SECONDS = 0.3

Measured = dict[str, float]


class RequestsFailed(Exception):
    """A response was not 2xx, so the measurement is invalid."""


def run_generator(
    targets: Sequence[tuple[str, int]],
    requests: Sequence[str],
    cpu_seconds: Callable[[], float],
    seconds: float,
    *,
    connections: int = 32,
    tls: bool = False,
    rate: float = 0.0,
    reconnects: bool = False,
    curve: str = "",
    warm_requests: int = 0,
) -> dict[str, Any]:
    """Run the load generator in its own process, and return its result with the servers' `cpu_seconds`."""
    job = {
        "targets": targets,
        "requests": requests,
        "seconds": seconds,
        "warm_seconds": WARM_SECONDS,
        "warm_requests": warm_requests,
        "connections": connections,
        "tls": tls,
        "rate": rate,
        "curve": curve,
        "reconnects": reconnects,
    }
    command = [sys.executable, "-I", "-S", GENERATOR]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as generator:
        assert generator.stdin
        assert generator.stdout
        json.dump(job, generator.stdin)
        generator.stdin.close()
        if generator.stdout.readline() != "measuring\n":
            raise RequestsFailed("the generator ended before it measured")
        before = cpu_seconds()
        result: dict[str, Any] = json.loads(generator.stdout.readline())
        result["cpu_seconds"] = cpu_seconds() - before
    return result


@contextmanager
def under_load(peer: Peer, workload: str, seconds: float, connections: int = 32) -> Iterator[None]:
    """Send a workload to the active node during the block, and for at least `seconds`."""
    has_started = threading.Event()
    requests = ALL_WORKLOADS[workload].requests(peer, peer.token, Case(workload).value_bytes)

    def mark_started() -> float:
        has_started.set()
        return 0.0

    arguments = (peer.targets("leader"), requests, mark_started, seconds)
    load = threading.Thread(target=run_generator, args=arguments, kwargs={"connections": connections})
    load.start()
    has_started.wait()
    try:
        yield
    finally:
        load.join()


def compute_figures(result: dict[str, Any]) -> Measured:
    """Return the figures per request. Raises RequestsFailed."""
    if result["bad"] or not result["requests"]:
        raise RequestsFailed(f"responses that are not 2xx: {result['bad'] or 'no response'}")
    return {
        "cpu_us": round(result["cpu_seconds"] / result["requests"] * 1e6, 1),
        "per_second": round(result["requests"] / result["seconds"], 1),
        "p50_us": result["latency_us"]["p50"],
        "p99_us": result["latency_us"]["p99"],
    }


def measure(peer: Peer, case: Case, seconds: float, rate: float = 0.0, requests: Sequence[str] = ()) -> Measured:
    """Measure one round of a case, with its workload's requests unless `requests` has any. Raises RequestsFailed."""
    core_samples = []
    database_samples = []

    def sample_cpu_seconds() -> float:
        core_samples.append(sum(map(processes.own_cpu_seconds, peer.pids)))
        database_samples.append(peer.database_cpu_seconds())
        return peer.cpu_seconds()

    result = run_generator(
        peer.targets(case.to, tls=case.tls),
        requests or ALL_WORKLOADS[case.workload].requests(peer, peer.token, case.value_bytes),
        sample_cpu_seconds,
        seconds,
        connections=case.connections,
        tls=case.tls,
        rate=rate or case.rate,
        reconnects=case.reconnects,
        curve=case.curve,
        warm_requests=WARM_REQUESTS_MIN.get(case.workload, 0),
    )
    try:
        figures = compute_figures(result)
    except RequestsFailed as error:
        raise RequestsFailed(f"{case}, {peer.name}: {error}") from error
    if peer.database_pid:
        figures["database_cpu_us"] = round((database_samples[1] - database_samples[0]) / result["requests"] * 1e6, 1)
    return figures | {"core_cpu_us": round((core_samples[1] - core_samples[0]) / result["requests"] * 1e6, 1)}


def compare(peers: Sequence[Peer], case: Case, rounds: int, seconds: float) -> dict[str, Any]:
    """Measure a case in alternating rounds on Strongroom, OpenBao and, if given, Vault. Raises RequestsFailed.

    An open loop runs at half of OpenBao's throughput, in rounds twice as long, because a percentile needs many
    requests.
    """
    rate, window = 0.0, max(seconds, SECONDS_MIN.get(case.workload, 0.0))
    if case.loop == OPEN:
        rate = measure(peers[1], case, window)["per_second"] / 2
        rounds, seconds = max(1, rounds * 2 // 3), seconds * 2
    elif case.is_published:
        rounds, seconds = max(rounds, PUBLISHED_ROUNDS_MIN), max(seconds, PUBLISHED_SECONDS_MIN)
    else:
        rounds, seconds = math.ceil(rounds * (seconds / window)), window
    return build_row(case, [[measure(peer, case, seconds, rate) for peer in peers] for _ in range(rounds)])


def build_row(case: Case, rounds: Sequence[Sequence[Measured]]) -> dict[str, Any]:
    """Summarize rounds, each with the figures of Strongroom, OpenBao and optionally Vault, as a row of a result file."""
    series = dict(zip((OURS, THEIRS, VAULT), zip(*rounds, strict=True), strict=False))
    row = {"case": case.differences, **compute_ratios(series[OURS], series[THEIRS])}
    row |= {name: compute_medians(list(measured)) for name, measured in series.items()}
    if VAULT in series:
        row[VAULT] |= compute_ratios(series[OURS], series[VAULT])
    return row


def compute_ratios(ours: Sequence[Measured], theirs: Sequence[Measured]) -> dict[str, Any]:
    """Return the median ratios of the rounds. `cpu_ratios` holds the smallest and the largest."""
    pairs = list(zip(ours, theirs, strict=True))
    ratios = sorted(other["cpu_us"] / own["cpu_us"] for own, other in pairs)
    return {
        "cpu_ratio": round(statistics.median(ratios), 2),
        "cpu_ratios": [round(ratios[0], 2), round(ratios[-1], 2)],
        "speed_ratio": round(statistics.median(own["per_second"] / other["per_second"] for own, other in pairs), 2),
    }


def compute_medians(rounds: list[Measured]) -> Measured:
    """Return the median of each figure over the rounds."""
    return {name: round(statistics.median(figures[name] for figures in rounds), 1) for name in rounds[0]}
