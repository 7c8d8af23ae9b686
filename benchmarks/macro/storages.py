"""Compare the storages on three nodes: the cost of reads with Raft's, and writes and failovers with PostgreSQL's.

The databases run on this machine and sync every commit. A read's CPU time is that of the nodes. Rounds alternate
between the storages, and a ratio is the median of the rounds' ratios. MySQL needs micromamba.
"""

import argparse
import statistics
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from support.harness.clusters.database_cluster import DATABASES, running_database

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro import rounds
from benchmarks.macro.cases import Case
from benchmarks.macro.failover import fail_over
from benchmarks.macro.peers import OURS, Peer, running_peer
from benchmarks.progress import Progress

NODES = 3
READ_RATIO_MAX = 1.2
"""A read costs what it costs on Raft, within the noise between two rounds."""
WRITE_RATIO_MAX = FAILOVER_RATIO_MAX = 2.0
COMPARED = ("mysql", "mariadb")


def measure_read_cpu(peer: Peer, role: str, seconds: float) -> float:
    return rounds.measure(peer, Case("kv-read", NODES, role), seconds)["cpu_us"]


def measure_write_time(peer: Peer, connections: int, seconds: float) -> float:
    return 1e6 / rounds.measure(peer, Case("kv-write", NODES, connections=connections), seconds)["per_second"]


def list_comparisons(seconds: float) -> list[tuple[str, str, Callable[[Peer], float], str, float]]:
    """Return each comparison's name, unit and measurement, the storage that it is compared with, and its target."""
    read, write = partial(measure_read_cpu, seconds=seconds), partial(measure_write_time, seconds=seconds)
    return [
        ("Read on the active node", "µs of CPU", partial(read, role="leader"), "raft", READ_RATIO_MAX),
        ("Read on a standby", "µs of CPU", partial(read, role="standby"), "raft", READ_RATIO_MAX),
        ("Write, 1 connection", "µs", partial(write, connections=1), "postgresql", WRITE_RATIO_MAX),
        ("Write, 32 connections", "µs", partial(write, connections=32), "postgresql", WRITE_RATIO_MAX),
        ("Failover", "ms", fail_over, "postgresql", FAILOVER_RATIO_MAX),
    ]


def compare_storages(peers: Mapping[str, Peer], count: int, seconds: float, progress: Progress) -> Iterator[Figure]:
    for name, unit, measure, baseline, ratio_max in list_comparisons(seconds):
        values: dict[str, list[float]] = {storage: [] for storage in (baseline, *COMPARED)}
        for _ in range(count):
            progress.step(name)
            for storage, measured in values.items():
                measured.append(measure(peers[storage]))
        for storage, measured in values.items():
            yield f"{name}, {storage}, {unit}", statistics.median(measured), 0.0
        for storage in COMPARED:
            ratios = [value / base for value, base in zip(values[storage], values[baseline], strict=True)]
            yield f"{name}, {storage} as a ratio to {baseline}", statistics.median(ratios), ratio_max


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks storages", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="rounds of each comparison")
    parser.add_argument("--seconds", type=float, default=1.5, help="the duration of a round of requests")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    steps = options.rounds * len(list_comparisons(options.seconds))
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack, Progress(steps) as progress:
        peers = {}
        for storage in ("raft", *DATABASES):
            progress.label(f"starting {storage}")
            url = "" if storage == "raft" else stack.enter_context(running_database(storage, is_durable=True)).url
            peers[storage] = stack.enter_context(running_peer(OURS, Path(folder) / storage, NODES, database_url=url))
        figures = list(compare_storages(peers, options.rounds, options.seconds, progress))
    method = (
        "Three nodes for each storage, with the database on the same machine. KV v2 values have 1 KiB."
        " A write's time is the inverse of the throughput; a failover lasts from SIGKILL to the next acknowledged write."
    )
    return report_figures("storages", "Storages", method, machine, figures, write=not options.no_write)
