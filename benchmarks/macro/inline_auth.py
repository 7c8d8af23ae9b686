"""Compare a read with inline authentication with a login followed by a read, on three Raft nodes.

The clients use all nodes. The read after a login reuses one token, whose entry is cached, which favours the login.
"""

import argparse
import json
import tempfile
from collections.abc import Sequence
from pathlib import Path

from support.harness.clusters.cluster import Cluster, running_cluster
from support.harness.inline_auth import build_inline_headers, set_up_jwt, sign_jwt

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro.rounds import compute_figures, run_generator

CONNECTIONS = 32
READ = "GET /v1/kv/data/a HTTP/1.1\r\nHost: localhost\r\n"


def prepare_jobs(cluster: Cluster) -> dict[str, list[str]]:
    """Set up the cluster, and return the requests of one job in each variant."""
    leader = cluster.leader()
    set_up_jwt(lambda path, body: cluster.root(leader, "PUT", path, body), 'path "kv/*" { capabilities = ["read"] }')
    cluster.root(leader, "PUT", "sys/mounts/kv", {"type": "kv-v2"})
    cluster.root(leader, "PUT", "kv/data/a", {"data": {"value": "x" * 1024}})
    login = {"role": "ci", "jwt": sign_jwt()}
    token = leader.request("PUT", "auth/jwt/login", login).body["auth"]["client_token"]
    headers = "".join(f"{name}: {value}\r\n" for name, value in build_inline_headers("auth/jwt/login", **login).items())
    body = json.dumps(login)
    return {
        "Inline read": [f"{READ}{headers}\r\n"],
        "Login and read": [
            f"PUT /v1/auth/jwt/login HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}",
            f"{READ}X-Vault-Token: {token}\r\n\r\n",
        ],
    }


def measure_jobs(cluster: Cluster, name: str, requests: list[str], seconds: float) -> list[Figure]:
    result = run_generator(
        [(node.host, node.port) for node in cluster],
        requests,
        lambda: sum(processes.cpu_seconds(node.pid) for node in cluster),
        seconds,
        connections=CONNECTIONS,
    )
    measured = compute_figures(result)
    return [
        (f"{name}, µs of CPU per job", measured["cpu_us"] * len(requests), 0.0),
        (f"{name}, jobs per second", measured["per_second"] / len(requests), 0.0),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks inline-auth", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="the duration of each variant")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine, figures = results.describe_machine(), []
    with tempfile.TemporaryDirectory() as directory, running_cluster(Path(directory)) as cluster:
        for name, requests in prepare_jobs(cluster).items():
            figures += measure_jobs(cluster, name, requests, options.seconds)
    method = (
        f"A job authenticates with an ES256 JWT and reads 1 KiB, on three Raft nodes over {CONNECTIONS} connections. "
        "The CPU time is that of all nodes."
    )
    return report_figures("inline-auth", "Inline authentication", method, machine, figures, write=not options.no_write)
