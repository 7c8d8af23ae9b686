"""Compare the CPU time with OpenBao's as people run a server: with TLS and auditing, from idle to saturated.

All servers of a group run at the same time and are measured in alternating rounds, as in `compare`.
"""

import argparse
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import trustme
from support.fakes.kubernetes import AUDIENCE, REVIEWER, running_cluster_api

from benchmarks import processes, results
from benchmarks.macro import rounds
from benchmarks.macro.cases import KUBERNETES_LOGIN, PRODUCTION, Case
from benchmarks.macro.peers import OURS, THEIRS, Peer, running_peer
from benchmarks.macro.source_tree import export_commit, prepare_source
from benchmarks.macro.workloads import encode_request
from benchmarks.progress import Progress

BEFORE = "before"
WITH_WORKERS = "+workers"
"""The suffix of the name of a server that may start workers."""

IDLE_ROUNDS = 5
"""The duration of the idle measurement, in rounds. All servers share it."""
SETTLE_SECONDS_MAX = 30
SETTLED_CORE_SHARE_MAX = 0.04
"""A node that uses more of a core without requests is still starting, for example its workers."""
WORKER_START_ROUNDS = 3
"""The duration of the unmeasured load that lets a node start its workers, in rounds."""


@dataclass(frozen=True, slots=True)
class Row:
    """A case of this benchmark. `target` is a floor for the ratio of OpenBao's CPU time to ours, or 0.

    A floor is about a tenth below the lowest ratio of several runs on several machines, so a miss means a regression.
    """

    name: str
    title: str
    case: Case
    target: float = 0.0
    compares_workers: bool = False


_READ, _WRITE, _ENCRYPT = PRODUCTION
_CONNECT = replace(_READ, connections=3, reconnects=True)
_NODE_READ = Case("kv-read", tls=True, audit=True)
_NODE_WRITE = Case("kv-write", tls=True, audit=True)

ROWS = (
    Row("read-100", "Read, 100 per second", replace(_READ, rate=100), 1.0),
    Row("write-20", "Write, 20 per second", replace(_WRITE, rate=20), 1.0),
    Row("encrypt-100", "Encrypt, 100 per second", replace(_ENCRYPT, rate=100), 0.8),
    Row("connect", "Read on a new TLS connection, P-256", replace(_CONNECT, curve="prime256v1"), 0.7),
    Row("connect-p384", "Read on a new TLS connection, P-384", replace(_CONNECT, curve="secp384r1"), 0.5),
    Row("read", "Read, saturated", _READ, 2.3),
    Row("write", "Write, saturated", _WRITE, 3.6),
    Row("encrypt", "Encrypt, saturated", _ENCRYPT, 1.8),
    Row("node-read-100", "Read, 100 per second", replace(_NODE_READ, rate=100), compares_workers=True),
    Row("node-write-20", "Write, 20 per second", replace(_NODE_WRITE, rate=20), compares_workers=True),
    Row("node-read", "Read, saturated", _NODE_READ, compares_workers=True),
    Row("node-write", "Write, saturated", _NODE_WRITE, compares_workers=True),
    Row("kubernetes", "Kubernetes login, one node", Case(KUBERNETES_LOGIN, tls=True, audit=True), 1.5),
)
"""Low rates come first, so that no worker or cache is left from a saturated round."""

IDLE_ROWS = {"idle": 3, "node-idle": 1}
"""The names of the idle measurements, with their numbers of nodes."""


@contextmanager
def start_servers(
    folder: Path, nodes: int, sources: Mapping[str, tuple[str, ...]], workers: int
) -> Iterator[dict[str, Peer]]:
    """Run OpenBao and our server from each source, with auditing. With `workers`, each source runs a second time."""
    settings = {name: (OURS, "workers = 0", prefix) for name, prefix in sources.items()}
    if workers:
        settings |= {name + WITH_WORKERS: (OURS, f"workers = {workers}", prefix) for name, prefix in sources.items()}
    settings[THEIRS] = THEIRS, "", ()
    with ExitStack() as stack:

        def start(name: str) -> Peer:
            program, configuration, prefix = settings[name]
            directory = folder / f"{nodes}-{name}"
            peer = stack.enter_context(running_peer(program, directory, nodes, configuration, [prefix] * nodes))
            peer.enable_audit()
            return peer

        with ThreadPoolExecutor() as threads:
            peers = dict(zip(settings, threads.map(start, settings), strict=True))
        yield peers


@contextmanager
def prepare_kubernetes_logins(peers: Sequence[Peer]) -> Iterator[list[str]]:
    """Run a fake Kubernetes API with TLS, configure the servers for it, and yield the login request."""
    ca = trustme.CA()
    with running_cluster_api(ca) as api:
        api.keeps_alive = True
        config = {
            "kubernetes_host": api.address,
            "kubernetes_ca_cert": ca.cert_pem.bytes().decode(),
            "token_reviewer_jwt": REVIEWER,
            "disable_local_ca_jwt": True,
        }
        role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod", "audience": AUDIENCE}
        for peer in peers:
            peer.request("POST", "sys/auth/kubernetes", {"type": "kubernetes"})
            peer.request("POST", "auth/kubernetes/config", config)
            peer.request("POST", "auth/kubernetes/role/web", role)
        yield [encode_request("POST", "auth/kubernetes/login", "", {"role": "web", "jwt": api.token()})]


def measure_row(row: Row, servers: Mapping[str, Peer], round_count: int, seconds: float) -> dict[str, Any]:
    """Measure a row on the servers that it applies to. Raises RequestsFailed."""
    peers = {name: peer for name, peer in servers.items() if row.compares_workers or not name.endswith(WITH_WORKERS)}
    case = row.case
    if case.rate and not row.compares_workers:
        seconds *= 2  # few requests arrive, and periodic work is a large share of their cost
    with ExitStack() as stack:
        is_login = case.workload == KUBERNETES_LOGIN
        requests = stack.enter_context(prepare_kubernetes_logins(list(peers.values()))) if is_login else []
        for name, peer in peers.items():
            if name.endswith(WITH_WORKERS) and not case.rate:
                rounds.measure(peer, case, seconds * WORKER_START_ROUNDS)
        measured = [
            {name: rounds.measure(peer, case, seconds, requests=requests) for name, peer in peers.items()}
            for _ in range(round_count)
        ]
    return summarize_rounds(row, measured)


def summarize_rounds(row: Row, measured: Sequence[Mapping[str, rounds.Measured]]) -> dict[str, Any]:
    """Return a row of the result file: each server's medians, and its ratios to OpenBao."""
    series = {name: [figures[name] for figures in measured] for name in measured[0]}
    servers = {
        name: rounds.compute_medians(figures) | rounds.compute_ratios(figures, series[THEIRS])
        for name, figures in series.items()
    }
    return {"name": row.name, "case": row.case.differences, "servers": servers}


def wait_until_settled(peers: Sequence[Peer]) -> None:
    """Wait for a second in which no server is busy, but no longer than `SETTLE_SECONDS_MAX`."""
    for _ in range(SETTLE_SECONDS_MAX):
        before = [peer.cpu_seconds() for peer in peers]
        time.sleep(1)
        shares = [(peer.cpu_seconds() - start) / len(peer.pids) for peer, start in zip(peers, before, strict=True)]
        if max(shares) <= SETTLED_CORE_SHARE_MAX:
            return


def measure_idle(name: str, servers: Mapping[str, Peer], seconds: float) -> dict[str, Any]:
    """Return the CPU time and the private memory of one node of each server, while none gets requests."""
    wait_until_settled(list(servers.values()))
    before = {server: peer.cpu_seconds() for server, peer in servers.items()}
    started_at = time.monotonic()
    time.sleep(seconds * IDLE_ROUNDS)
    elapsed_seconds = time.monotonic() - started_at
    figures = {
        server: {
            "core_percent": round((peer.cpu_seconds() - before[server]) / elapsed_seconds / len(peer.pids) * 100, 2),
            "private_mib": round(sum(map(processes.anonymous_bytes, peer.pids)) / len(peer.pids) / 2**20, 1),
        }
        for server, peer in servers.items()
    }
    return {"name": name, "servers": figures}


def format_result_row(row: Mapping[str, Any]) -> str:
    lines = [row["name"]]
    for server, figures in row["servers"].items():
        if row["name"] in IDLE_ROWS:
            text = f"{figures['core_percent']:>7.2f} % of a core {figures['private_mib']:>6.0f} MiB private"
        else:
            text = (
                f"{figures['cpu_us']:>7.0f} us, core process {figures['core_cpu_us']:>6.0f} us"
                f" {figures['per_second']:>7.0f}/s   lead {figures['cpu_ratio']:.2f} {figures['cpu_ratios']}"
            )
        lines.append(f"  {server:<20}{text}")
    return "\n".join(lines)


def list_missed_targets(result_rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return a line for each target that the measured rows miss."""
    targets = {row.name: row.target for row in ROWS}
    missed = []
    for row in result_rows:
        name, servers = row["name"], row["servers"]
        ours = servers[OURS]
        if name in IDLE_ROWS:
            if ours["core_percent"] > (theirs := servers[THEIRS]["core_percent"]):
                missed.append(f"{name}: {ours['core_percent']} % of a core, OpenBao {theirs} %")
        elif ours["cpu_ratio"] < targets[name]:
            missed.append(f"{name}: CPU {ours['cpu_ratio']}x, wanted {targets[name]}x")
        if name == "node-read" and OURS + WITH_WORKERS in servers:
            share = servers[OURS + WITH_WORKERS]["core_cpu_us"] / ours["core_cpu_us"]
            if share > 0.5:
                missed.append(f"{name}: with workers, the core process spends {share:.0%} as much, wanted 50%")
    return missed


def measure_all(options: argparse.Namespace, folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the selected rows, first those of three nodes and then those of one."""
    sources: dict[str, tuple[str, ...]] = {OURS: ()}
    if options.before:
        sources[BEFORE] = prepare_source(export_commit(options.before, folder / "source"))
    for idle_name, nodes in IDLE_ROWS.items():
        rows = [row for row in ROWS if row.case.nodes == nodes and row.name in options.only]
        if not rows and idle_name not in options.only:
            continue
        needs_workers = nodes == 1 and (idle_name in options.only or any(row.compares_workers for row in rows))
        with start_servers(folder, nodes, sources, options.workers if needs_workers else 0) as servers:
            if idle_name in options.only:
                yield measure_idle(idle_name, servers, options.seconds)
            for row in rows:
                yield measure_row(row, servers, options.rounds, options.seconds)


def main(arguments: Sequence[str]) -> int:
    names = [*IDLE_ROWS, *(row.name for row in ROWS)]
    parser = argparse.ArgumentParser(prog="cost", description=__doc__)
    parser.add_argument("--before", metavar="COMMIT", help="also measure the server of this commit; print only")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="measure only these rows; print only")
    parser.add_argument("--workers", type=int, default=3, help="the workers of the rows `node-*`; 0 omits that server")
    parser.add_argument("--rounds", type=int, default=3, help="alternating rounds per server")
    parser.add_argument("--seconds", type=float, default=1.0, help="length of one round")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    rows = []
    with tempfile.TemporaryDirectory(prefix="strongroom-cost-") as folder, Progress(len(options.only)) as progress:
        progress.step("starting the servers")
        for row in measure_all(options, Path(folder)):
            rows.append(row)
            progress.print(format_result_row(row))
            progress.step(f"after {row['name']}")
    missed = list_missed_targets(rows)
    print("\nmissed targets:\n  " + "\n  ".join(missed) if missed else "\nall targets were met")
    if options.only == names and not (options.no_write or options.before):
        method = {name: getattr(options, name) for name in ("rounds", "seconds", "workers")}
        results.write("cost", machine, method, rows=rows, missed=missed)
    return 0
