"""Compare a read from an external Go plugin on Strongroom and on Vault.

Both servers run the same plugin, which reads one storage entry for each request. The CPU time includes the plugin's.
"""

import argparse
import tempfile
from collections.abc import Sequence
from pathlib import Path

from support.harness.clusters.plugin_server import running_plugin_server
from support.servers.go_plugins import build_plugin

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro.peers import LABELS, OURS, VAULT
from benchmarks.macro.rounds import compute_figures, run_generator

CONNECTIONS = 32


def measure_reads(product: str, folder: Path, seconds: float) -> list[Figure]:
    with running_plugin_server(product, folder) as server:
        server.register("secret", "engine", build_plugin("secrets"))
        server.write("sys/mounts/engine", type="engine")
        server.write("engine/items/a", value="x" * 1024)
        server.write("sys/policies/acl/reader", policy='path "engine/items/*" { capabilities = ["read"] }')
        token = server.write("auth/token/create", policies=["reader"]).body["auth"]["client_token"]
        request = f"GET /v1/engine/items/a HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: {token}\r\n\r\n"
        node = server.node
        result = run_generator(
            [(node.host, node.port)],
            [request],
            lambda: processes.cpu_seconds(node.pid),
            seconds,
            connections=CONNECTIONS,
        )
    measured = compute_figures(result)
    return [
        (f"{LABELS[product]}, µs of CPU per read", measured["cpu_us"], 0.0),
        (f"{LABELS[product]}, reads per second", measured["per_second"], 0.0),
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks plugins", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="the duration for each server")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine, figures = results.describe_machine(), []
    with tempfile.TemporaryDirectory() as folder:
        for product in (OURS, VAULT):
            figures += measure_reads(product, Path(folder) / product, options.seconds)
    method = (
        f"One Raft node reads 1 KiB from a Go plugin's storage, over {CONNECTIONS} connections. "
        "The CPU time includes the plugin's."
    )
    return report_figures("plugins", "External plugins", method, machine, figures, write=not options.no_write)
