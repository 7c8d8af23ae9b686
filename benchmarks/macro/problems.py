"""Measure what `sys/problems` costs with many PKI mounts, and what its checks add to an idle node.

One Raft node with an audit file and without workers. Each mount has an issuer and a role. The idle node is compared
with an earlier commit, which runs at the same time.
"""

import argparse
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.servers import released
from support.servers.server import BINARY

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures

REQUESTS = 100
REQUEST_INTERVAL_SECONDS = 0.1
SETTLE_SECONDS = 15.0


def measure_idle(clusters: Sequence[Cluster], seconds: float) -> list[float]:
    """Return the CPU milliseconds per second of each cluster."""
    time.sleep(SETTLE_SECONDS)
    before = [sum(processes.cpu_seconds(node.pid) for node in cluster) for cluster in clusters]
    time.sleep(seconds)
    after = [sum(processes.cpu_seconds(node.pid) for node in cluster) for cluster in clusters]
    return [1000 * (end - start) / seconds for start, end in zip(before, after, strict=True)]


def measure_request(cluster: Cluster, mounts: int) -> float:
    """Return the CPU milliseconds per request, including all background work of that period."""
    node = cluster.leader()
    root = {"common_name": "root", "key_type": "ec", "ttl": "87600h"}
    for number in range(mounts):
        cluster.root(node, "PUT", f"sys/mounts/p{number}", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
        cluster.root(node, "PUT", f"p{number}/root/generate/internal", root)
        cluster.root(node, "PUT", f"p{number}/roles/web", {"allow_any_name": True})
    last_issuer = f'mount="p{mounts - 1}/"'.encode()
    cluster.root(node, "PUT", f"p{mounts - 1}/roles/web", {"allow_any_name": True, "ttl": "87600h"})
    cluster.wait(lambda: last_issuer in cluster.root(node, "GET", "sys/metrics?format=prometheus").raw, "a scan", 600)
    before = processes.cpu_seconds(node.pid)
    for _ in range(REQUESTS):
        cluster.root(node, "GET", "sys/problems")
        time.sleep(REQUEST_INTERVAL_SECONDS)
    return 1000 * (processes.cpu_seconds(node.pid) - before) / REQUESTS


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks problems", description=__doc__)
    parser.add_argument("--mounts", type=int, default=1000, help="the number of PKI mounts")
    parser.add_argument("--idle-seconds", type=float, default=60.0, help="the length of the idle period")
    parser.add_argument("--baseline", default=released.PREVIOUS, help="the commit to compare with")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder = Path(name)
        (folder / "release").mkdir()
        clusters = []
        for label, binary in (("current", BINARY), ("baseline", released.unpack(folder / "release", options.baseline))):
            extra = f'workers = 0\naudit_file_dirs = ["{folder}"]'
            cluster = stack.enter_context(
                running_cluster(folder / label, 1, binary=binary, extra=extra, environment=PATIENT, autopilot="2s")
            )
            device = {"type": "file", "options": {"file_path": str(folder / f"{label}.log")}}
            cluster.root(cluster.leader(), "PUT", "sys/audit/file", device)
            clusters.append(cluster)
        current, baseline = measure_idle(clusters, options.idle_seconds)
        figures: list[Figure] = [
            ("Idle node of the baseline, ms of CPU per second", baseline, 0.0),
            ("Idle node, ms of CPU per second", current, 1.1 * baseline),
            ("One request, ms of CPU", measure_request(clusters[0], options.mounts), 20.0),
        ]
    method = f"One Raft node with an audit file. The request meets {options.mounts:,} PKI mounts, each with an issuer."
    return report_figures("problems", "The list of problems", method, machine, figures, write=not options.no_write)
