"""Measure the CPU time that the log archive adds to a node with 100 writes per second.

Two nodes take the same writes at the same time, so that both see the same noise. Only one of them has an archive.
"""

import argparse
import json
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from support.harness.clusters.cluster import Cluster, running_cluster
from support.harness.clusters.log_archive import AUTO, SCHEDULE
from support.servers.buckets.seaweedfs import running_s3

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.processes import cpu_seconds

WRITES_PER_SECOND = 100
ADDED_PERCENT_MAX = 5.0
BODY = json.dumps({"data": {"value": "x" * 1024}})


def start_archive(cluster: Cluster, schedule: dict[str, Any]) -> None:
    """Create the schedule, and wait until its first snapshot is verified."""
    node = cluster.leader()
    cluster.root(node, "POST", f"{AUTO}/config/bench", schedule)
    cluster.wait(lambda: cluster.root(node, "GET", f"{AUTO}/status/bench").data["verified_result"], "a snapshot")


def measure_writes(clusters: Sequence[Cluster], seconds: int) -> list[float]:
    """Write to each cluster at the fixed rate, and return the CPU seconds of each."""
    with ExitStack() as stack:
        nodes = [cluster.leader() for cluster in clusters]
        connections = [stack.enter_context(closing(node.create_connection(30))) for node in nodes]
        targets = list(zip(clusters, connections, strict=True))
        before, start = [cpu_seconds(node.pid) for node in nodes], time.monotonic()
        for number in range(seconds * WRITES_PER_SECOND):
            time.sleep(max(0.0, start + number / WRITES_PER_SECOND - time.monotonic()))
            targets.reverse()  # the node that is called second finds warmer caches
            for cluster, connection in targets:
                connection.request("POST", f"/v1/kv/data/{number % 1000}", BODY, {"X-Vault-Token": cluster.token})
                response = connection.getresponse()
                if response.read() and response.status != 200:
                    raise SystemExit(f"a write failed with status {response.status}")
        return [cpu_seconds(node.pid) - used for node, used in zip(nodes, before, strict=True)]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks log-archive", description=__doc__)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--s3", action="store_true", help="archive to SeaweedFS over TLS; needs micromamba")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        schedule, environment = dict(SCHEDULE), {}
        if options.s3:
            server = stack.enter_context(running_s3())
            del schedule["local_max_space"]
            schedule |= server.build_fields(server.create_bucket(), has_tls=True)
            environment = server.environment
        clusters = [stack.enter_context(running_cluster(folder / name, 1, environment=environment)) for name in "ab"]
        for cluster in clusters:
            cluster.root(cluster.leader(), "POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        start_archive(clusters[1], schedule)
        measure_writes(clusters, 2)
        plain, archived = measure_writes(clusters, options.seconds)
        status = clusters[1].root(clusters[1].leader(), "GET", f"{AUTO}/status/bench").data
    if status["last_archive_error"] or status["archived_index"] < options.seconds * WRITES_PER_SECOND // 2:
        raise SystemExit(f"the writes were not archived: {status}")
    count = options.seconds * WRITES_PER_SECOND
    figures: list[Figure] = [
        ("CPU time per write without an archive, µs", round(plain / count * 1e6), 0.0),
        ("CPU time per write with an archive, µs", round(archived / count * 1e6), 0.0),
        ("Added, %", round(100 * (archived / plain - 1), 1), ADDED_PERCENT_MAX),
    ]
    method = (
        f"Two single Raft nodes each take {WRITES_PER_SECOND} KV writes of 1 KiB per second for {options.seconds}"
        f" seconds. One archives its log every five seconds, to {'SeaweedFS' if options.s3 else 'a directory'}."
    )
    return report_figures(
        "log-archive", "Cost of the log archive", method, machine, figures, write=not options.no_write
    )
