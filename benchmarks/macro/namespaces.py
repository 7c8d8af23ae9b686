"""Compare a cluster that has many idle namespaces with an empty one: startup, an idle period and a failover.

Three nodes on loopback, without workers. Each namespace has a KV mount with one secret. Memory is anonymous resident
memory: the kernel can drop the pages of the memory-mapped store at any time.
"""

import argparse
import re
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures

CLIENTS = 16
SETTLE_SECONDS = 75.0
"""A write schedules its namespace's periodic work within a minute. Only after that is the namespace idle."""
OPEN_NAMESPACES = re.compile(rb"^\w*core_open_namespaces\S* (\S+)$", re.MULTILINE)


def create_namespaces(cluster: Cluster, count: int) -> None:
    leader = cluster.leader()

    def create(number: int) -> None:
        cluster.root(leader, "PUT", f"sys/namespaces/n{number}", {})
        cluster.root(leader, "PUT", f"n{number}/sys/mounts/kv", {"type": "kv-v2"})
        cluster.root(leader, "PUT", f"n{number}/kv/data/x", {"data": {"value": "x"}})

    with ThreadPoolExecutor(CLIENTS) as threads:
        for done, _ in enumerate(threads.map(create, range(count)), 1):
            if not done % 1000:
                print(f"created {done:,} of {count:,} namespaces", flush=True)


def restart(cluster: Cluster) -> tuple[float, float]:
    """Restart all nodes. Return the CPU seconds and the MiB of the one that becomes active."""
    for node in cluster:
        cluster.stop(node)
    with ThreadPoolExecutor() as threads:
        list(threads.map(cluster.start, cluster))
    pid = cluster.leader().pid
    return processes.cpu_seconds(pid), processes.anonymous_bytes(pid) / 2**20


def count_open(cluster: Cluster) -> float:
    """Return the namespaces that the active node has open. It closes none before its cache is full."""
    return float(OPEN_NAMESPACES.findall(cluster.root(cluster.leader(), "GET", "sys/metrics?format=prometheus").raw)[0])


def measure(cluster: Cluster, count: int, idle_seconds: float) -> list[Figure]:
    empty_seconds, empty_memory = restart(cluster)
    create_namespaces(cluster, count)
    print(f"waiting {SETTLE_SECONDS:.0f} s for the periodic work that the writes scheduled", flush=True)
    time.sleep(SETTLE_SECONDS)
    seconds, memory = restart(cluster)
    opened = [("startup", count_open(cluster))]
    time.sleep(idle_seconds)
    opened.append((f"{idle_seconds:.0f} idle seconds", count_open(cluster)))
    cluster.kill(cluster.leader())
    opened.append(("a failover", count_open(cluster)))
    return [
        ("Startup when empty, s of CPU", empty_seconds, 0.0),
        ("Startup with the namespaces, s of CPU", seconds, 2 * empty_seconds + 1),
        ("Memory when empty, MiB", empty_memory, 0.0),
        ("Memory with the namespaces, MiB", memory, 2 * empty_memory),
        # The target is none, but a target of 0 means that there is no target.
        *((f"Namespaces open after {event}", number, 0.5) for event, number in opened),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks namespaces", description=__doc__)
    parser.add_argument("--namespaces", type=int, default=10_000, help="the number of namespaces")
    parser.add_argument("--idle-seconds", type=float, default=65.0, help="the length of the idle period")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(Path(folder), extra="workers = 0", environment=PATIENT) as cluster,
    ):
        figures = measure(cluster, options.namespaces, options.idle_seconds)
    method = f"Three nodes on loopback have {options.namespaces:,} namespaces, each with a KV mount and a secret."
    return report_figures("namespaces", "Idle namespaces", method, machine, figures, write=not options.no_write)
