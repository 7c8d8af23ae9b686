"""Measure the successful requests against the offered load, for Strongroom and OpenBao. Needs Go."""

import argparse
import statistics
import tempfile
from collections.abc import Sequence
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


def measure_point(name: str, multiple: float, generator: Path, seconds: int, progress: Progress) -> dict[str, Any]:
    """Measure one load on a new server, because an earlier overload may leave a backlog."""
    progress.step(f"{name} at {multiple:.0%}")
    directory = generator.parent / f"{name}-{multiple}"
    with running_peer(name, directory, prefixes=[SERVER_PREFIX]) as peer, slow_down_servers():
        peer.enable_audit()
        peer.request("POST", "kv/data/a", {"data": {"value": "x" * 1024}})
        load = OpenLoop(generator, peer.tls_ports["n0"], peer.token, "kv/data/a", timeout=TIMEOUT_SECONDS)
        load.measure_capacity()  # warms the server up
        capacity = load.measure_capacity()
        outcomes = load.run((WARM_SECONDS, LOADS[0] * capacity), (seconds, multiple * capacity))
    second_half = outcomes[-seconds // 2 :]
    served = round(statistics.mean(second["served"] for second in second_half))
    offered = round(statistics.mean(second.total() - second["not sent"] for second in second_half))
    progress.print(f"{name}: {served} of {offered} requests a second")
    return {"server": LABELS[name], "capacity": capacity, "offered": offered, "served": served}


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="overload", description=__doc__)
    parser.add_argument("--seconds", type=int, default=16, help="duration of each load")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory(prefix="strongroom-overload-") as directory, Progress(2 * len(LOADS)) as progress:
        generator = build_generator(Path(directory))
        rows = [
            measure_point(name, load, generator, options.seconds, progress) for name in (OURS, THEIRS) for load in LOADS
        ]
    if not options.no_write:
        results.write("overload", machine, {"seconds": options.seconds, "timeout_seconds": TIMEOUT_SECONDS}, rows=rows)
    return 0
