"""Measure the successful requests against the offered load, for Strongroom and OpenBao. Needs Go."""

import argparse
import statistics
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from support.harness.open_loop.generator import SERVER_PREFIX, OpenLoop, build_generator, slow_down_servers

from benchmarks import results
from benchmarks.macro.peers import LABELS, OURS, THEIRS, running_peer
from benchmarks.progress import Progress

LOADS = (0.4, 0.8, 1.0, 1.5, 2.0)
"""Multiples of each server's own capacity."""

WARM_SECONDS = 2
TIMEOUT_SECONDS = 2.0


def measure_server(name: str, generator: Path, seconds: int, progress: Progress) -> Iterator[dict[str, Any]]:
    """Yield one row for each load. Each has new clients, which first open their connections at the lowest load."""
    with running_peer(name, generator.parent / name, prefixes=[SERVER_PREFIX]) as peer, slow_down_servers():
        peer.enable_audit()
        peer.request("POST", "kv/data/a", {"data": {"value": "x" * 1024}})
        load = OpenLoop(generator, peer.tls_ports["n0"], peer.token, "kv/data/a", timeout=TIMEOUT_SECONDS)
        load.measure_capacity()  # warms the server up
        for multiple in LOADS:
            progress.step(f"{name} at {multiple:.0%}")
            peer.cluster.leader()  # waits until the server responds again
            capacity = load.measure_capacity()  # it drifts on a shared machine
            outcomes = load.run((WARM_SECONDS, LOADS[0] * capacity), (seconds, multiple * capacity))
            served = round(statistics.mean(second["served"] for second in outcomes[-seconds // 2 :]))
            offered = round(multiple * capacity)
            progress.print(f"{name}: {served} of {offered} requests a second")
            yield {"server": LABELS[name], "capacity": capacity, "offered": offered, "served": served}


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="overload", description=__doc__)
    parser.add_argument("--seconds", type=int, default=16, help="duration of each load")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory(prefix="strongroom-overload-") as directory, Progress(2 * len(LOADS)) as progress:
        generator = build_generator(Path(directory))
        rows = [row for name in (OURS, THEIRS) for row in measure_server(name, generator, options.seconds, progress)]
    if not options.no_write:
        results.write("overload", machine, {"seconds": options.seconds, "timeout_seconds": TIMEOUT_SECONDS}, rows=rows)
    return 0
