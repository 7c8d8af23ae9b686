"""Overload two clusters at the same time and rate, and count the writes that each completes. Needs Go.

The speed of a machine varies, so only the two figures of a pair are comparable.
"""

import argparse
import statistics
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from support.harness.open_loop.generator import (
    SERVER_PREFIX,
    OpenLoop,
    build_generator,
    running_balancer,
    running_busy_programs,
)
from support.servers.released import RELEASE_COMMITS

from benchmarks import results
from benchmarks.macro.peers import LABELS, OURS, THEIRS, running_peer
from benchmarks.macro.source_tree import export_commit, prepare_source
from benchmarks.progress import Progress

NODES = 3
BUSY_PROGRAMS = 4
"""Two busy nodes then get at most a sixth of a CPU each, so the clients' CPU does not saturate first."""

BASE_LOAD = 0.4
WARM_SECONDS = 2
CAPACITY_CLIENTS = 96
OFFERED_SHARE_MIN = 0.9
WRITE = ("kv/data/w{}", "PUT", '{"data": {"value": "x"}}')
PROXY_PROTOCOL = 'proxy_protocol_behavior = "allow_authorized"\nproxy_protocol_authorized_addrs = "127.0.0.1"'

DEFAULT_CLIENTS = {"addresses": 32, "timeout": 60, "retries": 2, "idle_connections_max": 5}
"""The settings of Vault's Go client on machines with four CPUs."""


@dataclass(frozen=True)
class Load:
    """`route` is `haproxy`, `all` or `leader`. `client` has the settings that differ from those of `OpenLoop`."""

    title: str
    multiple: float
    route: str
    client: Mapping[str, Any] = field(default_factory=dict)


LOADS = {
    "default": Load("32 default clients through HAProxy, 1.5x", 1.5, "haproxy", DEFAULT_CLIENTS),
    "deadline": Load("32 clients with a deadline of 5 s, 1.5x", 1.5, "haproxy", DEFAULT_CLIENTS | {"deadline": 5}),
    "all-nodes": Load("One impatient client to all nodes, 2x", 2, "all"),
    "pool": Load("One impatient client with 64 connections to each node, 2x", 2, "all", {"connections_max": 64}),
    "active-node": Load("One impatient client to the active node, 2x", 2, "leader"),
}


@dataclass(frozen=True)
class Side:
    """A server, and the command prefix that selects its source tree."""

    label: str
    server: str
    prefix: tuple[str, ...] = ()


@contextmanager
def running_side(side: Side, load: Load, directory: Path, generator: Path) -> Iterator[OpenLoop]:
    """Run a cluster and any load balancer, and yield their client."""
    has_balancer = load.route == "haproxy"
    prefixes = [(*SERVER_PREFIX, *side.prefix)] * NODES
    settings = PROXY_PROTOCOL if has_balancer else ""
    with ExitStack() as stack:
        peer = stack.enter_context(
            running_peer(side.server, directory, NODES, prefixes=prefixes, tls_listener_settings=settings)
        )
        peer.enable_audit()
        ports = [port for _, port in peer.targets("all" if has_balancer else load.route, tls=True)]
        if has_balancer:
            endpoints = [f"127.0.0.1:{port}" for port in ports]
            ports = [stack.enter_context(running_balancer(directory, endpoints, NODES)).port]
        yield OpenLoop(generator, ports, peer.token, *WRITE, counts_completions=True, **load.client)


def measure_capacity(client: OpenLoop) -> float:
    """Warm a cluster up, and return what patient clients then complete in a closed loop."""
    closed_loop = replace(client, closed_loop_clients=CAPACITY_CLIENTS, timeout=60, deadline=60)
    closed_loop.run((WARM_SECONDS, 0))
    return closed_loop.measure_capacity()


def measure_pair(
    sides: Sequence[Side], load: Load, directory: Path, generator: Path, seconds: int
) -> list[dict[str, Any]]:
    """Return a row for each side. The clusters are new, because an earlier overload may leave a backlog."""
    with ExitStack() as stack, ThreadPoolExecutor() as threads:

        def start(side: Side) -> OpenLoop:
            return stack.enter_context(running_side(side, load, directory / side.label, generator))

        clients = list(threads.map(start, sides))
        with running_busy_programs(BUSY_PROGRAMS):
            capacities = list(threads.map(measure_capacity, clients))
            rate = load.multiple * max(capacities)
            phases = (WARM_SECONDS, BASE_LOAD * min(capacities)), (seconds, rate)
            second_halves = list(threads.map(lambda client: client.run(*phases)[-seconds // 2 :], clients))
    return [
        {
            "load": load.title,
            "server": side.label,
            "capacity": round(capacity),
            "rate": round(rate),
            "offered": round(statistics.mean(second["sent"] for second in outcomes)),
            "served": round(statistics.mean(second["served"] for second in outcomes)),
        }
        for side, capacity, outcomes in zip(sides, capacities, second_halves, strict=True)
    ]


def describe_method(seconds: int, pairs: int) -> str:
    return (
        "Two clusters of three nodes, with TLS and auditing, get KV writes at the same time and the same fixed rate. "
        f"That rate is a multiple of what the faster cluster completes for {CAPACITY_CLIENTS} clients in a closed loop. "
        f"All nodes share one CPU with {BUSY_PROGRAMS} busy programs. A default client has the settings of Vault's Go "
        "client, which waits 60 s and retries twice. An impatient client waits 2 s and does not retry. All offer HTTP/2. "
        f"Each figure counts the successful writes in the second half of a burst of {seconds} s, as the mean of {pairs} "
        "runs. A run is left out if a client fell behind the rate. "
        '`make bench B="overload report"` rewrites this table, and needs Go and HAProxy.'
    )


def list_late_pairs(rows: Sequence[Mapping[str, Any]]) -> set[tuple[str, int]]:
    """Return the load and number of each pair in which a client fell behind, so that its sides got different rates."""
    return {(row["load"], row["pair"]) for row in rows if row["offered"] < OFFERED_SHARE_MIN * row["rate"]}


def tabulate_means(rows: Sequence[Mapping[str, Any]]) -> list[list[str]]:
    """Return a header, and a line for each load with the means of its comparable pairs."""
    servers = list(dict.fromkeys(row["server"] for row in rows))
    lines = [["Writes a second", "Offered", *servers]]
    late_pairs = list_late_pairs(rows)
    rows = [row for row in rows if (row["load"], row["pair"]) not in late_pairs]
    for load in dict.fromkeys(row["load"] for row in rows):
        load_rows = [row for row in rows if row["load"] == load]
        columns = [[row["offered"] for row in load_rows]]
        columns += [[row["served"] for row in load_rows if row["server"] == server] for server in servers]
        lines.append([load, *(f"{statistics.mean(column):,.0f}" for column in columns)])
    return lines


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="overload", description=__doc__)
    parser.add_argument("--release", choices=RELEASE_COMMITS, help="compare with it instead of OpenBao; print only")
    parser.add_argument("--rows", nargs="+", choices=LOADS, help="measure only these loads; print only")
    parser.add_argument("--pairs", type=int, default=2, help="runs of each load")
    parser.add_argument("--seconds", type=int, default=24, help="duration of each burst")
    parser.add_argument("--no-write", action="store_true", help="print only")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str]) -> int:
    options = parse_options(arguments)
    machine = results.describe_machine()
    runs = [(name, pair) for name in options.rows or LOADS for pair in range(1, options.pairs + 1)]
    rows = []
    with tempfile.TemporaryDirectory(prefix="strongroom-overload-") as folder, Progress(len(runs)) as progress:
        directory = Path(folder)
        generator = build_generator(directory)
        other_side = Side(LABELS[THEIRS], THEIRS)
        if options.release:
            source = export_commit(RELEASE_COMMITS[options.release], directory / "release")
            other_side = Side(options.release, OURS, prepare_source(source))
        sides = Side(LABELS[OURS], OURS), other_side
        for name, pair in runs:
            progress.step(LOADS[name].title)
            for row in measure_pair(sides, LOADS[name], directory / f"{name}-{pair}", generator, options.seconds):
                progress.print(
                    f"{name}, pair {pair}: {row['server']} served {row['served']} of {row['offered']} writes a second "
                    f"(rate {row['rate']}, capacity {row['capacity']})"
                )
                rows.append(row | {"pair": pair})
    for title, *cells in tabulate_means(rows):
        print(f"{title:60}", *(f"{cell:>10}" for cell in cells))
    if not (options.no_write or options.release or options.rows):
        results.write("overload", machine, {"seconds": options.seconds, "pairs": options.pairs}, rows=rows)
    late_pairs = list_late_pairs(rows)
    for title, pair in sorted(late_pairs):
        print(f"left out of the table, because a client fell behind: {title}, pair {pair}")
    return 1 if late_pairs else 0
