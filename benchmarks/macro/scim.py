"""Compare the cost of changing one member through SCIM in a small and in a large group, on one Raft node."""

import argparse
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from support.harness.clients.scim import register_cluster_client
from support.harness.clusters.cluster import Cluster, running_cluster

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures

SMALL_GROUP_SIZE = 10
ROUNDS = 5
CHANGES_PER_ROUND = 200
RATIO_MAX = 1.2
"""The target is the same cost. The margin is the noise of CPU times on a shared machine."""


def measure_changes(cluster: Cluster, large_size: int) -> list[Figure]:
    node, token = cluster.leader(), register_cluster_client(cluster)

    def send(method: str, path: str, body: Any) -> Any:
        reply = node.request(method, f"identity/scim/v2/{path}", body, token, {"Content-Type": "application/scim+json"})
        assert reply.status < 300, reply
        return None if reply.status == 204 else reply.body["id"]

    def read_cpu_microseconds() -> float:
        return processes.cpu_seconds(node.pid) * 1e6

    send("POST", "Users", {"userName": "first"})  # imports the parser
    started = read_cpu_microseconds()
    with ThreadPoolExecutor(8) as threads:
        user_ids = threads.map(lambda number: send("POST", "Users", {"userName": f"u{number}"}), range(large_size + 1))
        newcomer, *members = ({"value": user_id} for user_id in user_ids)
    creation_cost = (read_cpu_microseconds() - started) / (large_size + 1)
    costs = dict.fromkeys((SMALL_GROUP_SIZE, large_size), 0.0)
    group_ids = {size: send("POST", "Groups", {"displayName": f"g{size}", "members": members[:size]}) for size in costs}
    for size in list(costs) * ROUNDS:
        started = read_cpu_microseconds()
        for verb in ("add", "remove") * (CHANGES_PER_ROUND // 2):
            operation = {"op": verb, "path": "members", "value": [newcomer]}
            send("PATCH", f"Groups/{group_ids[size]}", {"Operations": [operation]})
        costs[size] += (read_cpu_microseconds() - started) / (ROUNDS * CHANGES_PER_ROUND)
    return [
        ("Create a user, µs of CPU", creation_cost, 0.0),
        *((f"Add or remove one of {size:,} members, µs of CPU", cost, 0.0) for size, cost in costs.items()),
        ("Cost in the large group, relative to the small one", costs[large_size] / costs[SMALL_GROUP_SIZE], RATIO_MAX),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks scim", description=__doc__)
    parser.add_argument("--members", type=int, default=10_000, help="the size of the large group")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as directory, running_cluster(Path(directory), 1) as cluster:
        figures = measure_changes(cluster, options.members)
    method = "One client patches the two groups in alternating rounds, with a new connection for each request."
    return report_figures("scim", "SCIM", method, machine, figures, write=not options.no_write)
